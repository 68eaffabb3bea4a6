// One table: its size, its indexes, its tablets and its schema.

import { path, withQuery } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { isView, sampleQuery } from "../../lib/spec.js";
import { actionButton } from "../../ui/action.js";
import { tokenPager } from "../../ui/controls.js";
import { badge, card, empty, facts, loaded, notice, pageHeader, queryButton, stats } from "../../ui/parts.js";
import { restoreToTime, takeSnapshot, toggleProtection } from "../actions/backups.js";
import { compact, flush, scrub } from "../actions/tablets.js";
import { indexesCard } from "./indexes.js";
import { metricsView } from "./metrics.js";
import { schema } from "./schema.js";
import { keyRange, tabletGrid } from "./tablets.js";

/** @typedef {import("../../lib/page.js").Page} Page */

const PAGE_SIZE = 100;

/** @type {import("../../lib/page.js").Mount} */
export default function table(page) {
  const { name } = page;
  /** @type {import("../../lib/page.js").Resource<TableInfo>} */
  const info = page.poll(() => path`/v1/tables/${name}`, 10_000);
  const place = () => (page.param("after") ? { after: page.param("after") } : { containing: page.param("tablet") });
  const ifFound = (/** @type {string} */ url) => (info.error?.status === 404 ? null : url);
  /** @type {import("../../lib/page.js").Resource<TableSummary>} */
  const summary = page.poll(() => ifFound(path`/v1/admin/tables/${name}`));
  /** @type {import("../../lib/page.js").Resource<{ tablets: TabletStatus[], next?: string, next_tablet?: Int }>} */
  const tablets = page.poll(() => ifFound(withQuery("/v1/admin/tablets", { table: name, limit: PAGE_SIZE, ...place() })));
  /** @type {import("../../lib/page.js").Resource<{ servers: ServerStatus[] }>} */
  const servers = page.poll(() => "/v1/admin/servers", 10_000);
  /** @type {import("../../lib/page.js").Resource<{ indexes: IndexInfo[] }>} */
  const indexes = page.poll(() => ifFound(path`/v1/tables/${name}/indexes`), 5000);
  const metrics = metricsView(page, info);

  return () => {
    const parent = /** @type {[string, string]} */ (["Tables", href("tables")]);
    if (info.error?.status === 404) return [pageHeader(name, { parent }), empty("There is no such table", info.error.message)];
    const { data } = info;
    const header = pageHeader(name, {
      parent,
      badges: data && badges(data),
      text: data?.spec.description,
      actions: data && actions(page, data),
    });
    if (data && isView(data.spec)) return [header, notice("neutral", "A view stores no rows."), loaded(info, schema)];
    return [
      header,
      summary.data && figures(summary.data),
      metrics(),
      data && history(page, data),
      indexes.data && indexesCard(indexes.data.indexes),
      card(
        "Tablets",
        { note: "In key order" },
        loaded(tablets, (list) => [
          keyRange(page, list.tablets),
          tabletGrid(page, list.tablets, list.next_tablet, servers.data?.servers ?? []),
          tokenPager(page, list.next, { tablet: null }, Boolean(list.tablets[0]?.start_key)),
        ]),
      ),
      loaded(info, schema),
    ];
  };
}

/** @param {TableInfo} table */
function badges(table) {
  return [
    badge(isView(table.spec) ? "view" : table.kind),
    table.spec.origin === "sql" && badge("created in SQL"),
    table.spec.metrics && badge("metrics", "info"),
    table.protected && badge("protected", "info"),
    table.ingesting && badge("ingesting", "info"),
  ];
}

/**
 * @param {Page} page
 * @param {TableInfo} table
 */
function actions(page, { name, kind, spec, protected: isProtected }) {
  const definition = kind === "derived" && h("a.button", { href: href("derived", name) }, "Definition");
  if (isView(spec)) return [definition, queryButton(page.process, name)];
  return [
    definition,
    page.process.role === "gateway" && h("a.button", { href: href("data", null, { tab: "rows", table: name }) }, "Rows"),
    h("a.button", { href: href("heatmap", null, { table: name }) }, "Heat map"),
    actionButton(page, "Flush", flush(name)),
    actionButton(page, "Compact", compact(name)),
    actionButton(page, "Scrub", scrub(name)),
    kind === "raw" && actionButton(page, "Snapshot", takeSnapshot(name)),
    kind === "raw" && actionButton(page, isProtected ? "Unprotect" : "Protect", toggleProtection(name, isProtected)),
  ];
}

/**
 * @param {Page} page
 * @param {TableInfo} table
 */
function history(page, { name, kind, spec, history_from: from }) {
  if (!from) return null;
  const sql = `${sampleQuery(name).replace(/ limit \d+$/, "")} for system_time as of '${new Date().toISOString().slice(0, 16)}:00Z' limit 100`;
  const buttons = [
    page.process.role === "gateway" && h("a.button.small", { href: href("data", null, { q: sql }) }, "Query at a time"),
    kind === "raw" && actionButton(page, "Restore to a time", restoreToTime(name, from), { class: "small" }),
  ];
  return card(
    "History",
    { actions: buttons, padded: true },
    facts([
      ["Kept for", spec.history],
      ["Readable from", format.time(from)],
    ]),
  );
}

/** @param {TableSummary} table */
function figures(table) {
  const unavailable = table.unavailable_tablets > 0;
  return stats([
    { label: "Size", value: format.bytes(table.bytes) },
    {
      label: "Tablets",
      value: format.count(table.tablets),
      note: unavailable && `${table.unavailable_tablets} unavailable`,
      tone: unavailable && "critical",
    },
    { label: "Rows read", value: format.rate(table.reads) },
    { label: "Rows written", value: format.rate(table.writes) },
    { label: "SSTables", value: format.count(table.sstables) },
    { label: "Compaction debt", value: format.bytes(table.compaction_debt_bytes) },
  ]);
}
