// Step plots of values over time.

import { connection } from "./connection.js";
import { h } from "./dom.js";
import { clock, now } from "./format.js";

const [WIDTH, HEIGHT] = [1000, 200];
const WINDOWS = { "5 min": 300_000, "1 h": 3600_000, "24 h": 86400_000, All: 0 };
const AXIS = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const VALUE = new Intl.NumberFormat("en", { maximumSignificantDigits: 3, maximumFractionDigits: 0, roundingPriority: "morePrecision" });

// The buttons that set `memory.windowMs`.
export function windowButtons(memory, redraw) {
  const button = ([text, ms]) => h("button.quiet", { type: "button", "aria-pressed": String((memory.windowMs ?? 0) === ms), onclick: () => ((memory.windowMs = ms), redraw()) }, text);
  return h("div.corner", { role: "group", "aria-label": "Time range" }, Object.entries(WINDOWS).map(button));
}

// An end of the axis whose half is a round number too.
function axisEnd(values) {
  const half = (Math.max(0, ...values) || 1) / 1.8;
  const step = Math.max(values.every(Number.isInteger) ? 1 : 0, 10 ** Math.floor(Math.log10(half / 2)));
  return 2 * step * Math.ceil(half / step);
}

// Plots the last `windowMs`, or all samples, and ends with `current`. Each series is `{name, style, of}`, where `of` returns its value
// in a sample, or undefined for a gap. The series with the style "solid" is the main one.
export function plot({ title, series, samples, current, windowMs }) {
  const end = now();
  const start = end - (windowMs || Math.max(60_000, end - (samples[0]?.atMs ?? end)));
  const firstShown = Math.max(0, samples.findLastIndex((it) => it.atMs <= start));
  const points = [...samples.slice(firstShown), { ...current, atMs: current.untilMs ?? connection.staleSince ?? end }];
  const valuesOf = ({ of }) => points.map(of).filter((it) => it !== undefined);
  const top = axisEnd(series.flatMap(valuesOf));
  const x = (it) => ((Math.min(end, Math.max(start, it.atMs)) - start) / (end - start) * WIDTH).toFixed(1);
  const y = (value) => (HEIGHT - (value / top) * HEIGHT).toFixed(1);
  const step = (of) => (it, at) => {
    const continues = at > 0 && of(points[at - 1]) !== undefined;
    return of(it) === undefined ? "" : `${continues ? "V" : `M${x(it)} `}${y(of(it))}H${x(points[at + 1] ?? it)}`;
  };
  const line = (of) => points.map(step(of)).join("");
  const main = series.find((it) => it.style === "solid");
  const values = valuesOf(main);
  const range = values.length ? `from ${VALUE.format(Math.min(...values))} to ${VALUE.format(Math.max(...values))}` : "has no data";
  const key = ({ name, style, of }) =>
    h("li", h("svg", { viewBox: "0 0 28 8", "aria-hidden": "true" }, h(`path.${style}`, { d: "M0 4H28" })), `${name} `, h("strong", of(current) === undefined ? "no data" : VALUE.format(of(current))));
  return h(
    "div.plot",
    h("div.y", { "aria-hidden": "true" }, [top, top / 2, 0].map((it) => h("span", AXIS.format(it)))),
    h(
      "svg",
      { viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": `${title}: ${main.name} ${range}.` },
      h("path.grid", { d: [0, HEIGHT / 2, HEIGHT].map((it) => `M0 ${it}H${WIDTH}`).join("") }),
      h("path.area", { d: `${line((it) => main.of(it) ?? 0)}V${HEIGHT}H${x(points[0])}z` }),
      [main, ...series.filter((it) => it !== main)].map((it) => h(`path.${it.style}`, { d: line(it.of) })),
    ),
    h("div.x", { "aria-hidden": "true" }, h("span", clock(start)), h("span", clock((start + end) / 2)), h("span", "now")),
    h("ul.legend", series.map(key)),
  );
}
