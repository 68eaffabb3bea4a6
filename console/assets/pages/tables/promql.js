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
  const { result } = /** @type {{ data: { result: RangeSeries[] } }} */ (response).data;
  if (result.length === 0) return empty("No series match", "Change the query or the time range.");
  return [
    plot(result.slice(0, MAX_SERIES), start, step),
    result.length > MAX_SERIES && h("p.muted", null, `The chart shows the first ${MAX_SERIES} series.`),
    grid(result.slice(0, MAX_ROWS), [
      { title: "Series", kind: "text", cell: (series) => literal(nameOf(series)) },
      { title: "Last value", kind: "number", cell: (series) => series.values.at(-1)?.[1] },
    ]),
    result.length > MAX_ROWS && notice("neutral", `Only the first ${MAX_ROWS} series are listed. Narrow or aggregate the query.`),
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
