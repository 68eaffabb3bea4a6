// Line and bar charts in SVG. The plot stretches to its container, and the labels are HTML, so they keep their size.

import { h } from "../lib/dom.js";
import * as format from "../lib/format.js";
import { hideTooltip, showTooltip } from "./tooltip.js";

/**
 * @typedef {object} Series
 * @property {string} label
 * @property {(number | null)[]} values One for each x. Null leaves a gap.
 * @property {(index: number) => string} [textAt] The exact value, for the tooltip.
 * @typedef {object} Chart
 * @property {string} label
 * @property {number[]} xs Ascending.
 * @property {[number, number]} domain The range of the x axis.
 * @property {Series[]} series
 * @property {(y: number) => string} formatY
 * @property {(x: number, index: number) => string} formatX For the tooltip.
 * @property {Tick[]} ticks
 * @property {number} [gap] Points that are further apart than this are not connected.
 * @property {boolean} [bars] Draws bars, one unit of x wide.
 * @property {boolean} [binary] Chooses round values of the y axis in units of 1,024.
 * @typedef {{ x: number, label: string }} Tick
 * @typedef {{ x: (x: number) => number, y: (y: number) => number }} Scale Maps values to percentages of the plot.
 */

export const MAX_SERIES = 6;
/** A label further right would stick out of its card. */
const LAST_TICK_PERCENT = 96;
const TIME_STEPS = [1, 5, 15, 30, 60, 120, 300, 900, 1800, 3600, 7200, 21_600, 43_200, 86_400, 172_800, 604_800];

/** @param {Chart} spec */
export function chart(spec) {
  const levels = yLevels(spec);
  const [low = 0, high = 1] = [levels[0], levels.at(-1)];
  const [first, last] = spec.domain;
  /** @type {Scale} */
  const scale = { x: (x) => ((x - first) / (last - first || 1)) * 100, y: (y) => ((high - y) / (high - low)) * 100 };
  return h(
    "figure.chart",
    { "aria-label": spec.label },
    h(
      "div.plot",
      { onpointermove: (/** @type {PointerEvent} */ event) => inspect(spec, scale, event), onpointerleave: hideTooltip },
      levels.map((y) => h("div.level", { style: { top: `${scale.y(y)}%` } }, h("span", null, spec.formatY(y)))),
      h(
        "svg",
        { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" },
        spec.series.map((series, i) => h("g", { class: `series-${i}` }, spec.bars ? bars(spec, i, scale) : lines(spec, series, scale))),
      ),
      h("div.cursor", null),
      axis(spec.ticks, scale.x),
    ),
  );
}

/**
 * The labels under a plot.
 * @param {Tick[]} ticks
 * @param {(x: number) => number} percentOf
 */
export function axis(ticks, percentOf) {
  return ticks
    .filter((tick) => percentOf(tick.x) <= LAST_TICK_PERCENT)
    .map((tick) => h("span.tick", { style: { left: `${percentOf(tick.x)}%` } }, tick.label));
}

/** @param {{ label: string, value?: string }[]} entries */
export function legend(entries) {
  return h(
    "div.legend",
    null,
    entries.map((entry, i) => h("span", { class: `series-${i}` }, h("i", null), entry.label, entry.value && h("b", null, entry.value))),
  );
}

/**
 * Up to five round times in a range of milliseconds.
 * @param {number} from
 * @param {number} to
 * @returns {Tick[]}
 */
export function timeTicks(from, to) {
  const wanted = (to - from) / 5000;
  const seconds = TIME_STEPS.find((step) => step >= wanted) ?? Math.ceil(wanted / 86_400) * 86_400;
  const part = seconds < 60 ? [11, 19] : seconds < 86_400 ? [11, 16] : [0, 10];
  const ticks = [];
  for (let x = Math.ceil(from / seconds / 1000) * seconds * 1000; x <= to; x += seconds * 1000) {
    ticks.push({ x, label: format.time(x).slice(...part) });
  }
  return ticks;
}

/**
 * Round values for the grid lines, which include zero and enclose all values.
 * @param {Chart} spec
 */
function yLevels({ series, binary }) {
  const values = series.flatMap((one) => one.values).filter((y) => y !== null);
  const [low, high] = [values.reduce((a, b) => Math.min(a, b), 0), values.reduce((a, b) => Math.max(a, b), 0)];
  const span = high - low || 3;
  const unit = binary ? 1024 ** Math.max(0, Math.floor(Math.log2(span) / 10)) : 1;
  const power = 10 ** Math.floor(Math.log10(span / unit / 4)) * unit;
  const step = ([1, 2, 5].find((factor) => factor * power * 4 >= span) ?? 10) * power;
  const [first, last] = [Math.floor(low / step), Math.ceil((low + span) / step)];
  return Array.from({ length: last - first + 1 }, (_, i) => (first + i) * step);
}

/**
 * @param {Chart} spec
 * @param {Series} series
 * @param {Scale} scale
 */
function lines({ xs, gap = Infinity }, { values }, scale) {
  /** @type {[string, string][][]} */
  const runs = [];
  xs.forEach((x, i) => {
    const y = values[i] ?? null;
    if (y === null) return;
    if ((values[i - 1] ?? null) === null || x - (xs[i - 1] ?? x) > gap) runs.push([]);
    runs.at(-1)?.push([scale.x(x).toFixed(2), scale.y(y).toFixed(2)]);
  });
  // With `h0`, a run of one point shows as a dot.
  const outline = (/** @type {[string, string][]} */ run) => `M${run.join("L")}h0`;
  const area = runs.map((run) => `${outline(run)}V${scale.y(0)}H${run[0]?.[0]}Z`);
  return [h("path.area", { d: area.join("") }), h("path.line", { d: runs.map(outline).join("") })];
}

/**
 * @param {Chart} spec
 * @param {number} index
 * @param {Scale} scale
 */
function bars({ xs, series }, index, scale) {
  const width = 0.8 / series.length;
  const shapes = xs.map((x, i) => {
    const left = x - 0.4 + index * width;
    return `M${scale.x(left)} ${scale.y(0)}V${scale.y(series[index]?.values[i] ?? 0)}H${scale.x(left + width)}V${scale.y(0)}Z`;
  });
  return h("path.bar", { d: shapes.join("") });
}

/**
 * Shows the values nearest to the pointer.
 * @param {Chart} spec
 * @param {Scale} scale
 * @param {PointerEvent} event
 */
function inspect({ xs, series, formatX, formatY }, scale, event) {
  const plot = /** @type {HTMLElement} */ (event.currentTarget);
  const box = plot.getBoundingClientRect();
  const distances = xs.map((x) => Math.abs(box.left + (scale.x(x) / 100) * box.width - event.clientX));
  const nearest = distances.indexOf(Math.min(...distances));
  const x = xs[nearest];
  if (x === undefined) return;
  plot.style.setProperty("--cursor", `${scale.x(x)}%`);
  const entries = series.map(({ label, values, textAt }) => {
    const y = values[nearest] ?? null;
    return { label, value: y === null ? format.NONE : (textAt?.(nearest) ?? formatY(y)) };
  });
  showTooltip(event.clientX, event.clientY, h("div.muted", null, formatX(x, nearest)), legend(entries));
}
