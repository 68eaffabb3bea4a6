// Reads the row key of a table spec.

/**
 * The names and types of the key parts that a read can give. The types keep their modifiers, such as `desc`.
 * @param {Pick<TableSpec, "key">} spec
 */
export function visibleKeyParts(spec) {
  return spec.key.flatMap((part) => Object.entries(part)).filter(([, type]) => !/ hidden\b/.test(type));
}

/**
 * Whether this is the empty table that represents a view.
 * @param {Pick<TableSpec, "key">} spec
 */
export function isView(spec) {
  return spec.key.length === 1 && visibleKeyParts(spec).length === 0 && spec.key[0]?._view !== undefined;
}

/**
 * What the list of visible key parts does not show about a row key, if anything.
 * @param {Pick<TableSpec, "key">} spec
 */
export function keyNote(spec) {
  if (spec.key.length === 0) return "raw bytes";
  if (visibleKeyParts(spec).length === 0) return "none";
  const [, column, buckets] = / salt\((.+),(\d+)\)$/.exec(Object.values(spec.key[0] ?? {}).join()) ?? [];
  return column ? `salted: ${buckets} buckets by ${column}` : null;
}

/**
 * A query for the first rows of a table or a view.
 * @param {string} table `dataset.name`.
 */
export function sampleQuery(table) {
  return `select * from "${table.replace(".", '"."')}" limit 100`;
}
