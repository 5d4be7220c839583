// The two drawings: a group's size over time, and a dependency graph.

import { h } from "./dom.js";
import { clock, now, number, words } from "./format.js";
import { toneOf } from "./widgets.js";

const SERIES = ["desired", "ready", "updated"];
const [WIDTH, HEIGHT] = [1000, 200];

// A step plot of the last `windowMs`, or of all samples. `current` is the group as it is now, or as it was at `staleSince`.
export function sizePlot(samples, current, windowMs, staleSince) {
  const end = now();
  const start = end - (windowMs || Math.max(60_000, end - (samples[0]?.atMs ?? end)));
  const firstShown = Math.max(0, samples.findLastIndex((it) => it.atMs <= start));
  const points = [...samples.slice(firstShown), { ...current, atMs: staleSince ?? end }];
  // Even, so that the middle label is a whole number.
  const top = 2 * Math.ceil(Math.max(1, ...points.flatMap((it) => SERIES.map((name) => it[name]))) / 1.8);
  const x = (it) => ((Math.min(end, Math.max(start, it.atMs)) - start) / (end - start) * WIDTH).toFixed(1);
  const y = (value) => (HEIGHT - (value / top) * HEIGHT).toFixed(1);
  const line = (name) => points.map((it, at) => (at ? `H${x(it)}V${y(it[name])}` : `M${x(it)} ${y(it[name])}`)).join("");
  const label = `Members over time. The fewest ready members were ${Math.min(...points.map((it) => it.ready))}.`;
  const key = (name) => h("li", h("svg", { viewBox: "0 0 28 8", "aria-hidden": "true" }, h(`path.${name}`, { d: "M0 4H28" })), `${name} `, h("strong", number(current[name])));
  return h(
    "div.plot",
    h("div.y", { "aria-hidden": "true" }, [top, top / 2, 0].map((it) => h("span", number(it)))),
    h(
      "svg",
      { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": label },
      h("path.grid", { d: [0, HEIGHT / 2, HEIGHT].map((it) => `M0 ${it}H${WIDTH}`).join("") }),
      h("path.area", { d: `${line("ready")}V${HEIGHT}H${x(points[0])}z` }),
      ["ready", "desired", "updated"].map((name) => h(`path.${name}`, { d: line(name) })),
    ),
    h("div.x", { "aria-hidden": "true" }, h("span", clock(start)), h("span", clock((start + end) / 2)), h("span", "now")),
    h("ul.legend", SERIES.map(key)),
  );
}

const BOX = { width: 190, height: 52, gapX: 56, gapY: 16 };

// Each node is `{name, state, needs}`, and is drawn to the right of the nodes that it needs.
export function graph(nodes) {
  const [places, rows] = [new Map(), []];
  const byName = new Map(nodes.map((it) => [it.name, it]));
  const needs = (node) => node.needs.map((it) => byName.get(it)).filter((it) => it && it !== node);
  const place = (node) => {
    if (places.has(node)) return places.get(node);
    // It stands in while its needs are placed, so that a cycle would end.
    places.set(node, { column: 0 });
    const column = Math.max(-1, ...needs(node).map((it) => place(it).column)) + 1;
    rows[column] = (rows[column] ?? 0) + 1;
    return places.set(node, { column, x: 2 + column * (BOX.width + BOX.gapX), y: 2 + (rows[column] - 1) * (BOX.height + BOX.gapY) }).get(node);
  };
  const edge = (from, to) => {
    const [x1, y1, x2, y2] = [from.x + BOX.width, from.y + BOX.height / 2, to.x - 2, to.y + BOX.height / 2];
    return h("path.edge", { d: `M${x1} ${y1}C${x1 + 30} ${y1} ${x2 - 30} ${y2} ${x2} ${y2}m-6-5 6 5-6 5` });
  };
  const box = (node) => {
    const { x, y } = place(node);
    const name = node.name.length > 22 ? `${node.name.slice(0, 21)}…` : node.name;
    const state = h("text.state", { x: x + 12, y: y + 40 }, words(node.state));
    return h(`g.${toneOf(node.state)}`, h("title", node.name), h("rect", { x, y, width: BOX.width, height: BOX.height, rx: 8 }), h("text", { x: x + 12, y: y + 22 }, name), state);
  };
  const boxes = nodes.map(box);
  const edges = nodes.flatMap((node) => needs(node).map((it) => edge(place(it), place(node))));
  const label = nodes.filter((it) => needs(it).length).map((it) => `${it.name} needs ${needs(it).map((need) => need.name).join(", ")}`).join(". ");
  const size = { width: rows.length * (BOX.width + BOX.gapX) - BOX.gapX + 4, height: Math.max(...rows.flat()) * (BOX.height + BOX.gapY) - BOX.gapY + 4 };
  return h("div.graph", { tabindex: 0, role: "img", "aria-label": label || "No dependencies" }, h("svg", size, edges, boxes));
}
