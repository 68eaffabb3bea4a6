// Actions that protect or copy a table: snapshots, schedules, clones, backups and restores.

import { path } from "../../lib/api.js";
import { option, time } from "../../lib/format.js";
import { procedure } from "./tablets.js";

/**
 * @typedef {import("../../ui/action.js").Action} Action
 * @typedef {import("../../ui/action.js").Field} Field
 * @typedef {{ table?: string, snapshot?: string }} Source Without a table, the dialog asks for one.
 */

/** @type {Field} */
const NEW_NAME = { name: "name", label: "New table", placeholder: "dataset.name", required: true };
/** @type {Field} */
const LOCATION = {
  name: "location",
  label: "Location",
  placeholder: "s3://bucket/folder",
  hint: "The masters must be able to reach it.",
  required: true,
};

/**
 * @param {string | undefined} table
 * @returns {Field[]}
 */
function tableField(table) {
  return table ? [] : [{ name: "table", label: "Table", placeholder: "dataset.name", required: true }];
}

/**
 * @param {string} table
 * @param {string | undefined} snapshot
 */
function sourceName(table, snapshot) {
  return snapshot ? `${table}@${snapshot}` : table;
}

/**
 * @param {string} table
 * @param {boolean} isProtected The current state.
 * @returns {Action}
 */
export function toggleProtection(table, isProtected) {
  const verb = isProtected ? "Unprotect" : "Protect";
  return {
    title: `${verb} ${table}`,
    text: isProtected ? "The table can then be dropped, with all its rows." : "A protected table cannot be dropped.",
    confirm: verb,
    destructive: isProtected,
    command: () => ["admin", verb.toLowerCase(), table],
    request: () => ({ method: isProtected ? "DELETE" : "PUT", url: path`/v1/admin/tables/${table}/protection` }),
    done: isProtected ? `${table} is no longer protected.` : `${table} is protected.`,
  };
}

/**
 * @param {string} [table]
 * @returns {Action}
 */
export function takeSnapshot(table) {
  return {
    title: table ? `Take a snapshot of ${table}` : "Take a snapshot",
    text: "A snapshot keeps the table's current SSTables in the cluster's object store. No data is copied.",
    confirm: "Take snapshot",
    fields: [
      ...tableField(table),
      { name: "name", label: "Snapshot name", placeholder: "The current time" },
      { name: "expires", label: "Expires after", placeholder: "Never", hint: "A duration such as 7d." },
    ],
    command: (value) => [
      ...["admin", "snapshot", "create", table ?? value("table")],
      ...option("--name", value("name")),
      ...option("--expires", value("expires")),
    ],
    request: (value) => ({
      method: "POST",
      url: "/v1/admin/snapshots",
      body: { table: table ?? value("table"), name: value("name") || undefined, expires_after: value("expires") || undefined },
    }),
  };
}

/**
 * @param {SnapshotStatus} snapshot
 * @returns {Action}
 */
export function dropSnapshot({ table, name }) {
  return {
    title: `Drop snapshot ${sourceName(table, name)}`,
    text: "The data that only this snapshot references is deleted. This cannot be undone.",
    confirm: "Drop",
    destructive: true,
    command: () => ["admin", "snapshot", "drop", sourceName(table, name)],
    request: () => ({ method: "DELETE", url: path`/v1/admin/snapshots/${table}/${name}` }),
    done: `Snapshot ${sourceName(table, name)} is dropped.`,
  };
}

/**
 * @param {ScheduleStatus} [current]
 * @returns {Action}
 */
export function schedule(current) {
  const tableOf = (/** @type {import("../../ui/action.js").Values} */ value) => current?.table ?? value("table");
  return {
    title: current ? `Change the schedule of ${current.table}` : "Schedule snapshots",
    text: "Takes snapshots of a raw table at a regular interval. Scheduled snapshots beyond the number to keep are dropped, oldest first.",
    confirm: "Save schedule",
    fields: [
      ...tableField(current?.table),
      { name: "every", label: "Every", value: current ? `${current.every_seconds}s` : "1h", required: true },
      { name: "keep", label: "Snapshots to keep", value: String(current?.keep ?? 24), required: true },
    ],
    command: (value) => [
      "admin",
      "snapshot",
      "schedule",
      tableOf(value),
      ...option("--every", value("every")),
      ...option("--keep", value("keep")),
    ],
    request: (value) => {
      if (!/^\d+$/.test(value("keep"))) throw new Error(`Snapshots to keep: ${value("keep")} is not a whole number.`);
      const body = { every: value("every"), keep: BigInt(value("keep")) };
      return { method: "PUT", url: path`/v1/admin/tables/${tableOf(value)}/schedule`, body };
    },
    done: "The schedule is saved.",
  };
}

/**
 * @param {string} table
 * @returns {Action}
 */
export function unschedule(table) {
  return {
    title: `Remove the schedule of ${table}`,
    text: "No more snapshots are taken. Existing snapshots are kept.",
    confirm: "Remove",
    destructive: true,
    command: () => ["admin", "snapshot", "schedule", table, "--off"],
    request: () => ({ method: "DELETE", url: path`/v1/admin/tables/${table}/schedule` }),
    done: "The schedule is removed.",
  };
}

/**
 * @param {Source} source
 * @returns {Action}
 */
export function clone({ table, snapshot }) {
  return {
    title: table ? `Clone ${sourceName(table, snapshot)}` : "Clone a table",
    text: "Creates a new table that shares the source's SSTables. No data is copied, and the source is not changed.",
    confirm: "Clone",
    fields: [...tableField(table), NEW_NAME],
    command: (value) => ["admin", "clone", sourceName(table ?? value("table"), snapshot), value("name")],
    request: (value) => procedure({ procedure: "clone", table: table ?? value("table"), snapshot, name: value("name") }),
  };
}

/**
 * @param {string} table
 * @param {string} earliest The start of its history.
 * @returns {Action}
 */
export function restoreToTime(table, earliest) {
  return {
    title: `Restore ${table} to a time`,
    text: "Creates a new table with the rows as they were at that time. No data is copied, and this table is not changed.",
    confirm: "Restore",
    fields: [
      { name: "at", label: "Time", placeholder: "2026-01-31T12:00:00Z", hint: `From ${time(earliest)} UTC on.`, required: true },
      NEW_NAME,
    ],
    command: (value) => ["admin", "restore", table, value("name"), ...option("--at", value("at"))],
    request: (value) => procedure({ procedure: "clone", table, at: value("at"), name: value("name") }),
  };
}

/**
 * @param {Source} source
 * @returns {Action}
 */
export function backUp({ table, snapshot }) {
  return {
    title: table ? `Back up ${sourceName(table, snapshot)}` : "Back up a table",
    text: "Copies the table to a folder outside the cluster. The folder must not hold a backup yet.",
    confirm: "Back up",
    fields: [...tableField(table), LOCATION],
    command: (value) => ["admin", "backup", sourceName(table ?? value("table"), snapshot), value("location")],
    request: (value) => procedure({ procedure: "backup", table: table ?? value("table"), snapshot, location: value("location") }),
  };
}

/** @returns {Action} */
export function restore() {
  return {
    title: "Restore a backup",
    text: "Creates a new table from a backup of this or another cluster. To restore a snapshot, clone it.",
    confirm: "Restore",
    fields: [LOCATION, NEW_NAME],
    command: (value) => ["admin", "restore", value("location"), value("name")],
    request: (value) => procedure({ procedure: "restore", location: value("location"), name: value("name") }),
  };
}
