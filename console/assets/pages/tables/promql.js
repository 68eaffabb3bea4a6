// The PromQL box. The route carries the query, but opening a link never runs it.

import { call, toApiError, withQuery } from "../../lib/api.js";
import { h, valueOf } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { setParams } from "../../lib/route.js";
import { MAX_SERIES, chart, legend, timeTicks } from "../../ui/chart.js";
import { button, select } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { card, empty, literal, notice } from "../../ui/parts.js";

/** @typedef {import("../../lib/dom.js").Child} Child */

const STEPS = 150;
const MAX_ROWS = 100;
const MAX_BUCKETS = 200;
/** The brackets for each code of a bucket's closed ends. */
const BRACKETS = ["(]", "[)", "()", "[]"];
const HOUR = 3600;
/** Each range is a whole number of seconds per step. */
const RANGES = new Map(Object.entries({ "5m": 300, "1h": HOUR, "1d": 24 * HOUR, "7d": 168 * HOUR, "30d": 720 * HOUR, "1y": 8760 * HOUR }));

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {string} base The path prefix of the table's API.
 */
export function promqlBox(page, base) {
  let draft = page.param("q");
  let latest = new AbortController();
  /** @type {Child} */
  let outcome = null;

  const run = async (range = page.param("range", "1h")) => {
    latest.abort();
    const { signal } = (latest = new AbortController());
    outcome = draft.trim() !== "" && h("div.loading", { role: "status" }, "Running…");
    setParams({ q: draft, range });
    if (!outcome) return;
    const evaluating = evaluate(base, draft, RANGES.get(range) ?? HOUR, AbortSignal.any([signal, page.signal]));
    const shown = await evaluating.catch((error) => notice("critical", h("pre.literal", null, toApiError(error).message)));
    if (!signal.aborted) outcome = shown;
    page.redraw();
  };
  const input = {
    type: "text",
    "aria-label": "PromQL query",
    placeholder: "sum by (job) (up)",
    spellcheck: "false",
    oninput: (/** @type {Event} */ event) => (draft = valueOf(event)),
    onkeydown: (/** @type {KeyboardEvent} */ event) => event.key === "Enter" && run(),
  };
  /** @type {import("../../ui/controls.js").Choices} */
  const ranges = Array.from(RANGES.keys(), (range) => [range, `Last ${range}`]);

  return () => {
    const controls = [
      h("input.grow", { ...input, value: draft }),
      select("Time range", page.param("range", "1h"), ranges, (range) => void run(range)),
      button("Run", () => void run(), { class: "primary" }),
    ];
    return card("PromQL", { padded: true }, h("div.stack", null, h("div.row", null, controls), outcome));
  };
}

/**
 * Runs a range query that ends now, and describes its result.
 * @param {string} base
 * @param {string} query
 * @param {number} seconds
 * @param {AbortSignal} signal
 */
async function evaluate(base, query, seconds, signal) {
  const end = Math.ceil(Date.now() / 1000);
  const [start, step] = [end - seconds, seconds / STEPS];
  const response = await call("GET", withQuery(`${base}/api/v1/query_range`, { query, start, end, step, limit: MAX_ROWS + 1 }), { signal });
  const { data, warnings = [], infos = [] } = /** @type {RangeResponse} */ (response);
  const { result } = data;
  const notes = [
    ...warnings.filter((text) => !text.startsWith("results truncated")).map((text) => notice("warning", h("span", null, text))),
    ...infos.map((text) => notice("info", h("span", null, text))),
  ];
  if (result.length === 0) return [notes, empty("No series match", "Change the query or the time range.")];
  return [
    notes,
    plot(result.slice(0, MAX_SERIES), start, step),
    result.length > MAX_SERIES && h("p.muted", null, `The chart shows the first ${MAX_SERIES} series.`),
    result.some((series) => series.histograms) && h("p.muted", null, "For a native histogram, the chart shows its count."),
    grid(result.slice(0, MAX_ROWS), [
      { title: "Series", kind: "text", cell: (series) => literal(nameOf(series)) },
      { title: "Last value", kind: "number", cell: lastValue },
    ]),
    result.length > MAX_ROWS && notice("neutral", `Only the first ${MAX_ROWS} series are listed. Narrow or aggregate the query.`),
    result.length === 1 && buckets(result[0]?.histograms?.at(-1)?.[1].buckets),
  ];
}

/** @param {RangeSeries} series */
function lastValue({ values, histograms }) {
  const [float, histogram] = [values?.at(-1), histograms?.at(-1)];
  return histogram && (!float || histogram[0] > float[0]) ? `count ${histogram[1].count}, sum ${histogram[1].sum}` : float?.[1];
}

/** @param {NativeHistogram["buckets"]} list */
function buckets(list) {
  if (!list) return null;
  const rows = list.slice(0, MAX_BUCKETS).map(([ends, lower, upper, count]) => {
    const [open, close] = BRACKETS[ends] ?? "()";
    return { bounds: `${open}${lower}, ${upper}${close}`, count };
  });
  return [
    grid(rows, [
      { title: "Bucket of the last histogram", kind: "text", cell: (row) => literal(row.bounds) },
      { title: "Count", kind: "number", cell: (row) => row.count },
    ]),
    list.length > MAX_BUCKETS && notice("neutral", `Only the first ${MAX_BUCKETS} buckets are listed.`),
  ];
}

/**
 * @param {RangeSeries[]} result
 * @param {number} start
 * @param {number} step
 */
function plot(result, start, step) {
  const xs = Array.from({ length: STEPS + 1 }, (_, i) => (start + i * step) * 1000);
  const series = result.map((one) => {
    const points = new Map(one.values);
    for (const [time, { count }] of one.histograms ?? []) points.set(time, count);
    const values = xs.map((x) => Number(points.get(x / 1000))).map((y) => (Number.isFinite(y) ? y : null));
    return { label: format.visible(nameOf(one)), values };
  });
  /** @type {[number, number]} */
  const domain = [start * 1000, (start + STEPS * step) * 1000];
  const axes = { xs, domain, ticks: timeTicks(...domain), formatX: format.time, formatY: format.compact };
  return [chart({ label: "Result", series, ...axes }), legend(series)];
}

/** @param {RangeSeries} series */
function nameOf({ metric: { __name__: name = "", ...labels } }) {
  const pairs = Object.entries(labels).map(([label, value]) => `${label}=${JSON.stringify(value)}`);
  return `${name}{${pairs.join(", ")}}`;
}
