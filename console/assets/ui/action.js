// The dialog of an action. It asks for the inputs and a reason, shows the equivalent CLI command, and sends the request.

import { SERVER_URL, call, toApiError } from "../lib/api.js";
import { h, render, valueOf } from "../lib/dom.js";
import { option, shell } from "../lib/format.js";
import { href } from "../lib/route.js";
import { session } from "../lib/session.js";
import { saveSetting, setting } from "../lib/settings.js";
import { commandLine, notice, prose } from "./parts.js";

/**
 * @typedef {(name: string) => string} Values Gives the trimmed value of a field. A checkbox gives `"on"` or `""`.
 * @typedef {object} Field
 * @property {string} name
 * @property {string} label
 * @property {string} [value] The initial value.
 * @property {string} [hint]
 * @property {string} [placeholder]
 * @property {boolean} [required]
 * @property {boolean} [checkbox]
 * @property {[value: string, label: string][]} [choices]
 * @typedef {object} Action
 * @property {string} title
 * @property {import("../lib/dom.js").Child} text What the action does.
 * @property {string} confirm The label of the button that runs it.
 * @property {boolean} [destructive] Colours that button red, and gives the focus to the one that closes the dialog.
 * @property {Field[]} [fields]
 * @property {boolean} [unlogged] The change log does not record the action, so it takes no reason.
 * @property {(values: Values) => (string | Int | false | null)[]} command The CLI's arguments.
 * @property {(values: Values) => { method: string, url: string, body?: unknown }} request May throw an Error to reject the inputs.
 * @property {(response: unknown) => void} [receive] Gets the response on success.
 * @property {string} [done] The message on success. Without it, the response is a procedure, and the message links to that.
 */

const TOAST_MS = 10_000;
const TIMEOUT_MS = 60_000;

const toasts = document.body.appendChild(document.createElement("div"));
toasts.className = "toasts";
toasts.role = "status";

/**
 * A button that opens the dialog of an action.
 * @param {import("../lib/page.js").Page} page
 * @param {string} label
 * @param {Action} action
 * @param {import("../lib/dom.js").Props} [props]
 */
export function actionButton(page, label, action, props) {
  return h("button", { type: "button", title: action.title, onclick: () => openAction(page, action), ...props }, label);
}

/**
 * @param {import("../lib/page.js").Page} page It is reloaded after the request.
 * @param {Action} action
 */
export function openAction(page, action) {
  const dialog = document.body.appendChild(document.createElement("dialog"));
  const fields = [...(action.fields ?? []), ...(action.unlogged ? [] : authorFields())];
  const inputs = new Map(fields.map((field) => [field.name, field.value ?? field.choices?.[0]?.[0] ?? ""]));
  /** @type {Values} */
  const values = (name) => inputs.get(name)?.trim() ?? "";
  let [busy, problem] = [false, ""];

  const change = (/** @type {string} */ name, /** @type {string} */ value) => {
    inputs.set(name, value);
    draw();
  };
  const submit = async (/** @type {Event} */ event) => {
    event.preventDefault();
    if (busy) return;
    [busy, problem] = [true, ""];
    draw();
    problem = await perform(action, values);
    busy = false;
    page.reload();
    if (!problem) dialog.close();
    else if (dialog.open) draw();
    else toast(`${action.title} failed: ${problem}`);
  };
  const draw = () => {
    const words = ["stele", ...action.command(values), ...option("--message", values("reason")), "--url", SERVER_URL];
    const user = values("user") && `STELE_USER=${shell([values("user")])} `;
    const form = h(
      "form",
      { onsubmit: submit },
      h("h2", { id: "dialog-title" }, action.title),
      h("p", null, action.text),
      fields.map((field) => input(field, inputs.get(field.name) ?? "", change)),
      h("div.field", null, h("span", null, "Equivalent command"), commandLine(user + shell(words))),
      problem && notice("critical", problem),
      h(
        "footer.row",
        null,
        h("button", { type: "button", autofocus: action.destructive, onclick: () => dialog.close() }, "Close"),
        h("button", { type: "submit", class: action.destructive ? "danger" : "primary", "aria-disabled": busy && "true" }, action.confirm),
      ),
    );
    render(dialog, form);
  };

  dialog.setAttribute("aria-labelledby", "dialog-title");
  dialog.addEventListener("close", () => dialog.remove());
  page.signal.addEventListener("abort", () => dialog.close());
  draw();
  dialog.showModal();
}

/** @returns {Field[]} */
function authorFields() {
  return [
    { name: "reason", label: "Reason", placeholder: "Optional. It appears on the Changes page." },
    // With authentication, the author is the principal.
    ...(session.identity?.enabled ? [] : [{ name: "user", label: "Your name", value: setting("user"), placeholder: "Optional" }]),
  ];
}

/**
 * @param {Field} field
 * @param {string} value
 * @param {(name: string, value: string) => void} change
 */
function input(field, value, change) {
  const { name, required, placeholder, choices } = field;
  const hint = field.hint && h("small.muted", null, field.hint);
  if (field.checkbox) {
    const onchange = () => change(name, value ? "" : "on");
    return h("label.check", null, h("input", { type: "checkbox", name, checked: value !== "", onchange }), field.label, hint);
  }
  const props = { name, value, required, placeholder, oninput: (/** @type {Event} */ event) => change(name, valueOf(event)) };
  const options = choices?.map(([choice, label]) => h("option", { value: choice }, label));
  const control = options ? h("select", props, options) : h("input", { ...props, autocomplete: "off", spellcheck: "false" });
  return h("div.field", null, h("label", null, h("span", null, field.label), control), hint);
}

/**
 * Sends the request, and returns the reason if it fails.
 * @param {Action} action
 * @param {Values} values
 */
async function perform(action, values) {
  let request;
  try {
    request = action.request(values);
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
  if (!action.unlogged) saveSetting("user", values("user"));
  const headers = { "stele-user": values("user"), "stele-message": values("reason") };
  try {
    const response = await call(request.method, request.url, { body: request.body, headers, signal: AbortSignal.timeout(TIMEOUT_MS) });
    action.receive?.(response);
    if (action.done) {
      toast(action.done);
    } else {
      const { id } = /** @type {{ id: Int }} */ (response);
      toast(`${action.title}: `, h("a", { href: href("procedures", null, { id }) }, `procedure ${id}`), " has started.");
    }
    return "";
  } catch (error) {
    const { status, message } = toApiError(error);
    return status === 0 || status === 504 ? `${message}. The action may still take effect.` : message;
  }
}

/** @param {...import("../lib/dom.js").Child} content */
export function toast(...content) {
  const element = toasts.appendChild(document.createElement("div"));
  element.className = "toast";
  render(
    element,
    content.map((part) => (typeof part === "string" ? prose(part) : part)),
  );
  setTimeout(() => element.remove(), TOAST_MS);
}
