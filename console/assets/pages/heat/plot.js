// Draws a heat map, with keys from top to bottom and time from left to right. The pointer or the arrow keys inspect a cell.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { axis, timeTicks } from "../../ui/chart.js";
import { facts, literal } from "../../ui/parts.js";
import { hideTooltip, showTooltip } from "../../ui/tooltip.js";

/** @typedef {{ row: number, column: number }} Cell */

/** The colour scale from no traffic to the hottest cell, as RGB. Its lightness rises steadily. */
const RAMP = [
  [16, 17, 38],
  [46, 36, 112],
  [124, 45, 140],
  [206, 66, 104],
  [248, 142, 62],
  [253, 240, 170],
];
/** The colour scale is logarithmic from about the median cell to the hottest, and spans a factor between these. */
const [MIN_CONTRAST, MAX_CONTRAST] = [30, 10_000];
/** The least distance between two labels of the key axis, as a share of its length. */
const LABEL_SPACING = 0.06;
/** A young cluster's map starts at its first column, but has at least this many. */
const MIN_COLUMNS = 24;
/** @type {Record<string, [rows: number, columns: number] | undefined>} */
const MOVES = { ArrowUp: [-1, 0], ArrowDown: [1, 0], ArrowLeft: [0, -1], ArrowRight: [0, 1], PageUp: [-10, 0], PageDown: [10, 0] };

export class HeatPlot {
  #canvas = document.createElement("canvas");
  #marker = document.createElement("div");
  /** @type {HeatMap | null} The response that is painted. */
  #source = null;
  /** @type {HeatMap} The part of it that is shown. */
  #map = { metric: "rows", from: "", step_seconds: 1, recorded: [], rows: [] };
  /** @type {Cell} */
  #cell = { row: 0, column: Infinity };
  /** @type {number | null} The row in which a drag started. */
  #anchor = null;
  #choose;

  /** @param {(first: HeatRow, last: HeatRow) => void} choose Called with the rows that the user selects. */
  constructor(choose) {
    this.#choose = choose;
    this.#marker.className = "marker";
  }

  /**
   * The legend of the colour scale.
   * @param {HeatMap} map
   */
  scale(map) {
    const background = `linear-gradient(to right, ${RAMP.map((rgb) => `rgb(${rgb})`)})`;
    return h("div.heat-scale", null, "0", h("span", { style: { background } }), formatValue(map, peakOf(map)));
  }

  /** @param {HeatMap} source */
  view(source) {
    if (source !== this.#source) this.#paint(source);
    const map = this.#map;
    const from = Date.parse(map.from);
    const length = map.recorded.length * map.step_seconds * 1000;
    const props = {
      tabindex: 0,
      role: "application",
      "aria-label": "Heat map. The arrow keys inspect cells, and Enter zooms in.",
      onpointermove: (/** @type {PointerEvent} */ event) => this.#inspect(this.#cellAt(event)),
      onpointerdown: (/** @type {PointerEvent} */ event) => (this.#anchor = event.button === 0 ? this.#cellAt(event).row : null),
      onpointerup: (/** @type {PointerEvent} */ event) => this.#anchor !== null && this.#select(this.#cellAt(event).row),
      onpointerleave: () => this.#leave(),
      onblur: () => this.#leave(),
      onkeydown: (/** @type {KeyboardEvent} */ event) => this.#press(event),
    };
    return h(
      "div.heat",
      null,
      h("div.keys", null, keyLabels(map.rows)),
      h(
        "div.cells",
        props,
        this.#canvas,
        this.#marker,
        axis(timeTicks(from, from + length), (x) => ((x - from) / length) * 100),
      ),
    );
  }

  /** @param {HeatMap} source */
  #paint(source) {
    const map = withoutUnrecordedStart(source);
    [this.#source, this.#map] = [source, map];
    const image = new ImageData(map.recorded.length, map.rows.length);
    const peak = peakOf(map);
    const busy = Float64Array.from(map.rows.flatMap((row) => row.values.filter((value) => value > 0))).sort();
    const contrast = Math.min(MAX_CONTRAST, Math.max(MIN_CONTRAST, (2 * peak) / (busy[busy.length >> 1] ?? peak)));
    map.rows.forEach((row, y) => {
      row.values.forEach((value, x) => {
        if (!map.recorded[x]) return;
        const heat = Math.log1p((value / peak) * contrast) / Math.log1p(contrast);
        image.data.set([...colourOf(value > 0 ? Math.max(heat, 0.08) : 0), 255], (y * image.width + x) * 4);
      });
    });
    [this.#canvas.width, this.#canvas.height] = [image.width, image.height];
    this.#canvas.getContext("2d")?.putImageData(image, 0, 0);
  }

  /** @param {PointerEvent} event */
  #cellAt(event) {
    const box = this.#canvas.getBoundingClientRect();
    const row = Math.floor(((event.clientY - box.top) / box.height) * this.#map.rows.length);
    return this.#clamp({ row, column: Math.floor(((event.clientX - box.left) / box.width) * this.#map.recorded.length) });
  }

  /** @param {Cell} cell */
  #clamp({ row, column }) {
    const within = (/** @type {number} */ n, /** @type {number} */ length) => Math.max(0, Math.min(n, length - 1));
    return { row: within(row, this.#map.rows.length), column: within(column, this.#map.recorded.length) };
  }

  /** @param {KeyboardEvent} event */
  #press(event) {
    const { row, column } = this.#clamp(this.#cell);
    const move = MOVES[event.key];
    if (move) this.#inspect(this.#clamp({ row: row + move[0], column: column + move[1] }));
    else if (event.key === "Enter") this.#select(row);
    else return;
    event.preventDefault();
  }

  /** @param {number} row */
  #select(row) {
    const other = this.#anchor ?? row;
    const [first, last] = [this.#map.rows[Math.min(row, other)], this.#map.rows[Math.max(row, other)]];
    this.#leave();
    if (first && last) this.#choose(first, last);
  }

  #leave() {
    this.#anchor = null;
    this.#marker.style.height = "0";
    hideTooltip();
  }

  /** @param {Cell} cell */
  #inspect(cell) {
    const map = this.#map;
    const row = map.rows[cell.row];
    if (!row) return;
    this.#cell = cell;
    const other = this.#anchor ?? cell.row;
    this.#marker.style.top = `${(Math.min(cell.row, other) / map.rows.length) * 100}%`;
    this.#marker.style.height = `${((Math.abs(cell.row - other) + 1) / map.rows.length) * 100}%`;
    const box = this.#canvas.getBoundingClientRect();
    const [x, y] = [(cell.column + 0.5) / map.recorded.length, (cell.row + 0.5) / map.rows.length];
    const details = facts([
      ["Traffic", h("b", null, map.recorded[cell.column] ? formatValue(map, row.values[cell.column] ?? 0) : "not recorded")],
      ["Table", row.table],
      ["From", row.start ? literal(row.start.text) : "first key"],
      ["Before", row.end ? literal(row.end.text) : "last key"],
      ["Time", format.time(Date.parse(map.from) + cell.column * map.step_seconds * 1000)],
    ]);
    showTooltip(box.left + x * box.width, box.top + y * box.height, details);
  }
}

/**
 * @param {HeatMap} map
 * @returns {HeatMap}
 */
function withoutUnrecordedStart(map) {
  const skip = Math.max(0, Math.min(map.recorded.indexOf(true), map.recorded.length - MIN_COLUMNS));
  const from = new Date(Date.parse(map.from) + skip * map.step_seconds * 1000).toISOString();
  return { ...map, from, recorded: map.recorded.slice(skip), rows: map.rows.map((row) => ({ ...row, values: row.values.slice(skip) })) };
}

/** @param {HeatMap} map */
function peakOf(map) {
  return Math.max(...map.rows.map((row) => Math.max(...row.values)));
}

/**
 * @param {HeatMap} map
 * @param {number} value
 */
function formatValue(map, value) {
  return map.metric.endsWith("bytes") ? `${format.bytes(value)}/s` : `${format.compact(value)} rows/s`;
}

/** @param {number} heat From 0 to 1. */
function colourOf(heat) {
  const position = heat * (RAMP.length - 1);
  const [below = [], above = below] = RAMP.slice(Math.floor(position));
  return below.map((channel, i) => channel + ((above[i] ?? channel) - channel) * (position % 1));
}

/**
 * Labels the hottest row and the start of each table, largest first. In one table, it labels other rows where there is room.
 * @param {HeatRow[]} rows
 */
function keyLabels(rows) {
  const totals = rows.map((row) => row.values.reduce((sum, value) => sum + value, 0));
  const hottest = totals.indexOf(Math.max(...totals));
  const isOneTable = rows[0]?.table === rows.at(-1)?.table;
  const starts = [...rows.keys()].filter((i) => rows[i]?.table !== rows[i - 1]?.table);
  const height = (/** @type {number} */ start) => rows.filter((row) => row.table === rows[start]?.table).length;
  starts.sort((a, b) => height(b) - height(a));
  /** @type {number[]} */
  const labelled = [];
  for (const i of isOneTable ? [hottest, ...rows.keys()] : [...starts.slice(0, 1), hottest, ...starts]) {
    if (labelled.every((other) => other !== i && Math.abs(other - i) >= LABEL_SPACING * rows.length)) labelled.push(i);
  }
  // The leading key part is enough, unless another label has the same, or a salt precedes it.
  const leading = (/** @type {number} */ i) => rows[i]?.start?.parts.slice(0, 1).map((part) => `${part.name}=${part.text}`)[0];
  const shortKey = (/** @type {number} */ i) => {
    const isEnough =
      i !== hottest &&
      rows[i]?.start?.text.startsWith(`${rows[i].start.parts[0]?.name}=`) &&
      !labelled.some((other) => other !== i && leading(other) === leading(i));
    return (isEnough && leading(i)) || (rows[i]?.start?.text ?? "first key");
  };
  return labelled.map((i) => {
    const text = !isOneTable && starts.includes(i) ? rows[i]?.table : format.visible(shortKey(i));
    return h(
      "span.one-line",
      { title: text, class: i === hottest && "hottest", style: { top: `${((i + 0.5) / rows.length) * 100}%` } },
      text,
    );
  });
}
