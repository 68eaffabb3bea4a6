// A grid of row values, for the results of SQL queries and of row reads.

import { h } from "../../lib/dom.js";
import { Numeral, stringify } from "../../lib/json.js";
import { grid } from "../../ui/grid.js";
import { literal } from "../../ui/parts.js";

/** A longer value is folded. */
const SHORT_CHARS = 100;

/**
 * @param {{ name: string, type?: string }[]} columns
 * @param {(Json | undefined)[][]} rows
 */
export function valueGrid(columns, rows) {
  /** @type {import("../../ui/grid.js").Column<(Json | undefined)[]>[]} */
  const shown = columns.map(({ name, type }, i) => ({
    title: [name, type && h("small", null, type)],
    kind: rows.some((row) => isNumber(row[i])) ? "number" : undefined,
    cell: (row) => cell(row[i]),
  }));
  return h("div.values", { tabindex: 0, role: "region", "aria-label": "Rows" }, grid(rows, shown));
}

/** @param {Json | undefined} value */
export function isNumber(value) {
  return typeof value === "number" || typeof value === "bigint" || value instanceof Numeral;
}

/** @param {Json | undefined} value */
export function textOf(value) {
  return typeof value === "string" ? value : stringify(value);
}

/** @param {Json | undefined} value */
function cell(value) {
  if (value === null || value === undefined) return h("i.muted", null, "null");
  const text = textOf(value);
  if (text.length <= SHORT_CHARS) return literal(text);
  return h("details", null, h("summary", null, literal(`${text.slice(0, SHORT_CHARS)}…`)), literal(text));
}
