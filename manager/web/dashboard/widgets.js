// The parts that several pages use.

import { h } from "./dom.js";
import { age, clock, date, now, number, pageOf, path, query, span, words } from "./format.js";

// Each tone has its own shape, so that colour is never the only signal.
const ICONS = {
  good: "M8 1.5a6.5 6.5 0 1 0 0 13 6.5 6.5 0 0 0 0-13M5.2 8.2l2 2 3.6-4",
  busy: "M14.5 8A6.5 6.5 0 1 1 12 2.9M12.5 0.5v3h-3",
  warn: "M8 2 1.5 13.5h13zM8 6.5v3M8 11.6v.1",
  bad: "M5.3 1.5h5.4l3.8 3.8v5.4l-3.8 3.8H5.3l-3.8-3.8V5.3zM5.8 5.8l4.4 4.4M10.2 5.8l-4.4 4.4",
  unknown: "M8 1.5a6.5 6.5 0 1 0 0 13 6.5 6.5 0 0 0 0-13M6.2 6.4a1.8 1.8 0 1 1 2.6 1.6Q8 8.4 8 9M8 11.5v.1",
  idle: "M8 1.5a6.5 6.5 0 1 0 0 13 6.5 6.5 0 0 0 0-13M5.5 8h5",
};

const TONES = {
  good: "Healthy Converged Ready Succeeded Reachable ok",
  busy: "Changing Converging RollingOut Running Baking Pending Creating Booting Deleting Destroying Releasing",
  warn: "Attention Paused PendingValidation RollingBack RolledBack Stopped warn",
  unknown: "Unknown",
  bad: "Stalled Failed Unhealthy Gone Unreachable FAIL",
};

export const toneOf = (state) => Object.keys(TONES).find((tone) => TONES[tone].split(" ").includes(state)) ?? "idle";

export const icon = (tone) => h(`svg.icon.${tone}`, { viewBox: "0 0 16 16", "aria-hidden": "true" }, h("path", { d: ICONS[tone] }));

export const badge = (state, text = words(state)) => h(`span.badge.${toneOf(state)}`, icon(toneOf(state)), text);

// The managers' messages mark names and commands with backticks.
export const prose = (text) => text.split(/`([^`]*)`/).map((part, at) => (at % 2 ? h("code", part) : part));

export const sentence = (text) => prose(text.replace(/^[a-z]+ /, (word) => word[0].toUpperCase() + word.slice(1)));

export const time = (ms) => ms > 0 && h("time", { datetime: new Date(ms).toISOString(), title: date(ms) }, `${age(ms)} ago`);

export const empty = (...text) => h("p.empty", text);

export const card = (title, ...content) => h("section.card", { key: title }, h("h2", title), content);

export const columns = (...cards) => h("div.columns", { key: "columns" }, cards);

export function heading(title, { trail = [], status, actions } = {}) {
  const crumbs = trail.length > 0 && h("nav.trail", { "aria-label": "Breadcrumb" }, trail.map(([text, href]) => h("a", { href }, text)));
  return h("div.heading", { key: "heading" }, h("div", crumbs, h("div.title", h("h1", { tabindex: -1 }, title), status)), actions);
}

export function tabs(current, entries) {
  const tab = ([text, href]) => h("a", { href, "aria-current": text === current && "page" }, text);
  return h("nav.tabs", { key: "tabs", "aria-label": "Views" }, entries.map(tab));
}

export function groupTabs(current, name) {
  const events = `#/events${query({ object: name })}`;
  return tabs(current, [["Members", path`#/groups/${name}`], ["Rollout", path`#/groups/${name}/rollout`], ["Events", events]]);
}

export function problem({ message, cause, remedy }) {
  const details = [cause, remedy].filter(Boolean).map((it) => h("p", sentence(it)));
  return h("div.callout.bad", { role: "alert" }, icon("bad"), h("div", h("strong", sentence(message ?? "an unexpected error")), details));
}

// The view of a stream's or a resource's value, with its error, or a placeholder.
export function loaded({ value, error, interrupted }, view) {
  if (value === undefined) return error ? problem(error) : h("p.empty", { "aria-busy": "true" }, "Loading…");
  return [(error || interrupted) && h("p.muted", "This could not be refreshed, and may be out of date."), view(value)];
}

// On a phone, each row becomes a block whose cells carry their column's name.
export function table(titles, rows) {
  const cell = (content, at) => h("td", { "data-label": titles[at] }, h("div", content));
  const head = h("thead", h("tr", titles.map((it) => h("th", { scope: "col" }, it))));
  return h("table", head, h("tbody", rows.map(([key, ...cells]) => h("tr", { key }, cells.map(cell)))));
}

export const facts = (entries) => h("dl.facts", entries.filter((it) => it?.[1] || it?.[1] === 0).map(([name, it]) => h("div", h("dt", name), h("dd", it))));

export function stats(entries) {
  const tile = ([name, value, of]) => h("div", h("dt", name), h("dd", typeof value === "number" ? number(value) : value, of !== undefined && h("small", ` / ${number(of)}`)));
  return h("dl.stats", { key: "stats" }, entries.map(tile));
}

export function meter(count, total, tone, noun = "") {
  const width = `${total ? Math.min(100, (100 * count) / total) : 0}%`;
  const bar = h("span.bar", { "aria-hidden": "true" }, h(`span.${tone}`, { style: { width } }));
  return h("span.meter", bar, h("span", `${number(count)} of ${number(total)} ${noun}`.trim()));
}

export function commandLine(text) {
  const copy = async ({ currentTarget: button }) => {
    button.textContent = await navigator.clipboard.writeText(text).then(() => "Copied", () => "Cannot copy");
  };
  return h("div.command", h("code", text), h("button.quiet", { type: "button", onclick: copy, "aria-label": `Copy ${text}` }, "Copy"));
}

export const countdown = (untilMs) => untilMs > now() && h("span.countdown", { title: `Until ${clock(untilMs)}` }, `${span(untilMs - now())} left`);

// The one word for the state of a group or an object, on every page. "Converged" is kept for what is healthy.
export function rowState({ state, health, route }) {
  if (route) return `Route ${route.toLowerCase()}`;
  return (state === "Converged" && { Attention: "Needs action", Changing: "Checking" }[health]) || words(state);
}

const rowGrade = (row) => (row.route === "Down" ? "Failed" : toneOf(row.state) === "bad" ? row.state : row.health);

export const rowTone = (row) => toneOf(rowGrade(row));

export const rowBadge = (row) => badge(rowGrade(row), rowState(row));

// During an upgrade, the leader may be older than 0.5.0, and send a group's overview without a row.
export const groupBadge = ({ row, group, health }) => rowBadge(row ?? { state: group.state, health });

export const readyMeter = ({ ready, desired }, noun) => meter(ready, desired, ready >= desired ? "good" : "warn", noun);

export const memberLink = (group, slot) => h("a.name", { href: path`#/groups/${group}/members/${slot}` }, `${group}/${slot}`);

export const rowLink = (row) => h("a.name", { href: pageOf(`${row.kind}/${row.name}`) }, row.kind === "group" ? row.name : `${row.kind}/${row.name}`);

// A list of events. A log entry's events share one permalink.
export function eventList(events, { withGroup = true } = {}) {
  if (!events.length) return empty("No events.");
  const item = (it) =>
    h(
      "li",
      h("a.when", { href: `#/events?index=${it.index}`, title: "Permalink" }, time(it.atMs) || "at the start"),
      h(
        "div",
        h("div.meta", h("strong", it.kind), withGroup && it.group && h("a", { href: pageOf(it.owner || `group/${it.group}`) }, it.owner || it.group), h("span", it.by)),
        h("p", prose(it.message)),
      ),
    );
  return h("ol.timeline", events.map(item));
}

export function diffView(text) {
  const KINDS = { "+": "ins", "-": "del", "@": "span.hunk" };
  return h("pre.diff", text.trimEnd().split("\n").map((line) => h(KINDS[line[0]] ?? "span", `${line}\n`)));
}

export function pager(offset, size, total, linkFor) {
  if (total <= size && offset === 0) return null;
  const link = (text, to, exists) => exists && h("a.button", { key: text, href: linkFor(to || undefined) }, text);
  const range = `${number(Math.min(total, offset + 1))}–${number(Math.min(total, offset + size))} of ${number(total)}`;
  const links = [link("Previous", Math.max(0, offset - size), offset > 0), link("Next", offset + size, offset + size < total)];
  return h("nav.pager", { "aria-label": "Pages" }, h("span.muted", range), links);
}

export function field(label, control) {
  return h("label.field", h("span", label), control);
}
