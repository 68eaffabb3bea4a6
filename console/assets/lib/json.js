// JSON with exact 64-bit integers. Integers beyond 2^53 are parsed as bigint, and written back digit for digit.
// `parseValues` also keeps decimals exact.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[^\s"[\]{}:,]+|[[\]{}]/g;

/** A number that keeps its text, because a float would lose digits or trailing zeros. `Number(numeral)` approximates it. */
export class Numeral {
  /** @param {string} text A JSON number. */
  constructor(text) {
    this.text = text;
  }

  toString() {
    return this.text;
  }
}

/**
 * @param {string} text
 * @returns {unknown}
 */
export function parse(text) {
  const approximate = JSON.parse(text);
  return /(?:^|[\s[:,])-?\d{16,}(?![\d.eE])/.test(text) ? parseExactly(text, Number) : approximate;
}

/**
 * Parses a document with the values of rows. `stringify` gives each number back as it was written.
 * @param {string} text
 * @returns {unknown}
 */
export function parseValues(text) {
  JSON.parse(text);
  return parseExactly(text, (token) => (String(Number(token)) === token ? Number(token) : new Numeral(token)));
}

/**
 * Parses text that is known to be valid JSON.
 * @param {string} text
 * @param {(token: string) => number | Numeral} toNumber Converts the numbers that do not become bigint.
 * @returns {Json}
 */
function parseExactly(text, toNumber) {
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
    } else if (/^[-\d]/.test(token)) {
      values.push(/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? BigInt(token) : toNumber(token));
    } else {
      values.push(JSON.parse(token));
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
  if (typeof value === "bigint" || value instanceof Numeral) return String(value);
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
  return end === 0 ? null : parseValues(`${text.slice(0, end)}]}`);
}
