// The page of one source or export: its progress, its tables and its dead letters.

import { path, withQuery } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { paged } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import {
  badge,
  card,
  empty,
  errorText,
  facts,
  literal,
  loaded,
  pageHeader,
  queryButton,
  stats,
  tableLink,
  timeAgo,
} from "../../ui/parts.js";
import { stateBadge } from "../derived/states.js";
import { actions, messages } from "./parts.js";
import { verificationCard } from "./verification.js";

/**
 * @typedef {import("../../lib/page.js").Page} Page
 * @typedef {import("../../lib/page.js").Resource<{ rows: { table_name: string, at: string, reason?: string }[] }>} Letters
 */

const MAX_LETTERS = 20;
const LETTERS_POLL_MS = 10_000;
/** @type {Record<SourceTable["state"], import("../../ui/parts.js").Tone>} */
const TABLE_TONES = { following: "ok", copying: "info", failing: "critical", stopped: "critical" };

/** @param {Connector} connector */
function deadLetterTable({ kind, name }) {
  return `dead_letters.${kind === "source" ? name : `_${name.replaceAll(".", "_")}`}`;
}

/** @type {import("../../lib/page.js").Mount} */
export default function connector(page) {
  const [kind = "", name = ""] = page.name.split("/");
  /** @type {import("../../lib/page.js").Resource<Connector>} */
  const status = page.poll(() => path`/v1/connectors/${kind}/${name}`);
  /** @type {Letters} */
  const letters = page.poll(() => {
    if (!status.data?.dead_letters || page.process.role !== "gateway") return null;
    // A payload may have many megabytes, so only a query shows it.
    return withQuery(path`/v1/tables/${deadLetterTable(status.data)}/rows`, { columns: "at,reason", limit: MAX_LETTERS });
  }, LETTERS_POLL_MS);
  const verification = verificationCard(page, kind, name);
  const graphLink = () => h("a.button", { href: href("derived", null, { around: page.name, table: page.name }) }, "Show in graph");
  return () => [
    pageHeader(page.name, {
      parent: ["Connectors", href("connectors")],
      badges: status.data && stateBadge(status.data.state),
      actions: status.data && [graphLink(), actions(page, status.data)],
    }),
    loaded(status, (data) => [
      messages(data),
      progress(data),
      card("Tables", {}, paged(page, withStates(data), tableGrid)),
      verification(),
      data.dead_letters > 0 && deadLetters(page, deadLetterTable(data), letters),
    ]),
  ];
}

/** @param {Connector} data */
function progress(data) {
  const log = data.retained_log;
  return [
    stats([
      { label: "Lag", value: format.duration(data.lag_ms) },
      { label: "Rows delivered", value: format.count(data.rows) },
      { label: "Dead letters", value: format.count(data.dead_letters), tone: data.dead_letters > 0 && "warning" },
      { label: "Snapshots", value: format.count(data.snapshots) },
      { label: "Failed attempts", value: format.count(data.failures) },
    ]),
    card(
      "Connection",
      { padded: true },
      facts([
        ["Database", data.url && literal(data.url)],
        ["Runs on", data.worker ?? "no process"],
        ["Complete until", data.complete_until && format.time(data.complete_until)],
        ["Retained log", log && `${format.bytes(log.bytes)}${log.max_bytes ? ` of at most ${format.bytes(log.max_bytes)}` : ""}`],
        ["Position", data.position && literal(data.position)],
      ]),
    ),
  ];
}

/**
 * The tables with the states that a source gives them, those with an error first.
 * @param {Connector} connector
 */
function withStates({ tables, table_states: states = [] }) {
  const byName = new Map(states.map((status) => [status.table, status]));
  return tables
    .map((link) => ({ ...link, status: byName.get(link.table) }))
    .sort((a, b) => Number(!a.status?.error) - Number(!b.status?.error));
}

/** @param {ReturnType<typeof withStates>} tables */
function tableGrid(tables) {
  /** @type {import("../../ui/grid.js").Column<(typeof tables)[number]>[]} */
  const columns = [
    { title: "Table", kind: "text", cell: ({ table }) => tableLink(table) },
    { title: "In the other database", kind: "text", cell: ({ remote }) => literal(remote) },
    {
      title: "State",
      kind: "text",
      cell: ({ status }) => status && [badge(status.state, TABLE_TONES[status.state]), h("small", null, errorText(status.error ?? ""))],
    },
    { title: "Lag", kind: "number", cell: ({ status }) => format.duration(status?.lag_ms ?? null) },
    { title: "Values set to null", kind: "number", cell: ({ status }) => format.count(status?.null_values ?? 0) },
  ];
  return grid(tables, tables.some(({ status }) => status) ? columns : columns.slice(0, 2));
}

/**
 * @param {Page} page
 * @param {string} table
 * @param {Letters} letters
 */
function deadLetters(page, table, letters) {
  if (page.process.role !== "gateway") return card("Dead letters", {}, empty("This view needs a gateway", `The rows are in ${table}.`));
  const content = loaded(letters, ({ rows }) => {
    if (rows.length === 0) return empty("All dead letters have been deleted");
    return grid(rows, [
      { title: "Table", cell: (letter) => tableLink(letter.table_name) },
      { title: "Written", cell: (letter) => timeAgo(letter.at) },
      { title: "Reason", kind: "text", cell: (letter) => literal(letter.reason ?? "") },
    ]);
  });
  return card("Dead letters", { note: `Up to ${MAX_LETTERS} rows of ${table}`, actions: queryButton(page.process, table) }, content);
}
