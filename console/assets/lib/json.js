// JSON with exact 64-bit integers. Integers beyond 2^53 are parsed as bigint, and written back digit for digit.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[^\s"[\]{}:,]+|[[\]{}]/g;

/**
 * @param {string} text
 * @returns {unknown}
 */
export function parse(text) {
  const approximate = JSON.parse(text);
  return /(?:^|[\s[:,])-?\d{16,}(?![\d.eE])/.test(text) ? parseExactly(text) : approximate;
}

/**
 * Parses text that is known to be valid JSON.
 * @param {string} text
 * @returns {Json}
 */
function parseExactly(text) {
  /** @type {Json[][]} The values of each open array, or the alternating names and values of each open object. */
  const outer = [];
  /** @type {Json[]} */
  let values = [];
  for (const [token] of text.matchAll(TOKEN)) {
    if (token === "[" || token === "{") {
      outer.push(values);
      values = [];
    } else if (token === "]" || token === "}") {
      const closed = token === "]" ? values : toObject(values);
      values = outer.pop() ?? [];
      values.push(closed);
    } else {
      values.push(/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? BigInt(token) : JSON.parse(token));
    }
  }
  return values[0] ?? null;
}

/**
 * @param {Json[]} values
 * @returns {Json}
 */
function toObject(values) {
  return Object.fromEntries(values.flatMap((name, i) => (i % 2 === 0 ? [[name, values[i + 1]]] : [])));
}

/**
 * @param {unknown} value
 * @returns {string}
 */
export function stringify(value) {
  if (typeof value === "bigint") return String(value);
  if (Array.isArray(value)) return `[${value.map(stringify).join(",")}]`;
  if (value === null || typeof value !== "object") return JSON.stringify(value ?? null);
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  return `{${fields.map(([name, field]) => `${JSON.stringify(name)}:${stringify(field)}`).join(",")}}`;
}

/**
 * Parses the start of a document `{…, "rows": [[…], […], …`, up to its last whole row.
 * @param {string} text
 * @returns {unknown} Null if the text ends before the first row does.
 */
export function parseWholeRows(text) {
  let [depth, end, inString] = [0, 0, false];
  for (let i = 0; i < text.length; i++) {
    const c = text[i];
    if (inString && c === "\\") i++;
    else if (c === '"') inString = !inString;
    else if (inString) continue;
    else if (c === "[" || c === "{") depth++;
    else if ((c === "]" || c === "}") && --depth === 2 && c === "]") end = i + 1;
  }
  return end === 0 ? null : parse(`${text.slice(0, end)}]}`);
}
