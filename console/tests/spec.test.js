import assert from "node:assert/strict";
import { test } from "node:test";
import { isView, keyNote, sampleQuery, visibleKeyParts } from "../assets/lib/spec.js";

const SALTED = { key: [{ _bucket: "int64 hidden salt(id,8)" }, { id: "uuid" }, { price: "decimal(12,2) desc" }] };
const KEYLESS = { key: [{ _tie: "bytes hidden" }] };
const VIEW = { key: [{ _view: "bytes hidden" }] };
const NAMED_LIKE_A_VIEW = { key: [{ _view: "bytes" }] };
const RAW_BYTES = { key: [] };

test("a salt is no visible key part", () => {
  assert.deepEqual(visibleKeyParts(SALTED).flat(), ["id", "uuid", "price", "decimal(12,2) desc"]);
});

test("a view differs from a table without a key", () => {
  assert.deepEqual([VIEW, KEYLESS, NAMED_LIKE_A_VIEW, RAW_BYTES].map(isView), [true, false, false, false]);
});

test("unusual keys have a note", () => {
  assert.deepEqual([SALTED, KEYLESS, RAW_BYTES, NAMED_LIKE_A_VIEW].map(keyNote), ["salted: 8 buckets by id", "none", "raw bytes", null]);
});

test("a sample query quotes names, which may be keywords", () => {
  assert.equal(sampleQuery("order.select"), 'select * from "order"."select" limit 100');
});
