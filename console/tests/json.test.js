import assert from "node:assert/strict";
import { test } from "node:test";
import { Numeral, parse, parseValues, parseWholeRows, stringify } from "../assets/lib/json.js";

const SEEDS = 300;
const INTEGERS = [2n ** 53n, 2n ** 53n + 1n, -(2n ** 53n) - 1n, 2n ** 63n - 1n, -(2n ** 63n), 2n ** 64n - 1n];
const NUMBERS = [0, -1, 0.1, 1e21, 1.5e-300, 0.1234567890123456, 1e15, Number.MAX_SAFE_INTEGER, Number.MIN_SAFE_INTEGER];
const STRINGS = [
  "",
  "9007199254740993",
  ": 9007199254740993,",
  '"',
  "\\",
  '\\"]',
  "],[",
  "}{",
  "a\nb",
  "\u2028",
  "é😀",
  "__proto__",
  "null",
];

/** Returns a function that gives a reproducible integer below its argument. */
function seeded(seed) {
  let state = BigInt(seed);
  return (bound) => {
    state = BigInt.asUintN(64, state * 6364136223846793005n + 1442695040888963407n);
    return Number(state >> 33n) % bound;
  };
}

function randomValue(below, depth) {
  const pick = (list) => list[below(list.length)];
  const several = () => Array.from({ length: below(4) }, () => randomValue(below, depth - 1));
  const scalars = [
    () => pick([null, true, false]),
    () => pick(INTEGERS),
    () => 2n ** 53n + BigInt(below(2 ** 31)) * BigInt(below(2 ** 31)),
    () => pick(NUMBERS),
    () => pick(STRINGS) + pick(STRINGS),
  ];
  const object = () => Object.fromEntries(several().map((value) => [pick(STRINGS), value]));
  return pick(depth === 0 ? scalars : [...scalars, several, several, object, object])();
}

test("random values survive a round trip", () => {
  for (let seed = 0; seed < SEEDS; seed++) {
    const value = randomValue(seeded(seed), 4);
    assert.deepEqual(parse(stringify(value)), value, `seed ${seed}`);
    assert.deepEqual(parse(stringify([value, 2n ** 63n])), [value, 2n ** 63n], `seed ${seed}`);
  }
});

test("only integers beyond 2^53 become bigint", () => {
  const text =
    ' { "a" :\n[9007199254740991, 9007199254740993,-9007199254740993 , 9007199254740993.5, 9007199254740993e0, "9007199254740993"] }';
  assert.deepEqual(parse(text), { a: [2 ** 53 - 1, 9007199254740993n, -9007199254740993n, 2 ** 53 + 2, 2 ** 53, "9007199254740993"] });
  assert.equal(parse("18446744073709551615"), 2n ** 64n - 1n);
});

test("a field named __proto__ stays a field", () => {
  for (const number of ["1", "9007199254740993"]) {
    const text = `{"__proto__":{"polluted":${number}}}`;
    const value = parse(text);
    assert.equal(Object.getPrototypeOf(value), Object.prototype);
    assert.equal(stringify(value), text);
  }
});

test("invalid text is rejected, also if it has a large integer", () => {
  for (const text of ["", "[9007199254740993", "[9007199254740993,]", "{9007199254740993: 1}", "<html>"]) {
    assert.throws(() => parse(text), SyntaxError, text);
    assert.throws(() => parseValues(text), SyntaxError, text);
  }
});

test("undefined is left out of objects, and is null in arrays", () => {
  assert.equal(stringify({ a: undefined, b: [undefined], c: null }), '{"b":[null],"c":null}');
});

test("a result that is cut anywhere gives exactly its whole rows", () => {
  for (let seed = 0; seed < SEEDS / 10; seed++) {
    const below = seeded(seed);
    const columns = STRINGS.slice(4, 7).map((name) => ({ name, type: "json" }));
    const rows = Array.from({ length: 5 }, () => columns.map(() => randomValue(below, 2)));
    const text = stringify({ columns, rows, elapsed_ms: 1 });
    const ends = rows.map((_, i) => stringify({ columns, rows: rows.slice(0, i + 1) }).length - "]}".length);
    for (let cut = 0; cut <= text.length; cut++) {
      const whole = rows.filter((_, i) => ends[i] <= cut);
      assert.deepEqual(parseWholeRows(text.slice(0, cut)), whole.length > 0 ? { columns, rows: whole } : null, `seed ${seed}, cut ${cut}`);
    }
  }
});

test("the values of rows keep every digit, also in lists and structs", () => {
  const numbers = [
    "12345678901234567890.123456789012345678",
    "0.10000000000000000001",
    "1.50",
    "-0.00",
    "0.0000001",
    "1e300",
    "9".repeat(38),
    "7",
  ];
  for (const number of numbers) {
    const text = `{"rows":[[${number},[${number},null],{"a":${number}},"${number}"]]}`;
    assert.equal(stringify(parseValues(text)), text);
    assert.equal(stringify(parseWholeRows(text.slice(0, -1))), text);
    assert.equal(Number(parseValues(number)), Number(number));
  }
});

test("only the values of rows become numerals", () => {
  assert.deepEqual(parseValues("[1.5, 1.50]"), [1.5, new Numeral("1.50")]);
  assert.deepEqual(parse("[1.50, 9007199254740993]"), [1.5, 9007199254740993n]);
});
