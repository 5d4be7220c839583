// An object other than a group: its items, its relations and its events. The pages of particular kinds use the same frame.

import { actionBar } from "../actions.js";
import { notice, routeNotice } from "../advice.js";
import { get, resource } from "../api.js";
import { lastEvent } from "../connection.js";
import { h } from "../dom.js";
import { now, number, path, query, words } from "../format.js";
import { ownRow, relationsCard, watchRelated } from "../relations.js";
import { badge, card, columns, empty, eventList, facts, heading, loaded, memberLink, prose, rowBadge, sentence, table, time } from "../widgets.js";

const POLL_INTERVAL_MS = 1000;
const MAX_ITEMS = 200;

const isSettled = (item) => ["Converged", "Configured"].includes(item.state);

// Items with problems come first.
function bounded(all, titles, row) {
  const shown = all.toSorted((a, b) => isSettled(a) - isSettled(b)).slice(0, MAX_ITEMS);
  return [table(titles, shown.map(row)), all.length > MAX_ITEMS && h("p.muted", `${number(all.length - MAX_ITEMS)} more items are not shown.`)];
}

export function itemTable(all) {
  const row = (it) => [undefined, it.group ? h("a.name", { href: path`#/groups/${it.group}` }, it.name) : h("span.name", it.name), badge(it.state), prose(it.message)];
  return all.length ? bounded(all, ["Name", "State", "Details"], row) : empty("The object reports none.");
}

export const revisionFact = (it) => ["Spec", [`revision ${it.revision}, by ${it.committedBy}, `, time(it.committedAtMs)]];

export const editLink = ({ name }) => h("a.button", { href: `#/plan${query({ edit: name })}` }, "Edit spec");

// `content` and `actions` get `{object, overview, related, events}`. The overview is loaded from `overviewPath`, if there is one.
export function objectFrame(kind, name, { signal, redraw }, { overviewPath, content, actions = (it) => editLink(it.object) }) {
  const id = `${kind}/${name}`;
  const data = resource(() => Promise.all([get(path`/objects/${kind}/${name}`), overviewPath && get(overviewPath)]), signal, redraw);
  const history = resource(() => get(`/events${query({ object: id, pageSize: 12 })}`), signal, redraw);
  const related = watchRelated(id, signal, redraw);
  const withoutName = (it) => ({ ...it, message: it.message.replace(`${id}: `, "") });
  return () => {
    data.refresh(Math.floor(now() / POLL_INTERVAL_MS));
    history.refresh(lastEvent());
    const [[object, overview], row] = [data.value ?? [], ownRow(related)];
    const parts = { object, overview, related, events: loaded(history, (it) => eventList(it.events.map(withoutName))) };
    const body = () => {
      const notices = object.conditions.filter((it) => it.type !== "Converged").map((it) => notice(it.type === "Stalled" ? "bad" : "warn", words(it.type), it, row));
      return [h("div.stack", routeNotice(row), notices.length ? notices : h("p.lead", sentence(object.summary))), content(parts)];
    };
    return [heading(id, { trail: [["Objects", "#/objects"]], status: row ? rowBadge(row) : object && badge(object.state), actions: object && actionBar(actions(parts)) }), loaded(data, body)];
  };
}

function ingressCards(items) {
  const { backends, routes = [] } = Object.groupBy(items, (it) => (it.member || it.address ? "backends" : "routes"));
  const row = (it) => {
    const [group, ...slot] = it.member.split("/");
    return [undefined, [it.member && memberLink(group, slot.join("/")), h("p.muted", it.name)], it.address ? h("code", it.address) : "unknown", badge(it.state), prose(it.message)];
  };
  // Whether a configured route serves depends on its backends.
  const configured = routes.map((it) => (it.state === "Converged" ? { ...it, state: "Configured" } : it));
  return [card("Routes", itemTable(configured)), card("Backends", backends ? bounded(backends, ["Member", "Address", "State", "Details"], row) : empty("No backend is known."))];
}

export function objectPage(context) {
  const [kind, name] = context.params;
  const content = ({ object, related, events }) => [
    relationsCard(related, kind === "resource" && object),
    columns(
      h("div.stack", kind === "ingress" ? ingressCards(object.items) : card(kind === "resource" ? "Resources" : "Items", itemTable(object.items))),
      h("div.stack", card("Details", facts([revisionFact(object), ["Apply set", object.applySet]])), card("Events", events)),
    ),
  ];
  return objectFrame(kind, name, context, { content });
}
