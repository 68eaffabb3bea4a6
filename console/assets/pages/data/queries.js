// The SQL queries that are running on any gateway, and the slow and the recent ones.

import { path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { protocolName } from "../../lib/protocols.js";
import { actionButton } from "../../ui/action.js";
import { paged } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { badge, card, empty, loaded, notice, timeAgo } from "../../ui/parts.js";
import { sqlBlock } from "../../ui/sql.js";

/** @type {Record<PastQuery["outcome"], import("../../ui/parts.js").Tone>} */
const TONES = { completed: "ok", failed: "critical", cancelled: "neutral" };

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {() => boolean} isShown
 * @returns {() => import("../../lib/dom.js").Child}
 */
export function queriesTab(page, isShown) {
  /** @type {import("../../lib/page.js").Resource<{ queries: RunningQuery[], warning?: string }>} */
  const running = page.poll(() => (isShown() ? "/v1/admin/queries" : null), 1000);
  /** @type {import("../../lib/page.js").Resource<QueryHistory>} */
  const history = page.poll(() => (isShown() ? "/v1/admin/query-history" : null));
  const list = (/** @type {RunningQuery[]} */ queries) =>
    grid(
      queries,
      [
        { title: "Query", kind: "text", cell: (q) => h("div.running-sql", null, sqlBlock(format.visible(q.sql))) },
        { title: "User", cell: (q) => (q.user ? format.visible(q.user) : format.NONE) },
        { title: "Protocol", cell: (q) => protocolName(q.protocol) },
        { title: "Gateway", cell: (q) => [q.gateway, h("small", null, `query ${q.id}`)] },
        { title: "Running for", kind: "number", cell: (q) => format.duration(q.elapsed_ms) },
        { title: "Actions", kind: "actions", cell: (q) => actionButton(page, "Cancel", cancel(q), { class: "small" }) },
      ],
      { key: (q) => q.id },
    );
  const nothing = () => empty("No query is running", "Queries of all clients appear here while they run.");
  return () => [
    card(
      "Running queries",
      { note: "On all gateways, oldest first" },
      running.data?.warning && h("div.padded", null, notice("warning", running.data.warning)),
      loaded(running, ({ queries }) => (queries.length > 0 ? list(queries) : nothing())),
    ),
    card(
      "Slow queries",
      { note: history.data && `${format.duration(history.data.slow_ms)} or more, newest first` },
      loaded(history, ({ slow }) => finished(page, slow, "slow")),
    ),
    card(
      "Recent queries",
      { note: "Newest first. Values are never kept." },
      loaded(history, ({ recent }) => finished(page, recent, "recent")),
    ),
  ];
}

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {PastQuery[]} queries
 * @param {string} list
 */
function finished(page, queries, list) {
  if (queries.length === 0) return empty(`No ${list} queries`, "The list is emptied by an erasure, and by a change of the master leader.");
  const rows = (/** @type {PastQuery[]} */ some) =>
    grid(
      some,
      [
        { title: "Query", kind: "text", cell: (q) => h("div.running-sql", null, sqlBlock(format.visible(q.sql))) },
        { title: "User", cell: (q) => (q.user ? format.visible(q.user) : format.NONE) },
        { title: "Protocol", cell: (q) => [protocolName(q.protocol), h("small", null, format.visible(q.gateway))] },
        { title: "Outcome", cell: (q) => badge(q.outcome, TONES[q.outcome]) },
        { title: "Started", cell: (q) => timeAgo(q.started_at) },
        { title: "Duration", kind: "number", cell: (q) => format.duration(q.duration_ms) },
      ],
      { key: (q) => q.id },
    );
  return paged(page, queries, rows, list);
}

/**
 * @param {RunningQuery} query
 * @returns {import("../../ui/action.js").Action}
 */
function cancel({ id }) {
  return {
    title: `Cancel query ${id}`,
    text: "The query stops, and its client gets an error.",
    confirm: "Cancel query",
    destructive: true,
    unlogged: true,
    command: () => ["admin", "cancel-query", id],
    request: () => ({ method: "DELETE", url: path`/v1/admin/queries/${id}` }),
    done: `Query ${id} is cancelled.`,
  };
}
