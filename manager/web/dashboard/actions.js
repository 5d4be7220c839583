// Buttons that change something. Each asks for confirmation, and shows the command that does the same.

import { call } from "./api.js";
import { connection, mayOperate } from "./connection.js";
import { h, update } from "./dom.js";
import { now } from "./format.js";
import { commandLine, field, problem } from "./widgets.js";

// `action` has a `label`, a `title`, an `effect`, a `path` to post to, and `command`, which gets the values of the inputs.
// Optional: `style`, `body`, `inputs` (each with `name`, `label` and attributes), `bodyOf`, which turns their values into fields of
// the request, `check`, which may throw before the request is sent, and `done`, which gets the reply.
export function actionButton(action) {
  const disabled = !mayOperate() || Boolean(connection.cluster.interrupted);
  return h(`button.${action.style ?? "plain"}`, { key: action.label, type: "button", disabled, onclick: () => confirm(action) }, action.label);
}

export function actionBar(...buttons) {
  return h("div.actions", !mayOperate() && h("span.muted", "Read-only: changes need the role operator."), buttons);
}

function confirm({ label, title, effect, path, command, style, body, bodyOf = (values) => values, inputs = [], check, done }) {
  const values = Object.fromEntries(inputs.map((it) => [it.name, it.value ?? ""]));
  // With the same key, sending again after a lost reply does not repeat the change.
  let key = crypto.randomUUID();
  let error, isSending;
  const dialog = h("dialog", { "aria-labelledby": "dialog-title" });
  const submit = async (event) => {
    event.preventDefault();
    if (isSending) return;
    [isSending, error] = [true, undefined];
    draw();
    try {
      await check?.();
      const reply = await call("POST", path, { ...body, ...bodyOf(values) }, { "Idempotency-Key": key });
      connection.news = { text: `Accepted: ${title[0].toLowerCase()}${title.slice(1)}.`, at: now(), isOwn: true };
      dialog.close();
      done?.(reply);
    } catch (failure) {
      const isRefused = failure.status >= 400 && failure.status < 500;
      if (isRefused) key = crypto.randomUUID();
      error = isRefused ? failure : { ...failure, remedy: "the change may or may not have been made; it is safe to confirm again" };
    }
    isSending = false;
    // It was closed while the request was under way.
    if (error && !dialog.open) connection.news = { text: `Failed: ${title}: ${error.message}`, at: now() };
    draw();
  };
  const input = ({ label: text, ...attributes }) => {
    const oninput = ({ target }) => {
      values[attributes.name] = target.type === "checkbox" ? target.checked : target.value;
      draw();
    };
    return field(text, h("input", { ...attributes, value: values[attributes.name], oninput }));
  };
  const draw = () =>
    update(dialog, h(
      "form",
      { onsubmit: submit },
      h("h2", { id: "dialog-title" }, `${title}?`),
      h("p", effect),
      inputs.map(input),
      h("div", h("p.muted", "The same from a terminal:"), commandLine(command(values))),
      h("div.stack", error && problem(error)),
      h(
        "div.actions",
        h("button.plain", { type: "button", autofocus: !inputs.length, onclick: () => dialog.close() }, "Cancel"),
        h(`button.${style === "danger" ? "danger" : "primary"}`, { "aria-disabled": isSending && "true" }, isSending ? "Sending…" : label),
      ),
    ));
  dialog.addEventListener("close", () => dialog.remove());
  draw();
  document.body.append(dialog);
  dialog.showModal();
}
