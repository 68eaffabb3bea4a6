// The tables of the graph as a sortable, paged list.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { setParams } from "../../lib/route.js";
import { button, offsetOf, pager } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { empty } from "../../ui/parts.js";
import { pageOf } from "./model.js";
import { STATES, byState, stateBadge } from "./states.js";

/** @typedef {import("./model.js").Vertex} Vertex */

const PAGE_ROWS = 50;

/** @type {Map<string, (vertex: Vertex) => number>} The sort key of each order. Ties stay ordered by name. */
const ORDERS = new Map([
  ["state", (/** @type {Vertex} */ vertex) => STATES.indexOf(byState(vertex.state))],
  ["lag", (/** @type {Vertex} */ vertex) => -(vertex.lag ?? -1)],
  ["writes", (/** @type {Vertex} */ vertex) => -(vertex.writes ?? -1)],
  ["readers", (/** @type {Vertex} */ vertex) => -vertex.readers.length],
]);

/** @type {import("../../ui/grid.js").Column<Vertex>[]} */
const COLUMNS = [
  {
    title: "Table",
    kind: "text",
    order: "name",
    cell: ({ node }) => [h("a", { href: pageOf(node) }, node.table), h("small", null, format.visible(node.description ?? ""))],
  },
  { title: "State", order: "state", cell: (vertex) => stateBadge(vertex.state) },
  {
    title: "Lag",
    kind: "number",
    order: "lag",
    cell: ({ lag, state }) => (lag === null && state === "fresh" ? "none" : format.duration(lag)),
  },
  { title: "Writes", kind: "number", order: "writes", cell: (vertex) => format.rate(vertex.writes) },
  { title: "Owner", cell: ({ node }) => node.owner ?? format.NONE },
  { title: "Inputs", kind: "number", cell: (vertex) => format.count(vertex.inputs.length) },
  { title: "Readers", kind: "number", order: "readers", cell: (vertex) => format.count(vertex.readers.length) },
  {
    title: "Actions",
    kind: "actions",
    cell: ({ node }) =>
      button("Inspect", () => setParams({ table: node.table }), { class: "small", "aria-label": `Inspect ${node.table}` }),
  },
];

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {Vertex[]} vertices Ordered by name.
 */
export function list(page, vertices) {
  if (vertices.length === 0) return empty("No table matches", "Change the search, or clear the filter in the legend.");
  const [order, offset, selected] = [page.param("order", "state"), offsetOf(page), page.param("table")];
  const keyOf = ORDERS.get(order) ?? (() => 0);
  const sorted = vertices.map((vertex) => ({ vertex, key: keyOf(vertex) })).sort((a, b) => a.key - b.key);
  const rows = sorted.slice(offset, offset + PAGE_ROWS).map(({ vertex }) => vertex);
  // A part of the graph has only its own edges, so the counts would be too low.
  const isPart = page.param("select") !== "" || page.param("around") !== "";
  const columns = COLUMNS.filter(({ title }) => !isPart || (title !== "Inputs" && title !== "Readers"));
  return h(
    "div.dag-list",
    null,
    grid(rows, columns, { key: ({ node }) => node.table, rowClass: ({ node }) => node.table === selected && "selected", order }),
    pager(offset, PAGE_ROWS, vertices.length),
  );
}
