// The list of groups, the list of other objects, and the graph of both. They have the same filters.

import { watch } from "../api.js";
import { h } from "../dom.js";
import { number, query } from "../format.js";
import { graph } from "../graph.js";
import { idOf, nodeOf } from "../relations.js";
import { badge, empty, field, heading, loaded, pager, prose, readyMeter, rowBadge, rowLink, table } from "../widgets.js";

const HEALTHS = { Attention: "Needs action", Unknown: "Unknown", Changing: "Changing", Healthy: "Healthy" };

function healthFilter(counts, chosen, link) {
  const chip = (health, label, count) => h("a.chip", { key: health, href: link({ health }), "aria-current": health === chosen && "true" }, label, h("strong", number(count)));
  const chips = Object.entries(HEALTHS).map(([health, text]) => chip(health, badge(health, text), counts[health] ?? 0));
  return h("nav.chips", { "aria-label": "Filter by state" }, chip("", "All", Object.values(counts).reduce((sum, it) => sum + it, 0)), chips);
}

const filteredPage = ({ title, request, nothing, view }) => ({ filters, memory, signal, redraw }) => {
  const [search, health, offset] = [filters.search ?? "", filters.health ?? "", Number(filters.offset) || 0];
  const link = (values) => `#/${title.toLowerCase()}${query({ search, health, ...values })}`;
  memory.stream = watch(`/overview/watch${query({ ...request, search, health, offset })}`, signal, redraw, memory.stream);
  let typed = search;
  const oninput = ({ target }) => location.replace(link({ search: (typed = target.value) }));
  const content = (it) => [
    healthFilter(it.healthCounts, health, link),
    it.rows.length ? view(it) : search || health || offset ? empty("Nothing matches the filters.") : empty(`${nothing} `, h("a", { href: "#/plan" }, "Write a spec")),
    pager(offset, request.limit, it.matching, (to) => link({ offset: to })),
  ];
  return () => [
    heading(title, { actions: field("Search by name", h("input", { type: "search", value: typed, placeholder: "Press / to search", oninput })) }),
    h("div.card", loaded(memory.stream, content)),
  ];
};

export const groupsPage = filteredPage({
  title: "Groups",
  request: { scope: "group", limit: 50 },
  nothing: "There are no groups.",
  view: ({ rows }) => table(["Group", "State", "Ready", "Spec revision", "Details"], rows.map((it) => [it.name, rowLink(it), rowBadge(it), readyMeter(it), it.revision, prose(it.message)])),
});

export const objectsPage = filteredPage({
  title: "Objects",
  request: { scope: "object", limit: 50 },
  nothing: "There are no ingresses, resources, autoscalers or other objects.",
  view: ({ rows }) => table(["Object", "State", "Spec revision", "Details"], rows.map((it) => [idOf(it), rowLink(it), rowBadge(it), it.revision, prose(it.message)])),
});

export const graphPage = filteredPage({
  title: "Graph",
  request: { related: true, limit: 120 },
  nothing: "There are no groups or other objects.",
  view: ({ rows, relations, matching }) => [
    h("p.muted", "Each match is shown with what it uses and what uses it.", matching > rows.length && " Problems come first. Relations between pages are not drawn; an object's own page has them."),
    graph(rows.map(nodeOf), relations),
  ],
});
