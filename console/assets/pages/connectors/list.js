// The page "Connectors": all sources and exports, those with an error first.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { paged, searchBox } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { badge, card, empty, errorText, loaded, pageHeader } from "../../ui/parts.js";
import { stateBadge } from "../derived/states.js";

const idOf = (/** @type {Connector} */ { kind, name }) => `${kind}/${name}`;

/** @type {import("../../ui/grid.js").Column<Connector>[]} */
const COLUMNS = [
  {
    title: "Connector",
    kind: "text",
    cell: (c) => [h("a", { href: href("connectors", idOf(c)) }, idOf(c)), h("small", null, format.visible(c.url ?? ""))],
  },
  {
    title: "State",
    kind: "text",
    cell: (c) => [stateBadge(c.state), h("small", null, errorText(c.error ?? c.detail ?? c.warnings[0] ?? ""))],
  },
  { title: "Lag", kind: "number", cell: (c) => format.duration(c.lag_ms) },
  { title: "Tables", kind: "number", cell: (c) => format.count(c.tables.length) },
  { title: "Rows", kind: "number", cell: (c) => format.count(c.rows) },
  { title: "Dead letters", kind: "number", cell: (c) => (c.dead_letters > 0 ? badge(format.count(c.dead_letters), "warning") : "0") },
];

/** @type {import("../../lib/page.js").Mount} */
export default function list(page) {
  /** @type {import("../../lib/page.js").Resource<Connectors>} */
  const all = page.poll(() => "/v1/connectors");
  const content = (/** @type {Connectors} */ { connectors }) => {
    if (connectors.length === 0) {
      const advice = "A source replicates another database. An export keeps a copy of a derived table in one.";
      return empty("There are no connectors", advice, "stele source discover URL");
    }
    const search = page.param("search").trim().toLowerCase();
    const textOf = (/** @type {Connector} */ c) => [idOf(c), c.url, ...c.tables.map(({ table }) => table)].join("\n").toLowerCase();
    const shown = connectors.filter((c) => textOf(c).includes(search)).sort((a, b) => Number(!a.error) - Number(!b.error));
    if (shown.length === 0) return empty("No connector matches", "The search covers names, URLs and tables.");
    return paged(page, shown, (rows) => grid(rows, COLUMNS, { key: idOf }));
  };
  return () => [
    pageHeader("Connectors"),
    card("Sources and exports", { actions: searchBox(page, "Search connectors", "search", { offset: null }) }, loaded(all, content)),
  ];
}
