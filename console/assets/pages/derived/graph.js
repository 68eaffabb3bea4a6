// The page "Derived tables": the DAG, coloured by state or lag, or the same tables as a list.

import { path, withQuery } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { hrefWith, setParams } from "../../lib/route.js";
import { searchBox, segmented, select } from "../../ui/controls.js";
import { empty, loaded, notice, pageHeader } from "../../ui/parts.js";
import { GraphCanvas } from "./canvas.js";
import { list } from "./list.js";
import { Model, reached } from "./model.js";
import { panel } from "./panel.js";
import { LAGS, STATES, ageNotice, byLag, byState, symbol } from "./states.js";

/**
 * @typedef {import("../../lib/page.js").Page} Page
 * @typedef {import("./model.js").Vertex} Vertex
 * @typedef {import("./paint.js").Scene} Scene
 * @typedef {{ environments: { name: string, until: string | null }[] }} Environments
 */

/** The parameters that lose their meaning when other tables are shown. */
const NEW_SCOPE = { camera: null, offset: null };
/** Unlike the load of tablets, the heat map counts the rows that runs write. */
const RECENT_WRITES = "/v1/admin/heatmap?metric=writes&window=1m&rows=512";
const MAX_SUGGESTIONS = 6;
const ENVIRONMENTS_POLL_MS = 10_000;

/** @type {import("../../lib/page.js").Mount} */
export default function graph(page) {
  const environment = () => page.param("environment");
  /** @type {import("../../lib/page.js").Resource<Dag>} */
  const dag = page.poll(() => {
    const around = page.param("around");
    return withQuery("/v1/dag", { environment: environment(), select: page.param("select"), around, depth: around && page.param("depth") });
  }, Infinity);
  /** @type {import("../../lib/page.js").Resource<DagStatus>} */
  const status = page.poll(() => withQuery("/v1/dag/status", { environment: environment() }));
  /** @type {import("../../lib/page.js").Resource<Environments>} */
  const environments = page.poll(() => "/v1/environments", ENVIRONMENTS_POLL_MS);
  /** @type {Model | null} */
  let model = null;
  const currentModel = () => (model = dag.data && (model?.dag === dag.data ? model : new Model(dag.data)));
  /** @type {import("../../lib/page.js").Resource<DerivedDetails>} */
  const details = page.poll(() => {
    const node = currentModel()?.byTable.get(page.param("table"))?.node;
    return node?.derived ? path`/v1/derived/${node.table}/details` : null;
  });
  /** @type {import("../../lib/page.js").Resource<Connectors>} */
  const connectors = page.poll(() => (currentModel()?.connectorCount ? "/v1/connectors" : null));
  /** @type {import("../../lib/page.js").Resource<HeatMap>} */
  const rates = page.poll(() => (page.param("view") === "list" ? RECENT_WRITES : null));
  const canvas = new GraphCanvas(page);
  let knownVersion = "";

  // The status carries the graph's version, so the graph itself is loaded only after a change.
  const followVersion = () => {
    const version = status.data?.version;
    if (!version || version === knownVersion || status.outdated || dag.outdated) return;
    knownVersion = version;
    if (version !== dag.data?.version) dag.reload();
  };

  const content = (/** @type {Model} */ shown) => {
    if (shown.dag.total === 0) {
      return empty(
        "There are no derived tables",
        "Write a definition in the folder derived/ of a project, and apply it.",
        "stele derived apply",
      );
    }
    shown.setStatus(status.data);
    shown.setConnectors(connectors.data?.connectors ?? []);
    const scene = sceneOf(page, shown);
    const isList = page.param("view") === "list";
    if (isList) shown.setRates(rates.data);
    return [
      legend(page, scene),
      !isList && suggestions(scene),
      h(
        "div.dag-body",
        { key: "body" },
        isList ? list(page, scene.matches ? [...scene.matches] : shown.vertices) : canvas.view(scene),
        scene.selection && panel(page, scene.selection, details),
      ),
    ];
  };

  return () => {
    followVersion();
    const shown = currentModel();
    /** @type {import("../../ui/controls.js").Choices} */
    const views = [
      ["graph", "Graph"],
      ["list", "List"],
    ];
    const actions = [environmentPicker(environment(), environments.data), segmented("View", "view", page.param("view", "graph"), views)];
    return [
      pageHeader("Derived tables", { actions }),
      status.data && status.data.tables.length > 0 && ageNotice(status.data.age_ms, status.data.error),
      !status.data && status.error && dag.data && notice("warning", `The states could not be loaded: ${status.error.message}`),
      h(
        "section.card.dag",
        { "aria-label": "Derived tables" },
        toolbar(page),
        neighbourhood(page),
        shown ? content(shown) : loaded(dag, () => null),
      ),
    ];
  };
}

/**
 * @param {Page} page
 * @param {Model} model
 * @returns {Scene}
 */
function sceneOf(page, model) {
  const isLag = page.param("color") === "lag";
  const categoryOf = (/** @type {Vertex} */ vertex) => (isLag ? byLag(vertex.state, vertex.lag) : byState(vertex.state));
  const [search, only] = [page.param("search").trim().toLowerCase(), page.param("only")];
  const isMatch = (/** @type {Vertex} */ vertex) => vertex.text.includes(search) && (!only || categoryOf(vertex).id === only);
  const vertex = model.byTable.get(page.param("table"));
  return {
    model,
    categoryOf,
    matches: search || only ? new Set(model.vertices.filter(isMatch)) : null,
    selection: vertex ? { vertex, upstream: reached(vertex, "inputs"), downstream: reached(vertex, "readers") } : null,
  };
}

/**
 * Environments that expire hold replaced tables, which no longer run.
 * @param {string} current
 * @param {Environments | null} data
 */
function environmentPicker(current, data) {
  const names = new Set(["", ...(data?.environments ?? []).filter(({ until }) => until === null).map(({ name }) => name), current]);
  /** @type {import("../../ui/controls.js").Choices} */
  const choices = [...names].map((name) => [name, name || "production"]);
  return select("Environment", current, choices, (environment) => setParams({ ...NEW_SCOPE, environment, table: null, around: null }));
}

/** @param {Page} page */
function toolbar(page) {
  const onsubmit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const terms = new FormData(/** @type {HTMLFormElement} */ (event.currentTarget)).get("select");
    setParams({
      ...NEW_SCOPE,
      select: String(terms)
        .trim()
        .replace(/^--select[\s=]+/, ""),
    });
  };
  const input = h("input.grow", {
    name: "select",
    value: page.param("select"),
    "aria-label": "Selection",
    placeholder: "A selection, such as +app.users+ or tag:finance",
    autocomplete: "off",
    spellcheck: "false",
  });
  /** @type {import("../../ui/controls.js").Choices} */
  const colors = [
    ["state", "State"],
    ["lag", "Lag"],
  ];
  return h(
    "header",
    null,
    searchBox(page, "Search tables", "search", { offset: null }),
    h("form.row.grow.dag-select", { onsubmit }, input, h("button", { type: "submit" }, "Select")),
    segmented("Colour by", "color", page.param("color", "state"), colors, { only: null }),
  );
}

/** @param {Page} page */
function neighbourhood(page) {
  if (!page.param("around")) return null;
  /** @type {import("../../ui/controls.js").Choices} */
  const depths = [
    ["1", "1 step"],
    ["2", "2 steps"],
    ["3", "3 steps"],
    ["100000", "Whole lineage"],
  ];
  return h(
    "div.row.dag-bar",
    null,
    h("span", null, "Around ", h("strong", null, page.param("around"))),
    segmented("Depth", "depth", page.param("depth", "2"), depths, NEW_SCOPE),
    h("a", { href: hrefWith({ ...NEW_SCOPE, around: null, depth: null }) }, "Show all tables"),
  );
}

/**
 * The number of tables in each category. Each entry toggles a filter.
 * @param {Page} page
 * @param {Scene} scene
 */
function legend(page, { model, categoryOf }) {
  const only = page.param("only");
  /** @type {Map<string, number>} */
  const counts = new Map();
  for (const { id } of model.vertices.map(categoryOf)) counts.set(id, (counts.get(id) ?? 0) + 1);
  const entries = (page.param("color") === "lag" ? LAGS : STATES)
    .filter(({ id }) => counts.has(id) || id === only)
    .map((shown) => {
      const isOn = shown.id === only;
      const props = { key: shown.id, href: hrefWith({ only: isOn ? null : shown.id, offset: null }), "aria-current": isOn && "true" };
      return h("a.dag-chip", props, symbol(shown), shown.label, " ", h("b", null, format.count(counts.get(shown.id) ?? 0)));
    });
  const [size, total] = [model.vertices.length, model.dag.total];
  const extent = `${size < total ? `${format.count(size)} of ` : ""}${format.plural(total, model.connectorCount > 0 ? "node" : "table")}`;
  return h("nav.row.dag-bar", { "aria-label": "Filter" }, entries, h("span.grow", null), h("span.muted", null, extent));
}

/**
 * Links that select the first matches.
 * @param {Scene} scene
 */
function suggestions({ matches }) {
  if (!matches) return null;
  const links = [...matches].slice(0, MAX_SUGGESTIONS).map(({ node }) => h("a", { href: hrefWith({ table: node.table }) }, node.table));
  const all = matches.size > MAX_SUGGESTIONS && h("a.button.small", { href: hrefWith({ view: "list" }) }, "List all");
  return h("div.row.dag-bar", null, h("span.muted", { role: "status" }, format.plural(matches.size, "match", "matches")), links, all);
}
