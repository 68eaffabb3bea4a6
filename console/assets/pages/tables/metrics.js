// The part of a table's page that is specific to a metrics table: retention, cardinality and PromQL.

import { SERVER_URL, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { button } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { card, facts, literal, loaded, meter, notice, tableLink } from "../../ui/parts.js";
import { promqlBox } from "./promql.js";

const DEFAULT_MAX_SERIES = 10_000_000;
const COUNT_TIMEOUT_MS = 120_000;
const NEARLY_FULL = 0.8;

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {() => MetricsSpec | undefined} settings
 * @returns {() => import("../../lib/dom.js").Child}
 */
export function metricsView(page, settings) {
  const base = path`/timeseries/${page.name}`;
  const isGateway = page.process.role === "gateway";
  /** @type {import("../../lib/page.js").Resource<{ data: Cardinality }>} It visits every active series, so it loads only once. */
  const status = page.poll(() => (isGateway && settings() ? `${base}/api/v1/status/tsdb` : null), Infinity);
  status.timeoutMs = COUNT_TIMEOUT_MS;
  const promql = promqlBox(page, base);

  return () => {
    const spec = settings();
    if (!spec) return null;
    const { retention, max_series: limit = DEFAULT_MAX_SERIES } = spec;
    const summary = card(
      "Metrics",
      { padded: true, actions: isGateway && button("Recount", () => status.reload()) },
      facts([
        ["Raw retention", retention?.raw ?? "forever"],
        ["Hourly retention", retention?.hourly ? [`${retention.hourly}, in `, tableLink(`${page.name}_hourly`)] : "no roll-up"],
        status.data ? ["Series", usage(status.data.data.headStats.numSeries, limit)] : ["Series limit", format.count(limit)],
        ["Remote write URL", isGateway && literal(`${SERVER_URL}${base}/api/v1/write`)],
        ["Grafana URL", isGateway && literal(SERVER_URL + base)],
      ]),
    );
    if (!isGateway) return [summary, notice("neutral", "Open the console of a gateway for cardinality and PromQL.")];
    return [summary, loaded(status, ({ data }) => causes(data)), promql()];
  };
}

/**
 * @param {Int} series
 * @param {Int} limit
 */
function usage(series, limit) {
  const ratio = Number(series) / Number(limit);
  const tone = ratio >= 1 ? "critical" : ratio >= NEARLY_FULL ? "warning" : "info";
  return meter(`${format.count(series)} of ${format.count(limit)}`, ratio, tone);
}

/** @param {Cardinality} cardinality */
function causes(cardinality) {
  return h(
    "div.columns",
    null,
    card("Metrics with the most series", {}, countGrid(cardinality.seriesCountByMetricName, "Metric", "Series")),
    card("Labels with the most values", {}, countGrid(cardinality.labelValueCountByLabelName, "Label", "Values")),
  );
}

/**
 * @param {NamedCounts} counts
 * @param {string} subject
 * @param {string} unit
 */
function countGrid(counts, subject, unit) {
  return grid(counts, [
    { title: subject, kind: "text", cell: (entry) => literal(entry.name) },
    { title: unit, kind: "number", cell: (entry) => format.count(entry.value) },
  ]);
}
