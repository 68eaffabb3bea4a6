// The console's own buttons and links for the problems of the overview. They follow from a problem's kind, not from its text.

import { h } from "../lib/dom.js";
import { href } from "../lib/route.js";
import { actionButton } from "../ui/action.js";
import { abandonWalButton, undrain } from "./actions/servers.js";
import { scrub } from "./actions/tablets.js";
import { resume } from "./derived/actions.js";

const SMALL = { class: "small" };

/** @type {(label: string, address: string) => import("../lib/dom.js").Child} */
const link = (label, address) => h("a.button.small", { href: address }, label);

/**
 * The page that shows a problem's subject.
 * @param {Attention} item
 */
export function pageOf({ kind, subject, table, server }) {
  if (kind === "hot_key") return href("heatmap", null, { table });
  if (server !== null && server !== undefined) return href("servers", String(server));
  if (subject === "connectors") return href(subject, null, { search: table });
  if (subject === "masters" || subject === "gateways") return href("servers");
  return href(subject, subject === "tables" || subject === "derived" ? table : null);
}

/**
 * @param {import("../lib/page.js").Page} page
 * @param {Attention} item
 * @returns {import("../lib/dom.js").Child}
 */
export function remedies(page, item) {
  const { kind, subject, severity, table, server = null } = item;
  if (table !== null) {
    if (kind === "damaged_table") return [actionButton(page, "Scrub", scrub(table), SMALL), link("Backups", href("backups"))];
    if (kind === "paused_derived_table") return actionButton(page, "Resume", resume(table, "Resume"), SMALL);
    if (kind === "failed_derived_table") return [link("Runs", pageOf(item)), actionButton(page, "Retry", resume(table, "Retry"), SMALL)];
    if (kind === "hot_key") return link("Heat map", pageOf(item));
  }
  if (server !== null) {
    if (kind === "draining_server") return actionButton(page, "Undrain", undrain(server), SMALL);
    if (kind === "dead_server" && severity === "critical") return abandonWalButton(page, server, SMALL);
  }
  if (kind === "low_disk")
    return [link("Largest tables", href("tables", null, { order: "bytes" })), link("Dropped tables", href("backups"))];
  if (kind === "damaged_dropped_table") return link("Dropped tables", href("backups"));
  if (kind === "failed_procedure") return link("Failed procedures", href("procedures", null, { state: "failed" }));
  if (kind === "silent_master") return link("Masters", pageOf(item));
  if (subject === "connectors") return link("Connectors", pageOf(item));
  return subject === "backups" && link("Backups", pageOf(item));
}
