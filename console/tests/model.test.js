import assert from "node:assert/strict";
import { test } from "node:test";

// The REST client reads the document's address when it is imported.
globalThis.document = { baseURI: "http://127.0.0.1/console/" };
const { Model } = await import("../assets/pages/derived/model.js");
const { byLag } = await import("../assets/pages/derived/states.js");

test("a view has no lag, and shows a state only if that is an error", () => {
  const node = (table, view) => ({ table, derived: true, view, x: 0, y: 0, inputs: [] });
  const model = new Model({ row: 1, nodes: [node("a.table", false), node("a.view", true), node("a.broken", true)] });
  const shown = () => model.vertices.map(({ state, lag }) => `${state} ${byLag(state, lag).id}`);
  assert.deepEqual(shown(), ["unknown unknown", "view view", "view view"]);
  const states = { "a.table": "due", "a.view": "due", "a.broken": "broken" };
  model.setStatus({ tables: Object.entries(states).map(([table, state]) => ({ table, state, lag_ms: 5 })) });
  assert.deepEqual(shown(), ["due seconds", "view view", "broken unknown"]);
});

test("a connector takes its state and its lag from the list of connectors", () => {
  const model = new Model({ row: 1, nodes: [{ table: "source/shop", connector: true, x: 0, y: 0, inputs: [] }] });
  const [vertex] = model.vertices;
  assert.equal(vertex.state, "unknown");
  model.setConnectors([
    { kind: "source", name: "shop", state: "streaming", lag_ms: 90_000 },
    { kind: "export", name: "shop", state: "failing", lag_ms: null },
  ]);
  assert.deepEqual([vertex.state, byLag(vertex.state, vertex.lag).id], ["streaming", "minutes"]);
});
