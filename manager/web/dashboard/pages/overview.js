// The state of the whole cluster on one screen.

import { advice } from "../advice.js";
import { connection } from "../connection.js";
import { h } from "../dom.js";
import { number, path } from "../format.js";
import { badge, card, columns, commandLine, empty, eventList, icon, loaded, meter, rowBadge, rowLink, sentence, stats, toneOf } from "../widgets.js";

const more = (shown, count, href) => count > shown.length && h("p", h("a", { href }, `${number(count - shown.length)} more`));

function attention({ attention: rows, attentionCount }) {
  const item = (it) => h("li", { key: it.kind + it.name }, h("div.line", rowLink(it), rowBadge(it)), h("p", sentence(it.message)), advice(it.next, it));
  return card("Needs action", rows.length ? h("ul.rows", rows.map(item)) : empty("No group or object needs an operator."), more(rows, attentionCount, "#/graph?health=Attention"));
}

function rollouts({ rollouts: rows, rolloutCount }) {
  const item = (it) =>
    h(
      "li",
      { key: it.name },
      h("div.line", h("a.name", { href: path`#/groups/${it.name}/rollout` }, it.name), h("span.muted", `spec revision ${it.revision}`), rowBadge(it)),
      meter(it.updated, it.desired, "busy", "updated"),
    );
  return card("Rollouts in progress", rows.length ? h("ul.rows", rows.map(item)) : empty("No rollout is in progress."), more(rows, rolloutCount, "#/groups"));
}

function managers({ managers: rows }) {
  const item = (it) => h("li", { key: it.id }, h("div.line", h("a.name", { href: "#/cluster" }, it.name), h("span.muted", `${it.role} · ${it.address}`), badge(it.status)));
  return card("Managers", h("ul.rows", rows.map(item)));
}

function content(cluster) {
  const isEmpty = cluster.groups + cluster.objects === 0;
  const reachable = cluster.managers.filter((it) => it.status === "Reachable").length;
  return [
    stats([["Members ready", cluster.ready, cluster.desired], ["Groups", cluster.groups], ["Other objects", cluster.objects], ["Managers reachable", reachable, cluster.managers.length]]),
    columns(
      h(
        "div.stack",
        isEmpty
          ? card("Create the first group", h("p", "Write a spec in the ", h("a", { href: "#/plan" }, "editor"), ", or start from a terminal:"), commandLine("infrakit init > web.yaml && infrakit apply web.yaml"))
          : [attention(cluster), rollouts(cluster)],
        managers(cluster),
      ),
      card("Recent events", eventList(cluster.events.slice(0, 8)), h("p", h("a", { href: "#/events" }, "All events"))),
    ),
  ];
}

export function overviewPage() {
  return () => {
    const { value, interrupted } = connection.cluster;
    const tone = value && !interrupted ? toneOf(value.health) : "idle";
    const summary = value ? `${interrupted ? "Last known: " : ""}${value.summary}` : "Waiting for the leader…";
    const hero = h(`div.hero.${tone}`, { key: "hero" }, icon(tone), h("div", h("h1", { tabindex: -1 }, "Overview"), h("p", summary)), value && h("span.muted", `cluster ${value.cluster.slice(0, 8)}`));
    return [hero, loaded(connection.cluster, content)];
  };
}
