// The editor for spec files: it plans a file, and applies exactly that plan.

import { actionBar, actionButton } from "../actions.js";
import { call, get } from "../api.js";
import { connection } from "../connection.js";
import { h } from "../dom.js";
import { command, counted, number, pageOf, path, span } from "../format.js";
import { card, columns, diffView, empty, heading, icon, problem, prose, sentence, table } from "../widgets.js";

const MAX_ACTIONS = 100;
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

const editor = () => document.getElementById("spec");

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
    it.unchanged ? h("p", "Unchanged.") : h("ul", it.actions.map((action) => h("li", prose(action)))),
    it.dataLoss.length > 0 && callout("bad", `This destroys the data of ${it.dataLoss.join(", ")}.`),
  ];
}

function planView(plan) {
  if (plan.problems.length) return card(counted(plan.problems.length, "problem"), h("div.stack", { role: "alert" }, plan.problems.map((it) => finding("bad", it))));
  const section = (name, it, view) => {
    const diff = plan.diffs.find((one) => one.name === name);
    return card(`${name}${it.storedRevision ? "" : " (new)"}`, view(it), it.warnings.map((one) => callout("warn", prose(one))), diff?.from > 0 && diffView(diff.diff));
  };
  return [
    plan.warnings.map((it) => finding("warn", it)),
    (plan.takeovers?.items ?? []).map((it) => h("p", it.renamedFrom ? `${it.name} is renamed from ${it.renamedFrom}.` : `${it.name} imports ${it.instance}.`)),
    plan.groups.map((it) => section(`group/${it.group}`, it, groupPlan)),
    plan.objects.map((it) => section(it.name, it, objectPlan)),
  ];
}

function applyButton(plan) {
  const names = [...plan.groups.map((it) => `group/${it.group}`), ...plan.objects.map((it) => it.name)];
  const volumes = (group) => (group.volumes?.length ? ` (${group.volumes.map((it) => `${it.name} on ${it.instance}`).join(", ")})` : "");
  const lost = [...plan.groups.filter((it) => it.dataLoss).map((it) => `${counted(it.dataLoss, "member")} of group/${it.group}${volumes(it)}`), ...plan.objects.flatMap((it) => it.dataLoss)];
  const options = ({ note }) => [...(note ? [`--note=${note}`] : []), ...(lost.length ? ["--allow-data-loss"] : [])];
  const saved = (values) => `${command("plan", "spec.yaml", "--out", "plan.json", "--force")} && ${command("apply", "--plan", "plan.json", ...options(values))}`;
  return actionButton({
    label: "Apply",
    style: lost.length ? "danger" : "primary",
    title: `Apply the plan for ${names.length === 1 ? names[0] : `${names.length} specs`}`,
    effect: "If the planned actions have changed in the meantime, nothing is applied. The command expects the text in spec.yaml.",
    inputs: [
      { name: "note", label: "Note for the history (optional)", type: "text" },
      ...(lost.length ? [{ name: "allowDataLoss", label: `Destroy the data of ${lost.join(", ")}`, type: "checkbox", required: true }] : []),
    ],
    path: "/apply",
    body: { text, planDigest: plan.planDigest },
    command: (values) => (plan.objects.length ? command("apply", "spec.yaml", ...options(values)) : saved(values)),
    done() {
      connection.hasDraft = false;
      const isUpdate = plan.groups[0]?.storedRevision > 0;
      location.hash = names.length > 1 ? "#/" : pageOf(names[0]) + (isUpdate ? "/rollout" : "");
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
    get(path`/objects/${kind}/${name}/spec`).then((it) => signal.aborted || text || setText(it.text, false), fail);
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
