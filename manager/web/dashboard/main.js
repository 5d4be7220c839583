// The frame around the pages: navigation, notices and routing.
//
// A page is a function that gets `{params, filters, signal, redraw}`, starts its streams, and returns a function that draws it.

import { call } from "./api.js";
import { connect, connection, identify, linkTo, logIn } from "./connection.js";
import { h, update } from "./dom.js";
import { clock, now } from "./format.js";
import { secretsPage, tokensPage } from "./pages/access.js";
import { autoscalerPage } from "./pages/autoscaler.js";
import { clusterPage } from "./pages/cluster.js";
import { eventsPage } from "./pages/events.js";
import { groupPage } from "./pages/group.js";
import { graphPage, groupsPage, objectsPage } from "./pages/list.js";
import { loginPage } from "./pages/login.js";
import { managersPage } from "./pages/managers.js";
import { memberPage } from "./pages/member.js";
import { objectPage } from "./pages/object.js";
import { overviewPage } from "./pages/overview.js";
import { planPage } from "./pages/plan.js";
import { rolloutPage } from "./pages/rollout.js";
import { badge, empty, heading, icon, problem } from "./widgets.js";

const ROUTES = {
  "": overviewPage,
  groups: groupsPage,
  "groups/*": groupPage,
  "groups/*/rollout": rolloutPage,
  "groups/*/members/*": memberPage,
  objects: objectsPage,
  "objects/autoscaler/*": autoscalerPage,
  "objects/cluster/*": clusterPage,
  "objects/group/*": groupPage,
  "objects/*/*": objectPage,
  graph: graphPage,
  plan: planPage,
  cluster: managersPage,
  access: secretsPage,
  "access/secrets": secretsPage,
  "access/tokens": tokensPage,
  events: eventsPage,
};
const SECTIONS = { groups: "Groups", objects: "Objects", graph: "Graph", plan: "Plan", cluster: "Managers", access: "Access", events: "Events" };
const NEWS_MS = 60_000;
const CONFIRMATION_MS = 6000;

const app = document.getElementById("app");
let session, page, drawLogin, isScheduled;
// A dashboard that was opened without an address shows its cluster, as soon as it knows that there is one.
let isOpening = false;

function redraw() {
  if (isScheduled) return;
  isScheduled = true;
  // Not an animation frame, which a background tab never gets: its title shows the cluster's health.
  setTimeout(draw);
}

function draw() {
  isScheduled = false;
  if (!drawLogin && !page) return;
  if (isOpening && page && connection.cluster.value) {
    isOpening = false;
    const [declared] = connection.cluster.value.clusterObjects ?? [];
    if (declared && page.path === "") location.replace(`#/objects/cluster/${declared}`);
  }
  update(app, drawLogin ? drawLogin() : frame());
  const prefix = connection.cluster.interrupted ? "(stale) " : connection.cluster.value?.health === "Attention" ? "(!) " : "";
  document.title = `${drawLogin ? "" : prefix}${app.querySelector("h1")?.textContent} · InfraKit`;
}

function notices() {
  const { cluster, identity, staleSince, news } = connection;
  const notice = (tone, ...text) => h(`div.callout.${tone}`, icon(tone), h("div", text));
  const stale = staleSince && h("span", ` The data below is stale since ${clock(staleSince)}.`);
  const unreachable = cluster.value?.managers.filter((it) => it.status !== "Reachable") ?? [];
  const others = identity.otherManagers.map((it) => [" ", h("a", { href: linkTo(it) }, it)]);
  return [
    cluster.interrupted === "lost" &&
      notice("bad", h("strong", `Manager ${identity.manager} does not respond.`), stale, connection.hasDraft && " The page stays here, because the editor has an unapplied spec.", others.length > 0 && [" Other managers:", others]),
    cluster.interrupted === "leaderless" &&
      notice("warn", h("strong", "The cluster has no leader."), stale, " ", h("a", { href: "#/cluster" }, "Check the cluster")),
    !cluster.interrupted && unreachable.map((it) => notice("warn", h("strong", `Manager ${it.name} is unreachable.`), " The cluster continues without it.")),
    news && now() - news.at < (news.isOwn ? CONFIRMATION_MS : NEWS_MS) && notice(news.isOwn ? "good" : "idle", news.text),
    page.error && problem(page.error),
  ];
}

function frame() {
  const { identity, cluster } = connection;
  const count = (section) => section === "" && cluster.value?.attentionCount > 0 && h("span.count", { title: "Need attention" }, cluster.value.attentionCount);
  const [declared] = cluster.value?.clusterObjects ?? [];
  const sections = { "": "Overview", ...(declared && { [`objects/cluster/${declared}`]: "Cluster" }), ...SECTIONS };
  const current = Object.hasOwn(sections, page.path) ? page.path : page.section;
  const link = ([section, text]) => h("a", { href: `#/${section}`, "aria-current": section === current && "page" }, text, count(section));
  const liveness = cluster.interrupted ? badge("warn", "Stale") : cluster.value ? badge("ok", "Live") : badge("Pending", "Connecting");
  return h(
    "div.frame",
    { key: "frame" },
    h(
      "header",
      h("button.skip", { type: "button", onclick: focusTitle }, "Skip to content"),
      h("a.brand", { href: "#/" }, h("img", { src: "icon.svg", alt: "" }), "InfraKit"),
      h("nav.sections", { "aria-label": "Sections" }, Object.entries(sections).map(link)),
      h(
        "div.account",
        liveness,
        h("span.user", `${identity.name.replace(/^user:/, "")} · ${identity.role}`),
        h("button.quiet", { type: "button", onclick: toggleTheme }, isDark() ? "Light theme" : "Dark theme"),
        identity.failoverTicket && h("button.quiet", { type: "button", onclick: logOut }, "Log out"),
      ),
    ),
    h("main", h("div.stack.notices", { role: "status" }, notices()), h(cluster.interrupted ? "div.page.stale" : "div.page", { key: page.path }, page.draw())),
  );
}

const isDark = () => (localStorage.theme ?? (matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light")) === "dark";

function applyTheme() {
  if (localStorage.theme) document.documentElement.dataset.theme = localStorage.theme;
}

function toggleTheme() {
  localStorage.theme = isDark() ? "light" : "dark";
  applyTheme();
  redraw();
}

const focusTitle = () => app.querySelector("h1")?.focus();

function decoded(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

function route() {
  const [path, search] = location.hash.replace(/^#\/?/, "").split("?");
  const segments = path.split("/").map(decoded);
  const fits = (pattern) => pattern.length === segments.length && pattern.every((it, at) => it === "*" || it === segments[at]);
  const pattern = Object.keys(ROUTES).map((it) => it.split("/")).find(fits);
  const open = pattern ? ROUTES[pattern.join("/")] : () => () => [heading("Page not found"), empty("This address is not a page of the dashboard.")];
  const previous = page;
  previous?.stop.abort();
  const stop = new AbortController();
  const params = segments.filter((_, at) => pattern?.[at] === "*");
  // A page keeps its `memory` when only its filters change, so that it does not flicker.
  const memory = previous?.path === path ? previous.memory : {};
  const context = { params, filters: Object.fromEntries(new URLSearchParams(search)), memory, redraw, signal: stop.signal };
  page = { path, section: segments[0], stop, memory, draw: open(context) };
  draw();
  if (previous && previous.path !== path) {
    focusTitle();
    scrollTo(0, 0);
  }
}

function begin() {
  session?.abort();
  [session, drawLogin] = [new AbortController(), undefined];
  connect(session.signal, redraw);
  route();
}

function end(error) {
  [session, page?.stop].forEach((it) => it?.abort());
  document.querySelector("dialog")?.close();
  [session, page, drawLogin] = [undefined, undefined, loginPage(error, begin, redraw)];
  draw();
}

async function logOut() {
  // First, or the streams would report that the session has ended.
  [session, page.stop].forEach((it) => it.abort());
  try {
    await call("DELETE", "/session");
    end();
  } catch (error) {
    if (error.status === 401) return;
    begin();
    page.error = { ...error, message: `you are still logged in: ${error.message}` };
  }
}

// A login link has its secret in the fragment, which is not sent to servers or proxies.
async function start() {
  isOpening = !location.hash.startsWith("#/") && !location.hash.includes("to=");
  const link = new URLSearchParams(location.hash.slice(1));
  if (link.has("login") || link.has("from")) history.replaceState(null, "", `#${link.get("to") ?? "/"}`);
  const refusal = link.has("login") && (await logIn(link.get("login")).then(() => undefined, (error) => error));
  try {
    if (refusal || !link.has("login")) await identify();
  } catch (error) {
    return end(refusal || (error.status === 401 ? undefined : error));
  }
  if (link.has("from")) connection.news = { text: `The previous manager stopped responding, so the dashboard moved to ${connection.identity.manager}.`, at: now() };
  else if (refusal) connection.news = { text: "The link was not valid, so your earlier session continues.", at: now() };
  begin();
}

addEventListener("hashchange", () => (location.hash.startsWith("#login=") ? start() : session && route()));
addEventListener("beforeunload", (event) => connection.hasDraft && event.preventDefault());
addEventListener("unauthenticated", ({ detail }) => session && end(detail));
addEventListener("keydown", (event) => {
  const search = app.querySelector("input[type=search]");
  if (event.key !== "/" || !search || event.target.matches("input, textarea")) return;
  event.preventDefault();
  search.focus();
});
// For ages and countdowns.
setInterval(redraw, 1000);
applyTheme();
start();
