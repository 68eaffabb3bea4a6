// The timeline of a derived table: one cell per window.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { hrefWith, setParams } from "../../lib/route.js";
import { actionButton } from "../../ui/action.js";
import { card, empty } from "../../ui/parts.js";
import { backfill } from "./actions.js";
import { UNKNOWN, category, symbol } from "./states.js";

const WINDOW_STATES = [
  category("published", "ok", "✓"),
  category("partial", "ok", "◐", "published from incomplete inputs"),
  category("running", "info", "▸"),
  category("due", "series-1", "○"),
  category("backfill", "series-0", "↻"),
  category("waiting", "warning", "…"),
  category("failed", "critical", "✕"),
  category("frozen", "series-5", "*"),
  category("missing", "neutral", "·", "not computed"),
];

/** @type {(state: string) => import("./states.js").Category} */
const categoryOf = (state) => WINDOW_STATES.find(({ id }) => id === state) ?? UNKNOWN;
/** @type {(cell: DerivedWindow) => string} */
const describe = ({ start, end, state }) => `${format.windows([[start, end]])}: ${categoryOf(state).label}`;

/**
 * The cells share one tab stop, and the arrow keys move between them.
 * @param {KeyboardEvent} event
 */
function onkeydown(event) {
  const cell = /** @type {HTMLElement} */ (event.target);
  const next = event.key === "ArrowLeft" ? cell.previousElementSibling : event.key === "ArrowRight" ? cell.nextElementSibling : null;
  if (!(next instanceof HTMLElement)) return;
  event.preventDefault();
  next.focus();
  next.click();
}

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {DerivedDetails} details
 */
export function timelineCard(page, { timeline, settings }) {
  if (!timeline) return null;
  const { windows, earlier } = timeline;
  const actions = [
    earlier && h("a.button.small", { href: hrefWith({ before: earlier, window: null }) }, "Earlier"),
    page.param("before") && h("a.button.small", { href: hrefWith({ before: null, window: null }) }, "Newest"),
  ];
  const options = { note: `Every ${settings.window}. Times are in UTC.`, actions, padded: true };
  if (windows.length === 0) return card("Windows", options, empty("There are no windows yet", "They appear when an input has rows."));
  const chosen = windows.find(({ start }) => start === page.param("window"));
  const cells = windows.map((cell) => {
    const props = {
      key: cell.start,
      type: "button",
      class: categoryOf(cell.state).tone,
      title: describe(cell),
      "aria-label": describe(cell),
      "aria-pressed": String(cell === chosen),
      tabindex: cell === (chosen ?? windows.at(-1)) ? 0 : -1,
      onclick: () => setParams({ window: cell.start }),
    };
    return h("button", props, categoryOf(cell.state).symbol);
  });
  const legend = WINDOW_STATES.map((shown) => {
    const total = windows.filter(({ state }) => state === shown.id).length;
    return total > 0 && h("span", null, symbol(shown), shown.label, h("b", null, total));
  });
  const extent = h("span", null, format.windows([[windows[0]?.start ?? null, windows.at(-1)?.end ?? null]]));
  const again = chosen && actionButton(page, "Backfill this window", backfill(page.name, true, chosen), { class: "small" });
  return card(
    "Windows",
    options,
    h(
      "div.stack",
      null,
      h("div.dag-windows", { role: "toolbar", "aria-label": "Timeline", onkeydown }, cells),
      h("div.legend", null, extent, legend),
      chosen && h("div.row", null, describe(chosen), again),
    ),
  );
}
