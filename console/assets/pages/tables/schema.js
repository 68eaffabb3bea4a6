// The schema of a table: key parts, columns, families with their GC rules, and settings.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { isView, keyNote, visibleKeyParts } from "../../lib/spec.js";
import { grid } from "../../ui/grid.js";
import { badge, card, facts, literal } from "../../ui/parts.js";

/** @param {TableInfo} table */
export function schema({ spec, watermark, grace_until }) {
  const parts = visibleKeyParts(spec).map(([name, type]) => ({ name, type, family: null }));
  const notes = new Map(Object.entries(spec.notes ?? {}));
  const about = (/** @type {string} */ name) => [notes.get(name)?.description, notes.get(name)?.tags?.map((tag) => badge(tag, "warning"))];
  const constraints = new Map(Object.entries(spec.constraints ?? {}));
  const columns = grid(
    [...parts, ...spec.columns],
    [
      { title: "Name", kind: "text", cell: (c) => [literal(c.name), h("small", null, about(c.name))] },
      { title: "Type", kind: "text", cell: (c) => [literal(c.type), constraintNote(constraints.get(c.name))] },
      { title: "Family", cell: (c) => c.family ?? badge("key", "info") },
    ],
  );
  if (isView(spec)) return card("Columns", {}, columns);
  // A spec lists only the families that it configures. A table of the Bigtable API has no others.
  const implied = [...spec.columns.map((column) => column.family), spec.undeclared ?? "attrs"].filter((name) => name !== "none");
  /** @type {TableSpec["families"]} */
  const all = {
    ...Object.fromEntries((spec.bigtable ? [] : implied).map((name) => [name, { gc: null, hidden: false }])),
    ...spec.families,
  };
  const families = grid(
    Object.entries(all).filter(([, family]) => !family.hidden),
    [
      { title: "Family", kind: "text", cell: ([name, { value_type }]) => [literal(name), value_type && h("small", null, value_type)] },
      {
        title: "GC rule",
        kind: "text",
        cell: ([, { gc }]) => (gc === "keep_all" ? "Keeps all cells" : `Drops cells ${describe(gc ?? { max_versions: 1 })}`),
      },
    ],
  );
  const settings = facts([
    ["Row key", keyNote(spec)],
    ["Time column", spec.time_column],
    ["Subject column", spec.subject && `${spec.subject.column} (${spec.subject.kind})`],
    ["Opt-out table", spec.subject?.opt_out],
    ["Lateness", spec.lateness],
    ["Watermark", watermark && format.time(watermark)],
    ["Shorter retention can be undone until", grace_until && format.time(grace_until)],
    ["Undeclared attributes", spec.undeclared],
    ["Append only", spec.append_only ? "yes" : "no"],
    ["Compaction", spec.compaction ?? "default"],
    ["Read replicas", spec.read_replicas?.toString()],
    ["Bigtable name", spec.bigtable && literal(spec.bigtable)],
    ["Change stream", spec.change_stream && `kept for ${spec.change_stream.retention}`],
  ]);
  return h(
    "div.columns",
    null,
    card("Columns", {}, columns),
    h("div.stack", null, card("Families", {}, families), card("Settings", { padded: true }, settings)),
  );
}

/** @param {NonNullable<TableSpec["constraints"]>[string] | undefined} rule */
function constraintNote(rule) {
  if (!rule) return null;
  const notes = [
    rule.max_length !== undefined && `at most ${rule.max_length} characters`,
    rule.not_null && "not null",
    rule.default !== undefined && `default '${rule.default}'`,
    rule.generated && `generated: ${rule.generated}`,
  ];
  return h("small", null, format.visible(notes.filter(Boolean).join(", ")));
}

/**
 * The cells that a rule drops.
 * @param {GcRule} rule
 * @returns {string}
 */
function describe(rule, isNested = false) {
  if (rule === "keep_all") return "never";
  if (rule.max_versions !== undefined) return `beyond the newest ${rule.max_versions === 1 ? "version" : `${rule.max_versions} versions`}`;
  if (rule.max_age_seconds !== undefined) return `older than ${exactAge(Number(rule.max_age_seconds))}`;
  if (rule.max_age_micros !== undefined) return `older than ${Number(rule.max_age_micros) / 1e6} s`;
  const text = (rule.union ?? rule.intersection ?? []).map((inner) => describe(inner, true)).join(rule.union ? " or " : " and ");
  return isNested ? `(${text})` : text;
}

/** @param {number} seconds */
function exactAge(seconds) {
  const [unit, length] = Object.entries({ day: 86_400, hour: 3600, minute: 60 }).find(([, n]) => seconds % n === 0) ?? ["second", 1];
  return format.plural(seconds / length, unit);
}
