// The page of one derived table: its status, windows, runs, columns, tests and definition.

import { path, withQuery } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { href } from "../../lib/route.js";
import { segmented } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { badge, card, empty, facts, literal, loaded, notice, pageHeader, queryButton, stats, timeAgo } from "../../ui/parts.js";
import { sqlBlock } from "../../ui/sql.js";
import { actionButtons } from "./actions.js";
import { activity, viewErrors } from "./activity.js";
import { columnCards } from "./columns.js";
import { runCards } from "./runs.js";
import { ageNotice, environmentOf, resultBadge, shownState, stateBadge } from "./states.js";
import { timelineCard } from "./timeline.js";

/** @typedef {import("../../lib/page.js").Page} Page */

const DEFINITION_POLL_MS = 4000;

/** @type {import("../../lib/page.js").Mount} */
export default function table(page) {
  /** @type {import("../../lib/page.js").Resource<DerivedDetails>} */
  const details = page.poll(() => withQuery(path`/v1/derived/${page.name}/details`, { before: page.param("before") }));
  /** @type {import("../../lib/page.js").Resource<DerivedDefinition>} */
  const definition = page.poll(() => path`/v1/derived/${page.name}`, DEFINITION_POLL_MS);
  const runs = runCards(page);
  const columns = columnCards(page);
  const ofView = (/** @type {DerivedDetails} */ data) => [
    notice("neutral", "A view stores no rows. Each query and each derived table that reads it evaluates its SQL."),
    viewErrors(data),
    columns(data.columns),
    definitionCard(page, definition),
    settingsCard(data, definition.data),
    h("div.columns", { key: "neighbours" }, inputsCard(data), readersCard(data)),
  ];
  const ofTable = (/** @type {DerivedDetails} */ data) => [
    ageNotice(data.status_age_ms),
    figures(data),
    activity(data, definition.data?.backfill),
    timelineCard(page, data),
    runs(),
    columns(data.columns),
    definitionCard(page, definition),
    h("div.columns", { key: "checks" }, testsCard(data), settingsCard(data, definition.data)),
    h("div.columns", { key: "neighbours" }, inputsCard(data), readersCard(data)),
  ];
  return () => [header(page, details.data, definition.data), loaded(details, (data) => (data.view ? ofView(data) : ofTable(data)))];
}

/**
 * @param {Page} page
 * @param {DerivedDetails | null} details
 * @param {DerivedDefinition | null} definition
 */
function header(page, details, definition) {
  const [name, environment] = [page.name, environmentOf(page.name)];
  return pageHeader(name, {
    parent: ["Derived tables", href("derived", null, { environment })],
    badges: [details && stateBadge(shownState(details.state, details.view)), definition?.tags.map((tag) => badge(tag))],
    text: format.visible(definition?.description ?? ""),
    actions: details && [
      h("a.button", { href: href("derived", null, { environment, around: name, table: name }) }, "Graph"),
      details.view
        ? queryButton(page.process, name)
        : [
            h("a.button", { href: href("tables", name) }, "Storage"),
            page.process.role === "gateway" && h("a.button", { href: href("data", null, { tab: "rows", table: name }) }, "Data"),
            actionButtons(page, name, details),
          ],
    ],
  });
}

/** @param {DerivedDetails} details */
function figures({ state, status, settings, published_at: published, tests }) {
  const lag = status?.lag_ms ?? null;
  const failed = tests.filter(({ result }) => result === "failed").length;
  const passed = tests.filter(({ result }) => result === "passed").length;
  const watermark = format.time(status?.watermark).split(" ");
  return stats([
    {
      label: "Lag",
      value: lag === null && state === "fresh" ? "none" : format.duration(lag),
      note: settings.freshness_ms !== null && `freshness ${format.duration(settings.freshness_ms)}`,
    },
    { label: "Published", value: published ? timeAgo(published) : "never", note: status && `version ${status.version}` },
    { label: "Complete until", value: watermark[0], note: watermark[1] && `${watermark[1]} UTC` },
    {
      label: "Tests passed",
      value: tests.length > 0 ? `${passed} of ${tests.length}` : format.NONE,
      note: failed > 0 && `${failed} failed`,
      tone: failed > 0 && "critical",
    },
    { label: "Late rows", value: format.count(status?.late_rows), note: "left out" },
  ]);
}

/**
 * @param {Page} page
 * @param {import("../../lib/page.js").Resource<DerivedDefinition>} definition
 */
function definitionCard(page, definition) {
  const shown = page.param("definition", "sql");
  /** @type {import("../../ui/controls.js").Choices} */
  const choices = [
    ["sql", "SQL"],
    ["yaml", "YAML"],
  ];
  const text = (/** @type {DerivedDefinition} */ { warnings, yaml, source }) =>
    h(
      "div.stack",
      null,
      warnings.map((warning) => notice("warning", format.visible(warning))),
      shown === "yaml"
        ? h("pre.code", { tabindex: 0 }, format.visible(yaml.replaceAll("\r\n", "\n")))
        : sqlBlock(format.visible(source.replaceAll("\r\n", "\n"))),
    );
  const file = definition.data?.file;
  const note = file?.startsWith("sql:") ? "Created in SQL" : file;
  const options = { note, actions: segmented("Format", "definition", shown, choices), padded: true };
  return card("Definition", options, loaded(definition, text));
}

/** @param {DerivedDetails} details */
function testsCard({ tests }) {
  if (tests.length === 0)
    return card("Tests", {}, empty("There are no tests", "Add tests such as not_null to the columns of the definition."));
  const rows = grid(tests, [
    { title: "Test", kind: "text", cell: ({ test, error }) => [format.visible(test), error && h("div.dag-error", null, literal(error))] },
    { title: "Last result", cell: ({ result }) => resultBadge(result) },
  ]);
  return card("Tests", { note: "Each run must pass them to publish." }, rows);
}

/**
 * @param {DerivedDetails} details
 * @param {DerivedDefinition | null} definition
 */
function settingsCard(details, definition) {
  const author = definition?.applied_by;
  const entries = facts([
    ["Owner", definition?.owner],
    ["SQL version", details.sql_version],
    ...(details.view ? [] : runSettings(details, definition)),
    ["Applied", definition && [timeAgo(definition.applied_at), author?.who && ` by ${format.visible(author.who)}`]],
    ["Reason", author?.why && format.visible(author.why)],
    ["Commit", author?.commit && literal(author.commit)],
  ]);
  return card("Settings", { padded: true }, entries);
}

/**
 * @param {DerivedDetails} details
 * @param {DerivedDefinition | null} definition
 * @returns {Parameters<typeof facts>[0]}
 */
function runSettings({ settings, columns, refresh, status }, definition) {
  const optional = (/** @type {number | null} */ ms) => ms !== null && format.duration(ms);
  const { scd2 } = settings;
  return [
    ["Strategy", definition?.strategy],
    ["Refresh", `${refresh.mode}: ${refresh.has_deltas ? "by delta" : "recomputed"}`],
    ["Last method", status?.last_run?.path],
    ["Rebuild reads", refresh.rebuild_rows !== null && `about ${format.count(refresh.rebuild_rows)} rows`],
    ["State", refresh.has_deltas && format.bytes(refresh.state_bytes)],
    ["Indexes read", refresh.has_deltas && format.bytes(refresh.index_bytes)],
    ["Versions by", scd2?.key.join(", ")],
    ["Version time", scd2 && (scd2.updated_at ?? "the time of the run")],
    ["Compared columns", scd2?.check && [scd2.check].flat().join(", ")],
    ["Deleted rows", scd2 && (scd2.invalidate_deletes ? "their version ends" : "their version stays current")],
    ["Row key", !columns.some((column) => column.key) && "none"],
    [
      "Window",
      settings.window && [
        settings.window,
        definition?.time_column && `, on the column ${definition.time_column}`,
        settings.eager && ", eager",
      ],
    ],
    ["Unique key", definition?.unique.join(", ")],
    ["Schedule", settings.schedule ?? "on new data"],
    ["Next scheduled", settings.next_scheduled_at && `${format.time(settings.next_scheduled_at)} UTC`],
    ["Target lag", optional(settings.target_lag_ms)],
    ["Minimum interval", optional(settings.min_interval_ms)],
    ["Retention", optional(settings.keep_ms)],
    ["Timeout", optional(settings.timeout_ms)],
    ["Retries", settings.retries],
  ];
}

/** @param {DerivedDetails} details */
function inputsCard({ inputs: tables, views }) {
  const inputs = [...views.map((table) => ({ table, derived: true, why: "a view: its SQL is inlined" })), ...tables];
  if (inputs.length === 0) return card("Inputs", {}, empty("This table reads no other table"));
  const rows = grid(inputs, [
    {
      title: "Table",
      kind: "text",
      cell: (input) => h("a", { href: href(input.derived ? "derived" : "tables", input.table) }, input.table),
    },
    { title: "Rows that a run reads", kind: "text", cell: ({ why }) => format.visible(why) },
  ]);
  return card("Inputs", {}, rows);
}

/** @param {DerivedDetails} details */
function readersCard({ readers, reader_count: total }) {
  if (total === 0) return card("Readers", {}, empty("No derived table reads this one"));
  const links = readers.map((reader) => h("li", null, h("a", { href: href("derived", reader) }, reader)));
  const note = total > readers.length && `The first ${readers.length} of ${format.count(total)}`;
  return card("Readers", { note, padded: true }, h("ul.dag-links", null, links));
}
