// An object of the kind `cluster`: its nodes and services, its pools, the machines that are not ready, its versions, add-ons and backups.

import { advice } from "../advice.js";
import { connection } from "../connection.js";
import { h } from "../dom.js";
import { age, bytes, counted, number, pageOf, path, period } from "../format.js";
import { relationsCard, usersOf } from "../relations.js";
import { badge, card, columns, empty, facts, memberLink, prose, readyMeter, rowBadge, sentence, stats, table, time } from "../widgets.js";
import { itemTable, objectFrame, revisionFact } from "./object.js";
import { watchWorkloads } from "./workloads.js";

const MAX_MACHINES = 30;
const BACKUP_WARNINGS = ["NoExternalBackup", "BackupMissing", "BackupStorageShared"];
const ADD_ON = /^add-on(s$| )/;

function poolItem({ name, group, machineType, min, max, row, autoscaler }) {
  const range = max !== undefined && autoscaler && h("a.muted", { href: pageOf(`autoscaler/${autoscaler.name}`) }, `autoscaled, ${min} to ${max}`);
  return h(
    "li",
    { key: name },
    h("div.line", h("a.name", { href: path`#/groups/${group}` }, name), machineType && h("span.muted", machineType), range, row && rowBadge(row)),
    row && readyMeter(row, "ready"),
    row && row.health !== "Healthy" && [h("p.muted", sentence(row.message)), advice(row.next, row)],
  );
}

function managers(all) {
  const row = (it) => [it.id, h("a.name", { href: "#/cluster" }, it.name), it.role, it.address, badge(it.status)];
  return table(["Manager", "Role", "Address", "Status"], all.map(row));
}

function unreadyCard(pools) {
  const hasFailed = (it) => it.hasFailedBoot || ["Failed", "Unhealthy"].includes(it.state);
  const all = pools.flatMap(({ group, unready, failedBoots }) => unready.map((it) => ({ ...it, group, hasFailedBoot: failedBoots.includes(it.instance) })));
  const shown = all.sort((a, b) => hasFailed(b) - hasFailed(a)).slice(0, MAX_MACHINES);
  const more = pools.reduce((sum, it) => sum + it.unreadyCount, 0) - shown.length;
  const row = (it) => [
    `${it.group}/${it.slot} ${it.incoming}`,
    [memberLink(it.group, it.slot), it.incoming && h("span.tag", "replacement")],
    it.hasFailedBoot ? badge("Failed", "Boot failed") : badge(it.state),
    it.sinceMs && age(it.sinceMs),
    sentence(it.message),
  ];
  const rest = more > 0 && h("p.muted", `${number(more)} more are on the pages of their pools.`);
  return shown.length > 0 && card("Machines that are not ready", table(["Machine", "State", "For", "Boot step or reason"], shown.map(row)), rest);
}

function versions({ orchestrator, version }, pools, nodes) {
  const outdated = pools.filter(({ row }) => row?.revision > 1 && !["Succeeded", "RolledBack"].includes(row.phase));
  const progress = ({ name, group, row }) => h("p", h("a", { href: path`#/groups/${group}/rollout` }, name), `: ${row.updated} of ${row.desired} updated`);
  const rolledBack = pools.filter((it) => it.row?.phase === "RolledBack").map((it) => it.name);
  const programs = Object.entries(Object.groupBy(nodes, (it) => it.version || "unknown"));
  return facts([
    [orchestrator === "Swarm" ? "Docker Engine" : orchestrator, version ? `${version} in the spec` : "not pinned"],
    ["Rollouts", outdated.length > 0 && outdated.map(progress)],
    ["Rolled back", rolledBack.length > 0 && `${rolledBack.join(", ")}, which may run an earlier version`],
    ["InfraKit", programs.map(([it, on]) => h("p", `${it} on ${counted(on.length, "manager")}`))],
  ]);
}

function backups({ lastBackup: last, backupLocation, backupIntervalMs }, { conditions }) {
  if (!backupLocation && !last) return empty(prose("No backups are taken, because the cluster's file has `Backups: none`."));
  const isLate = conditions.some((it) => it.type === "BackupLate");
  const warnings = conditions.filter((it) => BACKUP_WARNINGS.includes(it.type));
  return facts([
    ["Warning", warnings.length > 0 && warnings.map((it) => h("p", sentence(it.message)))],
    ["Last backup", [last ? [time(last.atMs), `, ${bytes(last.bytes)} `] : "none yet ", isLate && badge("Attention", "Late")]],
    ["File", last && h("code", last.name)],
    ["Stored in", last?.location ?? backupLocation],
    ["Schedule", backupLocation ? `every ${period(backupIntervalMs)}` : "none"],
  ]);
}

function content({ object, overview, related, events }, workloads) {
  const rowOf = (group) => related.value?.rows.find((it) => it.kind === "group" && it.name === group);
  const pools = overview.pools.map((it) => ({ ...it, row: rowOf(it.group), autoscaler: usersOf(related, `group/${it.group}`, "autoscaler")[0] }));
  const [controlPlane, workers] = [pools.slice(0, 1), pools.slice(1)];
  const readiness = (some) => (related.value ? ["ready", "desired"].map((name) => some.reduce((sum, it) => sum + (it.row?.[name] ?? 0), 0)) : ["…"]);
  const nodes = connection.cluster.value?.managers ?? [];
  const addOns = object.items.filter((it) => !it.group && ADD_ON.test(it.name)).map((it) => ({ ...it, name: it.name.replace("add-on ", "") }));
  const provider = [overview.provider, overview.location].filter(Boolean).join(", ");
  return [
    stats([
      ["Control plane ready", ...readiness(controlPlane)],
      ["Workers ready", ...readiness(workers)],
      workloads.tile,
      ["Last backup", overview.lastBackup ? `${age(overview.lastBackup.atMs)} ago` : "none"],
    ]),
    overview.observed && h("p.muted", prose("InfraKit only observes this cluster. With `Adopted.Observe: false` in its file, it also heals and changes the machines.")),
    unreadyCard(pools),
    workloads.cards,
    columns(
      h(
        "div.stack",
        card("Control plane", h("ul.rows", controlPlane.map(poolItem)), managers(nodes)),
        card("Worker pools", workers.length ? h("ul.rows", workers.map(poolItem)) : empty("The cluster has no worker pools.")),
        overview.orchestrator === "Kubernetes" && card("Add-ons", itemTable(addOns)),
      ),
      h(
        "div.stack",
        card("Versions", versions(overview, pools, nodes)),
        card("Backups", backups(overview, object)),
        card("Details", facts([["Provider", provider], revisionFact(object)])),
        card("Events", events),
      ),
    ),
    relationsCard(related),
  ];
}

export function clusterPage(context) {
  const [name] = context.params;
  const workloads = watchWorkloads(context);
  return objectFrame("cluster", name, context, { overviewPath: path`/clusters/${name}/overview`, content: (parts) => content(parts, workloads()) });
}
