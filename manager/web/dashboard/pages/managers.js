// The managers, their certificates and plugins, and the checks of `infrakit doctor`.

import { get, resource } from "../api.js";
import { connection } from "../connection.js";
import { h } from "../dom.js";
import { age, bytes, counted, now, path, span } from "../format.js";
import { badge, card, columns, commandLine, empty, facts, heading, loaded, prose, sentence, table, time } from "../widgets.js";

const DETAILS_INTERVAL_MS = 30_000;
const GRADES = { FAIL: "Failed", warn: "Warning", ok: "Passed" };

// The details and the plugins of each reachable manager, by its ID.
async function inspect(managers) {
  const of = async ({ id }) => {
    const [details, list] = await Promise.all([path`/managers/${id}`, path`/managers/${id}/plugins`].map((it) => get(it).catch(() => undefined)));
    return [id, { details, plugins: list?.plugins }];
  };
  return new Map(await Promise.all(managers.filter((it) => it.status === "Reachable").map(of)));
}

function managersTable(managers, inspected) {
  const row = (it) => {
    const details = inspected?.get(it.id)?.details;
    const left = details?.certificateEndsMs - now();
    return [
      it.id,
      [h("span.name", it.name), h("p.muted", it.address)],
      it.role,
      [connection.cluster.interrupted ? badge("Unknown", `Was ${it.status.toLowerCase()}`) : badge(it.status), it.conditions.map((one) => h("p.muted", sentence(one.message)))],
      it.lag === undefined ? "unknown" : `${it.lag} ${it.lag === 1 ? "entry" : "entries"}`,
      it.version,
      details?.certificateEndsMs && (left > 0 ? `expires in ${span(left)}` : badge("Failed", "Expired")),
      details?.diskFreeBytes !== undefined && `${bytes(details.diskFreeBytes)} free`,
      details && age(details.startedMs),
    ];
  };
  return table(["Manager", "Role", "Status", "Lag", "Version", "Certificate", "Disk", "Uptime"], managers.map(row));
}

function pluginsTable(managers, inspected) {
  const names = [...new Set([...inspected.values()].flatMap((it) => it.plugins ?? []).map((it) => it.name))].sort();
  if (!names.length) return empty("No manager reports a plugin.");
  const on = (name, manager) => {
    const listed = inspected.get(manager.id)?.plugins;
    const plugin = listed?.find((it) => it.name === name);
    const [state, text] = !listed ? ["Unknown", "unknown"] : !plugin ? ["warn", "missing"] : plugin.error ? ["Failed", "not responding"] : ["ok", plugin.version || "running"];
    return h("span", { title: plugin?.error || undefined }, badge(state, `${manager.name}: ${text}`));
  };
  return table(["Plugin", "On managers"], names.map((name) => [name, h("span.name", name), h("div.chips", managers.map((it) => on(name, it)))]));
}

function findings({ findings: all, at }) {
  const order = Object.keys(GRADES);
  const sorted = all.toSorted((a, b) => order.indexOf(a.grade) - order.indexOf(b.grade));
  const item = (it) => h("li.finding", badge(it.grade, GRADES[it.grade]), h("div", h("p", sentence(it.what)), it.remedy && h("p.muted", sentence(it.remedy))));
  return [h("ul.rows", sorted.slice(0, 100).map(item)), h("p.muted", `${counted(all.length, "check")}, `, time(at), sorted.length > 100 && ". The first 100 are shown.")];
}

export function managersPage({ signal, redraw }) {
  const inspected = resource(() => inspect(connection.cluster.value.managers), signal, redraw);
  const authority = resource(() => get("/authority"), signal, redraw);
  const doctor = resource(async () => ({ ...(await get("/doctor")), at: now() }), signal, redraw);
  let runs = 0;
  const authorityFacts = (it) => facts([["Fingerprint", h("code", it.fingerprint)], ["Rotation", it.rotation || "none in progress"]]);
  return () => {
    const { value, interrupted } = connection.cluster;
    const topology = value?.managers.map((it) => it.id + it.status + it.role).join();
    if (value && !interrupted) [inspected, authority].forEach((it) => it.refresh(`${topology} ${Math.floor(now() / DETAILS_INTERVAL_MS)}`));
    // The checks call the providers, so they do not run on a timer.
    if (value || interrupted) doctor.refresh(`${topology} ${interrupted} ${runs}`);
    const fromLeader = (source, view) => (interrupted && !source.value ? empty("Not available without a leader.") : loaded(source, view));
    const again = h("button.quiet.corner", { type: "button", onclick: () => ((runs += 1), redraw()) }, "Run again");
    return [
      heading("Managers", { status: value && h("code", `cluster ${value.cluster}`) }),
      card("Status", fromLeader(connection.cluster, (it) => managersTable(it.managers, inspected.value))),
      columns(
        card("Doctor", again, loaded(doctor, findings), commandLine("infrakit doctor")),
        h(
          "div.stack",
          card("Plugins", fromLeader(inspected, (it) => pluginsTable(value?.managers ?? [], it))),
          card("Certificate authority", fromLeader(authority, authorityFacts), h("p.muted", prose("`infrakit context export DIR` writes its certificate."))),
        ),
      ),
    ];
  };
}
