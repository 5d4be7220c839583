// One slot of a group: its instances, its events and its log.

import { actionBar, actionButton } from "../actions.js";
import { waits } from "../advice.js";
import { call, get, resource, watch } from "../api.js";
import { lastEvent } from "../connection.js";
import { h } from "../dom.js";
import { age, command, now, path, query } from "../format.js";
import { badge, card, columns, empty, eventList, facts, heading, loaded, prose, sentence } from "../widgets.js";

const LOG_INTERVAL_MS = 2000;
// The plugin may have no logs at all.
const LOG_RETRY_MS = 30_000;
const MAX_LOG_CHARACTERS = 100_000;

// The request names the instance, so that it cannot reach a successor that has taken the slot meanwhile.
function actions({ group: { id: group, slots }, protected: protectedIds }) {
  // During a replacement, the slot has two instances.
  const { slot, instance } = slots.find((it) => !it.incoming) ?? slots[0];
  const member = slots.length > 1 ? instance : `${group}/${slot}`;
  const order = (label, effect, style) =>
    actionButton({
      label,
      effect,
      style,
      title: `${label} member ${member}`,
      path: "/rpc/Members.Order",
      body: { group, member: instance, order: label.toUpperCase() },
      command: () => command("instance", label.toLowerCase(), member),
    });
  return actionBar(
    protectedIds.includes(instance) ? order("Unprotect", "Rollouts, scale-in and healing may destroy the member again.") : order("Protect", "Rollouts, scale-in and healing leave the member alone."),
    order("Restart", `Instance ${instance} is restarted as soon as the group's limits allow.`),
    order("Replace", `Instance ${instance} is destroyed, and a new instance takes its slot.`, "danger"),
  );
}

function instanceCard(it, isProtected) {
  return card(
    it.incoming ? "Replacement" : "Instance",
    facts([
      ["ID", it.instance ? h("code", it.instance) : "none yet"],
      ["Health", [badge(it.state), it.sinceMs && ` for ${age(it.sinceMs)}`]],
      ["Message", it.message && prose(it.message)],
      ["Addresses", it.addresses.length ? it.addresses.map((address) => h("p", h("code", address))) : "none reported"],
      ["Zone", it.zone],
      ["Template", it.templateRevision ? `from revision ${it.templateRevision}` : "unknown"],
      ["Generation", it.generation],
      ["Protected", isProtected ? "yes" : "no"],
    ]),
  );
}

export function memberPage({ params: [name, slot], signal, redraw }) {
  const stream = watch(path`/groups/${name}/overview/watch` + query({ slot, limit: 2 }), signal, redraw);
  const events = resource(() => get(`/events${query({ object: name, slot, pageSize: 30 })}`), signal, redraw);
  // Members that are not ready come first, so this is the log of a replacement that has failed.
  const shownMember = () => (stream.value.group.slots.length > 1 ? stream.value.group.slots[0].instance : `${name}/${slot}`);
  const readLog = async (last) => {
    const next = await call("POST", "/rpc/Members.Logs", { member: shownMember(), cursor: last?.cursor });
    return { ...next, text: ((last?.instance === next.instance ? last.text : "") + next.text).slice(-MAX_LOG_CHARACTERS) };
  };
  const log = resource(readLog, signal, redraw);
  const logView = ({ text, unfinished }) => {
    const plain = (text + unfinished).replace(/\u001b\[[0-9;]*m/g, "");
    return plain ? h("div.log", { tabindex: 0, role: "region", "aria-label": "Log text" }, h("pre", plain)) : empty("The log is empty.");
  };
  const content = ({ group, protected: protectedIds }) => {
    const [first] = group.slots;
    events.refresh(lastEvent());
    if (first?.instance) log.refresh(`${first.instance} ${Math.floor(now() / (log.error ? LOG_RETRY_MS : LOG_INTERVAL_MS))}`);
    const concerns = (wait) => wait.subject && group.slots.some((it) => [it.slot, it.instance].includes(wait.subject));
    const instances = group.slots.map((it) => instanceCard(it, protectedIds.includes(it.instance)));
    return [
      waits({ waits: group.waits.filter(concerns), conditions: [], moreWaits: 0 }),
      columns(
        card("Timeline", loaded(events, (it) => eventList(it.events, { withGroup: false }))),
        h("div.stack", first ? instances : card("Instance", empty("The group has no such slot."))),
      ),
      first?.instance && card("Log", log.error?.status >= 400 && !log.value ? empty(sentence(log.error.message), log.error.cause && [": ", prose(log.error.cause)]) : loaded(log, logView)),
    ];
  };
  return () => {
    const first = stream.value?.group.slots[0];
    const trail = [["Groups", "#/groups"], [name, path`#/groups/${name}`]];
    const buttons = first?.instance && actions(stream.value);
    return [heading(`${name}/${slot}`, { trail, status: first && badge(first.state), actions: buttons }), loaded(stream, content)];
  };
}
