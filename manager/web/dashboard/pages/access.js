// The secrets and the tokens. The API returns the values of neither.

import { actionButton } from "../actions.js";
import { get, resource } from "../api.js";
import { connection, lastEvent } from "../connection.js";
import { h } from "../dom.js";
import { command, now, query, span } from "../format.js";
import { badge, card, commandLine, empty, field, heading, loaded, pager, table, tabs, time } from "../widgets.js";

const PAGE_SIZE = 50;
const RELOAD_INTERVAL_MS = 10_000;
const shortId = (token) => token.id.slice(0, 12);

const accessPage = ({ title, role, titles, row, searched, hint }) => ({ filters, memory, signal, redraw }) => {
  const [noun, search, offset] = [title.toLowerCase(), filters.search ?? "", Number(filters.offset) || 0];
  const link = (values) => `#/access/${noun}${query({ search, ...values })}`;
  const list = resource(async () => (await get(`/${noun}`))[noun], signal, redraw);
  list.value = memory.list?.value;
  memory.list = list;
  let typed = search;
  const oninput = ({ target }) => location.replace(link({ search: (typed = target.value) }));
  const content = (all) => {
    const matching = all.filter((it) => searched(it).includes(search));
    if (!matching.length) return empty(search ? "Nothing matches the search." : `There are no ${noun}.`);
    return [table(titles, matching.slice(offset, offset + PAGE_SIZE).map(row)), pager(offset, PAGE_SIZE, matching.length, (to) => link({ offset: to }))];
  };
  return () => {
    const isAllowed = !role || connection.identity.role === role;
    if (isAllowed) list.refresh(`${lastEvent()} ${Math.floor(now() / RELOAD_INTERVAL_MS)}`);
    return [
      heading(title, { actions: field("Search", h("input", { type: "search", value: typed, placeholder: "Press / to search", oninput })) }),
      tabs(title, [["Secrets", "#/access/secrets"], ["Tokens", "#/access/tokens"]]),
      h("div.card", isAllowed ? loaded(list, content) : empty(`Listing ${noun} needs the role ${role}.`)),
      isAllowed && hint(),
    ];
  };
};

export const secretsPage = accessPage({
  title: "Secrets",
  titles: ["Secret", "In a spec", "Set", "By"],
  searched: (it) => it.name,
  row: (it) => [it.name, h("span.name", it.name), h("code", `secret://${it.name}`), time(it.setMs), it.by],
  hint: () => card("Set a secret", h("p.muted", "Values never pass through the dashboard."), commandLine("infrakit secret set NAME < FILE")),
});

function validity({ expiresMs, once, used, session }) {
  if (expiresMs <= now()) return badge("Expired");
  if (once && used && !session) return [badge("Used"), h("p.muted", `by ${used}`)];
  return [badge("ok", "Valid"), h("p.muted", expiresMs ? `for ${span(expiresMs - now())}` : "until revoked")];
}

function revokeButton(token) {
  return actionButton({
    label: "Revoke",
    style: "danger",
    title: `Revoke token ${shortId(token)}`,
    effect: "The token stops working, and so does every login and session that came from it. That may include this session.",
    path: "/rpc/Access.RevokeToken",
    body: { id: token.id },
    command: () => command("token", "revoke", shortId(token)),
  });
}

export const tokensPage = accessPage({
  title: "Tokens",
  role: "admin",
  titles: ["Token", "For", "Role", "State", "Created", "Action"],
  searched: (it) => `${shortId(it)} ${it.name} ${it.role} ${it.by}`,
  row: (it) => [
    it.id,
    [h("code", shortId(it)), (it.session || it.once) && h("span.tag", it.session ? "session" : "single use")],
    it.name || it.instance,
    it.role,
    validity(it),
    [time(it.createdMs), h("p.muted", `by ${it.by}`)],
    revokeButton(it),
  ],
  hint: () => card("Create a token", commandLine("infrakit token create --role viewer --name NAME")),
});
