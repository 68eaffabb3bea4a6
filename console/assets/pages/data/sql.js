// The SQL editor. The route carries the query, but opening a link never runs it.

import { toApiError } from "../../lib/api.js";
import { h, valueOf } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { setParams } from "../../lib/route.js";
import { button, offsetOf, pager, segmented } from "../../ui/controls.js";
import { card, empty, notice } from "../../ui/parts.js";
import { highlight } from "../../ui/sql.js";
import { resultChart } from "./chart.js";
import { downloadCsv, runQuery } from "./run.js";
import { textOf, valueGrid } from "./values.js";

/**
 * @typedef {import("../../lib/page.js").Page} Page
 * @typedef {Awaited<ReturnType<typeof runQuery>>} Result
 */

const PAGE_SIZE = 100;
/** A longer query is not put into the route. */
const MAX_LINKED_CHARS = 8000;
/** @type {import("../../ui/controls.js").Choices} */
const VIEWS = [
  ["", "Grid"],
  ["chart", "Chart"],
];

/** The editor's text, which is kept while the user visits other pages. */
let draft = "";

/**
 * @param {Page} page
 * @returns {() => import("../../lib/dom.js").Child}
 */
export function sqlTab(page) {
  /** @type {AbortController | null} */
  let running = null;
  /** @type {Result | null} */
  let result = null;
  let [problem, linked, resultOf] = ["", "", ""];
  let allowsWrites = false;

  const start = async (/** @type {(signal: AbortSignal) => Promise<unknown>} */ work) => {
    if (running || draft.trim() === "") return;
    [running, problem] = [new AbortController(), ""];
    linked = draft.length <= MAX_LINKED_CHARS ? draft : "";
    const finished = work(AbortSignal.any([running.signal, page.signal])).catch((error) => (problem = toApiError(error).message));
    setParams({ q: linked, offset: null });
    await finished;
    running = null;
    page.redraw();
  };
  const show = (/** @type {string} */ query) =>
    start(async (signal) => {
      [result, resultOf] = [null, draft];
      result = await runQuery(query, allowsWrites, signal);
    });
  const run = () => void show(draft);
  const explain = () => void show(/^\s*explain\b/i.test(draft) ? draft : `EXPLAIN ${draft}`);

  return () => {
    if (page.param("q") !== linked) {
      draft = (linked = page.param("q")) || draft;
      allowsWrites = false;
    }
    const busy = { "aria-disabled": running !== null && "true" };
    const onchange = () => {
      allowsWrites = !allowsWrites;
      page.redraw();
    };
    const actions = [
      h("label.check", null, h("input", { type: "checkbox", checked: allowsWrites, onchange }), "Allow writes"),
      running && button("Stop", () => running?.abort()),
      button("Download CSV", () => void start((signal) => downloadCsv(draft, signal)), busy),
      button("Explain", explain, busy),
      button("Run", run, { class: "primary", ...busy }),
    ];
    return [
      card("SQL", { note: running ? "Running…" : "Ctrl+Enter runs the query", actions, padded: true }, editor(page, run)),
      problem && notice("critical", h("pre.literal", null, problem)),
      result && resultOf !== draft && notice("neutral", "The query has changed. The result below is that of its previous text."),
      result?.notices?.map((text) => notice("neutral", text)),
      result
        ? resultCard(page, result)
        : !running && !problem && empty("Run a query", "SHOW TABLES lists the tables, and DESCRIBE lists the columns of one."),
    ];
  };
}

/**
 * A transparent textarea over a highlighted copy of its text. The copy also gives it its height.
 * @param {Page} page
 * @param {() => void} run
 */
function editor(page, run) {
  const oninput = (/** @type {Event} */ event) => {
    draft = valueOf(event);
    page.redraw();
  };
  const onkeydown = (/** @type {KeyboardEvent} */ event) => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) run();
  };
  const props = {
    "aria-label": "SQL query",
    placeholder: "select * from system.runs limit 20",
    spellcheck: "false",
    autocapitalize: "off",
  };
  return h(
    "div.editor",
    null,
    h("pre", { "aria-hidden": "true" }, highlight(draft), "\n"),
    h("textarea", { ...props, value: draft, oninput, onkeydown }),
  );
}

/**
 * @param {Page} page
 * @param {Result} result
 */
function resultCard(page, result) {
  const { columns, rows, truncated, command } = result;
  if (command && columns.length === 0) return card("Result", { padded: true }, h("pre.literal", null, command));
  if (columns.map((column) => column.name).join() === "plan_type,plan") {
    const plans = rows.map(([kind, plan]) => [h("h3", null, textOf(kind)), h("pre.code", { tabindex: 0 }, textOf(plan))]);
    return card("Plan", { padded: true }, h("div.stack", null, plans));
  }
  const size = command ?? format.plural(rows.length, "row");
  const note = truncated
    ? `${size}, cut off at the size limit. Download the CSV for the whole result.`
    : `${size} in ${format.duration(Number(result.elapsed_ms ?? 0))}`;
  const offset = offsetOf(page);
  const content =
    page.param("view") === "chart"
      ? resultChart(page, result)
      : [valueGrid(columns, rows.slice(offset, offset + PAGE_SIZE)), pager(offset, PAGE_SIZE, rows.length)];
  return card("Result", { note, actions: segmented("Result view", "view", page.param("view"), VIEWS) }, content);
}
