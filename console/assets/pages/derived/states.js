// The categories by which derived tables and connectors are coloured. Each has a symbol, so that colour is never the only signal.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { badge, notice } from "../../ui/parts.js";

/** @typedef {{ id: string, label: string, tone: string, symbol: string }} Category `tone` is a colour token and a CSS class. */

/** A status is shown with its age from this age on. */
const OLD_STATUS_MS = 15_000;

/** @type {(id: string, tone: string, symbol: string, label?: string) => Category} */
export const category = (id, tone, symbol, label = id) => ({ id, label, tone, symbol });

export const UNKNOWN = category("unknown", "neutral", "?");
export const SOURCE = category("source", "neutral", "▤");
const VIEW = category("view", "neutral", "◇");
/** The most urgent first. */
export const STATES = [
  category("broken", "critical", "!"),
  category("failed", "critical", "✕"),
  category("failing", "critical", "↻"),
  category("paused", "series-3", "‖"),
  category("waiting", "warning", "…"),
  category("due", "series-1", "○"),
  category("running", "info", "▸"),
  category("starting", "series-1", "◌"),
  category("snapshotting", "info", "⇊"),
  category("catching_up", "info", "»", "catching up"),
  category("removing", "neutral", "−"),
  category("streaming", "ok", "⇉"),
  category("fresh", "ok", "✓"),
  UNKNOWN,
  VIEW,
  SOURCE,
];

const NO_LAG = category("none", "ok", "✓", "no lag");
/** @type {[minimumMs: number, category: Category][]} */
const LAG_STEPS = [
  [3_600_000, category("hours", "critical", "▇", "over 1 h")],
  [60_000, category("minutes", "warning", "▅", "1 min to 1 h")],
  [0, category("seconds", "info", "▂", "under 1 min")],
];
export const LAGS = [...LAG_STEPS.map(([, step]) => step), NO_LAG, UNKNOWN, VIEW, SOURCE];

/**
 * The state to show. A view is never refreshed, so its reported state matters only if it is an error.
 * @param {string} state
 * @param {boolean} isView
 */
export function shownState(state, isView) {
  return isView && state !== "broken" && state !== "failed" ? VIEW.id : state;
}

/** @param {string} state */
export function byState(state) {
  return STATES.find((known) => known.id === state) ?? UNKNOWN;
}

/**
 * A table that is not fresh has no lag until it has caught up once.
 * @param {string} state
 * @param {number | null} lagMs
 */
export function byLag(state, lagMs) {
  if (state === SOURCE.id || state === VIEW.id) return byState(state);
  if (lagMs === null) return state === "fresh" ? NO_LAG : UNKNOWN;
  return LAG_STEPS.find(([minimum]) => lagMs >= minimum)?.[1] ?? UNKNOWN;
}

/** @param {Category} shown */
export function symbol(shown) {
  return h("span.dag-symbol", { class: shown.tone, "aria-hidden": "true" }, shown.symbol);
}

/** @param {string} state */
export function stateBadge(state) {
  const shown = byState(state);
  return h("span.badge", { class: shown.tone }, symbol(shown), state);
}

/**
 * The result of a run or of a test.
 * @param {string} result
 */
export function resultBadge(result) {
  if (result === "published" || result === "passed") return badge(result, "ok");
  return badge(result, result === "failed" ? "critical" : result === "abandoned" ? "warning" : "neutral");
}

/**
 * A warning if the status is old or missing.
 * @param {number | null} ageMs
 * @param {string | null} [error]
 */
export function ageNotice(ageMs, error) {
  const advice = "Check that a gateway that runs derived tables is up.";
  if (ageMs === null) return notice("warning", h("strong", null, "No status has been reported. "), error ?? advice);
  return ageMs >= OLD_STATUS_MS && notice("warning", h("strong", null, `This status is ${format.duration(ageMs)} old. `), advice);
}

/**
 * The environment of a table such as `app__dev.users`. Production is the empty string.
 * @param {string} table
 */
export function environmentOf(table) {
  return /^[^.]*?__([^.]*)\./.exec(table)?.[1] ?? "";
}
