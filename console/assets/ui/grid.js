// A data table.

import { h } from "../lib/dom.js";
import { hrefWith } from "../lib/route.js";

/** @typedef {import("../lib/dom.js").Child} Child */

/**
 * @template T
 * @typedef {object} Column
 * @property {Child} title
 * @property {(row: T) => Child} cell
 * @property {"number" | "actions" | "text" | "nowrap"} [kind] Numbers and actions align right, and long text wraps anywhere.
 * @property {string} [order] Makes the title a link that sets the `order` parameter to this.
 */

/**
 * @template T
 * @param {T[]} rows
 * @param {Column<T>[]} columns
 * @param {{ key?: (row: T) => string | Int, rowClass?: (row: T) => string | false, order?: string }} [options] `order` is the current one.
 */
export function grid(rows, columns, { key, rowClass, order } = {}) {
  const heading = (/** @type {Column<T>} */ column) => {
    const direction = column.kind === "number" ? "descending" : "ascending";
    const title = column.order ? h("a", { href: hrefWith({ order: column.order, offset: null }) }, column.title) : column.title;
    return h(
      "th",
      { scope: "col", class: column.kind, "aria-sort": column.order !== undefined && column.order === order && direction },
      column.kind === "actions" ? h("span.hidden", null, title) : title,
    );
  };
  const line = (/** @type {T} */ row) =>
    h(
      "tr",
      { key: key?.(row), class: rowClass?.(row) },
      columns.map((column) => h("td", { class: column.kind }, column.cell(row))),
    );
  return h(
    "div.scroll",
    null,
    h("table.grid", null, h("thead", null, h("tr", null, columns.map(heading))), h("tbody", null, rows.map(line))),
  );
}
