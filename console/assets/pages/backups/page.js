// Backups of the cluster with their age and restorable times, and the dropped tables that can be brought back.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { actionButton } from "../../ui/action.js";
import { paged } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { badge, card, empty, errorText, facts, literal, loaded, notice, pageHeader, stats, timeAgo } from "../../ui/parts.js";
import * as actions from "./actions.js";

/** @typedef {import("../../lib/page.js").Page} Page */

const SMALL = { class: "small" };
/** The most ranges that are listed. The newest are shown. */
const MAX_RANGES = 5;

/** @type {import("../../lib/page.js").Mount} */
export default function backups(page) {
  /** @type {import("../../lib/page.js").Resource<ClusterBackups>} */
  const cluster = page.poll(() => "/v1/admin/backups");
  /** @type {import("../../lib/page.js").Resource<{ tables: DroppedTable[] }>} */
  const dropped = page.poll(() => "/v1/admin/dropped-tables");
  return () => {
    const { data } = cluster;
    return [
      pageHeader("Backups", {
        actions: data && [
          actionButton(page, "Back up now", actions.backUpCluster(data.schedule)),
          data.backups.length > 0 && actionButton(page, "Restore a table", actions.restoreTable(data.backups[0]?.location ?? "")),
        ],
      }),
      loaded(cluster, (all) => [
        h("div.stack", null, problems(page, all)),
        figures(all),
        card("Schedule", { actions: scheduleButtons(page, all.schedule), padded: true }, schedule(all.schedule)),
        card("Cluster backups", { note: "Newest first" }, backupGrid(page, all.backups)),
      ]),
      card(
        "Dropped tables",
        {},
        loaded(dropped, ({ tables }) => droppedGrid(page, tables)),
      ),
    ];
  };
}

/**
 * @param {Page} page
 * @param {ClusterBackups} all
 */
function problems(page, { last_failure: failure, restored, repositories }) {
  const failed = (/** @type {string} */ what, /** @type {string | null} */ error) =>
    error && notice("critical", h("strong", null, `${what}: `), errorText(error));
  return [
    restored?.paused &&
      notice(
        "warning",
        `This cluster was restored to ${format.time(restored.at)}. Its webhooks and schedules are paused. `,
        actionButton(page, "Resume", actions.resumeCluster(), SMALL),
      ),
    failure && failed(`A backup failed ${format.ago(failure.at)}`, failure.error),
    repositories.map(({ location, ledger_error: ledger, expiry_error: expiry, archive_error: archive }) => [
      failed(`Continuous backup to ${format.visible(location)} is falling behind`, archive),
      failed(`Erasures and revoked tokens are not copied to ${format.visible(location)}`, ledger),
      failed(`Old backups are not deleted from ${format.visible(location)}`, expiry),
    ]),
  ];
}

/** @param {ClusterBackups} all */
function figures({ backups: all, restorable, schedule: plan }) {
  const newest = all.find((backup) => !backup.damage);
  const ageMs = newest ? Date.now() - Date.parse(newest.taken_at) : null;
  const isLate = plan !== null && ageMs !== null && ageMs > 2 * plan.every_seconds * 1000;
  const damaged = all.filter((backup) => backup.damage).length;
  const shown = (/** @type {string | undefined} */ at) => ({ value: format.time(at).slice(0, 10), note: format.time(at).slice(11) });
  return stats([
    { label: "Last good backup", value: newest ? format.ago(newest.taken_at) : "None", tone: isLate && "critical" },
    { label: "Backups", value: format.count(all.length), note: damaged > 0 && `${damaged} damaged`, tone: damaged > 0 && "critical" },
    { label: "Earliest restorable time", ...shown(restorable[0]?.from) },
    { label: "Latest restorable time", ...shown(restorable.at(-1)?.to) },
  ]);
}

/**
 * @param {Page} page
 * @param {BackupSchedule | null} plan
 */
function scheduleButtons(page, plan) {
  if (plan?.from_settings) return h("span.muted", null, "Set by the masters' settings");
  return [
    actionButton(page, plan ? "Change" : "Add schedule", actions.scheduleBackups(plan), SMALL),
    plan && actionButton(page, "Remove", actions.unscheduleBackups(), SMALL),
  ];
}

/** @param {BackupSchedule | null} plan */
function schedule(plan) {
  if (!plan) return h("p.muted", null, "No backups are scheduled.");
  return facts([
    ["Location", [literal(plan.location), " ", plan.paused && badge("paused", "warning")]],
    ["Every", format.duration(plan.every_seconds * 1000)],
    ["Kept for", format.duration(plan.keep_seconds * 1000)],
    ["Restores to", plan.point_in_time ? "Any time between two backups" : "The time of a backup"],
    ["Continuous backup", plan.continuous ? "On" : "Off"],
  ]);
}

/** @param {TimeSpan[]} ranges */
function restorableTimes(ranges) {
  const line = (/** @type {TimeSpan} */ { from, to }) =>
    h(
      "div",
      null,
      [...new Set([from, to].map(format.time))].map((at, n) => [n > 0 && " to ", h("span.nowrap", null, at)]),
    );
  return [ranges.length > MAX_RANGES && h("small", null, `${ranges.length - MAX_RANGES} earlier`), ranges.slice(-MAX_RANGES).map(line)];
}

/**
 * @param {Page} page
 * @param {ClusterBackup[]} all
 */
function backupGrid(page, all) {
  if (all.length === 0)
    return empty("No backups", "Without one, the loss of the object store loses all data. Add a schedule, or back up now.");
  const state = (/** @type {ClusterBackup} */ { damage, verified_at: verified }) =>
    damage
      ? [badge("damaged", "critical"), h("small", null, errorText(damage))]
      : [badge("good", "ok"), verified && h("small", null, "verified ", timeAgo(verified))];
  const buttons = (/** @type {ClusterBackup} */ b) => [
    actionButton(page, "Verify", actions.verifyBackup(b.id), SMALL),
    actionButton(page, "Delete", actions.deleteBackup(b.id), SMALL),
  ];
  return paged(page, all, (some) =>
    grid(
      some,
      [
        { title: "Backup", kind: "text", cell: (b) => [h("b", null, b.id), h("small", null, literal(b.location))] },
        {
          title: "Age",
          cell: (b) => [timeAgo(b.taken_at), b.expires_at && h("small.nowrap", null, `expires ${format.time(b.expires_at).slice(0, 10)}`)],
        },
        { title: "Restorable times", cell: (b) => restorableTimes(b.restorable) },
        { title: "State", kind: "text", cell: state },
        { title: "Size", kind: "number", cell: (b) => [format.bytes(b.bytes), h("small", null, `${format.bytes(b.copied_bytes)} copied`)] },
        { title: "Actions", kind: "actions", cell: buttons },
      ],
      { key: (b) => b.id },
    ),
  );
}

/**
 * @param {Page} page
 * @param {DroppedTable[]} all
 */
function droppedGrid(page, all) {
  if (all.length === 0) return empty("No dropped tables", "A dropped table can be brought back from here for 7 days.");
  const buttons = (/** @type {DroppedTable} */ t) => [
    actionButton(page, "Undrop", actions.undrop(t), SMALL),
    actionButton(page, "Purge", actions.purge(t), SMALL),
  ];
  const rows = (/** @type {DroppedTable[]} */ some) =>
    grid(
      some,
      [
        { title: "Table", kind: "text", cell: (t) => [h("b", null, t.name), h("small", null, `table ${t.id}`)] },
        { title: "Dropped", cell: (t) => timeAgo(t.dropped_at) },
        { title: "Kept until", cell: (t) => format.time(t.expires_at) },
        { title: "Tablets", kind: "number", cell: (t) => format.count(t.tablets) },
        { title: "Actions", kind: "actions", cell: buttons },
      ],
      { key: (t) => t.id },
    );
  return paged(page, all, rows, "dropped");
}
