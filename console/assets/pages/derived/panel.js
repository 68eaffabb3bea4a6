// The side panel of the table that is selected in the graph.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { hrefWith, setParams } from "../../lib/route.js";
import { button } from "../../ui/controls.js";
import { badge, facts, loaded, timeAgo } from "../../ui/parts.js";
import { summary } from "../connectors/parts.js";
import { actionButtons } from "./actions.js";
import { activity, viewErrors } from "./activity.js";
import { pageOf } from "./model.js";
import { byState, stateBadge, symbol } from "./states.js";

const MAX_NEIGHBOURS = 12;

/**
 * @param {string} title
 * @param {import("./model.js").Vertex[]} vertices
 */
function neighbours(title, vertices) {
  const links = vertices.slice(0, MAX_NEIGHBOURS).map(({ node, state }) => {
    return h("li", null, symbol(byState(state)), h("a", { href: hrefWith({ table: node.table }), title: state }, node.table));
  });
  const more = vertices.length > MAX_NEIGHBOURS && h("li.muted", null, `and ${format.count(vertices.length - MAX_NEIGHBOURS)} more`);
  return vertices.length > 0 && h("div", null, h("h3", null, title), h("ul.dag-links", null, links, more));
}

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {NonNullable<import("./paint.js").Scene["selection"]>} selection
 * @param {import("../../lib/page.js").Resource<DerivedDetails>} details
 */
export function panel(page, { vertex, upstream, downstream }, details) {
  const { table, derived, description, owner, tags = [] } = vertex.node;
  const status = (/** @type {DerivedDetails} */ data) =>
    data.view
      ? viewErrors(data)
      : [
          h("div.row", null, actionButtons(page, table, data)),
          activity(data),
          facts([
            ["Published", data.published_at ? timeAgo(data.published_at) : "never"],
            ["Stands for", data.status?.stands_for && format.time(data.status.stands_for)],
            ["Waits for", data.status?.waits_for ?? data.status?.held_by?.[0]],
            ["Complete until", data.status?.watermark && format.time(data.status.watermark)],
            ["Window", data.settings.window],
            ["Schedule", data.settings.schedule],
          ]),
        ];
  const title = h("h2.grow", { "aria-live": "polite" }, h("a", { href: pageOf(vertex.node) }, table));
  const close = button("✕", () => setParams({ table: null }), { class: "small", "aria-label": "Close the panel" });
  const focus = hrefWith({ around: table, select: null, camera: null, offset: null });
  return h(
    "aside.dag-panel.stack",
    { key: "panel", "aria-label": "Selected table" },
    h("div.row", null, title, close),
    h(
      "div.row",
      null,
      stateBadge(vertex.state),
      vertex.lag !== null && badge(`lag ${format.duration(vertex.lag)}`),
      tags.map((tag) => badge(tag)),
    ),
    description && h("p.muted", null, format.visible(description)),
    vertex.connector && summary(page, vertex.connector),
    derived && (details.outdated ? h("div.loading", null, "Loading…") : loaded(details, status)),
    facts([
      ["Owner", owner],
      [
        "Lineage",
        h(
          "a",
          { href: focus, title: "Show only the neighbourhood" },
          `${format.count(upstream.size - 1)} upstream, ${format.count(downstream.size - 1)} downstream`,
        ),
      ],
    ]),
    neighbours("Inputs", vertex.inputs),
    neighbours("Readers", vertex.readers),
  );
}
