import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { count, option, shell, visible } from "../assets/lib/format.js";

/** The words into which `sh` splits a command line. */
function wordsOf(line) {
  return execFileSync("sh", ["-c", `printf '%s\\0' ${line}`], { encoding: "utf8" })
    .split("\0")
    .slice(0, -1);
}

test("sh splits a command into exactly the given words", () => {
  const ascii = Array.from({ length: 127 }, (_, i) => String.fromCharCode(i + 1));
  const words = [
    ...ascii.flatMap((c) => [c, `a${c}`, `${c}a`, `'${c}'`]),
    ...["it's", '["a b", 1]', "$HOME", "$(echo no)", "`echo no`", "a; echo no", "~/x", "{a,b}", "line\n", "é😀"],
  ];
  assert.deepEqual(wordsOf(shell(words)), words);
});

test("plain words are not quoted, and absent words are left out", () => {
  assert.equal(
    shell(["stele", false, null, undefined, "", 0, 9007199254740993n, "s3://b/raw.t@x"]),
    "stele 0 9007199254740993 s3://b/raw.t@x",
  );
});

test("a value that starts with a dash is attached to its option", () => {
  assert.deepEqual([option("--a", "-1"), option("--a", 0), option("--a", "")], [["--a=-1"], ["--a", "0"], []]);
});

test("counts are exact", () => {
  assert.equal(count(9007199254740993n), "9,007,199,254,740,993");
});

test("control characters and direction overrides are escaped", () => {
  assert.equal(visible("a\0\u202e\n\té"), "a\\u0000\\u202e\n\té");
});
