// What a group waits for, and buttons for the commands that the managers recommend.

import { actionButton } from "./actions.js";
import { get } from "./api.js";
import { h } from "./dom.js";
import { number, pageOf, path, words } from "./format.js";
import { commandLine, countdown, icon, rowState, rowTone, sentence } from "./widgets.js";

const MAX_WAITS = 3;
const TROUBLES = "UnexpectedInstance Duplicated Stalled Degraded AddOnsDegraded ImageWatchStopped MembersImpaired".split(" ");

// By the words of the command.
export const EFFECTS = {
  "group resume": "Healing, scaling and rollouts continue.",
  "rollout abort": "The new members are replaced with the previous template.",
  "rollout promote": "The canaries are approved, and the remaining members are replaced.",
  "rollout resume": "The rollout continues, and its failure count starts again at zero.",
  "instance activate": "The drained member returns to service.",
  "instance replace": "The member's instance is destroyed with the data on its disks, and a new instance takes its slot.",
  "instance unprotect": "Rollouts, scale-in and healing may destroy the member again.",
};

export const recommends = (group, command) => [...group.waits, ...group.conditions].some((it) => it.next === command);

function groupAction(next, { name, revision }) {
  const [, noun, verb, subject] = next.split(" ");
  const effect = EFFECTS[`${noun} ${verb}`];
  if (!effect) return null;
  // The dialog may have been open for long.
  const check = async () => {
    const group = await get(path`/groups/${name}?brief=true`);
    if (group.revision !== revision || !recommends(group, next)) throw { status: 409, message: "this action is no longer recommended", remedy: "review the group's current state" };
  };
  const label = `${verb[0].toUpperCase()}${verb.slice(1)} ${noun === "instance" ? "member" : noun}`;
  const request = {
    group: { path: path`/groups/${name}/${verb}` },
    rollout: { path: path`/groups/${name}/rollout/${verb}`, body: { ifRevision: revision } },
    instance: { path: "/rpc/Members.Order", body: { group: subject.startsWith(`${name}/`) ? "" : name, member: subject, order: verb.toUpperCase() } },
  }[noun];
  return actionButton({ label, effect, check, style: "primary", title: `${label} ${noun === "rollout" ? "of " : ""}${subject}`, command: () => next, ...request });
}

// The button or the link that does what `next` does, if the dashboard has one.
function control(next, row) {
  const [, verb, subject] = next.split(" ");
  const link = (text, href) => href !== location.hash && h("a.button", { href }, text);
  if (["why", "describe"].includes(verb) && subject?.includes("/")) return link(`Open ${subject}`, pageOf(subject));
  if (["plugin", "doctor"].includes(verb)) return link("Check the managers", "#/cluster");
  // During a rollout, the failed instance may have a broken spec, which another instance would have too.
  const isRolling = row.revision > 1 && !["Succeeded", "RolledBack"].includes(row.phase);
  if (verb === "instance" && subject === "replace" && isRolling) return link("Open the rollout", path`#/groups/${row.name}/rollout`);
  if (verb !== "resume") return row.kind === "group" && groupAction(next, row);
  const request = { path: "/rpc/Objects.SetPaused", body: { name: subject, on: false } };
  return actionButton({ label: "Resume", style: "primary", title: `Resume ${subject}`, effect: "The managers act on the object again.", command: () => next, ...request });
}

// `row` is the group or object that the advice is about. Without it, there is only the command.
export const advice = (next, row) => next && h("div.advice", row && control(next, row), commandLine(next));

export function notice(tone, title, { message, next, untilMs }, row) {
  return h(`div.callout.${tone}`, icon(tone), h("div", h("strong", title), h("p", sentence(message)), advice(next, row)), countdown(untilMs));
}

export const routeNotice = (row) => row?.route && notice(rowTone(row), rowState(row), row, row);

export function waits(group, row) {
  // As on the server, a wait that stops the whole group comes before those of single members.
  const urgency = (it) => (it.acts !== "Operator" ? 0 : !it.subject || it.reason === "PluginUnreachable" ? 2 : 1);
  const ordered = group.waits.toSorted((a, b) => urgency(b) - urgency(a));
  const isTrouble = (it) => TROUBLES.includes(it.type) || (it.type === "Healthy" && it.status === "False");
  const troubles = group.conditions.filter((it) => isTrouble(it) && !ordered.some((wait) => wait.reason === it.reason));
  const shown = [
    ...troubles.map((it) => ["bad", it.type === "Healthy" ? "Unhealthy" : words(it.type), it]),
    ...ordered.slice(0, MAX_WAITS).map((it) => (it.acts === "Operator" ? ["warn", "Waiting for an operator", it] : ["busy", "Waiting", it])),
  ];
  // Only the most urgent advice gets a button, so that the page recommends one action.
  const urgent = shown.findLast(([, , it]) => it.next === row?.next);
  const more = Math.max(0, ordered.length - MAX_WAITS) + group.moreWaits;
  return h("div.stack", { key: "waits" }, shown.map((it) => notice(...it, it === urgent && row)), more > 0 && h("p.muted", `${number(more)} more waits are not shown.`));
}
