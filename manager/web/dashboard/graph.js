// Draws a dependency graph. Each node stands to the left of the nodes that it uses.

import { h } from "./dom.js";

// In rem.
const BOX = { width: 15, height: 4.9, gapX: 3.6, gapY: 0.7 };
const ROW = BOX.height + BOX.gapY;
// About as many rows as fit on a screen.
const VISIBLE_ROWS = 6;
const mean = (values) => values.reduce((sum, it) => sum + it, 0) / values.length;

// The sets of connected nodes, in the order of their first nodes.
function components(nodes) {
  const seen = new Set();
  return nodes.flatMap((first) => {
    if (seen.has(first)) return [];
    const found = new Set([first]);
    for (const node of found) [...node.uses, ...node.users].forEach((it) => found.add(it));
    found.forEach((it) => seen.add(it));
    // By name, so that a change of health moves no box. A large drawing has its problems at the top.
    const isUrgent = (it) => found.size > 2 * VISIBLE_ROWS && ["bad", "warn", "unknown"].includes(it.tone);
    return [[...found].sort((a, b) => isUrgent(b) - isUrgent(a) || a.id.localeCompare(b.id, "en", { numeric: true }))];
  });
}

// Puts each node of a column as near as possible to its topmost neighbours that already have a place.
function align(column, height) {
  const places = (node) => [...node.uses, ...node.users].map((it) => it.y).filter((it) => it !== undefined);
  const wish = (node) => mean(places(node).sort((a, b) => a - b).slice(0, VISIBLE_ROWS)) || 0;
  const wishes = column.map((it) => [it, wish(it)]).sort((a, b) => a[1] - b[1]);
  let free = 0;
  wishes.forEach(([node, y], at) => {
    node.y = Math.min(Math.max(free, y), height - (column.length - at) * ROW);
    free = node.y + ROW;
  });
}

// Sets `column`, `x` and `y` of each node, and returns the size of the drawing.
function layOut(nodes) {
  const columnOf = (node) => {
    if (node.column !== undefined) return node.column;
    // It stands in while its users are placed, so that a cycle would end.
    node.column = 0;
    return (node.column = Math.max(-1, ...node.users.map(columnOf)) + 1);
  };
  nodes.forEach(columnOf);
  // An edge that skips a column would pass behind the boxes there.
  for (const node of nodes.toSorted((a, b) => b.column - a.column).filter((it) => it.uses.length)) {
    node.column = Math.max(node.column, Math.min(...node.uses.map((it) => it.column)) - 1);
  }
  const columns = Object.values(Object.groupBy(nodes, (it) => it.column));
  const longest = columns.reduce((a, b) => (b.length >= a.length ? b : a));
  const start = columns.indexOf(longest);
  for (const column of [...columns.slice(start), ...columns.slice(0, start).reverse()]) align(column, longest.length * ROW);
  columns.forEach((column, at) => column.forEach((it) => (it.x = at * (BOX.width + BOX.gapX))));
  return { width: columns.length * (BOX.width + BOX.gapX) - BOX.gapX, height: longest.length * ROW - BOX.gapY };
}

function edge(from, to) {
  const [x1, y1, x2, y2] = [from.x + BOX.width, from.y + BOX.height / 2, to.x - 0.25, to.y + BOX.height / 2];
  const bend = BOX.gapX / 2;
  return h("path.edge", { d: `M${x1} ${y1}C${x1 + bend} ${y1} ${x2 - bend} ${y2} ${x2 - 0.5} ${y2}h.5m-.4-.3.4.3-.4.3` });
}

const inRem = (sizes) => Object.fromEntries(Object.entries(sizes).map(([name, it]) => [name, `${it}rem`]));

function box(node) {
  const style = inRem({ left: node.x, top: node.y, width: BOX.width, height: BOX.height });
  return h(
    `li.node.${node.tone}`,
    { key: node.id, style, title: `${node.name}: ${node.message}`, "aria-current": node.isCurrent && "true" },
    h("span.kind", node.kind),
    node.href && !node.isCurrent ? h("a.name", { href: node.href }, node.name) : h("span.name", node.name),
    h("div.state", node.status, h("span.muted", node.note)),
    // Screen readers and phones get this instead of the arrows.
    node.uses.length > 0 && h("p.uses", `uses ${node.uses.map((it) => it.label ?? it.id).join(", ")}`),
  );
}

function drawing(nodes) {
  const size = layOut(nodes);
  const edges = nodes.flatMap((node) => node.uses.map((it) => edge(node, it)));
  return h(
    "div.drawing",
    { key: nodes[0].id, style: inRem(size) },
    h("svg", { viewBox: `0 0 ${size.width} ${size.height}`, "aria-hidden": "true" }, edges),
    h("ul", nodes.toSorted((a, b) => a.x - b.x || a.y - b.y).map(box)),
  );
}

// A node has `id`, `kind`, `name`, `tone`, `status` and `message`, and optionally `label`, `href`, `note` and `isCurrent`.
// An edge has the IDs `user` and `used`.
export function graph(given, edges) {
  const nodes = new Map(given.map((it) => [it.id, { ...it, uses: [], users: [] }]));
  for (const [user, used] of edges.map((it) => [nodes.get(it.user), nodes.get(it.used)])) {
    if (!user || !used || user === used || user.uses.includes(used)) continue;
    user.uses.push(used);
    used.users.push(user);
  }
  const { connected = [], single } = Object.groupBy(components([...nodes.values()]), (it) => (it.length > 1 ? "connected" : "single"));
  return h(
    "div.graph",
    { tabindex: 0, role: "group", "aria-label": "Graph" },
    connected.map(drawing),
    single && h("div.singles", connected.length > 0 && h("h3", "Others"), single.map(drawing)),
  );
}
