// The access page, with tabs for API tokens, roles, quotas and the audit log.

import { h } from "../../lib/dom.js";
import { session } from "../../lib/session.js";
import { segmented } from "../../ui/controls.js";
import { card, empty, pageHeader } from "../../ui/parts.js";
import { auditTab } from "./audit.js";
import { quotasTab } from "./quotas.js";
import { rolesTab } from "./roles.js";
import { tokensTab } from "./tokens.js";

/**
 * Starts a tab's polling, and returns its view.
 * @typedef {(page: import("../../lib/page.js").Page, isShown: () => boolean) => () => import("../../lib/dom.js").Child} Tab
 */

/** @type {[name: string, label: string, mount: Tab][]} */
const TABS = [
  ["tokens", "Tokens", tokensTab],
  ["roles", "Roles", rolesTab],
  ["quotas", "Quotas", quotasTab],
  ["audit", "Audit log", auditTab],
];

/** @type {import("../../lib/page.js").Mount} */
export default function access(page) {
  if (!session.identity?.enabled) {
    const advice = "Anyone who reaches this server can read and change all data. The setting `auth` turns it on.";
    return () => [pageHeader("Access"), card("Access", {}, empty("Authentication is off", advice, "stele up --auth true"))];
  }
  const tab = () => page.param("tab", "tokens");
  const views = new Map(TABS.map(([name, , mount]) => [name, mount(page, () => tab() === name)]));
  /** @type {import("../../ui/controls.js").Choices} */
  const choices = TABS.map(([name, label]) => [name, label]);
  return () => [
    pageHeader("Access", { actions: segmented("View", "tab", tab(), choices, { offset: null, principal: null }) }),
    h("div.stack", { key: tab() }, views.get(tab())?.() ?? empty("There is no such tab")),
  ];
}
