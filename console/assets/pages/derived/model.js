// The graph in drawing coordinates, with the states of its tables.

import { href } from "../../lib/route.js";
import { SOURCE, UNKNOWN, shownState } from "./states.js";

export const NODE_WIDTH = 196;
export const NODE_HEIGHT = 48;
/** The distance between the left edges of two columns. */
export const COLUMN = 252;
const ROW = 72;

/**
 * `x` is the left edge, and `y` the middle. `text` is what a search matches.
 * @typedef {{ node: DagNode, x: number, y: number, lane: number[], text: string, inputs: Vertex[], readers: Vertex[], state: string,
 *   lag: number | null, writes: number | null, connector?: Connector }} Vertex
 * @typedef {{ from: Vertex, to: Vertex, top: number, bottom: number }} Edge
 */

export class Model {
  /** @type {Edge[]} */
  edges = [];
  width = 0;
  height = 0;
  /** @type {DagStatus | null} */
  #status = null;

  /** @param {Dag} dag */
  constructor(dag) {
    const toPixels = (/** @type {number} */ y) => (y * ROW) / dag.row + NODE_HEIGHT / 2;
    this.dag = dag;
    /** @type {Vertex[]} */
    this.vertices = dag.nodes.map((node) => ({
      node,
      x: node.x * COLUMN,
      y: toPixels(node.y),
      lane: (node.lane ?? []).map(toPixels),
      text: [node.table, node.owner, node.description, ...(node.tags ?? [])].join("\n").toLowerCase(),
      inputs: [],
      readers: [],
      state: node.derived || node.connector ? shownState(UNKNOWN.id, node.view) : SOURCE.id,
      lag: null,
      writes: null,
    }));
    this.connectorCount = dag.nodes.filter((node) => node.connector).length;
    this.byTable = new Map(this.vertices.map((vertex) => [vertex.node.table, vertex]));
    for (const to of this.vertices) {
      this.width = Math.max(this.width, to.x + NODE_WIDTH);
      this.height = Math.max(this.height, to.y + NODE_HEIGHT / 2, ...to.lane);
      for (const index of to.node.inputs) this.#link(this.vertices[index], to);
    }
  }

  /**
   * @param {Vertex | undefined} from
   * @param {Vertex} to
   */
  #link(from, to) {
    if (!from || from === to) return;
    from.readers.push(to);
    to.inputs.push(from);
    this.edges.push({ from, to, top: Math.min(from.y, to.y, ...from.lane), bottom: Math.max(from.y, to.y, ...from.lane) });
  }

  /** @param {DagStatus | null} status */
  setStatus(status) {
    if (status === this.#status) return;
    this.#status = status;
    for (const { table, state, lag_ms: lag = null } of status?.tables ?? []) {
      const vertex = this.byTable.get(table);
      if (vertex) [vertex.state, vertex.lag] = [shownState(state, vertex.node.view), vertex.node.view ? null : lag];
    }
  }

  /** @param {HeatMap | null} heat A table without a row in it shows no rate. */
  setRates(heat) {
    /** @type {Map<string, number>} */
    const rates = new Map();
    const newest = heat?.recorded.lastIndexOf(true) ?? -1;
    for (const { table, values } of heat?.rows ?? []) rates.set(table, (rates.get(table) ?? 0) + (values[newest] ?? 0));
    for (const vertex of this.vertices) vertex.writes = rates.get(vertex.node.table) ?? null;
  }

  /** @param {Connector[]} connectors */
  setConnectors(connectors) {
    for (const connector of connectors) {
      const vertex = this.byTable.get(`${connector.kind}/${connector.name}`);
      if (vertex) [vertex.state, vertex.lag, vertex.connector] = [connector.state, connector.lag_ms, connector];
    }
  }
}

/**
 * The address of a node's own page.
 * @param {DagNode} node
 */
export function pageOf({ table, derived, connector }) {
  return href(connector ? "connectors" : derived ? "derived" : "tables", table);
}

/**
 * A vertex and all vertices upstream or downstream of it.
 * @param {Vertex} start
 * @param {"inputs" | "readers"} direction
 */
export function reached(start, direction) {
  const found = new Set([start]);
  for (const vertex of found) for (const next of vertex[direction]) found.add(next);
  return found;
}

/**
 * The vertex that an arrow key leads to: the nearest input or reader, or the next one in the column.
 * @param {Model} model
 * @param {Vertex} from
 * @param {string} key
 * @returns {Vertex | undefined}
 */
export function neighbour(model, from, key) {
  const sign = key === "ArrowDown" ? 1 : -1;
  const inColumn = () => model.vertices.filter((other) => other.x === from.x && (other.y - from.y) * sign > 0);
  const candidates = key === "ArrowLeft" ? from.inputs : key === "ArrowRight" ? from.readers : inColumn();
  const distance = (/** @type {Vertex} */ other) => Math.hypot(other.x - from.x, other.y - from.y);
  return [...candidates].sort((a, b) => distance(a) - distance(b))[0];
}
