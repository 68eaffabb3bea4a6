// Reads rows by key and time range. The route carries the read, in the parameters of `GET /v1/tables/{table}/rows`.

import { SERVER_URL, path, withQuery } from "../../lib/api.js";
import { h, valueOf } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { parseValues } from "../../lib/json.js";
import { currentRoute, href } from "../../lib/route.js";
import { isAdmin } from "../../lib/session.js";
import { isView, visibleKeyParts } from "../../lib/spec.js";
import { tokenPager } from "../../ui/controls.js";
import { card, commandLine, empty, loaded, notice, queryButton } from "../../ui/parts.js";
import { valueGrid } from "./values.js";

/** @typedef {import("../../lib/page.js").Page} Page */

const PAGE_SIZE = 100;
const SUGGESTIONS = 20;
const OPTIONS = ["from", "to", "prefix"];

/**
 * @param {Page} page
 * @param {() => boolean} isShown
 * @returns {() => import("../../lib/dom.js").Child}
 */
export function rowsTab(page, isShown) {
  let typed = "";
  const table = () => (isShown() && page.param("table")) || null;
  const tablePath = () => path`/v1/tables/${table() ?? ""}`;
  /** @type {import("../../lib/page.js").Resource<{ tables: TableSummary[] }>} */
  const suggested = page.poll(
    () => (isShown() && isAdmin() ? withQuery("/v1/admin/tables", { search: typed, limit: SUGGESTIONS }) : null),
    Infinity,
  );
  /** @type {import("../../lib/page.js").Resource<TableInfo>} */
  const info = page.poll(() => table() && tablePath(), Infinity);
  const current = () => (info.data?.name === table() ? info.data.spec : null);
  const isOfView = () => isView(current() ?? { key: [] });
  const spec = () => (isOfView() ? null : current());
  const parameters = () => [...readParameters(), ["option.limit", String(PAGE_SIZE)]];
  const url = () => {
    const token = page.param("after");
    return `${tablePath()}/rows?${new URLSearchParams([...parameters(), ...(token ? [["option.page_token", token]] : [])])}`;
  };
  /** @type {import("../../lib/page.js").Resource<RowPage>} */
  const result = page.poll(() => (spec() ? url() : null), Infinity, parseValues);

  const type = (/** @type {Event} */ event) => {
    typed = valueOf(event);
    if (suggested.data?.tables.some((t) => t.name === typed)) location.hash = href("data", null, { tab: "rows", table: typed });
    page.redraw();
  };
  const submit = (/** @type {SubmitEvent} */ event) => {
    event.preventDefault();
    const fields = Object.fromEntries(
      [...new FormData(/** @type {HTMLFormElement} */ (event.currentTarget))].map(([name, value]) => [name, String(value)]),
    );
    const target = href("data", null, fields.table === table() ? { tab: "rows", ...fields } : { tab: "rows", table: fields.table });
    if (target === location.hash) result.reload();
    else location.hash = target;
  };
  return () => {
    const known = spec();
    const command = ["stele", "rows", "get", table(), ...parameters().map((pair) => pair.join("=")), "--url", SERVER_URL];
    const form = h(
      "form.row-form",
      { onsubmit: submit },
      field(page, "table", "Table", { list: "table-names", placeholder: "dataset.name", required: true, oninput: type }),
      h(
        "datalist",
        { id: "table-names" },
        suggested.data?.tables.map((t) => h("option", { key: t.name, value: t.name })),
      ),
      known && keyFields(page, known),
      h("button.primary", { type: "submit" }, "Read"),
    );
    return [
      card("Read rows", { note: "Give the leading key parts, and optionally a range", padded: true }, form),
      info.error && notice("critical", info.error.message),
      isOfView() && notice("neutral", "A view stores no rows. Read it with SQL. ", queryButton(page.process, table() ?? "")),
      !table() && empty("Choose a table", "Then read its rows by key, key prefix and time range."),
      known &&
        card(
          "Rows",
          { note: result.data && format.plural(result.data.rows.length, "row") },
          loaded(result, (data) => [rowGrid(known, data.rows), tokenPager(page, data.next_page_token)]),
          h("div.card-footer", null, commandLine(format.shell(command))),
        ),
    ];
  };
}

/** The read's parameters in the route. With the prefix `option.`, an option is never taken for a key part of the same name. */
function readParameters() {
  return [...currentRoute().params].flatMap(([name, value]) => {
    if (OPTIONS.includes(name)) return [[`option.${name}`, value]];
    if (name === "key.row_key") return [["row_key", value]];
    return name.startsWith("key.") ? [[name, value]] : [];
  });
}

/**
 * @param {Page} page
 * @param {string} name
 * @param {string} label
 * @param {import("../../lib/dom.js").Props} props
 */
function field(page, name, label, props) {
  const input = h("input", { name, value: page.param(name), autocomplete: "off", spellcheck: "false", ...props });
  return h("label.field", { key: name }, h("span", null, label), input);
}

/**
 * @param {Page} page
 * @param {TableSpec} spec
 */
function keyFields(page, spec) {
  const parts = spec.key.length > 0 ? visibleKeyParts(spec) : [["row_key", "bytes"]];
  if (parts.length === 0) return h("span.muted", null, "This table has no key. Filter it with SQL.");
  const bounded = spec.time_column ? `${spec.time_column}, such as 2026-01-31` : "next key part";
  return [
    parts.map(([name = "", type = ""]) => field(page, `key.${name}`, name, { placeholder: type.split(" ")[0] })),
    field(page, "from", "From", { placeholder: bounded }),
    field(page, "to", "To (exclusive)", { placeholder: bounded }),
  ];
}

/**
 * @param {TableSpec} spec
 * @param {Record<string, Json>[]} rows
 */
function rowGrid(spec, rows) {
  if (rows.length === 0) return empty("No rows", "Give fewer key parts, or a wider range.");
  const present = new Set(rows.flatMap((row) => Object.keys(row)));
  const declared = [...visibleKeyParts(spec).map(([name]) => name), ...spec.columns.map((column) => column.name)];
  const names = [...new Set([...declared.filter((name) => present.has(name)), ...present])];
  return valueGrid(
    names.map((name) => ({ name })),
    rows.map((row) => names.map((name) => (Object.hasOwn(row, name) ? row[name] : null))),
  );
}
