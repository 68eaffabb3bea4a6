// The actions on a derived table: pause, resume, backfill and cancel.

import { path } from "../../lib/api.js";
import { option } from "../../lib/format.js";
import { actionButton } from "../../ui/action.js";

/** @typedef {import("../../ui/action.js").Action} Action */

/** @type {(table: string, verb: string, body?: unknown) => { method: string, url: string, body?: unknown }} */
const post = (table, verb, body) => ({ method: "POST", url: path`/v1/derived/${table}/${verb}`, body });

/** @type {(table: string) => Action} */
const pause = (table) => ({
  title: `Pause ${table}`,
  text: "No new run starts until the table is resumed. Its last published version stays readable.",
  confirm: "Pause",
  command: () => ["derived", "pause", table],
  request: () => post(table, "pause"),
  done: `${table} is paused.`,
});

/** @type {(table: string, label: string) => Action} */
export const resume = (table, label) => ({
  title: `${label} ${table}`,
  text: "Due windows run again, and failed windows are retried.",
  confirm: label,
  command: () => ["derived", "resume", table],
  request: () => post(table, "resume"),
  done: `${table} is resumed.`,
});

/** @type {(table: string) => Action} */
const release = (table) => ({
  title: `Release the readers of ${table}`,
  text: "Downstream tables stop waiting for the backfill, which continues.",
  confirm: "Release",
  command: () => ["derived", "backfill", table, "--release"],
  request: () => post(table, "release"),
  done: `The readers of ${table} are released.`,
});

/** @type {(table: string) => Action} */
const cancel = (table) => ({
  title: `Cancel the runs of ${table}`,
  text: "The work of the runs in progress is lost, and their windows remain due. The table is paused, unless the runs may restart.",
  confirm: "Cancel runs",
  destructive: true,
  fields: [{ name: "again", label: "Let the runs restart immediately", checkbox: true }],
  command: (values) => ["derived", "cancel", table, values("again") !== "" && "--again"],
  request: (values) => post(table, "cancel", { again: values("again") !== "" }),
  done: `The runs of ${table} are cancelled.`,
});

/**
 * @param {string} table
 * @param {boolean} hasWindows
 * @param {DerivedWindow} [range] The initial time range.
 * @returns {Action}
 */
export function backfill(table, hasWindows, range) {
  const times = [
    {
      name: "from",
      label: "From",
      value: range?.start,
      placeholder: "2026-01-01",
      hint: "Inclusive, and in UTC unless it has an offset. Leave it empty to start at the first window.",
    },
    { name: "to", label: "To", value: range?.end, placeholder: "2026-01-08", hint: "Exclusive. Leave it empty to end at the last window." },
  ];
  return {
    title: `Backfill ${table}`,
    text: `${hasWindows ? "The windows in the range are" : "The whole table is"} recomputed from the current inputs, regardless of the schedule.`,
    confirm: "Backfill",
    fields: [
      ...(hasWindows ? times : []),
      { name: "hold", label: "Make downstream tables wait until all of it is published", checkbox: true },
      ...(hasWindows ? [{ name: "unfreeze", label: "Overwrite windows that an earlier retention has frozen", checkbox: true }] : []),
    ],
    command: (values) => [
      ...["derived", "backfill", table],
      ...option("--from", values("from")),
      ...option("--to", values("to")),
      values("hold") !== "" && "--hold-downstream",
      Boolean(values("unfreeze")) && "--unfreeze",
    ],
    request: (values) =>
      post(table, "backfill", {
        from: values("from") || null,
        to: values("to") || null,
        hold_downstream: values("hold") !== "",
        ...(values("unfreeze") ? { unfreeze: true } : {}),
      }),
    done: `The backfill of ${table} is requested.`,
  };
}

/** @type {(table: string) => Action} */
const compareVersions = (table) => ({
  ...backfill(table, false),
  text: "The current inputs are compared with the history, regardless of the schedule. All stored versions are kept.",
});

/**
 * The buttons for a table in its current state.
 * @param {import("../../lib/page.js").Page} page
 * @param {string} table
 * @param {DerivedDetails} details
 */
export function actionButtons(page, table, { state, status, timeline, settings }) {
  return [
    state === "paused" ? actionButton(page, "Resume", resume(table, "Resume")) : actionButton(page, "Pause", pause(table)),
    state === "failed" && actionButton(page, "Retry", resume(table, "Retry")),
    actionButton(page, "Backfill", settings.scd2 ? compareVersions(table) : backfill(table, timeline !== null)),
    status?.backfill?.holds_downstream && actionButton(page, "Release readers", release(table)),
    actionButton(page, "Cancel runs", cancel(table), { disabled: state !== "running" && !status?.running }),
  ];
}
