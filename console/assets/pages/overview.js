// The overview: what needs attention, the size of the cluster, and its load over time.

import { withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import * as format from "../lib/format.js";
import { href } from "../lib/route.js";
import { chart, legend, timeTicks } from "../ui/chart.js";
import { WINDOWS, segmented } from "../ui/controls.js";
import { badge, card, empty, loaded, pageHeader, prose, stats } from "../ui/parts.js";
import { pageOf, remedies } from "./advice.js";

/**
 * @typedef {object} Panel
 * @property {string} title
 * @property {(y: number) => string} formatY
 * @property {boolean} [binary]
 * @property {Record<string, (point: HistoryPoint) => Int | undefined>} series
 */

/** @type {Panel[]} */
const PANELS = [
  { title: "Rows per second", formatY: format.compact, series: { Read: (p) => p.reads, Written: (p) => p.writes } },
  { title: "Storage", formatY: format.bytes, binary: true, series: { "SSTables and memtables": (p) => p.storage_bytes } },
  {
    title: "Read latency",
    formatY: format.duration,
    series: { p99: (p) => p.read_latency_ms?.p99, Median: (p) => p.read_latency_ms?.p50 },
  },
  {
    title: "Write latency",
    formatY: format.duration,
    series: { p99: (p) => p.write_latency_ms?.p99, Median: (p) => p.write_latency_ms?.p50 },
  },
  {
    title: "SQL latency",
    formatY: format.duration,
    series: { p99: (p) => p.query_latency_ms?.p99, Median: (p) => p.query_latency_ms?.p50 },
  },
  {
    title: "Failed requests per second",
    formatY: format.compact,
    series: { "Server errors": (p) => p.errors, Throttled: (p) => p.throttled },
  },
];

/** @type {import("../lib/page.js").Mount} */
export default function overview(page) {
  /** @type {import("../lib/page.js").Resource<Overview>} */
  const state = page.poll(() => "/v1/admin/overview");
  /** @type {import("../lib/page.js").Resource<ClusterHistory>} */
  const history = page.poll(() => withQuery("/v1/admin/history", { window: page.param("window", "15m") }), 5000);
  return () => [
    pageHeader("Overview", { actions: segmented("Time window", "window", page.param("window", "15m"), WINDOWS) }),
    loaded(state, (data) => [attention(page, data.attention, state.error !== null), figures(data)]),
    loaded(history, (data) =>
      h(
        "div.columns",
        null,
        PANELS.map((panel) => plot(panel, data)),
      ),
    ),
  ];
}

/**
 * @param {import("../lib/page.js").Page} page
 * @param {Attention[]} items
 * @param {boolean} isStale
 */
function attention(page, items, isStale) {
  const problems = items.filter((item) => item.severity !== "info");
  const healthy = isStale ? "Nothing needed attention at the last update" : "Nothing needs attention";
  const title = problems.length === 0 ? healthy : `${format.plural(problems.length, "problem needs", "problems need")} attention`;
  const line = (/** @type {Attention} */ item) =>
    h(
      "li",
      null,
      badge(item.severity, item.severity),
      h("div", null, h("a", { href: pageOf(item) }, prose(format.visible(item.message))), h("p.muted", null, prose(item.advice))),
      h("div.row", null, remedies(page, item)),
    );
  return h(
    "section.card.health",
    { class: problems[0]?.severity ?? (isStale ? "neutral" : "ok"), "aria-label": "Health" },
    h("header", null, h("i", { "aria-hidden": "true" }, problems.length === 0 ? "✓" : "!"), h("h2", { role: "status" }, title)),
    h("ul", null, items.map(line)),
  );
}

/** @param {Overview} data */
function figures(data) {
  const servers = (/** @type {string} */ label, /** @type {Overview["masters"]} */ n) => ({
    label,
    value: format.count(n?.live),
    note: n ? (n.live < n.total ? `of ${n.total} live` : "live") : "unknown",
    href: href("servers"),
    tone: n !== null && n.live < n.total && /** @type {const} */ ("critical"),
  });
  const derived = Object.values(data.derived).reduce((sum, n) => sum + n, 0);
  const failed = ["failed", "broken", "unavailable", "damaged"].reduce((sum, state) => sum + (data.derived[state] ?? 0), 0);
  const closed = data.tablets.total - data.tablets.open;
  const tablets = format.plural(data.tablets.total, "tablet") + (closed > 0 ? `, ${format.count(closed)} closed` : "");
  return stats([
    servers("Masters", data.masters),
    servers("Tablet servers", data.servers),
    servers("Gateways", data.gateways),
    { label: "Tables", value: format.count(data.tables), note: tablets, href: href("tables") },
    {
      label: "Derived tables",
      value: format.count(derived),
      note: failed > 0 ? `${format.count(failed)} failing` : `${format.count(data.derived.fresh ?? 0)} fresh`,
      href: href("derived"),
      tone: failed > 0 && "critical",
    },
    { label: "Storage", value: format.bytes(data.bytes), note: "in all tables", href: href("tables", null, { order: "bytes" }) },
  ]);
}

/**
 * @param {Panel} panel
 * @param {ClusterHistory} history
 */
function plot({ title, formatY, binary, series }, { from, to, step_seconds: step, points }) {
  const lines = Object.entries(series).map(([label, pick]) => ({
    label,
    values: points.map(pick).map((y) => (y === undefined ? null : Number(y))),
  }));
  const latest = lines.map(({ label, values }) => {
    const y = values.at(-1) ?? null;
    return { label, value: y === null ? format.NONE : formatY(y) };
  });
  if (!lines.some((line) => line.values.some((y) => y !== null))) {
    const advice =
      points.length === 0 ? "The first measurement arrives within ten seconds." : "Gateways served no such requests in this time.";
    return card(title, {}, empty("No data", advice));
  }
  const xs = points.map((point) => Date.parse(point.at));
  // A young cluster's history starts at its first point.
  const end = Date.parse(to);
  const start = Math.max(Date.parse(from), Math.min(xs[0] ?? end, end - 12 * step * 1000));
  const domain = /** @type {[number, number]} */ ([Math.min(start, xs[0] ?? start), end]);
  const spec = {
    label: title,
    xs,
    domain,
    series: lines,
    formatY,
    binary,
    formatX: format.time,
    ticks: timeTicks(...domain),
    gap: step * 1500,
  };
  return card(title, { actions: legend(latest), padded: true }, chart(spec));
}
