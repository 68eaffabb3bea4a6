// The secondary indexes of a table.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { grid } from "../../ui/grid.js";
import { badge, card, literal, tableLink } from "../../ui/parts.js";

/** @type {Record<IndexInfo["state"], import("../../ui/parts.js").Tone>} */
const TONES = { building: "info", ready: "ok", failed: "critical" };

/** @param {IndexInfo[]} indexes */
export function indexesCard(indexes) {
  if (indexes.length === 0) return null;
  return card(
    "Indexes",
    { note: "Automatic ones serve the runs of derived tables" },
    grid(
      indexes,
      [
        { title: "Name", kind: "text", cell: (index) => [literal(index.name), index.automatic && h("small", null, "automatic")] },
        { title: "Columns", kind: "text", cell: (index) => literal(index.columns.join(", ")) },
        {
          title: "State",
          kind: "text",
          cell: (index) => [badge(index.state, TONES[index.state]), h("small", null, index.error ?? (index.rebuilding && "rebuilding"))],
        },
        { title: "Entries", kind: "number", cell: (index) => (index.entries === null ? format.NONE : format.count(index.entries)) },
        { title: "Size", kind: "number", cell: (index) => (index.bytes === null ? format.NONE : format.bytes(index.bytes)) },
        { title: "Used by", kind: "text", cell: (index) => index.used_by.map((name) => h("div", null, tableLink(name))) },
      ],
      { key: (index) => index.name },
    ),
  );
}
