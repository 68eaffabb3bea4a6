// The columns of a derived table, and the lineage of one column.

import { path, withQuery } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { href, hrefWith } from "../../lib/route.js";
import { offsetOf, pager } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { badge, card, literal, loaded } from "../../ui/parts.js";

/** @typedef {{ edges: { from: string, to: string }[] }} Lineage */

const PAGE_ROWS = 50;
const MAX_EDGES = 50;

/** @param {DerivedColumn["from"][number]} source */
function sourceLink({ table, column, derived }) {
  return h(
    "div",
    null,
    h("a", { href: derived ? href("derived", table, { column }) : href("tables", table) }, literal(`${table}.${column}`)),
  );
}

/** @type {import("../../ui/grid.js").Column<DerivedColumn>[]} */
const COLUMNS = [
  {
    title: "Column",
    kind: "text",
    cell: ({ name, key, tags }) => [
      h("a", { href: hrefWith({ column: name }), title: "Show the whole lineage" }, literal(name)),
      key && badge("key", "info"),
      tags.map((tag) => badge(tag, "warning")),
    ],
  },
  { title: "Type", kind: "nowrap", cell: ({ type }) => type },
  { title: "Description", kind: "text", cell: ({ description }) => format.visible(description ?? format.NONE) },
  { title: "Computed from", kind: "text", cell: ({ from }) => (from.length > 0 ? from.map(sourceLink) : format.NONE) },
];

/** @param {Lineage} lineage */
function edgeList({ edges }) {
  if (edges.length === 0) return h("p.muted", null, "No columns.");
  const items = edges.slice(0, MAX_EDGES).map(({ from, to }) => h("li", null, literal(from), " → ", literal(to)));
  return h(
    "ul.dag-links",
    null,
    items,
    edges.length > MAX_EDGES && h("li.muted", null, `and ${format.count(edges.length - MAX_EDGES)} more`),
  );
}

/**
 * Starts to load the lineage of the chosen column, and returns the view of the columns.
 * @param {import("../../lib/page.js").Page} page
 */
export function columnCards(page) {
  /** @type {(down: boolean) => import("../../lib/page.js").Resource<Lineage>} */
  const lineage = (down) => {
    const url = () => withQuery(path`/v1/derived/${page.name}/lineage`, { column: page.param("column"), down });
    return page.poll(() => (page.param("column") ? url() : null), Infinity);
  };
  const [upstream, downstream] = [lineage(false), lineage(true)];
  return (/** @type {DerivedColumn[]} */ columns) => {
    const [chosen, offset] = [page.param("column"), offsetOf(page, "columns")];
    const rows = grid(columns.slice(offset, offset + PAGE_ROWS), COLUMNS, { rowClass: ({ name }) => name === chosen && "selected" });
    const close = h("a.button.small", { href: hrefWith({ column: null }) }, "Close");
    const sides = h(
      "div.columns",
      null,
      h("div", null, h("h3", null, "Upstream"), loaded(upstream, edgeList)),
      h("div", null, h("h3", null, "Downstream"), loaded(downstream, edgeList)),
    );
    return [
      card("Columns", {}, rows, pager(offset, PAGE_ROWS, columns.length, "columns")),
      chosen && card(`Lineage of ${chosen}`, { actions: close, padded: true }, sides),
    ];
  };
}
