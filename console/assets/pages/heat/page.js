// The heat map: traffic by key range over time, and the hottest keys.

import { withQuery } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { href, hrefWith, setParams } from "../../lib/route.js";
import { actionButton } from "../../ui/action.js";
import { WINDOWS, segmented, select } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { card, empty, keyLink, loaded, meter, pageHeader, tableLink } from "../../ui/parts.js";
import { split } from "../actions/tablets.js";
import { HeatPlot } from "./plot.js";

/** @typedef {import("../../lib/page.js").Page} Page */

/** @type {import("../../ui/controls.js").Choices} */
const METRICS = [
  ["rows", "Reads and writes"],
  ["reads", "Reads"],
  ["writes", "Writes"],
  ["bytes", "Bytes"],
  ["read_bytes", "Bytes read"],
  ["written_bytes", "Bytes written"],
];
const ROWS = 96;
/** The number of tables that the picker offers. The page of each table links to its own map. */
const OFFERED_TABLES = 200;
const POLL_MS = 3000;

/** @type {import("../../lib/page.js").Mount} */
export default function heatMap(page) {
  const scope = () => ({ table: page.param("table"), metric: page.param("metric"), window: page.param("window", "5m") });
  /** @type {import("../../lib/page.js").Resource<HeatMap>} */
  const map = page.poll(
    () => withQuery("/v1/admin/heatmap", { ...scope(), rows: ROWS, start: page.param("start"), end: page.param("end") }),
    POLL_MS,
  );
  /** @type {import("../../lib/page.js").Resource<{ keys: HotKey[] }>} */
  const hot = page.poll(() => withQuery("/v1/admin/hot-keys", { ...scope(), limit: 10 }), POLL_MS);
  /** @type {import("../../lib/page.js").Resource<{ tables: TableSummary[] }>} */
  const tables = page.poll(() => withQuery("/v1/admin/tables", { order: "bytes", limit: OFFERED_TABLES }), 30_000);
  const plot = new HeatPlot((first, last) => zoom(page, first, last));

  return () => {
    const table = page.param("table");
    const names = [...new Set([...(tables.data?.tables.map((t) => t.name) ?? []), table])].filter(Boolean).sort();
    const choices = /** @type {import("../../ui/controls.js").Choices} */ ([["", "All tables"], ...names.map((name) => [name, name])]);
    const actions = [
      select("Table", table, choices, (name) => setParams({ table: name, start: null, end: null })),
      select("Metric", page.param("metric", "rows"), METRICS, (metric) => setParams({ metric })),
      segmented("Time window", "window", scope().window, WINDOWS),
    ];
    const isZoomed = page.param("start") || page.param("end");
    const note = table ? "Click a row, or drag over several, to zoom in" : "Click a row to see its table";
    const zoomOut = isZoomed && h("a.button.small", { href: hrefWith({ start: null, end: null }) }, "Show all keys");
    return [
      pageHeader("Heat map", { actions }),
      card(
        "Traffic by key range",
        { note, actions: [zoomOut, map.data && hasTraffic(map.data) && plot.scale(map.data)], padded: true },
        loaded(map, (data) => (hasTraffic(data) ? plot.view(data) : noTraffic())),
      ),
      card(
        "Hottest keys",
        { note: `Mean of the last ${scope().window}, estimated from a sample` },
        loaded(hot, (data) => hotKeys(page, data.keys)),
      ),
    ];
  };
}

/** @param {HeatMap} map */
function hasTraffic(map) {
  return map.rows.some((row) => row.values.some((value) => value > 0));
}

function noTraffic() {
  return empty("No traffic in this time", "Read or write some rows, or choose a longer window. New traffic appears within 15 seconds.");
}

/**
 * @param {Page} page
 * @param {HeatRow} first
 * @param {HeatRow} last
 */
function zoom(page, first, last) {
  const range = page.param("table") ? { start: first.start?.hex, end: last.end?.hex } : {};
  location.hash = hrefWith({ table: first.table, ...range });
}

/**
 * @param {Page} page
 * @param {HotKey[]} keys
 */
function hotKeys(page, keys) {
  if (keys.length === 0) return empty("No key stands out", "Keys appear here when they take a large share of a tablet's traffic.");
  const tablet = (/** @type {HotKey} */ k) =>
    k.tablet !== null && h("a", { href: href("tables", k.table, { tablet: k.tablet }) }, k.tablet);
  const action = (/** @type {HotKey} */ k) => {
    if (k.tablet === null) return null;
    const obstacle = k.starts_tablet
      ? "The tablet starts at this key already"
      : !k.key.values && "A split point is given as JSON, which cannot express this key";
    return actionButton(page, "Split here", split(k.tablet, k.key.values), {
      class: "small",
      ...(obstacle && { disabled: true, title: obstacle }),
    });
  };
  return grid(
    keys,
    [
      { title: "Key", kind: "text", cell: (k) => keyLink(page.process, k.table, k.key) },
      { title: "Table", kind: "text", cell: (k) => tableLink(k.table) },
      { title: "Tablet", kind: "number", cell: tablet },
      {
        title: "Share of table",
        kind: "number",
        cell: (k) => meter(format.percent(k.share), k.share, k.share >= 0.5 ? "warning" : "info"),
      },
      { title: "Reads", kind: "number", cell: (k) => format.rate(k.reads) },
      { title: "Writes", kind: "number", cell: (k) => format.rate(k.writes) },
      { title: "Bytes", kind: "number", cell: (k) => `${format.bytes(k.read_bytes + k.written_bytes)}/s` },
      { title: "Actions", kind: "actions", cell: action },
    ],
    { key: (k) => `${k.table} ${k.key.hex}` },
  );
}
