// The data page, with tabs for SQL, row reads, running and finished queries, and clients. Only gateways read data.

import { h } from "../../lib/dom.js";
import { href } from "../../lib/route.js";
import { isAdmin } from "../../lib/session.js";
import { segmented } from "../../ui/controls.js";
import { card, empty, pageHeader } from "../../ui/parts.js";
import { clientsTab } from "./clients.js";
import { queriesTab } from "./queries.js";
import { rowsTab } from "./rows.js";
import { sqlTab } from "./sql.js";

/** @type {import("../../ui/controls.js").Choices} */
const TABS = [
  ["sql", "SQL"],
  ["rows", "Rows"],
  ["queries", "Queries"],
  ["clients", "Clients"],
];

/** @type {import("../../lib/page.js").Mount} */
export default function data(page) {
  const isGateway = page.process.role === "gateway";
  const tabs = TABS.filter(([name]) => name !== "queries" || isAdmin());
  const tab = () => page.param("tab", isGateway || !isAdmin() ? "sql" : "queries");
  const shows = (/** @type {string} */ name) => () => tab() === name;
  const views = new Map([["queries", queriesTab(page, shows("queries"))]]);
  if (isGateway) {
    views.set("sql", sqlTab(page));
    views.set("rows", rowsTab(page, shows("rows")));
    views.set("clients", clientsTab(page, shows("clients")));
  }
  return () => [
    pageHeader("Data", { actions: segmented("View", "tab", tab(), tabs) }),
    h("div.stack", { key: tab() }, views.get(tab())?.() ?? gatewaysOnly()),
  ];
}

function gatewaysOnly() {
  const advice = ["Masters do not run queries. Open /console on one of the ", h("a", { href: href("servers") }, "gateways"), "."];
  return card("Data", {}, empty("This view needs a gateway", advice));
}
