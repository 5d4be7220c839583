// One group: its size over time, what it waits for, the objects around it, and its members.

import { actionBar, actionButton } from "../actions.js";
import { EFFECTS, routeNotice, waits } from "../advice.js";
import { get, resource, watch } from "../api.js";
import { h } from "../dom.js";
import { age, command, counted, number, pageOf, path, query } from "../format.js";
import { plot, windowButtons } from "../plot.js";
import { idOf, relationsCard, usersOf, watchRelated } from "../relations.js";
import { badge, card, columns, commandLine, empty, facts, groupBadge, groupTabs, heading, loaded, memberLink, pager, prose, rowBadge, rowLink, stats, table, time } from "../widgets.js";
import { undoButton } from "./rollout.js";

const PAGE_SIZE = 50;
const SERIES = Object.entries({ desired: "dashed", ready: "solid", updated: "dotted" }).map(([name, style]) => ({ name, style, of: (it) => it[name] }));
// Each plugin has its own name for the property.
const IMAGE_PROPERTY = /^((source|disk|iso)?_?image_?(id|name)?|ami|box)$/i;

function imagesIn(value, isImage) {
  if (value && typeof value === "object") return Object.entries(value).flatMap(([name, it]) => imagesIn(it, isImage || IMAGE_PROPERTY.test(name)));
  return isImage && value ? [String(value)] : [];
}

const limitsLink = (autoscaler) => h("a", { href: pageOf(idOf(autoscaler)), onclick: ({ target }) => target.closest("dialog").close() }, "change its limits");

function actions({ group, rollout, row }, revisions, autoscaler) {
  const post = (verb) => path`/groups/${group.id}/${verb}`;
  const isPaused = group.state === "Paused";
  const [label, verb] = isPaused ? ["Resume", "resume"] : ["Pause", "pause"];
  return actionBar(
    h("a.button", { href: `#/plan${query({ edit: `group/${group.id}` })}` }, "Edit spec"),
    undoButton(group.id, rollout, revisions, "Roll back"),
    actionButton({
      label: "Scale",
      title: `Scale group ${group.id}`,
      effect: [
        `The group's size is ${group.desired}. A smaller size drains and destroys members. `,
        autoscaler && [h("strong", `${idOf(autoscaler)} sets this group's size, and can undo your change.`), " For a lasting change, ", limitsLink(autoscaler), "."],
      ],
      inputs: [{ name: "size", label: "New size", type: "number", min: 0, required: true, autofocus: true, value: group.desired }],
      path: post("scale"),
      command: ({ size }) => command("group", "scale", group.id, size),
    }),
    // The advice below the heading has this button already.
    row?.next !== command("group", verb, group.id) && actionButton({
      label: `${label} group`,
      title: `${label} group ${group.id}`,
      effect: isPaused ? EFFECTS["group resume"] : "Nothing is created, healed or destroyed until the group is resumed.",
      path: post(verb),
      command: () => command("group", verb, group.id),
    }),
  );
}

// A spec revision that changes only settings or the size keeps the template, so the two numbers often differ.
function templateName(revision, group) {
  return revision === group.targetRevision ? "current" : revision ? `outdated (revision ${revision})` : "unknown";
}

function details({ group, rollout, owner }, spec, related) {
  const id = `group/${group.id}`;
  const lines = (all) => all.length > 0 && all.slice(0, 5).map((it) => h("p", it));
  const users = (kind) => lines(usersOf(related, id, kind).map((it) => [rowLink(it), " ", rowBadge(it)]));
  const used = related.value?.relations.filter((it) => it.user === id) ?? [];
  const images = [...new Set(imagesIn(spec?.properties.Instance.Properties))];
  const isRollback = ["RollingBack", "RolledBack"].includes(rollout.phase);
  return facts([
    ["Spec", [`revision ${group.revision}, by ${group.committedBy}, `, time(group.committedAtMs)]],
    ["Member template", group.targetRevision !== group.revision && `the same as in revision ${group.targetRevision}`],
    ["Last rollout", isRollback && [h("a", { href: path`#/groups/${group.id}/rollout` }, badge(rollout.phase)), h("p.muted", prose(rollout.message))]],
    ["Image in the spec", lines(images.map((it) => h("code", it)))],
    ["Ingress", users("ingress")],
    ["Autoscaler", users("autoscaler")],
    ["Resources", lines(used.map((it) => [h("a.name", { href: pageOf(it.used) }, it.used), it.parts.map((part) => h("span.tag", part))]))],
    ["Belongs to", owner ? h("a", { href: pageOf(owner) }, owner) : users("cluster")],
    ["Plugins", `${group.instancePlugin}, ${group.flavorPlugin}`],
    ["Last instance list", time(group.observedAtMs) || "none yet"],
  ]);
}

// The number of members for each value of one attribute. Each value is a link that filters the members by it.
function breakdown(title, attribute, { group, counts }, filters, link) {
  const totals = new Map();
  for (const it of counts) totals.set(String(it[attribute]), (totals.get(String(it[attribute])) ?? 0) + it.count);
  if (![...totals.keys()].some(Boolean)) return null;
  const chip = ([value, count]) => {
    const isChosen = filters[attribute] === value;
    const text = { state: badge(value), revision: templateName(Number(value), group), zone: value || "no zone" }[attribute];
    if (!value) return h("span.chip", text, h("strong", number(count)));
    return h("a.chip", { key: value, href: link({ [attribute]: isChosen ? undefined : value }), "aria-current": isChosen && "true" }, text, h("strong", number(count)));
  };
  return h("div.breakdown", { key: title }, h("h3", title), h("div.chips", [...totals].map(chip)));
}

function members({ group, protected: protectedIds }) {
  const row = (it) => [
    `${it.slot} ${it.incoming}`,
    [memberLink(group.id, it.slot), it.incoming && h("span.tag", "replacement"), protectedIds.includes(it.instance) && h("span.tag", "protected")],
    [badge(it.state), it.message && h("p.muted", prose(it.message))],
    it.instance && h("code", it.instance),
    templateName(it.templateRevision, group),
    [it.addresses[0], it.zone && h("span.tag", it.zone)],
    it.sinceMs && age(it.sinceMs),
  ];
  return table(["Member", "State", "Instance", "Template", "Location", "In state for"], group.slots.map(row));
}

export function groupPage({ params: [name], filters, memory, signal, redraw }) {
  const { state, revision, zone } = filters;
  const offset = Number(filters.offset) || 0;
  const link = (values) => path`#/groups/${name}` + query({ state, revision, zone, ...values });
  memory.stream = watch(path`/groups/${name}/overview/watch` + query({ state, revision, zone, offset, limit: PAGE_SIZE }), signal, redraw, memory.stream);
  memory.related = watchRelated(`group/${name}`, signal, redraw, memory.related);
  const stored = resource(() => Promise.all(["spec.json", "revisions"].map((it) => get(path`/groups/${name}/${it}`))), signal, redraw);
  stored.value = memory.stored?.value;
  memory.stored = stored;
  const content = (overview) => {
    const { group, row, samples, matching } = overview;
    stored.refresh(`${group.revision} ${group.phase}`);
    const strays = group.strays.length + group.moreStrays;
    const isFiltered = Boolean(state || revision || zone);
    return [
      routeNotice(row),
      waits(group, row),
      stats([["Desired", group.desired], ["Running", group.running], ["Ready", group.ready], ["Updated", group.updated]]),
      columns(
        card("Members over time", windowButtons(memory, redraw), plot({ title: "Members over time", series: SERIES, samples, current: group, windowMs: memory.windowMs })),
        card("Details", details(overview, stored.value?.[0], memory.related)),
      ),
      relationsCard(memory.related),
      card(
        "Members",
        isFiltered && h("a.corner", { href: path`#/groups/${name}` }, "Remove the filters"),
        h("div.breakdowns", Object.entries({ state: "By state", revision: "By template", zone: "By zone" }).map(([attribute, title]) => breakdown(title, attribute, overview, filters, link))),
        group.slots.length ? members(overview) : empty(isFiltered ? "No member matches the filters." : "The group has no members."),
        pager(offset, PAGE_SIZE, matching, (to) => link({ offset: to })),
      ),
      strays > 0 &&
        card("Strays", h("p", `${counted(strays, "instance")} with the group's tag, but not managed by it: ${group.strays.join(", ")}`), group.ownStrays.length > 0 && commandLine(command("group", "destroy-strays", name))),
    ];
  };
  return () => {
    const overview = memory.stream.value;
    const buttons = overview && !overview.owner && actions(overview, stored.value?.[1].revisions, usersOf(memory.related, `group/${name}`, "autoscaler")[0]);
    return [heading(name, { trail: [["Groups", "#/groups"]], status: overview && groupBadge(overview), actions: buttons }), groupTabs("Members", name), loaded(memory.stream, content)];
  };
}
