// Paints the visible part of the graph. The detail depends on the scale: blocks, then symbols, then labelled cards.

import * as format from "../../lib/format.js";
import { COLUMN, NODE_HEIGHT, NODE_WIDTH } from "./model.js";

/**
 * @typedef {import("./model.js").Vertex} Vertex
 * @typedef {import("./model.js").Edge} Edge
 * @typedef {{ x: number, y: number, scale: number }} Camera `x` and `y` are the point of the graph in the middle of the canvas.
 * @typedef {{ color: (token: string) => string, font: string }} Theme
 * @typedef {object} Scene
 * @property {import("./model.js").Model} model
 * @property {(vertex: Vertex) => import("./states.js").Category} categoryOf
 * @property {Set<Vertex> | null} matches The result of the search and the filter, if there is one.
 * @property {{ vertex: Vertex, upstream: Set<Vertex>, downstream: Set<Vertex> } | null} selection
 */

/** Labels are drawn from this scale on. */
export const LABEL_SCALE = 0.4;
const SYMBOL_SCALE = 0.16;
/** The number of edges of one colour in a frame. */
const MAX_EDGES = 2500;
const HALF = NODE_HEIGHT / 2;

/**
 * @param {CanvasRenderingContext2D} context In graph coordinates.
 * @param {Scene} scene
 * @param {Camera} camera
 * @param {{ width: number, height: number }} size Of the canvas, in CSS pixels.
 * @param {Theme} theme
 * @returns {boolean} Whether edges in view were left out.
 */
export function paint(context, scene, { x, y, scale }, size, theme) {
  const { model, selection, matches } = scene;
  const [reachX, reachY] = [size.width / 2 / scale, size.height / 2 / scale + HALF];
  const [left, right, top, bottom] = [x - reachX - NODE_WIDTH, x + reachX, y - reachY, y + reachY];
  const isVisible = (/** @type {Vertex} */ v) => v.x >= left && v.x <= right && v.y >= top && v.y <= bottom;
  const inLineage = (/** @type {Edge} */ edge) =>
    selection !== null && (selection.upstream.has(edge.to) || selection.downstream.has(edge.from));
  const crossing = model.edges.filter((edge) => edge.to.x >= left && edge.from.x <= right && edge.bottom >= top && edge.top <= bottom);
  let omitted = false;

  /** @type {(edges: Edge[], token: string, alpha: number, width: number) => void} */
  const stroke = (edges, token, alpha, width) => {
    omitted ||= edges.length > MAX_EDGES;
    const near = edges.length > MAX_EDGES ? edges.filter((edge) => isVisible(edge.from) || isVisible(edge.to)) : edges;
    if (near.length > MAX_EDGES) return;
    context.strokeStyle = theme.color(token);
    context.globalAlpha = near.length > 400 ? alpha / 2 : alpha;
    // Lines of at most one pixel are much cheaper to draw.
    context.lineWidth = (near.length > 400 ? 1 / devicePixelRatio : width) / scale;
    context.beginPath();
    for (const edge of near) trace(context, edge, scale >= LABEL_SCALE && near.length <= 400);
    context.stroke();
  };
  const plain = crossing.filter((edge) => !inLineage(edge));
  stroke(plain, "muted", selection || matches ? 0.2 : 0.55, 1.2);
  stroke(crossing.filter(inLineage), "accent", 1, 1.7);

  for (const vertex of model.vertices) {
    if (!isVisible(vertex)) continue;
    const isRelated = !selection || selection.upstream.has(vertex) || selection.downstream.has(vertex);
    const shown = scene.categoryOf(vertex);
    context.globalAlpha = vertex === selection?.vertex || (matches ? matches.has(vertex) : isRelated) ? 1 : 0.45;
    if (scale >= LABEL_SCALE) card(context, vertex, shown, theme);
    else block(context, vertex, shown, theme, scale >= SYMBOL_SCALE);
  }
  if (selection) {
    context.globalAlpha = 1;
    context.strokeStyle = theme.color("accent");
    context.lineWidth = 2 / scale;
    context.beginPath();
    context.roundRect(selection.vertex.x - 3, selection.vertex.y - HALF - 3, NODE_WIDTH + 6, NODE_HEIGHT + 6, 10);
    context.stroke();
  }
  return omitted;
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Edge} edge
 * @param {boolean} detailed Adds curves and an arrowhead.
 */
function trace(context, { from, to }, detailed) {
  let [x, y] = [from.x + NODE_WIDTH, from.y];
  /** @type {(toX: number, toY: number) => void} */
  const curve = (toX, toY) => {
    if (detailed) context.bezierCurveTo((x + toX) / 2, y, (x + toX) / 2, toY, toX, toY);
    else context.lineTo(toX, toY);
  };
  context.moveTo(x, y);
  for (const [step, laneY] of from.lane.entries()) {
    const laneX = from.x + (step + 1) * COLUMN;
    if (laneX >= to.x) break;
    curve(laneX, laneY);
    [x, y] = [laneX + NODE_WIDTH, laneY];
    context.lineTo(x, y);
  }
  curve(to.x - 7, to.y);
  context.lineTo(to.x, to.y);
  if (!detailed) return;
  context.moveTo(to.x - 6, to.y - 4);
  context.lineTo(to.x - 1, to.y);
  context.lineTo(to.x - 6, to.y + 4);
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Vertex} vertex
 * @param {import("./states.js").Category} shown
 * @param {Theme} theme
 * @param {boolean} withSymbol
 */
function block(context, { x, y }, shown, theme, withSymbol) {
  context.fillStyle = theme.color(shown.tone);
  context.fillRect(x, y - HALF, NODE_WIDTH, NODE_HEIGHT);
  if (!withSymbol) return;
  context.fillStyle = theme.color("surface");
  context.font = `600 42px ${theme.font}`;
  context.textAlign = "center";
  context.fillText(shown.symbol, x + NODE_WIDTH / 2, y + 14);
}

/**
 * @param {CanvasRenderingContext2D} context
 * @param {Vertex} vertex
 * @param {import("./states.js").Category} shown
 * @param {Theme} theme
 */
function card(context, { x, y, node, state, lag }, shown, theme) {
  const alpha = context.globalAlpha;
  const tone = theme.color(shown.tone);
  context.beginPath();
  context.roundRect(x, y - HALF, NODE_WIDTH, NODE_HEIGHT, node.connector ? 20 : 8);
  context.globalAlpha = 1;
  context.fillStyle = theme.color("surface");
  context.fill();
  context.fillStyle = context.strokeStyle = tone;
  context.globalAlpha = alpha * (node.derived && !node.view ? 0.08 : 0);
  context.fill();
  context.globalAlpha = alpha * 0.7;
  context.lineWidth = 1.2;
  context.setLineDash(node.derived || node.connector ? [] : [4, 3]);
  context.stroke();
  context.setLineDash([]);

  context.globalAlpha = alpha;
  context.textAlign = "left";
  context.font = `500 12px ${theme.font}`;
  context.fillText(`${shown.symbol} ${state}${lag === null ? "" : ` · lag ${format.duration(lag)}`}`, x + 11, y + 15, NODE_WIDTH - 22);
  context.fillStyle = theme.color("text");
  context.font = `600 13px ${theme.font}`;
  // The end of a name tells more than its dataset.
  const name = node.table.length > 27 ? `…${node.table.slice(-26)}` : node.table;
  context.fillText(name, x + 11, y - 4, NODE_WIDTH - 22);
}
