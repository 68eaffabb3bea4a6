// Runs SQL for the editor, and bounds how much of a result the browser holds.

import { ApiError, request } from "../../lib/api.js";
import { bytes } from "../../lib/format.js";
import { parseValues, parseWholeRows } from "../../lib/json.js";
import { setting } from "../../lib/settings.js";

const MAX_SHOWN_BYTES = 4 << 20;
const MAX_DOWNLOAD_BYTES = 512 << 20;
const MAX_ERROR_BYTES = 256 << 10;
const CUT_OFF = "The result was cut off, because the connection was lost. Run the query again.";

/**
 * Returns the result, or its first rows if it is large.
 * @param {string} query
 * @param {boolean} write Whether it may be DML or DDL.
 * @param {AbortSignal} signal
 * @returns {Promise<SqlResult & { truncated: boolean }>}
 */
export async function runQuery(query, write, signal) {
  const { body, complete } = await receive(write ? { query, write } : { query }, "application/json", MAX_SHOWN_BYTES, signal);
  const text = await body.text();
  const result = /** @type {SqlResult | null} */ (complete ? parseValues(text) : parseWholeRows(text));
  if (!result) throw new ApiError(0, `The first row is larger than ${bytes(MAX_SHOWN_BYTES)}. Download the result as CSV.`);
  return { ...result, truncated: !complete };
}

/**
 * Saves the whole result as a file. Text that a spreadsheet would run as a formula is escaped.
 * @param {string} query
 * @param {AbortSignal} signal
 */
export async function downloadCsv(query, signal) {
  const { body, complete } = await receive({ query }, "text/csv; formulas=escape", MAX_DOWNLOAD_BYTES, signal);
  if (!complete)
    throw new ApiError(0, `The result is larger than ${bytes(MAX_DOWNLOAD_BYTES)}. Export it with \`stele sql --format csv\`.`);
  const link = Object.assign(document.createElement("a"), { href: URL.createObjectURL(body), download: "result.csv" });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}

/**
 * Reads a response up to about `limit` bytes. Closing it early stops the query.
 * @param {{ query: string, write?: boolean }} statement
 * @param {string} accept
 * @param {number} limit
 * @param {AbortSignal} signal
 */
async function receive(statement, accept, limit, signal) {
  const body = { ...statement, sql_version: 2 };
  const errorKey = `error-${crypto.getRandomValues(new Uint32Array(4)).join("-")}`;
  const headers = { accept, "stele-user": setting("user"), "stele-error-key": errorKey };
  const response = await request("POST", "/v1/sql", { body, headers, signal });
  const reader = /** @type {NonNullable<typeof response.body>} */ (response.body).getReader();
  const chunks = [];
  for (let size = 0; size <= limit;) {
    const { value } = await reader.read().catch((error) => {
      throw signal.aborted ? error : new ApiError(0, CUT_OFF);
    });
    if (!value) return { body: await unlessFailed(new Blob(chunks), errorKey), complete: true };
    chunks.push(value);
    size += value.length;
  }
  await reader.cancel();
  return { body: await unlessFailed(new Blob(chunks), errorKey), complete: false };
}

/**
 * Throws the error in the last line of a result, if the query failed after its first rows.
 * @param {Blob} body
 * @param {string} errorKey
 */
async function unlessFailed(body, errorKey) {
  const tail = await body.slice(-MAX_ERROR_BYTES).text();
  const start = tail.indexOf(`{"${errorKey}":`);
  if (start < 0) return body;
  const problem = JSON.parse(tail.slice(start))[errorKey];
  throw new ApiError(problem.status, problem.detail);
}
