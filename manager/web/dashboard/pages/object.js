// An object other than a group: its items, its dependencies and its events.

import { get, resource } from "../api.js";
import { lastEvent } from "../connection.js";
import { h } from "../dom.js";
import { now, number, pageOf, path, query } from "../format.js";
import { graph } from "../plot.js";
import { badge, card, columns, empty, eventList, facts, heading, loaded, prose, sentence, table, time } from "../widgets.js";

const POLL_INTERVAL_MS = 1000;
const MAX_ITEMS = 200;
const ITEM_TITLES = { ingress: "Routes and backends", resource: "Resources", autoscaler: "Signals" };
const REFERENCE = /@depend\('([^']*)'\)@|resource \\"([^\\]*)\\"/g;

// The resources of a `resource` object, each with the resources that its spec refers to.
function resources(object, name) {
  const needs = (spec) => [...JSON.stringify(spec).matchAll(REFERENCE)].map((it) => (it[1] ?? it[2]).split("/")).map(([first, second]) => (first === name ? second : first));
  const stateOf = (resource) => object.items.find((it) => it.name === resource)?.state ?? "Unknown";
  return Object.entries(JSON.parse(object.spec.properties || "null") ?? {}).map(([resource, spec]) => ({ name: resource, state: stateOf(resource), needs: needs(spec) }));
}

function items(all) {
  if (!all.length) return empty("The object reports no items.");
  const shown = all.toSorted((a, b) => (a.state === "Converged") - (b.state === "Converged")).slice(0, MAX_ITEMS);
  const row = (it) => [undefined, it.group ? h("a.name", { href: path`#/groups/${it.group}` }, it.name) : h("span.name", it.name), badge(it.state), prose(it.message)];
  return [table(["Name", "State", "Details"], shown.map(row)), all.length > MAX_ITEMS && h("p.muted", `${number(all.length - MAX_ITEMS)} more items are not shown.`)];
}

export function objectPage({ params: [kind, name], signal, redraw }) {
  const object = resource(() => get(path`/objects/${kind}/${name}`), signal, redraw);
  const events = resource(() => get(`/events${query({ object: `${kind}/${name}`, pageSize: 20 })}`), signal, redraw);
  const links = (names) => names.length > 0 && names.map((it) => h("p", h("a", { href: pageOf(it) }, it)));
  const withoutName = (it) => ({ ...it, message: it.message.replace(`${kind}/${name}: `, "") });
  const content = (it) => {
    const nodes = kind === "resource" ? resources(it, name) : [];
    const details = facts([["Revision", [`${it.revision}, by ${it.committedBy}, `, time(it.committedAtMs)]], ["Uses", links(it.uses)], ["Used by", links(it.usedBy)]]);
    return [
      h("p.lead", sentence(it.summary)),
      nodes.length > 0 && card("Resource graph", graph(nodes)),
      columns(
        card(ITEM_TITLES[kind] ?? "Items", items(it.items)),
        h("div.stack", card(kind === "autoscaler" ? "Decisions" : "Events", loaded(events, (list) => eventList(list.events.map(withoutName)))), card("Details", details)),
      ),
    ];
  };
  return () => {
    object.refresh(Math.floor(now() / POLL_INTERVAL_MS));
    events.refresh(lastEvent());
    const edit = h("div.actions", h("a.button", { href: `#/plan${query({ edit: `${kind}/${name}` })}` }, "Edit spec"));
    return [heading(`${kind}/${name}`, { trail: [["Objects", "#/objects"]], status: object.value && badge(object.value.state), actions: object.value && edit }), loaded(object, content)];
  };
}
