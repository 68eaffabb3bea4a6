// The lists of snapshots and of snapshot schedules.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { actionButton } from "../../ui/action.js";
import { offsetOf, pager } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { badge, empty, literal, tableLink, timeAgo } from "../../ui/parts.js";
import { backUp, clone, dropSnapshot, schedule, unschedule } from "../actions/backups.js";

/** @typedef {import("../../lib/page.js").Page} Page */

const PAGE_SIZE = 15;
const SMALL = { class: "small" };

/**
 * @param {Page} page
 * @param {SnapshotStatus[]} all
 */
export function snapshotGrid(page, all) {
  if (all.length === 0) {
    return empty("No snapshots", "A snapshot keeps the state of a raw table without copying it.", "stele admin snapshot create TABLE");
  }
  const offset = offsetOf(page, "snapshots");
  const newestFirst = all.toSorted((a, b) => Date.parse(b.begun_at) - Date.parse(a.begun_at));
  const actions = (/** @type {SnapshotStatus} */ s) =>
    s.state === "ready" && [
      actionButton(page, "Clone", clone({ table: s.table, snapshot: s.name }), SMALL),
      actionButton(page, "Back up", backUp({ table: s.table, snapshot: s.name }), SMALL),
      actionButton(page, "Drop", dropSnapshot(s), SMALL),
    ];
  const rows = grid(
    newestFirst.slice(offset, offset + PAGE_SIZE),
    [
      { title: "Snapshot", kind: "text", cell: (s) => [literal(s.name), s.why === "schedule" && h("small", null, "scheduled")] },
      { title: "Table", kind: "text", cell: (s) => tableLink(s.table) },
      { title: "State", cell: (s) => badge(s.state, s.state === "ready" ? "ok" : "info") },
      { title: "Size", kind: "number", cell: (s) => format.bytes(s.bytes) },
      { title: "Taken", cell: (s) => timeAgo(s.begun_at) },
      { title: "Expires", cell: (s) => (s.expires_at ? format.time(s.expires_at) : format.NONE) },
      { title: "Actions", kind: "actions", cell: actions },
    ],
    { key: (s) => s.id },
  );
  return [rows, pager(offset, PAGE_SIZE, all.length, "snapshots")];
}

/**
 * @param {Page} page
 * @param {ScheduleStatus[]} all
 */
export function scheduleGrid(page, all) {
  if (all.length === 0) return empty("No schedules", "Add a schedule to take snapshots of a table at a regular interval.");
  const offset = offsetOf(page, "schedules");
  const actions = (/** @type {ScheduleStatus} */ s) => [
    actionButton(page, "Change", schedule(s), SMALL),
    actionButton(page, "Remove", unschedule(s.table), SMALL),
  ];
  const rows = grid(
    all.slice(offset, offset + PAGE_SIZE),
    [
      { title: "Table", kind: "text", cell: (s) => tableLink(s.table) },
      { title: "Every", kind: "number", cell: (s) => format.duration(s.every_seconds * 1000) },
      { title: "Keeps", kind: "number", cell: (s) => format.plural(s.keep, "snapshot") },
      { title: "Actions", kind: "actions", cell: actions },
    ],
    { key: (s) => s.table },
  );
  return [rows, pager(offset, PAGE_SIZE, all.length, "schedules")];
}
