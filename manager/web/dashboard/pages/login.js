// The page for a browser without a session.

import { logIn } from "../connection.js";
import { h } from "../dom.js";
import { commandLine, field, problem } from "../widgets.js";

export function loginPage(error, done, redraw) {
  let token = "";
  const submit = async (event) => {
    event.preventDefault();
    try {
      await logIn(token);
      done();
    } catch (failure) {
      error = failure;
      redraw();
    }
  };
  return () =>
    h(
      "main.login",
      { key: "login" },
      h(
        "form.card",
        { onsubmit: submit },
        h("div.brand", h("img", { src: "icon.svg", alt: "" }), "InfraKit"),
        h("h1", "Log in"),
        h("div.stack", error && problem(error)),
        h("p", "This command opens the dashboard with a one-time link:"),
        commandLine("infrakit ui"),
        field("Or paste a token", h("input", { type: "password", required: true, autocomplete: "off", value: token, oninput: (it) => (token = it.target.value) })),
        h("button.primary", "Log in"),
      ),
    );
}
