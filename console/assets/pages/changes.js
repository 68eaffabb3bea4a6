// The change log: who changed what, and why.

import { withQuery } from "../lib/api.js";
import { h } from "../lib/dom.js";
import * as format from "../lib/format.js";
import { href } from "../lib/route.js";
import { searchBox, tokenPager } from "../ui/controls.js";
import { grid } from "../ui/grid.js";
import { badge, card, empty, loaded, pageHeader } from "../ui/parts.js";

const PAGE_SIZE = 50;
const FILTERS = { table: "Table name", kind: "Kind", who: "User" };
const NAMED_TABLES = 4;
/** The kinds that change derived tables. */
const DERIVED_KINDS = ["apply", "promote", "rollback", "backfill", "pause", "resume"];

/** @type {import("../lib/page.js").Mount} */
export default function changes(page) {
  const query = () => Object.fromEntries([...Object.keys(FILTERS), "after"].map((name) => [name, page.param(name)]));
  /** @type {import("../lib/page.js").Resource<{ changes: Change[], next?: string | null }>} */
  const log = page.poll(() => withQuery("/v1/changes", { ...query(), limit: PAGE_SIZE }), 5000);
  const nothing = () =>
    Object.values(query()).some(Boolean)
      ? empty("No change matches", "The filters compare whole names. Clear them to see all changes.")
      : empty("No changes yet", "Deployments and administrative actions appear here, with their author and reason.");
  return () => [
    pageHeader("Changes", { actions: Object.entries(FILTERS).map(([name, label]) => searchBox(page, label, name, { after: null })) }),
    card(
      "Change log",
      { note: "Newest first" },
      loaded(log, (data) => [data.changes.length === 0 ? nothing() : changeGrid(data.changes), tokenPager(page, data.next)]),
    ),
  ];
}

/** @param {Change[]} list */
function changeGrid(list) {
  return grid(
    list,
    [
      { title: "When", kind: "nowrap", cell: (c) => [format.time(c.at), h("small", null, format.ago(c.at))] },
      { title: "Who", kind: "text", cell: (c) => text(c.who) },
      {
        title: "Kind",
        cell: (c) => [badge(c.kind, c.kind === "drop" ? "warning" : "neutral"), c.environment && h("small", null, `in ${c.environment}`)],
      },
      { title: "What", kind: "text", cell: what },
      { title: "Why", kind: "text", cell: (c) => [text(c.why), c.commit && h("small", null, `commit ${format.visible(c.commit)}`)] },
    ],
    { key: (c) => `${c.at} ${c.change}` },
  );
}

/** @param {string | null} value */
function text(value) {
  return value ? h("bdi", null, format.visible(value)) : h("span.muted", null, format.NONE);
}

/** @param {Change} change */
function what({ kind, environment, tables, windows, detail }) {
  const section = DERIVED_KINDS.includes(kind) ? "derived" : "tables";
  // The names are production's, so they lead nowhere for a change in an environment.
  const name = (/** @type {string} */ table) =>
    kind === "drop" || (environment && kind !== "promote") ? table : h("a", { href: href(section, table) }, table);
  const names = (/** @type {string[]} */ some) => some.map((table, i) => [i > 0 && ", ", name(table)]);
  const rest = tables.slice(NAMED_TABLES);
  return [
    detail && kind !== "create" && h("div", null, format.visible(detail)),
    h(detail && kind !== "create" ? "small" : "div", null, names(tables.slice(0, NAMED_TABLES))),
    rest.length > 0 && h("details", null, h("summary.muted", null, `${format.count(rest.length)} more`), rest.join(", ")),
    windows.length > 0 && h("small", null, format.windows(windows)),
  ];
}
