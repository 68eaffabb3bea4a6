// The list of tables, which the server filters, sorts and pages.

import { withQuery } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { offsetOf, pager, searchBox, segmented } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { badge, card, empty, loaded, pageHeader, tableLink } from "../../ui/parts.js";

const PAGE_SIZE = 50;
/** @type {import("../../ui/controls.js").Choices} */
const KINDS = [
  ["", "All"],
  ["raw", "Raw"],
  ["derived", "Derived"],
  ["system", "System"],
];

/** @type {import("../../lib/page.js").Mount} */
export default function tables(page) {
  const query = () => ({ search: page.param("search"), kind: page.param("kind"), order: page.param("order"), offset: offsetOf(page) });
  /** @type {import("../../lib/page.js").Resource<{ total: number, tables: TableSummary[] }>} */
  const list = page.poll(() => withQuery("/v1/admin/tables", { ...query(), limit: PAGE_SIZE }));
  const content = (/** @type {NonNullable<typeof list.data>} */ { total, tables: rows }) => {
    const isNew = !page.param("search") && !page.param("kind") && total === rows.length && rows.every((t) => t.kind === "system");
    return [
      rows.length > 0 ? tableGrid(rows, page.param("order", "name")) : empty("No table matches", "Change the search or the kind."),
      isNew && empty("You have no tables yet", "Create one with CREATE TABLE, or from a YAML spec.", "stele table create events.yaml"),
      pager(offsetOf(page), PAGE_SIZE, total),
    ];
  };
  return () => [
    pageHeader("Tables", {
      actions: [
        searchBox(page, "Search tables", "search", { offset: null }),
        segmented("Kind", "kind", page.param("kind"), KINDS, { offset: null }),
      ],
    }),
    card("Tables", { note: list.data && format.count(list.data.total) }, loaded(list, content)),
  ];
}

/**
 * @param {TableSummary[]} rows
 * @param {string} order
 */
function tableGrid(rows, order) {
  const name = (/** @type {TableSummary} */ t) => [
    tableLink(t.name),
    t.protected && badge("protected", "info"),
    t.unavailable_tablets > 0 && badge(`${format.count(t.unavailable_tablets)} unavailable`, "critical"),
    t.description && h("small.one-line", { title: t.description }, t.description),
  ];
  return grid(
    rows,
    [
      { title: "Name", kind: "text", order: "name", cell: name },
      { title: "Kind", cell: (t) => badge(t.view ? "view" : t.kind) },
      { title: "Size", kind: "number", order: "bytes", cell: (t) => format.bytes(t.bytes) },
      { title: "Tablets", kind: "number", order: "tablets", cell: (t) => format.count(t.tablets) },
      { title: "Reads", kind: "number", order: "reads", cell: (t) => format.rate(t.reads) },
      { title: "Writes", kind: "number", order: "writes", cell: (t) => format.rate(t.writes) },
      { title: "SSTables", kind: "number", cell: (t) => format.count(t.sstables) },
      { title: "Compaction debt", kind: "number", order: "debt", cell: (t) => format.bytes(t.compaction_debt_bytes) },
    ],
    { key: (t) => t.name, order },
  );
}
