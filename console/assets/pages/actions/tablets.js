// Actions on tablets: split, merge, move, flush, compact and scrub.

import { option } from "../../lib/format.js";
import { parseValues, stringify } from "../../lib/json.js";

/** @typedef {import("../../ui/action.js").Action} Action */

/** @param {Record<string, unknown>} body */
export function procedure(body) {
  return { method: "POST", url: "/v1/admin/procedures", body };
}

/**
 * @param {Int} tablet
 * @param {Json[] | null} [at] The suggested key.
 * @returns {Action}
 */
export function split(tablet, at) {
  const hint =
    'The leading key parts of the upper tablet as a JSON array, such as ["user500"] or [42]. A salted key starts with its bucket.';
  return {
    title: `Split tablet ${tablet}`,
    text: "The two halves share the tablet's SSTables, so no data is copied. Requests to the tablet wait while it reopens.",
    confirm: "Split",
    fields: [{ name: "at", label: "Split key", value: at ? stringify(at) : "", placeholder: "The midpoint by size", hint }],
    command: (value) => ["admin", "split", tablet, ...option("--at", value("at"))],
    request: (value) => procedure({ procedure: "split", tablet, at: value("at") ? keyParts(value("at")) : undefined }),
  };
}

/** @param {string} text */
function keyParts(text) {
  const invalid = new Error(`The split key ${text} is not a JSON array. Write it like ["user500"] or [42].`);
  let parts;
  try {
    parts = parseValues(text);
  } catch {
    throw invalid;
  }
  if (!Array.isArray(parts)) throw invalid;
  return parts;
}

/**
 * @param {Int} lower
 * @param {Int} upper
 * @returns {Action}
 */
export function merge(lower, upper) {
  return {
    title: `Merge tablets ${lower} and ${upper}`,
    text: "One tablet will serve both key ranges. No data is copied. Requests to them wait while it opens.",
    confirm: "Merge",
    command: () => ["admin", "merge", lower, upper],
    request: () => procedure({ procedure: "merge", lower, upper }),
  };
}

/**
 * @param {TabletStatus} tablet
 * @param {ServerStatus[]} servers
 * @returns {Action}
 */
export function move(tablet, servers) {
  const targets = servers.filter((server) => server.live && !server.draining && server.id !== tablet.server);
  /** @type {[string, string][]} */
  const choices = targets.map((server) => [String(server.id), `Server ${server.id} (${server.address})`]);
  return {
    title: `Move tablet ${tablet.id}`,
    text: "The tablet is flushed, and then opened on the other server. No data is copied.",
    confirm: "Move",
    fields: [{ name: "to", label: "Destination", choices: [["", "The least loaded server"], ...choices] }],
    command: (value) => ["admin", "move", tablet.id, ...option("--to", value("to"))],
    request: (value) => procedure({ procedure: "move", tablet: tablet.id, to: value("to") ? BigInt(value("to")) : undefined }),
  };
}

/**
 * @param {string} table
 * @param {Int} [tablet] Without it, all tablets.
 * @returns {Action}
 */
export function flush(table, tablet) {
  return { ...maintenance("flush", "Flush", table, tablet), text: "Writes the memtables to SSTables, so that the WAL can be trimmed." };
}

/**
 * @param {string} table
 * @param {Int} [tablet] Without it, all tablets.
 * @returns {Action}
 */
export function compact(table, tablet) {
  const text = "A major compaction rewrites the SSTables, and drops deleted and expired cells. It costs CPU and object store traffic.";
  return { ...maintenance("compact", "Compact", table, tablet), text };
}

/**
 * @param {string} table
 * @returns {Action}
 */
export function scrub(table) {
  const text = "Reads the table's objects from the object store, and verifies their checksums. It fails if one is missing or corrupt.";
  return { ...maintenance("scrub", "Scrub", table, undefined), text };
}

/**
 * @param {string} work
 * @param {string} verb
 * @param {string} table
 * @param {Int | undefined} tablet
 */
function maintenance(work, verb, table, tablet) {
  return {
    title: tablet === undefined ? `${verb} ${table}` : `${verb} tablet ${tablet}`,
    confirm: verb,
    command: () => ["admin", work, table, ...option("--tablet", tablet)],
    request: () => procedure(tablet === undefined ? { procedure: work, table } : { procedure: work, tablet }),
  };
}
