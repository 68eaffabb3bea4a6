// The part of a table's page that is specific to a metrics table: retention, cardinality and PromQL.

import { SERVER_URL, path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { button } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { card, facts, literal, loaded, meter, notice, tableLink } from "../../ui/parts.js";
import { promqlBox } from "./promql.js";

const SUFFIXES = new Map(Object.entries({ "60m": "hourly", "1h": "hourly", "24h": "daily", "1d": "daily" }));
const DEFAULT_MAX_SERIES = 10_000_000;
const COUNT_TIMEOUT_MS = 120_000;
const NEARLY_FULL = 0.8;

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {import("../../lib/page.js").Resource<TableInfo>} info
 * @returns {() => import("../../lib/dom.js").Child}
 */
export function metricsView(page, info) {
  const settings = () => info.data?.spec.metrics;
  const base = path`/timeseries/${page.name}`;
  const isGateway = page.process.role === "gateway";
  /** @type {import("../../lib/page.js").Resource<{ data: Cardinality }>} It visits every active series, so it loads only once. */
  const status = page.poll(() => (isGateway && settings() ? `${base}/api/v1/status/tsdb` : null), Infinity);
  status.timeoutMs = COUNT_TIMEOUT_MS;
  /** @type {import("../../lib/page.js").Resource<{ data: ActiveSeries }>} */
  const active = page.poll(() => (isGateway && settings() ? `${base}/api/v1/status/active_series` : null));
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
        ["Roll-ups", rollups(page.name, retention)],
        active.data ? ["Active series", usage(active.data.data.activeSeries, limit)] : ["Series limit", format.count(limit)],
        ["Replica label", spec.deduplicate && literal(spec.deduplicate.replica_label ?? "__replica__")],
        ["Remote write URL", isGateway && literal(`${SERVER_URL}${base}/api/v1/write`)],
        ["OTLP endpoint", isGateway && literal(`${SERVER_URL}${base}/api/v1/otlp`)],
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

/**
 * The retention and the table of each roll-up.
 * @param {string} table
 * @param {Record<string, string>} [retention]
 */
function rollups(table, retention = {}) {
  const kept = Object.entries(retention).filter(([key]) => key !== "raw");
  if (!kept.length) return "none";
  return kept.flatMap(([key, age], index) => [`${index ? "; " : ""}${age}, in `, tableLink(`${table}_${SUFFIXES.get(key) ?? key}`)]);
}
