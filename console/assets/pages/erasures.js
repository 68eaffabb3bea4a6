// Erasures of subjects: their progress, their receipts, and the action that starts one.

import { path } from "../lib/api.js";
import { h } from "../lib/dom.js";
import * as format from "../lib/format.js";
import { href } from "../lib/route.js";
import { actionButton } from "../ui/action.js";
import { paged } from "../ui/controls.js";
import { grid } from "../ui/grid.js";
import { badge, card, empty, facts, literal, loaded, pageHeader, timeAgo } from "../ui/parts.js";

/** @type {import("../ui/action.js").Action} */
const ERASE = {
  title: "Erase a subject",
  text: "Deletes the subject's rows from every table, and from later writes and restores. This cannot be undone.",
  confirm: "Erase",
  destructive: true,
  fields: [
    { name: "subject", label: "Subject", required: true, hint: "A value of the subject column. Do not repeat it in the reason." },
    { name: "kind", label: "Kind of subject", placeholder: "Optional" },
  ],
  command: (v) => ["privacy", "erase", v("subject"), ...format.option("--kind", v("kind"))],
  request: (v) => ({ method: "POST", url: "/v1/privacy/erasures", body: { subjects: [v("subject")], kind: v("kind") || null } }),
  done: "The erasure has started.",
};

/** @type {import("../lib/page.js").Mount} */
export default function erasures(page) {
  if (page.process.role !== "gateway") {
    const advice = ["Open /console on one of the ", h("a", { href: href("servers") }, "gateways"), "."];
    return () => [pageHeader("Erasures"), card("Erasures", {}, empty("This view needs a gateway", advice))];
  }
  if (page.name) return receipt(page);
  /** @type {import("../lib/page.js").Resource<{ erasures: Erasure[] }>} */
  const list = page.poll(() => "/v1/privacy/erasures");
  const none = empty("No erasures", "An erasure removes a subject from all tables.", "stele privacy erase SUBJECT");
  return () => [
    pageHeader("Erasures", { actions: actionButton(page, "Erase a subject", ERASE) }),
    card(
      "Erasures",
      { note: "Newest first" },
      loaded(list, (data) => (data.erasures.length > 0 ? paged(page, data.erasures, erasureGrid) : none)),
    ),
  ];
}

/** @param {Erasure} erasure */
function state(erasure) {
  return badge(erasure.state, erasure.state === "done" ? "ok" : "info");
}

/** @param {Erasure[]} list */
function erasureGrid(list) {
  return grid(
    list,
    [
      { title: "Receipt", cell: (e) => h("a", { href: href("erasures", String(e.id)) }, `Erasure ${e.id}`) },
      { title: "State", kind: "text", cell: (e) => [state(e), h("small", null, e.waiting_for)] },
      { title: "Subjects", kind: "number", cell: (e) => format.count(e.subjects) },
      { title: "Requested", cell: (e) => timeAgo(e.requested_at) },
      { title: "Finished", cell: (e) => timeAgo(e.finished_at) },
    ],
    { key: (e) => e.id },
  );
}

/** @type {import("../lib/page.js").Mount} */
function receipt(page) {
  /** @type {import("../lib/page.js").Resource<Erasure>} */
  const erasure = page.poll(() => path`/v1/privacy/erasures/${page.name}`);
  const content = (/** @type {Erasure} */ e) => {
    const summary = facts([
      ["Subjects", `${format.count(e.subjects)} (${e.kinds.join(", ")})`],
      ["Requested", format.time(e.requested_at)],
      ["Finished", e.finished_at && format.time(e.finished_at)],
      ["Waiting for", e.waiting_for],
      ["Dropped environments", e.dropped_environments.join(", ")],
    ]);
    const nothing = empty(e.state === "done" ? "The receipt lists nothing" : "This is known when the erasure is done");
    return [
      card("Summary", { padded: true }, summary),
      card("What remains", {}, e.remains.length > 0 ? paged(page, e.remains, remainderGrid, "remains") : nothing),
      card("Tables", {}, paged(page, e.tables, tableGrid)),
    ];
  };
  return () => [
    pageHeader(`Erasure ${page.name}`, { parent: ["Erasures", href("erasures")], badges: erasure.data && state(erasure.data) }),
    loaded(erasure, content),
  ];
}

/** @param {Erasure["remains"]} remains */
function remainderGrid(remains) {
  return grid(remains, [
    { title: "Kind", cell: (r) => badge(r.kind, "warning") },
    { title: "Where", kind: "text", cell: (r) => [literal(r.name), h("small", null, r.detail)] },
    { title: "Until", kind: "text", cell: (r) => r.until },
  ]);
}

/** @param {Erasure["tables"]} tables */
function tableGrid(tables) {
  return grid(tables, [
    { title: "Table", kind: "text", cell: (t) => literal(t.table) },
    { title: "Deleted rows", kind: "number", cell: (t) => format.count(t.rows_deleted) },
    { title: "Stored files", cell: (t) => (t.purged ? badge("purged", "ok") : badge("not purged")) },
  ]);
}
