// What a derived table is doing: its failures, its run, its backfill, and why it waits.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { errorText, meter, notice, timeAgo } from "../../ui/parts.js";
import { shownState } from "./states.js";

/** The number of failures, and of reasons to wait, that are shown. */
const MAX_ITEMS = 8;

/** @type {(label: string, windows: Windows) => import("../../lib/dom.js").Child} */
function heading(label, windows) {
  const more = windows.length > 3 ? ` and ${windows.length - 3} more` : "";
  return [h("strong", null, label), " ", h("span.muted", null, format.windows(windows.slice(0, 3)), more), "\n"];
}

/**
 * @param {DerivedDetails} details
 * @param {DerivedBackfill | null} [backfill] The progress from the catalog, which is current even if the status is old.
 */
export function activity({ status, settings }, backfill = status?.backfill ?? null) {
  const { running, pod, broken, repair, stale, held_by: holders = [], failures = [] } = status ?? {};
  // The runner also lists failed windows as waiting, and ends the list with one entry for each holder.
  const listed = status?.waits ?? [];
  const own = listed.slice(0, listed.length - holders.length);
  const waits = own.filter((wait) => !failures.some((failure) => String(failure.windows) === String(wait.windows)));
  const hidden = Math.max(0, failures.length - MAX_ITEMS) + Math.max(0, waits.length - MAX_ITEMS);
  const isPodWell = pod?.state === "running" || pod?.state === "gateway";
  return [
    broken && notice("critical", h("strong", null, repair ? "Waits for an apply" : "The definition cannot run"), "\n", errorText(broken)),
    failures.slice(0, MAX_ITEMS).map(({ windows, error, attempts, given_up: isGivenUp, at }) => {
      const next = attempts > 0 && (isGivenUp ? ". A change that could repair it starts another attempt." : ". It has retries left.");
      const when = h("span.muted", null, attempts > 0 && `${format.plural(attempts, "attempt")}, `, timeAgo(at), next);
      return notice("critical", heading("Failed", windows), errorText(error), "\n", when);
    }),
    stale && notice("warning", h("strong", null, "Stale"), ` The lag exceeds the freshness of ${format.duration(settings.freshness_ms)}.`),
    holders.length > 0 &&
      notice(
        "warning",
        h("strong", null, "Held up"),
        " Rows wait in ",
        holders.map((table, n) => [n > 0 && ", ", h("a", { href: href("derived", table) }, table)]),
      ),
    pod &&
      notice(
        isPodWell ? "neutral" : "warning",
        h("strong", null, `Pod: ${pod.state}`),
        " ",
        pod.name,
        pod.message && ["\n", errorText(pod.message)],
      ),
    running &&
      notice(
        "info",
        heading("Running", running.windows),
        [running.reason, running.runner].filter(Boolean).join(" on "),
        ", started ",
        timeAgo(running.since),
      ),
    backfill && progress(backfill),
    waits.slice(0, MAX_ITEMS).map((wait) => notice("neutral", heading("Waiting", wait.windows), format.visible(wait.why))),
    hidden > 0 && h("p.muted", null, `${hidden} more. `, h("code", null, "stele derived status"), " lists all."),
  ];
}

/** @param {DerivedBackfill} backfill */
function progress({ done, windows, since, holds_downstream: holds }) {
  const text = `${format.count(done)} of ${format.plural(windows, "window")} published`;
  const note = h("span.muted", null, "started ", timeAgo(since), holds && "; downstream tables wait");
  return notice("info", h("strong", null, "Backfill"), " ", note, meter(text, Number(done) / Number(windows)));
}

/**
 * The errors of a view, which has no other activity.
 * @param {DerivedDetails} details
 */
export function viewErrors(details) {
  return shownState(details.state, true) === details.state && activity(details);
}
