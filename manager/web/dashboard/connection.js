// The session, the stream that every page depends on, and failover to another manager.

import { call, get, sleep, watch } from "./api.js";
import { now, query, setClock } from "./format.js";

const RENEW_TICKET_MS = 30_000;
const FAILOVER_AFTER_MS = 2000;
const LOGIN_ATTEMPTS = 20;

export const connection = {
  identity: undefined,
  // The stream of the cluster's overview: see `watch`.
  cluster: {},
  // When the stream was interrupted.
  staleSince: undefined,
  // A recent change, as `{text, at}`.
  news: undefined,
  // Set by a page that would lose the user's input if the browser left it.
  hasDraft: false,
};

export const mayOperate = () => ["operator", "admin"].includes(connection.identity?.role);

// Changes whenever the cluster records an event.
export const lastEvent = () => connection.cluster.value?.events[0]?.index;

export async function identify() {
  connection.identity = await get("/session");
  setClock(connection.identity.nowMs);
}

// Waits out an election, because failover often coincides with one.
export async function logIn(secret) {
  for (let attempt = 1; ; attempt++) {
    try {
      await call("POST", "/session", { secret });
      return await identify();
    } catch (error) {
      if (error.status !== 503 || attempt === LOGIN_ATTEMPTS) throw error;
      await sleep(500);
    }
  }
}

// The content security policy cannot name an IPv6 address, so the page cannot probe one.
const probeable = () => connection.identity.otherManagers.filter((it) => /^[\w.:-]+$/.test(it) && it !== location.host);

export function linkTo(address) {
  const { failoverTicket, manager } = connection.identity;
  return `https://${address}/ui/#${query({ login: failoverTicket, from: manager, to: location.hash.slice(1) }).slice(1)}`;
}

const mayLeave = () => !connection.hasDraft && !document.querySelector("dialog[open]");

export function connect(signal, changed) {
  const allowed = probeable();
  const renew = async () => {
    await identify().catch(() => {});
    // The content security policy has only the managers that existed when the page was loaded.
    if (!signal.aborted && probeable().some((it) => !allowed.includes(it)) && mayLeave()) location.reload();
  };
  let leader;
  connection.cluster = watch("/overview/watch", signal, () => {
    const { value, interrupted } = connection.cluster;
    connection.staleSince = interrupted ? (connection.staleSince ?? now()) : undefined;
    const current = value?.managers.find((it) => it.role === "Leader")?.name;
    if (leader && current && current !== leader) connection.news = { text: `The leader changed from ${leader} to ${current}.`, at: now() };
    leader = current ?? leader;
    changed();
  });
  const timers = [setInterval(renew, RENEW_TICKET_MS), setInterval(failOver, FAILOVER_AFTER_MS)];
  signal.addEventListener("abort", () => timers.forEach(clearInterval));
}

async function failOver() {
  const isDue = () => connection.cluster.interrupted === "lost" && now() - connection.staleSince >= FAILOVER_AFTER_MS && mayLeave();
  if (!isDue()) return;
  const probe = async (address) => {
    await fetch(`https://${address}/ui/icon.svg`, { mode: "no-cors", credentials: "omit", signal: AbortSignal.timeout(1500) });
    return address;
  };
  const address = await Promise.any(probeable().map(probe)).catch(() => undefined);
  if (address && isDue()) location.replace(linkTo(address));
}
