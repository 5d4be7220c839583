// The groups and objects around one group or object.

import { watch } from "./api.js";
import { h } from "./dom.js";
import { number, pageOf, path, query } from "./format.js";
import { graph } from "./graph.js";
import { badge, card, loaded, rowBadge, rowTone, toneOf } from "./widgets.js";

// Enough for the groups and autoscalers of the largest `cluster`.
const MAX_RELATED = 120;
const MAX_RESOURCES = 100;
const REFERENCE = /@depend\('([^']*)'\)@|resource \\"([^\\]*)\\"/g;

export const idOf = (row) => `${row.kind}/${row.name}`;

// `name` is KIND/NAME. The stream's first row is that of `name` itself.
export const watchRelated = (name, signal, redraw, state) => watch(`/overview/watch${query({ name, related: true, limit: MAX_RELATED })}`, signal, redraw, state);

// A leader that is older than 0.5.0 ignores the selection, and sends no counts.
export const ownRow = ({ value, error }) => !error && value?.healthCounts.Healthy !== undefined && value.rows[0];

// The rows of one kind that use `name` directly.
export function usersOf({ value }, name, kind) {
  return value?.rows.filter((row) => row.kind === kind && value.relations.some((it) => it.user === idOf(row) && it.used === name)) ?? [];
}

export function nodeOf(row) {
  const note = row.kind === "group" && `${number(row.ready)}/${number(row.desired)} ready`;
  return { id: idOf(row), kind: row.kind, name: row.name, href: pageOf(idOf(row)), tone: rowTone(row), status: rowBadge(row), message: row.message, note };
}

// Replaces the node of a `resource` object with one node for each of its resources.
function withResources(object, nodes, edges) {
  const specs = Object.entries(JSON.parse(object.spec.properties || "null") ?? {});
  if (!specs.length || specs.length > MAX_RESOURCES) return [nodes, edges];
  const partId = (name) => `${object.name}/${name}`;
  const part = ([name]) => {
    const { state = "Unknown", message = "", group } = object.items.find((it) => it.name === name) ?? {};
    return { id: partId(name), label: name, kind: object.name, name, href: group && path`#/groups/${group}`, tone: toneOf(state), status: badge(state), message };
  };
  const target = ([first, second]) => (specs.some(([name]) => name === first) ? partId(first) : `resource/${first}` === object.name ? partId(second) : `resource/${first}`);
  const outgoing = ([name, spec]) => [...JSON.stringify(spec).matchAll(REFERENCE)].map((it) => ({ user: partId(name), used: target((it[1] ?? it[2]).split("/")) }));
  const incoming = (edge) => (edge.used === object.name ? edge.parts.map((it) => ({ user: edge.user, used: partId(it) })) : edge);
  return [[...specs.map(part), ...nodes.slice(1)], [...specs.flatMap(outgoing), ...edges.flatMap(incoming)]];
}

// `resources` is the object itself, if it is of the kind `resource`.
export function relationsCard(related, resources) {
  const { value } = related;
  if (!ownRow({ value })) return null;
  const { rows, relations, matching } = value;
  const plain = [rows.map((it, at) => ({ ...nodeOf(it), isCurrent: at === 0 })), relations];
  const [nodes, edges] = resources ? withResources(resources, ...plain) : plain;
  const more = matching > rows.length && h("p.muted", `The nearest ${rows.length} of ${number(matching)} are shown.`);
  return nodes.length > 1 && card("Relations", h("a.corner", { href: "#/graph" }, "Whole graph"), loaded(related, () => graph(nodes, edges)), more);
}
