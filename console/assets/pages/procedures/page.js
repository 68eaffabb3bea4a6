// Running and finished procedures, snapshots and snapshot schedules.

import { path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { hrefWith } from "../../lib/route.js";
import { actionButton } from "../../ui/action.js";
import { offsetOf, pager, segmented } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { badge, card, empty, errorText, loaded, pageHeader, timeAgo } from "../../ui/parts.js";
import { backUp, clone, restore, schedule, takeSnapshot } from "../actions/backups.js";
import { scheduleGrid, snapshotGrid } from "./snapshots.js";

/** @typedef {import("../../lib/page.js").Page} Page */

const PAGE_SIZE = 15;
/** @type {import("../../ui/controls.js").Choices} */
const FILTERS = [
  ["", "All"],
  ["running", "Running"],
  ["failed", "Failed"],
];

/** @type {import("../../lib/page.js").Mount} */
export default function procedures(page) {
  /** @type {import("../../lib/page.js").Resource<{ procedures: ProcedureStatus[] }>} */
  const list = page.poll(() => "/v1/admin/procedures");
  /** @type {import("../../lib/page.js").Resource<Snapshots>} */
  const snapshots = page.poll(() => "/v1/admin/snapshots", 4000);
  return () => {
    const filter = page.param("id")
      ? h("a.button.small", { href: hrefWith({ id: null }) }, "Show all")
      : segmented("State", "state", page.param("state"), FILTERS, { offset: null });
    return [
      pageHeader("Procedures and snapshots", {
        actions: [
          actionButton(page, "Take snapshot", takeSnapshot()),
          actionButton(page, "Clone", clone({})),
          actionButton(page, "Back up", backUp({})),
          actionButton(page, "Restore", restore()),
        ],
      }),
      card(
        "Procedures",
        { actions: filter },
        loaded(list, (data) => procedureList(page, data.procedures)),
      ),
      card(
        "Snapshots",
        {},
        loaded(snapshots, (data) => snapshotGrid(page, data.snapshots)),
      ),
      card(
        "Schedules",
        { actions: actionButton(page, "Add schedule", schedule(), { class: "small" }) },
        loaded(snapshots, (data) => scheduleGrid(page, data.schedules)),
      ),
    ];
  };
}

/**
 * @param {Page} page
 * @param {ProcedureStatus[]} all Oldest first.
 */
function procedureList(page, all) {
  const [id, state] = [page.param("id"), page.param("state")];
  const matches = (/** @type {ProcedureStatus} */ p) => (id ? String(p.id) === id : !state || state === (p.ended_at ? p.step : "running"));
  const list = all
    .filter(matches)
    .reverse()
    .sort((a, b) => Number(a.ended_at !== null) - Number(b.ended_at !== null));
  if (list.length === 0) {
    if (id) return empty(`Procedure ${id} is not listed`, "The masters keep only the most recent procedures.");
    return empty(
      `No ${state} procedures`,
      "Splits, moves, compactions, snapshots and backups appear here, whether you or the masters start them.",
    );
  }
  const offset = id ? 0 : offsetOf(page);
  const elapsed = (/** @type {ProcedureStatus} */ p) => (p.ended_at ? Date.parse(p.ended_at) : Date.now()) - Date.parse(p.begun_at);
  const what = (/** @type {ProcedureStatus} */ p) => [
    format.visible(p.split_key ? `${p.what.split(" at ")[0]} at ${p.split_key}` : p.what),
    p.error && h("small", null, errorText(p.error)),
    !p.error && p.made.length > 0 && p.made.length <= 2 && h("small", null, `creates tablet ${p.made.join(" and ")}`),
  ];
  const rows = grid(
    list.slice(offset, offset + PAGE_SIZE),
    [
      { title: "Id", cell: (p) => h("a", { href: hrefWith({ id: p.id }) }, p.id) },
      { title: "Procedure", kind: "text", cell: what },
      { title: "Trigger", cell: (p) => p.why },
      {
        title: "State",
        cell: (p) => [badge(p.step, p.ended_at ? (p.error ? "critical" : "ok") : "info"), p.progress && h("small", null, p.progress)],
      },
      { title: "Started", cell: (p) => timeAgo(p.begun_at) },
      { title: "Duration", kind: "number", cell: (p) => format.duration(elapsed(p)) },
      { title: "Actions", kind: "actions", cell: (p) => !p.ended_at && actionButton(page, "Cancel", cancel(p), { class: "small" }) },
    ],
    { key: (p) => p.id },
  );
  return [rows, pager(offset, PAGE_SIZE, list.length)];
}

/**
 * @param {ProcedureStatus} procedure
 * @returns {import("../../ui/action.js").Action}
 */
function cancel({ id, what }) {
  return {
    title: `Cancel procedure ${id}`,
    text: `This stops "${format.visible(what)}". A procedure that has closed its tablets can no longer be cancelled.`,
    confirm: "Cancel procedure",
    destructive: true,
    command: () => ["admin", "cancel", id],
    request: () => ({ method: "DELETE", url: path`/v1/admin/procedures/${id}` }),
    done: `Procedure ${id} is cancelled.`,
  };
}
