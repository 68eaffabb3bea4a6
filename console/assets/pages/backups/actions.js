// Actions on cluster backups and on dropped tables.

import { path } from "../../lib/api.js";
import { option } from "../../lib/format.js";
import { procedure } from "../actions/tablets.js";

/**
 * @typedef {import("../../ui/action.js").Action} Action
 * @typedef {import("../../ui/action.js").Field} Field
 */

/** @type {(value: string | undefined) => Field} */
const location = (value) => ({
  name: "location",
  label: "Location",
  value,
  placeholder: "s3://bucket/folder",
  hint: "The masters and tablet servers must be able to reach it.",
  required: true,
});

/**
 * @param {BackupSchedule | null} schedule
 * @returns {Action}
 */
export function backUpCluster(schedule) {
  return {
    title: "Back up the cluster",
    text: "Copies all tables and the cluster's metadata. SSTables that the location already has are not copied again.",
    confirm: "Back up",
    fields: [location(schedule?.location)],
    command: (value) => ["admin", "backup", "create", value("location")],
    request: (value) => ({ method: "POST", url: "/v1/admin/backups", body: { location: value("location") } }),
  };
}

/**
 * @param {BackupSchedule | null} current
 * @returns {Action}
 */
export function scheduleBackups(current) {
  const rate = current?.bytes_per_second;
  return {
    title: "Schedule backups",
    text: "Backs up the whole cluster at a regular interval. The last good backup never expires.",
    confirm: "Save schedule",
    fields: [
      location(current?.location),
      { name: "every", label: "Every", value: current ? `${current.every_seconds}s` : "1h", required: true },
      { name: "keep", label: "Keep for", value: current ? `${current.keep_seconds}s` : "30d", required: true },
      {
        name: "any_time",
        label: "Allow a restore to any time between backups",
        value: current?.point_in_time === false ? "" : "on",
        checkbox: true,
      },
      { name: "continuous", label: "Also archive all writes continuously", value: current?.continuous ? "on" : "", checkbox: true },
    ],
    command: (value) => [
      ...["admin", "backup", "schedule", value("location")],
      ...option("--every", value("every")),
      ...option("--keep", value("keep")),
      ...option("--bytes-per-second", rate),
      value("any_time") === "" && "--no-point-in-time",
      value("continuous") !== "" && "--continuous",
    ],
    request: (value) => ({
      method: "PUT",
      url: "/v1/admin/backups/schedule",
      body: {
        location: value("location"),
        every: value("every"),
        keep: value("keep"),
        bytes_per_second: rate,
        point_in_time: value("any_time") !== "",
        continuous: value("continuous") !== "",
      },
    }),
    done: "The schedule is saved.",
  };
}

/** @returns {Action} */
export function unscheduleBackups() {
  return {
    title: "Remove the backup schedule",
    text: "No more backups are taken. Existing backups are kept until they expire.",
    confirm: "Remove",
    destructive: true,
    command: () => ["admin", "backup", "schedule", "--off"],
    request: () => ({ method: "DELETE", url: "/v1/admin/backups/schedule" }),
    done: "The schedule is removed.",
  };
}

/**
 * @param {ClusterBackup["id"]} id
 * @returns {Action}
 */
export function verifyBackup(id) {
  return {
    title: `Verify backup ${id}`,
    text: "Reads every object of the backup, and verifies its checksums.",
    confirm: "Verify",
    command: () => ["admin", "backup", "verify", id],
    request: () => ({ method: "POST", url: "/v1/admin/backups/verify", body: { backup: id } }),
  };
}

/**
 * @param {ClusterBackup["id"]} id
 * @returns {Action}
 */
export function deleteBackup(id) {
  return {
    title: `Delete backup ${id}`,
    text: "The data that only this backup holds is deleted. This cannot be undone.",
    confirm: "Delete",
    destructive: true,
    command: () => ["admin", "backup", "delete", id],
    request: () => ({ method: "DELETE", url: path`/v1/admin/backups/${id}` }),
  };
}

/**
 * @param {string} from The location of the newest backup.
 * @returns {Action}
 */
export function restoreTable(from) {
  return {
    title: "Restore a table",
    text: "Creates a new table from a cluster backup. To restore a whole cluster, run stele master restore on an empty store.",
    confirm: "Restore",
    fields: [
      location(from),
      { name: "table", label: "Table in the backup", placeholder: "dataset.name", required: true },
      { name: "at", label: "Time", placeholder: "The newest backup", hint: "One of the restorable times, such as 2026-01-31T12:00:00Z." },
      { name: "name", label: "New table", placeholder: "dataset.name", required: true },
    ],
    command: (value) => [
      "admin",
      "restore",
      value("location"),
      value("name"),
      ...option("--table", value("table")),
      ...option("--at", value("at")),
    ],
    request: (value) =>
      procedure({
        procedure: "restore",
        location: value("location"),
        table: value("table"),
        at: value("at") || undefined,
        name: value("name"),
      }),
  };
}

/** @returns {Action} */
export function resumeCluster() {
  return {
    title: "Resume the restored cluster",
    text: "Webhooks and schedules run again. Make sure first that the original cluster has stopped.",
    confirm: "Resume",
    fields: [{ name: "take_over", label: "Take over the backup location, so that the original can no longer write to it", checkbox: true }],
    command: (value) => ["admin", "resume", value("take_over") !== "" && "--take-over"],
    request: (value) => ({ method: "POST", url: "/v1/admin/resume", body: { take_over: value("take_over") !== "" } }),
    done: "Webhooks and schedules are resumed.",
  };
}

/**
 * @param {DroppedTable} table
 * @returns {Action}
 */
export function undrop({ id, name }) {
  return {
    title: `Undrop ${name}`,
    text: "The table comes back with the rows that it had when it was dropped.",
    confirm: "Undrop",
    fields: [{ name: "as", label: "New name", placeholder: name, hint: "Needed if another table has taken its name." }],
    command: (value) => ["admin", "undrop", name, ...option("--id", id), ...option("--as", value("as"))],
    request: (value) => ({
      method: "POST",
      url: path`/v1/admin/dropped-tables/${name}/undrop`,
      body: { id, as: value("as") || undefined },
    }),
    done: `${name} is back.`,
  };
}

/**
 * @param {DroppedTable} table
 * @returns {Action}
 */
export function purge({ id, name }) {
  return {
    title: `Purge ${name}`,
    text: "The table's data is deleted now, and it can no longer be brought back.",
    confirm: "Purge",
    destructive: true,
    command: () => ["admin", "dropped", "purge", name, ...option("--id", id)],
    request: () => ({ method: "DELETE", url: path`/v1/admin/dropped-tables/${name}?id=${id}` }),
    done: `${name} is deleted.`,
  };
}
