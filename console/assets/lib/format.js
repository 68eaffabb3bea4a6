// Formats numbers, sizes, durations and times. Times are shown in UTC, as windows and logs use it.

/** Stands for a missing value. */
export const NONE = "–";

const GROUPED = new Intl.NumberFormat("en-US");
const COMPACT = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });
const SIGNIFICANT = new Intl.NumberFormat("en-US", { maximumSignificantDigits: 3 });
const BYTE_UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];

/** @typedef {Int | null | undefined} Amount */

/**
 * An exact count: `1,234,567`.
 * @param {Amount} n
 */
export function count(n) {
  return n === null || n === undefined ? NONE : GROUPED.format(n);
}

/**
 * A rounded number: `1.23M`.
 * @param {Amount} n
 */
export function compact(n) {
  if (n === null || n === undefined) return NONE;
  return COMPACT.format(n);
}

/** @param {Amount} n */
export function rate(n) {
  return n === null || n === undefined ? NONE : `${compact(n)}/s`;
}

/** @param {Amount} n */
export function bytes(n) {
  if (n === null || n === undefined) return NONE;
  let [size, unit] = [Number(n), 0];
  for (; size >= 1000 && unit < BYTE_UNITS.length - 1; unit++) size /= 1024;
  return `${SIGNIFICANT.format(size)} ${BYTE_UNITS[unit]}`;
}

/** @param {number | null | undefined} ratio */
export function percent(ratio) {
  if (ratio === null || ratio === undefined) return NONE;
  return `${(ratio * 100).toFixed(ratio > 0 && ratio < 0.1 ? 1 : 0)}%`;
}

/** @param {Amount} milliseconds */
export function duration(milliseconds) {
  if (milliseconds === null || milliseconds === undefined) return NONE;
  const ms = Math.max(0, Number(milliseconds));
  if (ms < 1000) return `${SIGNIFICANT.format(ms)} ms`;
  if (ms < 10_000) return `${Number((ms / 1000).toFixed(1))} s`;
  if (ms < 120_000) return `${Math.round(ms / 1000)} s`;
  if (ms < 7_200_000) return `${Math.round(ms / 60_000)} min`;
  return ms < 172_800_000 ? `${Math.round(ms / 3_600_000)} h` : `${Math.round(ms / 86_400_000)} days`;
}

/**
 * `2026-01-31 12:00:00`.
 * @param {string | number | null | undefined} at RFC 3339 text, or milliseconds since the epoch.
 */
export function time(at) {
  if (at === null || at === undefined) return NONE;
  const date = new Date(at);
  return Number.isNaN(date.getTime()) ? String(at) : date.toISOString().slice(0, -5).replace("T", " ");
}

/** @param {string | null | undefined} at */
export function ago(at) {
  if (!at) return NONE;
  const ms = Date.now() - Date.parse(at);
  return ms < 2000 ? "just now" : `${duration(Math.round(ms / 1000) * 1000)} ago`;
}

/**
 * `1 tablet`, `2 tablets`.
 * @param {Int} n
 * @param {string} noun
 */
export function plural(n, noun, many = `${noun}s`) {
  return `${count(n)} ${Number(n) === 1 ? noun : many}`;
}

/** @param {Windows} ranges */
export function windows(ranges) {
  const end = (/** @type {string | null} */ at) => (at ? time(at).replace(" 00:00:00", "") : "…");
  return ranges.map(([from, to]) => (from || to ? `${end(from)} to ${end(to)}` : "all windows")).join(", ");
}

/**
 * Escapes control characters and direction overrides, which would be invisible or reorder the text around them.
 * @param {string} text
 */
export function visible(text) {
  return text.replace(/[^\P{Cc}\n\t]|\p{Bidi_Control}/gu, (c) => `\\u${c.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/**
 * A command line that a POSIX shell splits into exactly these words.
 * @param {(string | Int | false | null | undefined)[]} words Empty words are left out.
 */
export function shell(words) {
  const given = words.filter((word) => word !== false && word !== null && word !== undefined && word !== "").map(String);
  return given.map((word) => (/^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)).join(" ");
}

/**
 * The words of an option, or none if it has no value.
 * @param {string} name
 * @param {string | Int | null | undefined} value
 * @returns {string[]}
 */
export function option(name, value) {
  if (value === null || value === undefined || value === "") return [];
  return String(value).startsWith("-") ? [`${name}=${value}`] : [name, String(value)];
}
