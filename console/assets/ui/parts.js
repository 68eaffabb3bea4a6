// The small building blocks of pages.

import { h } from "../lib/dom.js";
import * as format from "../lib/format.js";
import { href } from "../lib/route.js";
import { sampleQuery } from "../lib/spec.js";

/**
 * @typedef {import("../lib/dom.js").Child} Child
 * @typedef {"ok" | "info" | "warning" | "critical" | "neutral"} Tone
 */

/**
 * @param {Child} title
 * @param {{ parent?: [string, string], badges?: Child, text?: Child, actions?: Child }} [parts] `parent` is a label and an address.
 */
export function pageHeader(title, { parent, badges, text, actions } = {}) {
  return h(
    "header.page-header",
    null,
    h(
      "div.page-title",
      null,
      parent && h("a.parent", { href: parent[1] }, parent[0]),
      h("div.row", null, h("h1", null, title), badges),
      text && h("p.muted", null, text),
    ),
    h("div.row", null, actions),
  );
}

/**
 * @param {string} title
 * @param {{ note?: Child, actions?: Child, padded?: boolean }} options
 * @param {...Child} content
 */
export function card(title, { note, actions, padded }, ...content) {
  return h(
    "section.card",
    { key: title, "aria-label": title },
    h("header", null, h("h2", null, title), h("span.muted.grow", null, note), h("div.row", null, actions)),
    h("div", { class: padded && "padded" }, content),
  );
}

/**
 * @param {Child} text
 * @param {Tone} [tone]
 */
export function badge(text, tone = "neutral") {
  return h("span.badge", { class: tone }, text);
}

/**
 * A row of headline figures.
 * @param {{ label: string, value: Child, note?: Child, href?: string, tone?: Tone | false }[]} items
 */
export function stats(items) {
  return h(
    "div.stats",
    null,
    items.map((item) =>
      h(
        item.href ? "a.stat" : "div.stat",
        { href: item.href, class: item.tone },
        h("span.label", null, item.label),
        h("strong", null, item.value),
        h("span.muted", null, item.note),
      ),
    ),
  );
}

/**
 * A list of labels and values. Entries without a value are left out.
 * @param {[string, Child][]} entries
 */
export function facts(entries) {
  const given = entries.filter(([, value]) => value !== null && value !== undefined && value !== false && value !== "");
  return h(
    "dl.facts",
    null,
    given.map(([label, value]) => [h("dt", null, label), h("dd", null, value)]),
  );
}

/**
 * A value with a bar under it.
 * @param {Child} text
 * @param {number} ratio From 0 to 1.
 * @param {Tone} [tone]
 */
export function meter(text, ratio, tone = "info") {
  const width = `${Math.min(100, Math.max(0, ratio * 100 || 0))}%`;
  return h("div.meter", { class: tone }, h("span", null, text), h("span.track", null, h("span", { style: { width } })));
}

/**
 * An empty state, with the next step.
 * @param {string} title
 * @param {Child} [advice]
 * @param {string} [command]
 */
export function empty(title, advice, command) {
  return h(
    "div.empty",
    null,
    h("strong", null, title),
    h("p.muted", null, typeof advice === "string" ? prose(advice) : advice),
    command && commandLine(command),
  );
}

/**
 * @param {Tone} tone
 * @param {...Child} content
 */
export function notice(tone, ...content) {
  return h(
    "div.notice",
    { class: tone, role: tone === "critical" ? "alert" : "status" },
    content.map((part) => (typeof part === "string" ? prose(part) : part)),
  );
}

/**
 * A server's message, with its `commands` and `settings` as code.
 * @param {string} text
 */
export function prose(text) {
  return text.split(/`([^`\n]+)`/).map((part, n) => (n % 2 === 1 ? h("code.inline", null, part) : part));
}

/**
 * An error of a server. It may quote user data, and may end with advice.
 * @param {string} text
 */
export function errorText(text) {
  return h("bdi.literal", null, prose(format.visible(text)));
}

/**
 * A command line with a button that copies it.
 * @param {string} text
 */
export function commandLine(text) {
  const copy = (/** @type {Event} */ event) => {
    const code = /** @type {HTMLElement} */ (event.currentTarget).previousSibling;
    if (code) getSelection()?.selectAllChildren(code);
    // Only secure origins have a clipboard API. Elsewhere the text stays selected for the user to copy.
    navigator.clipboard?.writeText(text).catch(() => null);
  };
  return h("div.command", null, h("code", null, text), h("button.small", { type: "button", onclick: copy }, "Copy"));
}

/**
 * Shows a resource's data, or that they are loading or have failed. The page's banner reports stale data.
 * @template T
 * @param {import("../lib/page.js").Resource<T>} resource
 * @param {(data: T) => Child} view
 * @returns {Child}
 */
export function loaded(resource, view) {
  if (resource.data !== null) return view(resource.data);
  if (resource.error) return h("div.padded", null, notice("critical", resource.error.message));
  return h("div.loading", { role: "status" }, "Loading…");
}

/**
 * User data, such as a key, in a fixed-width font.
 * @param {string} text
 */
export function literal(text) {
  return h("bdi.literal", null, format.visible(text));
}

/** @param {string} name */
export function tableLink(name) {
  return h("a", { href: href("tables", name) }, name);
}

/**
 * A button that opens the SQL editor on a view. Only a gateway runs SQL.
 * @param {ProcessInfo} process
 * @param {string} view
 */
export function queryButton(process, view) {
  return process.role === "gateway" && h("a.button", { href: href("data", null, { q: sampleQuery(view) }) }, "Query");
}

/**
 * A key. On a gateway, it links to the rows that have it.
 * @param {ProcessInfo} process
 * @param {string} table
 * @param {DecodedKey} key
 */
export function keyLink(process, table, key) {
  // The form of the data page takes an empty field for a key part that is not given.
  if (process.role !== "gateway" || key.parts.length === 0 || key.parts.some((part) => part.text === "")) return literal(key.text);
  const parts = Object.fromEntries(key.parts.map((part) => [`key.${part.name}`, part.text]));
  return h("a", { href: href("data", null, { tab: "rows", table, ...parts }) }, literal(key.text));
}

/**
 * How long ago something happened. The exact time is the tooltip.
 * @param {string | null | undefined} at
 */
export function timeAgo(at) {
  return at ? h("time.nowrap", { datetime: at, title: `${format.time(at)} UTC` }, format.ago(at)) : format.NONE;
}
