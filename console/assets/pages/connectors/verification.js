// The card with a source's last verification.

import { path } from "../../lib/api.js";
import * as format from "../../lib/format.js";
import { actionButton } from "../../ui/action.js";
import { paged } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { badge, card, empty, literal, loaded, tableLink } from "../../ui/parts.js";

/**
 * @typedef {import("../../lib/page.js").Page} Page
 * @typedef {"pending" | "equal" | "differs" | "repaired" | "failed" | "cancelled"} Verdict
 * @typedef {{ table: string, verdict: Verdict, rows: number, missing: number, extra: number, changed: number, error: string | null }} Result
 * @typedef {{ requested_at: string | null, is_running: boolean, tables: Result[] }} Verification
 */

/** @type {Record<Verdict, import("../../ui/parts.js").Tone>} */
const TONES = { pending: "info", equal: "ok", differs: "critical", repaired: "warning", failed: "critical", cancelled: "neutral" };

/**
 * Returns the card's render function. Only a gateway has the route, and only a source has the card.
 * @param {Page} page
 * @param {string} kind
 * @param {string} name
 */
export function verificationCard(page, kind, name) {
  const [url, applies] = [path`/v1/connectors/source/${name}/verify`, kind === "source" && page.process.role === "gateway"];
  /** @type {import("../../lib/page.js").Resource<Verification>} */
  const last = page.poll(() => (applies ? url : null));
  const start = () =>
    actionButton(page, "Verify", {
      title: `Verify the source ${name}`,
      text: "Reads all rows from both databases, and repairs those that differ.",
      confirm: "Verify",
      command: () => ["source", "verify", name],
      request: () => ({ method: "POST", url }),
      done: `${name}: verification requested.`,
    });
  return () => {
    if (!applies) return null;
    const note = last.data?.requested_at ? `Requested at ${format.time(last.data.requested_at)}` : undefined;
    const content = loaded(last, ({ tables }) => (tables.length > 0 ? paged(page, tables, resultGrid) : empty("Not verified yet")));
    return card("Verification", { note, actions: last.data?.is_running === false && start() }, content);
  };
}

/** @param {Result[]} results */
function resultGrid(results) {
  return grid(results, [
    { title: "Table", kind: "text", cell: ({ table }) => tableLink(table) },
    { title: "Result", cell: ({ verdict }) => badge(verdict, TONES[verdict]) },
    { title: "Rows", kind: "number", cell: ({ rows }) => format.count(rows) },
    { title: "Missing", kind: "number", cell: ({ missing }) => format.count(missing) },
    { title: "Extra", kind: "number", cell: ({ extra }) => format.count(extra) },
    { title: "Changed", kind: "number", cell: ({ changed }) => format.count(changed) },
    { title: "Error", kind: "text", cell: ({ error }) => literal(error ?? "") },
  ]);
}
