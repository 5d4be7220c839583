// The nodes and services of a cluster, as its orchestrator reports them.

import { get, resource } from "../api.js";
import { h } from "../dom.js";
import { now, number, query } from "../format.js";
import { badge, card, empty, memberLink, pager, prose, readyMeter, table } from "../widgets.js";

const PAGE_SIZE = 25;
const POLL_INTERVAL_MS = 2000;
// The managers' limit for the condition DisksFilling.
const DISK_LIMIT_PERCENT = 85;

function nodeRow(node) {
  const [group, slot] = node.member.split("/");
  const used = node.disk && `${node.disk.usedPercent}%`;
  return [
    node.name,
    [h("strong", node.name), h("p.muted", node.member ? memberLink(group, slot) : "not managed")],
    node.role + (node.leader ? ", leader" : ""),
    [badge(node.state === "Down" ? "Unhealthy" : node.state, node.state), node.availability !== "Active" && h("span.tag", node.availability)],
    node.version,
    node.disk?.usedPercent >= DISK_LIMIT_PERCENT ? badge("Attention", used) : (used ?? "unknown"),
    Object.entries(node.labels).map(([name, value]) => h("p", h("code", `${name}=${value}`))),
    node.volumes.map((it) => h("p", it)),
  ];
}

const serviceRow = (it) => [
  `${it.kind} ${it.name}`,
  [h("strong", it.name), it.running < it.desired && [" ", badge("Attention", "Short")], it.problem && h("p.muted", prose(it.problem))],
  it.kind,
  readyMeter({ ready: it.running, desired: it.desired }),
  h("code", it.image),
];

// Returns a function that gives the counts for the page's tiles, and the two cards.
export function watchWorkloads({ filters, memory, signal, redraw }) {
  const offset = (name) => Math.max(0, Number.parseInt(filters[name]) || 0);
  const list = (name) => resource(() => get(`/workloads/${name}${query({ offset: offset(name), limit: PAGE_SIZE })}`), signal, redraw);
  const lists = { nodes: list("nodes"), services: list("services") };
  const view = (name, title, columns, row) => {
    const { value = memory[name], error } = lists[name];
    memory[name] = value;
    if (error) return card(title, empty(prose(`Unknown: ${error.cause || error.message}`)));
    if (!value) return card(title, h("p.empty", { "aria-busy": "true" }, "Loading…"));
    const link = (to) => location.hash.split("?")[0] + query({ ...filters, [name]: to });
    return card(title, value.total > 0 ? table(columns, value[name].map(row)) : empty(`The cluster has no ${name}.`), pager(offset(name), PAGE_SIZE, value.matching, link));
  };
  return () => {
    Object.values(lists).forEach((it) => it.refresh(Math.floor(now() / POLL_INTERVAL_MS)));
    const services = lists.services.error ? undefined : lists.services.value;
    return {
      tile: services ? ["Services complete", number(services.total - services.short), services.total] : ["Services complete", "…"],
      cards: [
        view("nodes", "Nodes", ["Node", "Role", "State", "Version", "Disk", "Labels", "Volumes"], nodeRow),
        view("services", "Services", ["Service", "Kind", "Replicas", "Image"], serviceRow),
      ],
    };
  };
}
