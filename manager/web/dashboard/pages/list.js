// The list of groups, and the list of other objects.

import { watch } from "../api.js";
import { h } from "../dom.js";
import { query, words } from "../format.js";
import { badge, empty, field, heading, loaded, meter, pager, prose, rowLink, table, toneOf } from "../widgets.js";

const PAGE_SIZE = 50;

function rowsOf(scope, rows) {
  const state = (it) => badge(toneOf(it.state) === "bad" ? it.state : it.health, words(it.state));
  if (scope === "object") {
    return table(["Object", "State", "Revision", "Details"], rows.map((it) => [`${it.kind}/${it.name}`, rowLink(it), state(it), it.revision, prose(it.message)]));
  }
  const ready = (it) => meter(it.ready, it.desired, it.ready >= it.desired ? "good" : "warn");
  return table(["Group", "State", "Ready", "Revision", "Details"], rows.map((it) => [it.name, rowLink(it), state(it), ready(it), it.revision, prose(it.message)]));
}

export const listPage = (scope) => ({ filters, memory, signal, redraw }) => {
  const [search, offset] = [filters.search ?? "", Number(filters.offset) || 0];
  const link = (values) => `#/${scope}s${query({ search, ...values })}`;
  memory.stream = watch(`/overview/watch${query({ scope, search, offset, limit: PAGE_SIZE })}`, signal, redraw, memory.stream);
  let typed = search;
  const oninput = ({ target }) => location.replace(link({ search: (typed = target.value) }));
  const nothing = search
    ? empty("No name contains this text.")
    : empty(scope === "group" ? "There are no groups. " : "There are no ingresses, resources, autoscalers or other objects. ", h("a", { href: "#/plan" }, "Write a spec"));
  const content = ({ rows, matching }) => [rows.length ? rowsOf(scope, rows) : nothing.cloneNode(true), pager(offset, PAGE_SIZE, matching, (to) => link({ offset: to }))];
  return () => [
    heading(scope === "group" ? "Groups" : "Objects", { actions: field("Search by name", h("input", { type: "search", value: typed, placeholder: "Press / to search", oninput })) }),
    h("div.card", loaded(memory.stream, content)),
  ];
};
