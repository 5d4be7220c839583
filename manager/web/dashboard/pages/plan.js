// The editor for spec files: it plans a file, and applies exactly that plan.

import { actionBar, actionButton } from "../actions.js";
import { call, get } from "../api.js";
import { connection } from "../connection.js";
import { h } from "../dom.js";
import { command, counted, number, pageOf, path, span } from "../format.js";
import { card, columns, diffView, empty, heading, icon, problem, prose, sentence, table } from "../widgets.js";

const MAX_ACTIONS = 100;
// A cluster's `options` are what the managers have resolved for its file. They write the block as indented lines.
const OPTIONS_BLOCK = /(?<=\n)options:[^\n]*\n(?:(?: [^\n]*)?\n)*/;
const EXAMPLE = `kind: group
metadata:
  name: example
properties:
  Allocation:
    Size: 3
  Instance:
    Plugin: simulator/compute
    Properties:
      image: v1
  Flavor:
    Plugin: vanilla
`;

// The text outlives the page, so that looking at a group does not discard it.
let text = "";
// The object that the text was loaded from.
let source;
// The revision of `source` that the text is based on, until the text is applied.
let sourceRevision;

const editor = () => document.getElementById("spec");
const isCluster = (name) => name.startsWith("cluster/");
const clusterOf = (plan) => plan.objects.find((it) => isCluster(it.name));
const isConfirmable = (need) => need.metBy === "user";
const deletedBy = (plan) => (plan.pruned?.items ?? []).filter((it) => !it.isRenamed);
const withMachines = ({ name, instances }) => (instances > 0 ? `${name} with ${counted(instances, "instance")}` : name);

// The cluster, if it has changed since its file was loaded. The text lacks that change, so it would remove a colleague's new pool.
function changedMeanwhile(plan) {
  const cluster = clusterOf(plan);
  return cluster?.name === source && sourceRevision < cluster?.storedRevision && cluster;
}

function alignLineNumbers() {
  if (editor()) editor().previousSibling.scrollTop = editor().scrollTop;
}

function goToLine(line) {
  const lines = text.split("\n");
  const start = lines.slice(0, line - 1).reduce((sum, it) => sum + it.length + 1, 0);
  editor().focus();
  editor().setSelectionRange(start, start + (lines[line - 1]?.length ?? 0));
  editor().scrollTop = ((line - 5) * editor().scrollHeight) / lines.length;
}

const callout = (tone, ...content) => h(`div.callout.${tone}`, icon(tone), h("div", content));

function finding(tone, it) {
  const place = it.line > 0 && h("button.link", { type: "button", onclick: () => goToLine(it.line) }, `Line ${it.line}, column ${it.column}`);
  return callout(tone, h("p", place, " ", it.path && h("code", it.path)), h("p", sentence(it.what)), it.remedy && h("p", sentence(it.remedy)));
}

function groupPlan(it) {
  const row = (action) => [undefined, action.batch || "later", h("strong", action.verb), action.slot, [prose(action.message), action.afterMs >= 1000 && ` (after about ${span(action.afterMs)})`]];
  return [
    it.refused ? callout("bad", sentence(it.summary)) : h("p", sentence(it.summary)),
    it.notValidated && callout("warn", `Not validated: ${it.notValidated}`),
    it.promotedAfter > 0 && h("p.muted", `After step ${it.promotedAfter}, the rollout waits for you to promote the canaries.`),
    it.actions.length > 0 && table(["Step", "Action", "Slot", "Reason"], it.actions.slice(0, MAX_ACTIONS).map(row)),
    it.actions.length > MAX_ACTIONS && h("p.muted", `${number(it.actions.length - MAX_ACTIONS)} more actions are not shown.`),
  ];
}

function objectPlan(it) {
  return [
    it.unchanged ? h("p", "Unchanged.") : it.actions.length > 0 && h("ul", it.actions.map((action) => h("li", prose(action)))),
    it.dataLoss.length > 0 && callout("bad", `This destroys the data of ${it.dataLoss.join(", ")}.`),
  ];
}

function needsCard({ needs }) {
  const how = (need) => (isConfirmable(need) ? "Apply asks you to confirm this." : "This takes the command line. Make the change in the cluster's file, and run `infrakit apply FILE`.");
  const view = (need) => callout(isConfirmable(need) ? "warn" : "bad", h("p", h("strong", sentence(need.reason))), h("p", prose(how(need))));
  return needs.length > 0 && card("Requirements", needs.map(view));
}

function deletionsCard(plan) {
  const view = (it) => h("li", withMachines(it), it.dataLoss.length > 0 && h("strong", `, and the data of ${it.dataLoss.join(", ")}`));
  const deleted = deletedBy(plan);
  return deleted.length > 0 && card("Deletions", h("p", "These are deleted once the other groups serve:"), h("ul", deleted.map(view)));
}

function planView(plan) {
  if (plan.problems.length) return card(counted(plan.problems.length, "problem"), h("div.stack", { role: "alert" }, plan.problems.map((it) => finding("bad", it))));
  const diffOf = (name) => plan.diffs.find((it) => it.name === name);
  const sectionView = ({ name, change, view }) => {
    const diff = diffOf(name);
    const warnings = change.warnings.map((it) => callout("warn", prose(it)));
    return card(`${name}${change.storedRevision ? "" : " (new)"}`, view(change), warnings, diff?.from > 0 && diffView(diff.diff));
  };
  const groups = plan.groups.map((change) => ({ name: `group/${change.group}`, change, view: groupPlan }));
  const objects = plan.objects.map((change) => ({ name: change.name, change, view: objectPlan }));
  // A cluster expands to many specs, of which a change usually affects one.
  const cluster = clusterOf(plan);
  const isQuiet = ({ name, change }) => !diffOf(name) && !change.refused && change.actions.length + change.warnings.length === 0;
  const sections = cluster ? [...objects, ...groups] : [...groups, ...objects];
  const { shown = [], unchanged } = Object.groupBy(sections, (it) => (cluster && isQuiet(it) ? "unchanged" : "shown"));
  const newer = changedMeanwhile(plan);
  return [
    newer && callout("bad", `${newer.name} has changed from revision ${sourceRevision} to ${newer.storedRevision} since you loaded it. This plan undoes that change, unless your text has it too.`),
    plan.warnings.map((it) => finding("warn", it)),
    needsCard(plan),
    deletionsCard(plan),
    (plan.takeovers?.items ?? []).map((it) => h("p", it.renamedFrom ? `${it.name} is renamed from ${it.renamedFrom}.` : `${it.name} imports ${it.instance}.`)),
    shown.map(sectionView),
    unchanged && card("Unchanged", h("p", unchanged.map((it) => it.name).join(", "))),
  ];
}

function lostData(plan) {
  const volumes = (group) => (group.volumes?.length ? ` (${group.volumes.map((it) => `${it.name} on ${it.instance}`).join(", ")})` : "");
  const ofGroups = plan.groups.filter((it) => it.dataLoss).map((it) => `${counted(it.dataLoss, "member")} of group/${it.group}${volumes(it)}`);
  return [...ofGroups, ...[...plan.objects, ...deletedBy(plan)].flatMap((it) => it.dataLoss)];
}

function pageAfterApply(plan, names) {
  const cluster = clusterOf(plan);
  if (cluster) return pageOf(cluster.name);
  const isUpdate = plan.groups[0]?.storedRevision > 0;
  return names.length > 1 ? "#/" : pageOf(names[0]) + (isUpdate ? "/rollout" : "");
}

function applyButton(plan) {
  if (!plan.needs.every(isConfirmable)) return h("button.primary", { key: "Apply", type: "button", disabled: true }, "Apply");
  const names = [...plan.groups.map((it) => `group/${it.group}`), ...plan.objects.map((it) => it.name)];
  const lost = lostData(plan);
  const deleted = deletedBy(plan);
  const newer = changedMeanwhile(plan);
  const consents = [
    newer && ["overwrite", `Overwrite revision ${newer.storedRevision} of ${newer.name}`],
    ...plan.needs.map((it) => [it.code, `Accept that ${it.reason}`]),
    deleted.length > 0 && ["prune", `Delete ${deleted.map(withMachines).join(", ")}`],
    lost.length > 0 && ["allowDataLoss", `Destroy the data of ${lost.join(", ")}`],
  ].filter(Boolean);
  const options = ({ note }) => [...(note ? [`--note=${note}`] : []), ...(lost.length ? ["--allow-data-loss"] : [])];
  const saved = (values) => `${command("plan", "spec.yaml", "--out", "plan.json", "--force")} && ${command("apply", "--plan", "plan.json", ...options(values))}`;
  return actionButton({
    label: "Apply",
    style: consents.length ? "danger" : "primary",
    title: `Apply the plan for ${clusterOf(plan)?.name ?? (names.length === 1 ? names[0] : `${names.length} specs`)}`,
    effect: [
      "If the planned actions have changed in the meantime, nothing is applied. The command expects the text in spec.yaml.",
      clusterOf(plan) && " Make the same change in your copy of the cluster's file, or its next apply undoes the change.",
    ],
    inputs: [
      { name: "note", label: "Note for the history (optional)", type: "text" },
      ...consents.map(([name, label]) => ({ name, label, type: "checkbox", required: true })),
    ],
    path: "/apply",
    body: { text, planDigest: plan.planDigest },
    bodyOf: (values) => ({
      note: values.note,
      allowDataLoss: values.allowDataLoss === true,
      confirm: plan.needs.map((it) => it.code).filter((code) => values[code]),
    }),
    command: (values) => (plan.objects.length ? command("apply", "spec.yaml", ...options(values)) : saved(values)),
    done() {
      connection.hasDraft = false;
      sourceRevision = undefined;
      location.hash = pageAfterApply(plan, names);
    },
  });
}

export function planPage({ filters: { edit }, signal, redraw }) {
  let plan, error, isPlanning;
  const setText = (value, isDraft) => {
    [text, plan, error, connection.hasDraft] = [value, undefined, undefined, isDraft && value !== ""];
    redraw();
  };
  const fail = (failure) => ((error = failure), redraw());
  if (edit && !(edit === source && connection.hasDraft)) {
    source = edit;
    const [kind, name] = edit.split("/");
    setText("", false);
    sourceRevision = undefined;
    const load = (stored) => {
      if (signal.aborted || text) return;
      sourceRevision = stored.revision;
      setText(isCluster(edit) ? stored.text.replace(OPTIONS_BLOCK, "") : stored.text, false);
    };
    get(path`/objects/${kind}/${name}/spec`).then(load, fail);
  }
  const makePlan = async () => {
    const planned = text;
    [isPlanning, plan, error] = [true, undefined, undefined];
    redraw();
    const reply = await call("POST", "/plan", { text }).catch(fail);
    [isPlanning, plan] = [false, planned === text ? reply : undefined];
    redraw();
  };
  const handlers = {
    oninput: ({ target }) => setText(target.value, true),
    onkeydown: (event) => void (event.key === "Enter" && (event.ctrlKey || event.metaKey) && makePlan()),
    onscroll: alignLineNumbers,
  };
  return () => {
    // A paste scrolls the text before its line numbers exist, so they are aligned again after each drawing.
    queueMicrotask(alignLineNumbers);
    const wrong = new Set(plan?.problems.map((it) => it.line));
    const numbers = text.split("\n").map((_, at) => `${wrong.has(at + 1) ? "✕ " : ""}${at + 1}`).join("\n");
    const hint = isPlanning ? "Planning…" : "Choose Plan, or press Ctrl+Enter, to see what the spec would change.";
    const buttons = actionBar(
      !text && h("button.plain", { key: "example", type: "button", onclick: () => setText(EXAMPLE, false) }, "Insert an example"),
      h(`button.${plan?.planDigest ? "plain" : "primary"}`, { key: "plan", type: "button", disabled: !text.trim(), onclick: makePlan }, "Plan"),
      plan?.planDigest && applyButton(plan),
    );
    return [
      heading("Plan a change", { actions: buttons }),
      columns(
        card(
          "Spec file",
          h(
            "div.editor",
            h("pre", { "aria-hidden": "true" }, `${numbers}\n\n`),
            h("textarea", { id: "spec", "aria-label": "Spec file", placeholder: "Paste YAML or JSON", spellcheck: "false", wrap: "off", value: text, ...handlers }),
          ),
        ),
        h("div.stack", error && problem(error), plan ? planView(plan) : card("Planned actions", empty(hint))),
      ),
    ];
  };
}
