// One group: its size over time, what it waits for, and its members.

import { actionBar, actionButton } from "../actions.js";
import { watch } from "../api.js";
import { connection } from "../connection.js";
import { h } from "../dom.js";
import { age, command, counted, number, pageOf, path, query, words } from "../format.js";
import { sizePlot } from "../plot.js";
import { badge, card, columns, commandLine, empty, facts, groupTabs, heading, loaded, pager, prose, stats, table, time, toneOf, waits } from "../widgets.js";

const PAGE_SIZE = 50;
const WINDOWS = { "5 min": 300_000, "1 h": 3600_000, "24 h": 86400_000, All: 0 };

function actions(group) {
  const post = (verb) => path`/groups/${group.id}/${verb}`;
  const isPaused = group.state === "Paused";
  const [label, verb] = isPaused ? ["Resume", "resume"] : ["Pause", "pause"];
  return actionBar(
    h("a.button", { href: `#/plan${query({ edit: `group/${group.id}` })}` }, "Edit spec"),
    actionButton({
      label: "Scale",
      title: `Scale group ${group.id}`,
      effect: `The group's size is ${group.desired}. A smaller size drains and destroys members.`,
      inputs: [{ name: "size", label: "New size", type: "number", min: 0, required: true, value: group.desired }],
      path: post("scale"),
      command: ({ size }) => command("group", "scale", group.id, size),
    }),
    actionButton({
      label: `${label} group`,
      title: `${label} group ${group.id}`,
      effect: isPaused ? "Healing, scaling and rollouts continue." : "Nothing is created, healed or destroyed until the group is resumed.",
      path: post(verb),
      command: () => command("group", verb, group.id),
    }),
  );
}

// The number of members for each value of one attribute. Each value is a link that filters the members by it.
function breakdown(title, attribute, counts, filters, link) {
  const totals = new Map();
  for (const it of counts) totals.set(String(it[attribute]), (totals.get(String(it[attribute])) ?? 0) + it.count);
  if (![...totals.keys()].some(Boolean)) return null;
  const chip = ([value, count]) => {
    const isChosen = filters[attribute] === value;
    const text = { state: badge(value), revision: value === "0" ? "unknown" : `revision ${value}`, zone: value || "no zone" }[attribute];
    if (!value) return h("span.chip", text, h("strong", number(count)));
    return h("a.chip", { key: value, href: link({ [attribute]: isChosen ? undefined : value }), "aria-current": isChosen && "true" }, text, h("strong", number(count)));
  };
  return h("div.breakdown", { key: title }, h("h3", title), h("div.chips", [...totals].map(chip)));
}

function members({ group, protected: protectedIds }) {
  const row = (it) => [
    `${it.slot} ${it.incoming}`,
    [h("a.name", { href: path`#/groups/${group.id}/members/${it.slot}` }, `${group.id}/${it.slot}`), it.incoming && h("span.tag", "replacement"), protectedIds.includes(it.instance) && h("span.tag", "protected")],
    [badge(it.state), it.message && h("p.muted", prose(it.message))],
    it.instance && h("code", it.instance),
    [it.templateRevision || "unknown", it.templateRevision !== group.targetRevision && h("span.tag", "outdated")],
    [it.addresses[0], it.zone && h("span.tag", it.zone)],
    it.sinceMs && age(it.sinceMs),
  ];
  return table(["Member", "State", "Instance", "Revision", "Location", "In state for"], group.slots.map(row));
}

export function groupPage({ params: [name], filters, memory, signal, redraw }) {
  const { state, revision, zone } = filters;
  const offset = Number(filters.offset) || 0;
  const link = (values) => path`#/groups/${name}` + query({ state, revision, zone, ...values });
  memory.stream = watch(path`/groups/${name}/overview/watch` + query({ state, revision, zone, offset, limit: PAGE_SIZE }), signal, redraw, memory.stream);
  memory.window ??= "All";
  const windowButton = (text) => {
    const onclick = () => ((memory.window = text), redraw());
    return h("button.quiet", { type: "button", "aria-pressed": String(memory.window === text), onclick }, text);
  };
  const content = (overview) => {
    const { group, counts, samples, matching, owner } = overview;
    const strays = group.strays.length + group.moreStrays;
    const isFiltered = Boolean(state || revision || zone);
    return [
      waits(group),
      stats([["Desired", group.desired], ["Running", group.running], ["Ready", group.ready], ["Updated", group.updated]]),
      columns(
        card("Members over time", h("div.corner", { role: "group", "aria-label": "Time range" }, Object.keys(WINDOWS).map(windowButton)), sizePlot(samples, group, WINDOWS[memory.window], connection.staleSince)),
        card(
          "Details",
          facts([
            ["Revision", [`${group.revision}, by ${group.committedBy}, `, time(group.committedAtMs)]],
            ["Plugins", `${group.instancePlugin}, ${group.flavorPlugin}`],
            ["Last instance list", time(group.observedAtMs) || "none yet"],
            ["Belongs to", owner && h("a", { href: pageOf(owner) }, owner)],
          ]),
          breakdown("By state", "state", counts, filters, link),
          breakdown("By revision", "revision", counts, filters, link),
          breakdown("By zone", "zone", counts, filters, link),
        ),
      ),
      card(
        "Members",
        isFiltered && h("a.corner", { href: path`#/groups/${name}` }, "Remove the filters"),
        group.slots.length ? members(overview) : empty(isFiltered ? "No member matches the filters." : "The group has no members."),
        pager(offset, PAGE_SIZE, matching, (to) => link({ offset: to })),
      ),
      strays > 0 &&
        card("Strays", h("p", `${counted(strays, "instance")} with the group's tag, but not managed by it: ${group.strays.join(", ")}`), group.ownStrays.length > 0 && commandLine(command("group", "destroy-strays", name))),
    ];
  };
  return () => {
    const { group, health, owner } = memory.stream.value ?? {};
    const status = group && badge(toneOf(group.state) === "bad" ? group.state : health, words(group.state));
    return [heading(name, { trail: [["Groups", "#/groups"]], status, actions: group && !owner && actions(group) }), groupTabs("Members", name), loaded(memory.stream, content)];
  };
}
