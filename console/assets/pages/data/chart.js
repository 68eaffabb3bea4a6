// A chart of a SQL result: lines over a time or number column, and bars over any other.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { setParams } from "../../lib/route.js";
import { MAX_SERIES, chart, legend, timeTicks } from "../../ui/chart.js";
import { select } from "../../ui/controls.js";
import { empty } from "../../ui/parts.js";
import { isNumber, textOf } from "./values.js";

/** @typedef {Pick<import("../../ui/chart.js").Chart, "xs" | "domain" | "formatX" | "ticks" | "bars"> & { rows: Json[][] }} Axis */

const MAX_POINTS = 5000;
const MAX_BARS = 100;
const MAX_TICKS = 8;
/** Larger values leave a gap, because the span of the axis would overflow. */
const MAX_VALUE = 1e300;

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {SqlResult} result
 */
export function resultChart(page, { columns, rows }) {
  const names = columns.map((column) => column.name);
  const numeric = [...names.keys()].filter((i) => rows.some((row) => isNumber(row[i])));
  const x = Math.max(0, names.indexOf(page.param("x")));
  const candidates = numeric.filter((i) => i !== x);
  const chosen = candidates.filter((i) => names[i] === page.param("y"));
  const ys = chosen.length > 0 ? chosen : candidates.slice(0, MAX_SERIES);
  const isTime = /^(timestamp|date)/.test(columns[x]?.type ?? "");
  const { rows: shown, ...axis } = isTime || numeric.includes(x) ? continuous(rows, x, isTime) : categories(rows, x);
  const series = ys.map((i) => ({
    label: names[i] ?? "",
    values: shown.map((row) => (isNumber(row[i]) && Math.abs(Number(row[i])) < MAX_VALUE ? Number(row[i]) : null)),
    textAt: (/** @type {number} */ index) => textOf(shown[index]?.[i]),
  }));
  const choices = (/** @type {number[]} */ indexes, /** @type {string} */ axisName) =>
    /** @type {[string, string][]} */ (indexes.map((i) => [names[i], `${axisName}: ${names[i]}`]));
  return h(
    "div.padded.stack.result-chart",
    null,
    h(
      "div.row",
      null,
      select("X axis", names[x] ?? "", choices([...names.keys()], "x"), (name) => setParams({ x: name })),
      select("Y axis", chosen.length > 0 ? page.param("y") : "", [["", "y: all numbers"], ...choices(candidates, "y")], (name) =>
        setParams({ y: name }),
      ),
      h(
        "span.muted.grow",
        null,
        shown.length < rows.length && `Shows ${format.count(shown.length)} of ${format.plural(rows.length, "row")}`,
      ),
      legend(series),
    ),
    series.length === 0 || shown.length === 0
      ? empty("Nothing to draw", "A chart needs a column for the x axis, and another column with numbers.")
      : chart({ ...axis, label: "Chart of the result", series, formatY: format.compact }),
  );
}

/**
 * @param {Json[][]} all
 * @param {number} column
 * @param {boolean} isTime
 * @returns {Axis}
 */
function continuous(all, column, isTime) {
  const xOf = (/** @type {Json[]} */ row) => (isTime ? Date.parse(String(row[column])) : Number(row[column] ?? NaN));
  const rows = all
    .filter((row) => Number.isFinite(xOf(row)))
    .slice(0, MAX_POINTS)
    .sort((a, b) => xOf(a) - xOf(b));
  const xs = rows.map(xOf);
  const [first = 0, last = 0] = [xs[0], xs.at(-1)];
  const evenly = [0, 1, 2, 3, 4].map((i) => first + ((last - first) * i) / 4).map((x) => ({ x, label: format.compact(x) }));
  /** @type {Axis["formatX"]} */
  const formatX = (x, index) => (isTime ? format.time(x) : textOf(rows[index]?.[column]));
  return { rows, xs, domain: [first, last], formatX, ticks: isTime ? timeTicks(first, last) : evenly };
}

/**
 * @param {Json[][]} all
 * @param {number} column
 * @returns {Axis}
 */
function categories(all, column) {
  const rows = all.slice(0, MAX_BARS);
  const xs = [...rows.keys()];
  const formatX = (/** @type {number} */ x) => format.visible(textOf(rows[x]?.[column]));
  const ticks = xs.filter((x) => x % Math.ceil(rows.length / MAX_TICKS) === 0).map((x) => ({ x, label: formatX(x) }));
  return { rows, xs, domain: [-0.5, rows.length - 0.5], formatX, ticks, bars: true };
}
