// The graph's canvas: its camera, and the pointer and keyboard controls.

import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { setParams } from "../../lib/route.js";
import { color } from "../../lib/settings.js";
import { button } from "../../ui/controls.js";
import { hideTooltip, showTooltip } from "../../ui/tooltip.js";
import { NODE_HEIGHT, NODE_WIDTH, neighbour, pageOf } from "./model.js";
import { LABEL_SCALE, paint } from "./paint.js";
import { stateBadge } from "./states.js";

/**
 * @typedef {import("./paint.js").Camera} Camera
 * @typedef {import("./paint.js").Scene} Scene
 * @typedef {import("./model.js").Vertex} Vertex
 */

const MAX_SCALE = 2;
const MARGIN = 28;
const SAVE_DELAY_MS = 400;
const HELP =
  "Graph of derived tables. Arrow keys select a table, Enter opens it, and Escape clears the selection. " +
  "Shift with an arrow key pans, plus and minus zoom, and 0 fits the graph. The list view shows the same tables.";

export class GraphCanvas {
  #canvas = document.createElement("canvas");
  /** @type {Scene | null} */
  #scene = null;
  /** @type {Camera | null} Null fits the whole graph. */
  #camera = null;
  /** The route's `camera` parameter when it was last read or written. */
  #saved = "";
  #saving = 0;
  #frame = 0;
  #revealing = false;
  #omitsEdges = false;
  /** @type {Map<string, string>} */
  #colors = new Map();
  /** @type {{ x: number, y: number, from: Camera, moved: boolean } | null} */
  #drag = null;
  #page;

  /** @param {import("../../lib/page.js").Page} page */
  constructor(page) {
    this.#page = page;
    const canvas = this.#canvas;
    Object.assign(canvas, { tabIndex: 0, role: "application", ariaLabel: HELP });
    canvas.addEventListener("pointerdown", (event) => this.#press(event));
    canvas.addEventListener("pointermove", (event) => this.#move(event));
    canvas.addEventListener("pointerup", (event) => this.#release(event));
    canvas.addEventListener("pointercancel", () => (this.#drag = null));
    canvas.addEventListener("pointerleave", hideTooltip);
    canvas.addEventListener("wheel", (event) => this.#wheel(event), { passive: false });
    canvas.addEventListener("keydown", (event) => this.#key(event));
    const observer = new ResizeObserver(() => this.#repaint());
    observer.observe(canvas);
    page.signal.addEventListener("abort", () => {
      observer.disconnect();
      clearTimeout(this.#saving);
    });
  }

  /** @param {Scene} scene */
  view(scene) {
    const [before, param] = [this.#scene, this.#page.param("camera")];
    const isRestored = param !== this.#saved && param !== "";
    if (param !== this.#saved || before?.model !== scene.model) {
      clearTimeout(this.#saving);
      const [x = NaN, y = NaN, scale = NaN] = param.split(",").map(Number);
      this.#camera = Number.isFinite(x + y) && scale > 0 && scale <= MAX_SCALE ? { x, y, scale } : null;
      this.#saved = param;
    }
    if (!isRestored && scene.selection?.vertex.node.table !== before?.selection?.vertex.node.table) this.#revealing = true;
    this.#scene = scene;
    this.#colors.clear();
    this.#repaint();
    return h(
      "div.dag-canvas",
      null,
      this.#canvas,
      h(
        "div.dag-zoom.row",
        null,
        button("+", () => this.#zoom(1.4), { class: "small", "aria-label": "Zoom in" }),
        button("−", () => this.#zoom(1 / 1.4), { class: "small", "aria-label": "Zoom out" }),
        button("Fit", () => this.#look(null), { class: "small" }),
        this.#omitsEdges && h("span.dag-hint", null, "Some edges are hidden. Zoom in, or narrow the selection."),
      ),
    );
  }

  /** @returns {Camera} */
  #fitted() {
    const [width, height] = [this.#scene?.model.width || 1, this.#scene?.model.height || 1];
    const room = (/** @type {number} */ pixels) => Math.max(1, pixels - 2 * MARGIN);
    return {
      x: width / 2,
      y: height / 2,
      scale: Math.min(1.1, room(this.#canvas.clientWidth) / width, room(this.#canvas.clientHeight) / height),
    };
  }

  #current() {
    return this.#camera ?? this.#fitted();
  }

  /** @param {Camera | null} camera */
  #look(camera) {
    this.#camera = camera;
    this.#repaint();
    hideTooltip();
    clearTimeout(this.#saving);
    this.#saving = window.setTimeout(() => {
      this.#saved = camera ? `${Math.round(camera.x)},${Math.round(camera.y)},${camera.scale.toPrecision(3)}` : "";
      setParams({ camera: this.#saved });
    }, SAVE_DELAY_MS);
  }

  /**
   * Zooms around a point, given in pixels from the middle of the canvas.
   * @param {number} factor
   */
  #zoom(factor, dx = 0, dy = 0) {
    const { x, y, scale } = this.#current();
    const next = Math.min(MAX_SCALE, Math.max(this.#fitted().scale / 2, scale * factor));
    this.#look({ x: x + dx / scale - dx / next, y: y + dy / scale - dy / next, scale: next });
  }

  #repaint() {
    if (this.#frame !== 0) return;
    this.#frame = requestAnimationFrame(() => {
      this.#frame = 0;
      if (!this.#page.signal.aborted) this.#paint();
    });
  }

  #paint() {
    const [canvas, scene] = [this.#canvas, this.#scene];
    const [width, height, context] = [canvas.clientWidth, canvas.clientHeight, canvas.getContext("2d")];
    if (!scene || !context || width === 0) return;
    if (this.#revealing && scene.selection) this.#reveal(scene.selection.vertex);
    this.#revealing = false;
    const [ratio, camera] = [devicePixelRatio, this.#current()];
    const [pixelsX, pixelsY, scale] = [Math.round(width * ratio), Math.round(height * ratio), camera.scale * ratio];
    if (canvas.width !== pixelsX || canvas.height !== pixelsY) [canvas.width, canvas.height] = [pixelsX, pixelsY];
    context.resetTransform();
    context.clearRect(0, 0, pixelsX, pixelsY);
    context.setTransform(scale, 0, 0, scale, pixelsX / 2 - camera.x * scale, pixelsY / 2 - camera.y * scale);
    const theme = { color: (/** @type {string} */ token) => this.#color(token), font: getComputedStyle(canvas).fontFamily };
    const omitsEdges = paint(context, scene, camera, { width, height }, theme);
    if (omitsEdges === this.#omitsEdges) return;
    this.#omitsEdges = omitsEdges;
    this.#page.redraw();
  }

  /** @param {string} token */
  #color(token) {
    const value = this.#colors.get(token) ?? color(`--${token}`);
    this.#colors.set(token, value);
    return value;
  }

  /**
   * Moves the camera to a vertex, unless its label is in view.
   * @param {Vertex} vertex
   */
  #reveal(vertex) {
    const { x, y, scale } = this.#current();
    const middle = vertex.x + NODE_WIDTH / 2;
    const fitsX = (2 * Math.abs(middle - x) + NODE_WIDTH) * scale <= this.#canvas.clientWidth;
    const fitsY = (2 * Math.abs(vertex.y - y) + NODE_HEIGHT) * scale <= this.#canvas.clientHeight;
    if (!fitsX || !fitsY || scale < LABEL_SCALE) this.#look({ x: middle, y: vertex.y, scale: Math.max(scale, 0.8) });
  }

  /** @param {MouseEvent} event */
  #offset(event) {
    return { dx: event.offsetX - this.#canvas.clientWidth / 2, dy: event.offsetY - this.#canvas.clientHeight / 2 };
  }

  /** @param {MouseEvent} event */
  #vertexAt(event) {
    const { x, y, scale } = this.#current();
    const { dx, dy } = this.#offset(event);
    const [atX, atY] = [x + dx / scale, y + dy / scale];
    return this.#scene?.model.vertices.find((v) => atX >= v.x && atX <= v.x + NODE_WIDTH && Math.abs(atY - v.y) <= NODE_HEIGHT / 2);
  }

  /** @param {PointerEvent} event */
  #press(event) {
    if (event.button !== 0) return;
    this.#drag = { x: event.clientX, y: event.clientY, from: this.#current(), moved: false };
    this.#canvas.setPointerCapture(event.pointerId);
  }

  /** @param {PointerEvent} event */
  #move(event) {
    const drag = this.#drag;
    if (drag) {
      const [dx, dy, { x, y, scale }] = [event.clientX - drag.x, event.clientY - drag.y, drag.from];
      drag.moved ||= Math.hypot(dx, dy) > 4;
      if (drag.moved) this.#look({ x: x - dx / scale, y: y - dy / scale, scale });
      return;
    }
    const vertex = this.#vertexAt(event);
    this.#canvas.style.cursor = vertex ? "pointer" : "";
    if (!vertex) {
      hideTooltip();
      return;
    }
    const { table, description = "" } = vertex.node;
    const title = h("div.row", null, h("strong", null, table), stateBadge(vertex.state));
    showTooltip(event.clientX, event.clientY, title, h("p.muted", null, format.visible(description)));
  }

  /** @param {PointerEvent} event */
  #release(event) {
    const isClick = this.#drag?.moved === false;
    this.#drag = null;
    if (isClick) setParams({ table: this.#vertexAt(event)?.node.table });
  }

  /** @param {WheelEvent} event */
  #wheel(event) {
    event.preventDefault();
    const { dx, dy } = this.#offset(event);
    const pixels = event.deltaY * (event.deltaMode === WheelEvent.DOM_DELTA_PIXEL ? 1 : 30);
    // A pinch on a touchpad arrives as a small wheel movement with the control key.
    this.#zoom(Math.exp(-Math.max(-200, Math.min(200, pixels * (event.ctrlKey ? 5 : 1))) / 500), dx, dy);
  }

  /** @param {KeyboardEvent} event */
  #key(event) {
    if (!this.#scene || event.ctrlKey || event.metaKey || event.altKey) return;
    const { key } = event;
    const [model, selected] = [this.#scene.model, this.#scene.selection?.vertex];
    if (key.startsWith("Arrow") && event.shiftKey) {
      const { x, y, scale } = this.#current();
      const step = (/** @type {string} */ direction) => (key === `Arrow${direction}` ? 80 / scale : 0);
      this.#look({ x: x + step("Right") - step("Left"), y: y + step("Down") - step("Up"), scale });
    } else if (key.startsWith("Arrow")) {
      const next = selected ? neighbour(model, selected, key) : (this.#scene.matches?.values().next().value ?? model.vertices[0]);
      if (next) setParams({ table: next.node.table });
    } else if (key === "+" || key === "=" || key === "-") {
      this.#zoom(key === "-" ? 1 / 1.4 : 1.4);
    } else if (key === "0") {
      this.#look(null);
    } else if (key === "Escape") {
      setParams({ table: null });
    } else if (key === "Enter" && selected) {
      location.hash = pageOf(selected.node);
    } else {
      return;
    }
    event.preventDefault();
  }
}
