// Buttons, and the controls that keep their state in the route's parameters.

import { h, valueOf } from "../lib/dom.js";
import * as format from "../lib/format.js";
import { hrefWith, setParams } from "../lib/route.js";

/**
 * @typedef {import("../lib/api.js").Query} Query
 * @typedef {import("../lib/page.js").Page} Page
 * @typedef {[value: string, label: string][]} Choices
 */

const TYPING_PAUSE_MS = 250;
const PAGE_SIZE = 50;

/** @type {Choices} The time windows of the history and the heat map. */
export const WINDOWS = ["5m", "15m", "1h", "6h", "1d", "7d"].map((window) => [window, window]);

/**
 * @param {string} label
 * @param {() => void} onclick
 * @param {import("../lib/dom.js").Props} [props] The classes are `primary`, `danger` and `small`.
 */
export function button(label, onclick, props) {
  return h("button", { type: "button", onclick, ...props }, label);
}

/**
 * A row of links that set one parameter.
 * @param {string} label
 * @param {string} param
 * @param {string} current
 * @param {Choices} choices
 * @param {Query} [also] Further parameters that a choice changes.
 */
export function segmented(label, param, current, choices, also) {
  return h(
    "nav.segmented",
    { "aria-label": label },
    choices.map(([value, text]) =>
      h("a", { href: hrefWith({ ...also, [param]: value }), "aria-current": value === current && "true" }, text),
    ),
  );
}

/**
 * @param {string} label
 * @param {string} current
 * @param {Choices} choices
 * @param {(value: string) => void} choose
 */
export function select(label, current, choices, choose) {
  return h(
    "select",
    { "aria-label": label, value: current, onchange: (/** @type {Event} */ event) => choose(valueOf(event)) },
    choices.map(([value, text]) => h("option", { key: value, value, selected: value === current }, text)),
  );
}

/** @type {Map<string, number>} The pending timer of each search box. */
const typing = new Map();

/**
 * A text box that sets a parameter when the user pauses.
 * @param {Page} page
 * @param {string} label
 * @param {string} param
 * @param {Query} [also] Further parameters to change, such as the position in a list.
 */
export function searchBox(page, label, param, also) {
  const oninput = (/** @type {Event} */ event) => {
    const text = valueOf(event);
    const apply = () => page.signal.aborted || setParams({ ...also, [param]: text });
    clearTimeout(typing.get(param));
    typing.set(param, setTimeout(apply, TYPING_PAUSE_MS));
  };
  return h("input", { type: "search", "aria-label": label, placeholder: label, spellcheck: "false", value: page.param(param), oninput });
}

/**
 * The number of rows that the `offset` parameter skips.
 * @param {Page} page
 */
export function offsetOf(page, param = "offset") {
  return Math.max(0, Number.parseInt(page.param(param), 10) || 0);
}

/**
 * Links to the pages of a list whose length is known.
 * @param {number} offset
 * @param {number} size
 * @param {number} total
 */
export function pager(offset, size, total, param = "offset") {
  if (offset === 0 && total <= size) return null;
  const range = `${format.count(Math.min(offset + 1, total))} to ${format.count(Math.min(offset + size, total))} of ${format.count(total)}`;
  return h(
    "nav.pager",
    { "aria-label": "Pages" },
    h("span.muted.grow", null, range),
    pageLink("Previous", offset > 0 && { [param]: Math.max(0, Math.min(offset, total) - size) || null }),
    pageLink("Next", offset + size < total && { [param]: offset + size }),
  );
}

/**
 * The current page of a list that is loaded whole, and the links to its other pages.
 * @template T
 * @param {Page} page
 * @param {T[]} all
 * @param {(some: T[]) => import("../lib/dom.js").Child} view
 */
export function paged(page, all, view, param = "offset") {
  const offset = offsetOf(page, param);
  return [view(all.slice(offset, offset + PAGE_SIZE)), pager(offset, PAGE_SIZE, all.length, param)];
}

/**
 * Links to the pages of a list that the server continues by token.
 * @param {Page} page
 * @param {string | null | undefined} next
 * @param {Query} [also] Further parameters that the links change.
 */
export function tokenPager(page, next, also, hasEarlier = page.param("after") !== "") {
  if (!next && !hasEarlier) return null;
  return h(
    "nav.pager",
    { "aria-label": "Pages" },
    h("span.grow", null),
    pageLink("First", hasEarlier && { ...also, after: null }),
    pageLink("Next", Boolean(next) && { ...also, after: next }),
  );
}

/**
 * @param {string} label
 * @param {Query | false} changes False disables the link.
 */
function pageLink(label, changes) {
  return h("a.button.small", { href: changes && hrefWith(changes), "aria-disabled": !changes && "true" }, label);
}
