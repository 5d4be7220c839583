// A group's rollout: its progress and controls, the history of revisions, and the difference between two.

import { actionBar, actionButton } from "../actions.js";
import { EFFECTS, recommends, routeNotice, waits } from "../advice.js";
import { get, resource, watch } from "../api.js";
import { h } from "../dom.js";
import { clock, command, path, query } from "../format.js";
import { badge, card, columns, countdown, diffView, empty, facts, groupBadge, groupTabs, heading, loaded, meter, prose, sentence, table, time } from "../widgets.js";

const isActive = ({ phase }) => ["Running", "Baking", "Paused", "RollingBack"].includes(phase);

// The revision that `infrakit rollout undo` chooses.
function undoTarget(revisions) {
  const current = revisions.at(-1);
  return revisions.findLast((it) => it.rolledOut && it.configHash !== current.configHash)?.revision;
}

// The dialog names the revision, so the request names it too.
function undo(name, revision, label) {
  return actionButton({
    label,
    title: `Roll ${name} back to revision ${revision}`,
    effect: "This commits that revision's template as a new revision, and replaces the members that differ from it.",
    path: path`/groups/${name}/rollout/undo`,
    body: { toRevision: revision },
    command: () => command("rollout", "undo", name, "--to-revision", revision),
  });
}

// The button that returns to the previous template, if there is one and no rollout is in progress.
export function undoButton(name, rollout, revisions, label) {
  const target = revisions && undoTarget(revisions);
  return !isActive(rollout) && target && undo(name, target, label);
}

function actions(name, { group, rollout }, revisions) {
  const check = async () => {
    const { targetRevision } = await get(path`/groups/${name}/rollout`);
    if (targetRevision !== rollout.targetRevision) throw { status: 409, message: "another rollout has started", remedy: "review it first; nothing was changed" };
  };
  const steer = (label, effect, style) => {
    const verb = label.toLowerCase();
    const line = command("rollout", verb, name);
    const request = { path: path`/groups/${name}/rollout/${verb}`, command: () => line };
    return actionButton({ label, effect, check, style: recommends(group, line) ? "primary" : style, title: `${label} the rollout of ${name}`, ...request });
  };
  const { phase, goesBackTo } = rollout;
  return actionBar(
    phase === "Baking" && steer("Promote", EFFECTS["rollout promote"]),
    ["Running", "Baking", "RollingBack"].includes(phase) && steer("Pause", "No further member is replaced until the rollout is resumed."),
    ["Paused", "Failed"].includes(phase) && steer("Resume", EFFECTS["rollout resume"]),
    (isActive(rollout) || phase === "Failed") && goesBackTo && steer("Abort", `The new members are replaced with the template of revision ${goesBackTo}.`, "danger"),
    undoButton(name, rollout, revisions, "Undo"),
  );
}

function progress(rollout) {
  const deadline = rollout.phase === "Running" && rollout.progressDeadlineMs > 0 && countdown(rollout.progressedMs + rollout.progressDeadlineMs);
  return card(
    "Progress",
    rollout.message && h("p", sentence(rollout.message)),
    meter(rollout.updated, rollout.desired, "busy", "updated"),
    meter(rollout.ready, rollout.desired, "good", "ready"),
    facts([
      ["Result", !isActive(rollout) && badge(rollout.phase)],
      ["Member template", `from revision ${rollout.targetRevision}`],
      ["Started", time(rollout.beganMs)],
      ["Failed members", `${rollout.failed} (${rollout.onFailure} at ${rollout.failuresAllowed})`],
      ["Limits", `${rollout.surge} extra, ${rollout.unavailable} unavailable`],
      ["Progress deadline", deadline],
      ["Next update window", rollout.windowOpensMs && clock(rollout.windowOpensMs)],
    ]),
  );
}

export function rolloutPage({ params: [name], filters: { from, to }, memory, signal, redraw }) {
  memory.stream = watch(path`/groups/${name}/overview/watch`, signal, redraw, memory.stream);
  const history = resource(async () => (await get(path`/groups/${name}/revisions`)).revisions, signal, redraw);
  history.value = memory.history?.value;
  memory.history = history;
  const diff = resource(() => get(path`/groups/${name}/diff` + query({ from, to })), signal, redraw);
  const link = (values) => path`#/groups/${name}/rollout` + query(values);
  const choice = (label, value, onchange) => {
    const options = history.value.map((it) => h("option", { selected: it.revision === value }, it.revision));
    return h("label", `${label} `, h("select", { onchange: ({ target }) => (location.hash = link(onchange(target.value))) }, options));
  };
  const changes = (it) => [
    it.from > 0 && history.value && h("div.corner", choice("From", it.from, (value) => ({ from: value, to: it.to })), choice("to", it.to, (value) => ({ from: it.from, to: value }))),
    it.diff ? diffView(it.diff) : empty("The two revisions have the same spec."),
  ];
  const revisions = (all) => {
    const row = (it) => [
      it.revision,
      [h("a.name", { href: link({ to: it.revision }) }, `revision ${it.revision}`), it === all.at(-1) && h("span.tag", "current"), it.stable && h("span.tag", "stable")],
      time(it.atMs),
      it.by,
      [it.note && h("p", it.note), h("p.muted", prose(it.summary))],
      it.configHash !== all.at(-1).configHash && undo(name, it.revision, `Roll back to ${it.revision}`),
    ];
    return table(["Revision", "Committed", "By", "Change", "Action"], all.toReversed().map(row));
  };
  const content = ({ group, rollout, row }) => {
    history.refresh(`${group.revision} ${rollout.phase}`);
    diff.refresh(group.revision);
    return [routeNotice(row), waits(group), columns(card("Changes", loaded(diff, changes)), progress(rollout)), card("History", loaded(history, revisions))];
  };
  return () => {
    const overview = memory.stream.value;
    const options = { trail: [["Groups", "#/groups"]], status: overview && groupBadge(overview), actions: overview && !overview.owner && actions(name, overview, history.value) };
    return [heading(name, options), groupTabs("Rollout", name), loaded(memory.stream, content)];
  };
}
