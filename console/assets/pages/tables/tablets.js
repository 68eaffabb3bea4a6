// The tablets of a table: a strip that shows them on the key range, and a list with their actions.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { href, hrefWith } from "../../lib/route.js";
import { actionButton } from "../../ui/action.js";
import { MAX_SERIES } from "../../ui/chart.js";
import { grid } from "../../ui/grid.js";
import { badge, errorText, keyLink, literal, timeAgo } from "../../ui/parts.js";
import { compact, flush, merge, move, split } from "../actions/tablets.js";

/** @typedef {import("../../lib/page.js").Page} Page */

/**
 * The width of a tablet shows its size, and the colour its server.
 * @param {Page} page
 * @param {TabletStatus[]} tablets
 */
export function keyRange(page, tablets) {
  const total = tablets.reduce((sum, tablet) => sum + Number(tablet.bytes), 0);
  const servers = [...new Set(tablets.flatMap((tablet) => tablet.server ?? []))].sort((a, b) => Number(a) - Number(b));
  const colour = (/** @type {Int} */ server) => `series-${servers.indexOf(server) % MAX_SERIES}`;
  const block = (/** @type {TabletStatus} */ tablet) =>
    h(
      "a",
      {
        key: tablet.id,
        href: hrefWith({ tablet: tablet.id }),
        tabindex: -1,
        title: `Tablet ${tablet.id}, ${format.bytes(tablet.bytes)}, from ${tablet.start_key?.text ?? "the start"}`,
        class: tablet.server !== null && tablet.state === "open" ? colour(tablet.server) : "critical closed",
        "aria-current": page.param("tablet") === String(tablet.id) && "true",
        style: { "flex-grow": 1 + (4 * tablets.length * Number(tablet.bytes)) / (total || 1) },
        onclick: () => document.getElementById(`tablet-${tablet.id}`)?.scrollIntoView({ block: "nearest" }),
      },
      tablets.length <= 24 && tablet.id,
    );
  const bound = (/** @type {DecodedKey | null | undefined} */ key, /** @type {string} */ open) =>
    h("span.one-line", null, key ? literal(key.text) : open);
  return h(
    "div.key-range.padded",
    null,
    h("div.blocks", null, tablets.map(block)),
    h(
      "div.bounds",
      null,
      bound(tablets[0]?.start_key, "first key"),
      h(
        "div.legend",
        null,
        servers.length <= MAX_SERIES && servers.map((id) => h("span", { class: colour(id) }, h("i", null), `server ${id}`)),
      ),
      bound(tablets.at(-1)?.end_key, "last key"),
    ),
  );
}

/**
 * @param {Page} page
 * @param {TabletStatus[]} tablets
 * @param {Int | undefined} following The tablet after the last one.
 * @param {ServerStatus[]} servers
 */
export function tabletGrid(page, tablets, following, servers) {
  const actions = (/** @type {TabletStatus} */ tablet) => {
    const next = tablets[tablets.indexOf(tablet) + 1]?.id ?? following;
    const small = { class: "small" };
    return h(
      "div.tablet-actions",
      null,
      actionButton(page, "Split", split(tablet.id), small),
      actionButton(
        page,
        "Merge",
        merge(tablet.id, next ?? tablet.id),
        next ? small : { ...small, disabled: true, title: "The last tablet has no upper neighbour" },
      ),
      actionButton(page, "Move", move(tablet, servers), small),
      actionButton(page, "Flush", flush(tablet.table, tablet.id), small),
      actionButton(page, "Compact", compact(tablet.table, tablet.id), small),
    );
  };
  const start = (/** @type {TabletStatus} */ t) =>
    t.start_key ? keyLink(page.process, t.table, t.start_key) : h("span.muted", null, "first key");
  const replicas = (/** @type {TabletStatus} */ t) =>
    (t.replicas ?? []).map(({ server, staleness_ms }) =>
      h("small", null, `replica on ${server}: ${staleness_ms === null ? "not serving" : `${(staleness_ms / 1000).toFixed(1)} s behind`}`),
    );
  const sstables = (/** @type {TabletStatus} */ { storage }) => [
    format.count(storage?.sstables),
    storage &&
      h(
        "small",
        null,
        storage.compaction_debt_bytes ? `${format.bytes(storage.compaction_debt_bytes)} debt` : format.plural(storage.sorted_runs, "run"),
      ),
  ];
  return grid(
    tablets,
    [
      {
        title: "Tablet",
        kind: "nowrap",
        cell: (t) => [h("b", { id: `tablet-${t.id}` }, t.id), t.server !== null && h("small", null, `server ${t.server}`), ...replicas(t)],
      },
      { title: "Starts at", kind: "text", cell: start },
      { title: "State", cell: state },
      { title: "Size", kind: "number", cell: (t) => format.bytes(t.bytes) },
      { title: "Reads", kind: "number", cell: (t) => format.rate(t.reads) },
      { title: "Writes", kind: "number", cell: (t) => format.rate(t.writes) },
      { title: "SSTables", kind: "number", cell: sstables },
      { title: "Actions", kind: "actions", cell: actions },
    ],
    { key: (t) => t.id, rowClass: (t) => page.param("tablet") === String(t.id) && "selected" },
  );
}

/** @param {TabletStatus} tablet */
function state({ state: text, procedure, waits_for_server: awaited, storage }) {
  const [word = "", ...reason] = text.split(": ");
  const tone = word === "open" ? "ok" : word === "opening" || word === "closing" ? "info" : "critical";
  return [
    storage?.damaged_objects ? badge("damaged", "critical") : badge(word, tone),
    storage?.scrubbed_at && h("small", null, "scrubbed ", timeAgo(storage.scrubbed_at)),
    reason.length > 0 && h("small", null, errorText(reason.join(": "))),
    awaited !== null && h("small", null, `for server ${awaited}`),
    procedure !== null && h("small", null, h("a", { href: href("procedures", null, { id: procedure }) }, `procedure ${procedure}`)),
  ];
}
