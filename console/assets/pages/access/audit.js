// The newest events of the audit log.

import { withQuery } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { searchBox, segmented } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { badge, card, empty, literal, loaded, queryButton } from "../../ui/parts.js";

const LIMIT = 100;
const KINDS = Object.entries({ "": "All", login: "Logins", denial: "Denials", admin: "Actions", read: "Reads" });

/** @type {import("./page.js").Tab} */
export function auditTab(page, isShown) {
  const url = () => withQuery("/v1/auth/audit", { principal: page.param("principal"), kind: page.param("kind"), limit: LIMIT });
  /** @type {import("../../lib/page.js").Resource<{ events: AuditEvent[] }>} */
  const log = page.poll(() => (isShown() ? url() : null), 5000);
  const actions = () => [
    searchBox(page, "Principal", "principal"),
    segmented("Kind", "kind", page.param("kind"), KINDS),
    queryButton(page.process, "system.audit"),
  ];
  return () =>
    card(
      "Audit log",
      { note: `The newest ${LIMIT}`, actions: actions() },
      loaded(log, ({ events }) => (events.length > 0 ? eventGrid(events) : empty("No event matches", "The filter compares whole names."))),
    );
}

/** @param {AuditEvent[]} events */
function eventGrid(events) {
  const object = (/** @type {AuditEvent} */ e) => [e.object, e.columns?.join(", ")].filter(Boolean).join(": ");
  return grid(events, [
    { title: "When", kind: "nowrap", cell: (e) => [format.time(e.at), h("small", null, format.ago(e.at))] },
    { title: "Kind", cell: (e) => badge(e.kind, e.kind === "denial" ? "warning" : "neutral") },
    { title: "Who", kind: "text", cell: (e) => [literal(e.principal || format.NONE), h("small", null, e.address)] },
    { title: "What", kind: "text", cell: (e) => [literal(e.action), h("small", null, format.visible(object(e)))] },
    { title: "Status", kind: "number", cell: (e) => e.status ?? format.NONE },
    { title: "Count", kind: "number", cell: (e) => format.count(e.count) },
  ]);
}
