// An autoscaler: its signals and its size over time, its limits and its decisions.

import { actionButton } from "../actions.js";
import { h } from "../dom.js";
import { command, pageOf, path, period } from "../format.js";
import { plot, windowButtons } from "../plot.js";
import { relationsCard } from "../relations.js";
import { card, columns, empty, facts, stats } from "../widgets.js";
import { editLink, itemTable, objectFrame, revisionFact } from "./object.js";

const limitsOf = ({ min = 0, max }) => (max === undefined ? `at least ${min}` : `${min} to ${max}`);

function limitsButton({ object, overview }) {
  const capacity = overview.groups.reduce((sum, it) => sum + (it.max ?? Infinity), 0);
  const input = (name, label) => ({ name, label, type: "number", min: 0, required: true, value: overview[name] });
  // Field names in a spec ignore case.
  const others = Object.fromEntries(Object.entries(JSON.parse(object.spec.properties)).filter(([name]) => !/^(min|max)$/i.test(name)));
  return actionButton({
    label: "Change limits",
    title: `Change the limits of ${object.name}`,
    effect: [
      "A maximum below the current size drains and destroys members. ",
      capacity < Infinity && `The groups' own Allocation.Max allows ${capacity} members, whatever you set here. `,
      `Change ${object.applySet.startsWith("cluster/") ? "the pool's Min and Max in the cluster's file" : "your spec file"} too, or its next apply restores the old limits.`,
    ],
    inputs: [input("min", "Minimum"), input("max", "Maximum")],
    path: "/rpc/Objects.Apply",
    bodyOf: ({ min, max }) => ({
      objects: [{ ...object.spec, properties: JSON.stringify({ ...others, Min: Number(min), Max: Number(max) }) }],
      ifRevision: Math.min(object.revision, overview.revision),
    }),
    command: () => command("edit", object.name),
  });
}

function signalCard({ name, query, target, average }, history) {
  const series = [{ name: query ? "value" : "pending workloads", style: "solid", of: (it) => it.values[name] }];
  if (query) series.push({ name: average ? "target" : `capacity at ${target} per member`, style: "dashed", of: (it) => (average ? target : target * it.size) });
  return card(`Signal: ${name}`, query && h("pre.query", query), history ? plot({ title: name, series, ...history }) : empty("There is no reading yet."));
}

const SIZE_SERIES = [
  { name: "size", style: "solid", of: (it) => it.size },
  { name: "wanted", style: "dotted", of: (it) => it.wanted },
];

export function autoscalerPage(context) {
  const { params: [name], memory, redraw } = context;
  const content = ({ object, overview, related, events }) => {
    const { samples, signals, groups, min, max } = overview;
    const last = samples.at(-1);
    // A paused autoscaler measures nothing, so its lines end at the last sample.
    const history = last && { samples, windowMs: memory.windowMs, current: { ...last, untilMs: object.state === "Paused" ? last.atMs : undefined } };
    const group = (it) => h("p", h("a", { href: pageOf(`group/${it.group}`) }, it.group), (it.min || it.max !== undefined) && h("span.tag", limitsOf(it)));
    const details = [revisionFact(object), ["Groups", groups.map(group)], ["Scale-up delay", period(overview.scaleUpDelayMs)], ["Scale-down delay", period(overview.scaleDownDelayMs)]];
    return [
      stats([["Size", last?.size ?? "unknown"], ["Wanted", last?.wanted ?? "unknown"], ["Minimum", min], ["Maximum", max]]),
      columns(
        h(
          "div.stack",
          card("Size over time", history ? [windowButtons(memory, redraw), plot({ title: "Size over time", series: SIZE_SERIES, ...history })] : empty("There is no reading yet.")),
          signals.map((it) => signalCard(it, history)),
          card("Calculation", itemTable(object.items.filter((it) => !it.group))),
        ),
        h("div.stack", card("Details", facts(details)), card("Decisions", events)),
      ),
      relationsCard(related),
    ];
  };
  return objectFrame("autoscaler", name, context, { overviewPath: path`/autoscalers/${name}/overview`, content, actions: (it) => [editLink(it.object), limitsButton(it)] });
}
