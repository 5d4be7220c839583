// The event log. Its filters are in the address, so every view can be shared as a link.

import { get, resource } from "../api.js";
import { lastEvent } from "../connection.js";
import { h } from "../dom.js";
import { clock, date, path, query } from "../format.js";
import { empty, field, heading, loaded, prose, table } from "../widgets.js";

export function eventsPage({ filters, memory, signal, redraw }) {
  const { object, actor, type, index, before } = filters;
  const typed = { object, actor, type };
  const link = (values) => `#/events${query({ ...typed, ...values })}`;
  const events = resource(() => get(`/events${query({ object, actor, type, index, pageToken: before })}`), signal, redraw);
  events.value = memory.events?.value;
  memory.events = events;
  const filter = (label, name, placeholder) => {
    const oninput = ({ target }) => ((typed[name] = target.value), location.replace(link()));
    return field(label, h("input", { type: "search", value: typed[name] ?? "", placeholder, oninput }));
  };
  const row = (it) => [
    undefined,
    h("a.when", { href: `#/events?index=${it.index}`, title: `Permalink: log entry ${it.index}, ${date(it.atMs)}` }, clock(it.atMs)),
    h("span.name", it.kind),
    it.group && h("a", { href: it.slot ? path`#/groups/${it.group}/members/${it.slot}` : path`#/groups/${it.group}` }, it.slot ? `${it.group}/${it.slot}` : it.group),
    it.by,
    prose(it.message),
  ];
  const content = ({ events: all, nextPageToken }) => [
    all.length ? table(["Time", "Type", "Object", "Actor", "Message"], all.map(row)) : empty(index ? "This log entry has no retained events." : "No retained event matches."),
    h(
      "nav.pager",
      { "aria-label": "Pages" },
      (before || index) && h("a.button", { key: "newest", href: link() }, "Newest events"),
      nextPageToken && h("a.button", { key: "older", href: link({ before: nextPageToken }) }, "Older events"),
    ),
  ];
  return () => {
    events.refresh(before || index || lastEvent());
    const form = h("div.actions", filter("Object", "object", "web or ingress/web"), filter("Actor", "actor", "user:ann"), filter("Type", "type", "Rollout"));
    return [heading(index ? `Log entry ${index}` : "Events", { actions: form }), h("div.card", loaded(events, content))];
  };
}
