// The runs of a derived table, with their cost and errors, and the stages of one run.

import { path, withQuery } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { hrefWith } from "../../lib/route.js";
import { offsetOf, pager } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { card, empty, errorText, facts, loaded, meter, timeAgo } from "../../ui/parts.js";
import { resultBadge } from "./states.js";

const MAX_RUNS = 100;
const PAGE_ROWS = 10;
const POLL_MS = 4000;
/** A longer error is cut in the list. The run's own card has all of it. */
const MAX_ERROR_CHARS = 240;

/** @type {import("../../ui/grid.js").Column<DerivedCost>[]} */
const COST = [
  { title: "CPU", kind: "number", cell: (cost) => format.duration(cost.cpu_ms) },
  { title: "Read", kind: "number", cell: (cost) => format.bytes(cost.bytes_read) },
];

/** @type {import("../../ui/grid.js").Column<DerivedRun>[]} */
const COLUMNS = [
  { title: "Run", cell: ({ run }) => h("a", { href: hrefWith({ run }), "aria-label": `Run ${run}` }, run) },
  { title: "Result", cell: (run) => resultBadge(run.status) },
  { title: "Started", kind: "nowrap", cell: (run) => timeAgo(run.started_at) },
  {
    title: "Reason",
    kind: "text",
    cell: ({ reason, path: method, windows, error }) => [
      reason,
      method && h("small", null, method),
      h("small", null, format.windows(windows?.slice(0, 2) ?? []), (windows?.length ?? 0) > 2 && ", …"),
      error && h("div.dag-error", null, errorText(error.length > MAX_ERROR_CHARS ? `${error.slice(0, MAX_ERROR_CHARS)}…` : error)),
    ],
  },
  { title: "Rows in", kind: "number", cell: (run) => format.count(run.rows_in) },
  { title: "Changed", kind: "number", cell: (run) => format.count(run.rows_changed) },
  { title: "Duration", kind: "number", cell: (run) => format.duration(run.duration_ms) },
  ...COST,
];

const rowCount = (/** @type {Int | null | undefined} */ rows) => rows !== null && rows !== undefined && `${format.count(rows)} rows`;

/** @param {DerivedRunDetails} details */
function runDetails({ run, stages }) {
  if (!run) return empty("The run is in progress", "Its stages are recorded when it ends.");
  const longest = Math.max(1, ...stages.map((stage) => Number(stage.duration_ms ?? 0)));
  /** @type {import("../../ui/grid.js").Column<DerivedRunDetails["stages"][number]>[]} */
  const columns = [
    { title: "Stage", kind: "text", cell: ({ stage }) => stage },
    { title: "Duration", cell: ({ duration_ms: ms }) => meter(format.duration(ms), Number(ms ?? 0) / longest) },
    { title: "Rows", kind: "number", cell: ({ rows }) => format.count(rows) },
    ...COST,
    { title: "Object requests", kind: "number", cell: (stage) => format.count(stage.object_requests) },
  ];
  const summary = facts([
    ["Result", resultBadge(run.status)],
    ["Error", run.error && errorText(run.error)],
    ["Started", `${format.time(run.started_at)} UTC`],
    ["Windows", format.windows(run.windows ?? [])],
    ["Method", run.path],
    ["Execution", run.execution],
    ["Estimated delta", rowCount(run.estimated_rows)],
    ["Estimated rebuild", rowCount(run.rebuild_rows)],
    ["State", Number(run.state_bytes ?? 0) > 0 && `${format.bytes(run.state_bytes)}, ${rowCount(run.state_rows_changed)} changed`],
    ["Inputs", run.inputs?.join(", ")],
    ["Waited for", run.waited_for?.join("; ")],
    ["Rows", `${format.count(run.rows_in)} read, ${format.count(run.rows_out)} computed, ${format.count(run.rows_changed)} changed`],
    ["Runner", run.runner],
  ]);
  return [h("div.padded", null, summary), stages.length > 0 && grid(stages, columns)];
}

/**
 * Starts to poll the runs, and returns their view. The run log needs a tablet server, so these cards can fail by themselves.
 * @param {import("../../lib/page.js").Page} page
 */
export function runCards(page) {
  /** @type {import("../../lib/page.js").Resource<{ runs: DerivedRun[] }>} */
  const log = page.poll(() => withQuery(path`/v1/derived/${page.name}/runs`, { limit: MAX_RUNS }), POLL_MS);
  /** @type {import("../../lib/page.js").Resource<DerivedRunDetails>} */
  const chosen = page.poll(
    () => (page.param("run") ? withQuery(path`/v1/runs/${page.param("run")}`, { table: page.name }) : null),
    Infinity,
  );
  const table = (/** @type {{ runs: DerivedRun[] }} */ { runs }) => {
    if (runs.length === 0) return empty("There are no runs yet", "A run starts when an input has rows and the schedule allows it.");
    const offset = offsetOf(page);
    const rowClass = (/** @type {DerivedRun} */ { run }) => String(run) === page.param("run") && "selected";
    return [
      grid(runs.slice(offset, offset + PAGE_ROWS), COLUMNS, { key: ({ run }) => run, rowClass }),
      pager(offset, PAGE_ROWS, runs.length),
    ];
  };
  return () => {
    const close = h("a.button.small", { href: hrefWith({ run: null }) }, "Close");
    const note = log.data?.runs.length === MAX_RUNS && `The newest ${MAX_RUNS}. Query system.runs for more.`;
    return [
      card("Runs", { note }, loaded(log, table)),
      page.param("run") &&
        card(
          `Run ${page.param("run")}`,
          { actions: close },
          chosen.outdated ? h("div.loading", null, "Loading…") : loaded(chosen, runDetails),
        ),
    ];
  };
}
