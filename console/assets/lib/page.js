// The lifecycle of a page: its parameters, the responses that it polls, and its redraws.

import { call, toApiError } from "./api.js";
import { currentRoute } from "./route.js";

/**
 * A page module's default export. It is called once, and returns the function that describes the page.
 * @typedef {(page: Page) => () => import("./dom.js").Child} Mount
 */

const POLL_MS = 2000;
const TIMEOUT_MS = 10_000;

/**
 * A polled response. After a failure it keeps its last data, so that the page can show them with their age.
 * @template T
 */
export class Resource {
  /** @type {T | null} */
  data = null;
  /** @type {import("./api.js").ApiError | null} */
  error = null;
  /** When the data arrived, in milliseconds since the epoch. */
  loadedAt = 0;
  /** Whether the data are those of the previous URL, while the new one loads. */
  outdated = false;
  timeoutMs = TIMEOUT_MS;
  /** @type {string | null} */
  #url = null;
  /** @type {AbortController | null} */
  #loading = null;
  #dueAt = 0;
  #source;
  #everyMs;
  #changed;
  #parser;

  /**
   * @param {() => string | null} source
   * @param {number} everyMs
   * @param {() => void} changed
   * @param {(text: string) => unknown} [parser]
   */
  constructor(source, everyMs, changed, parser) {
    this.#parser = parser;
    this.#source = source;
    this.#everyMs = everyMs;
    this.#changed = changed;
  }

  /** Loads the data if the URL has changed, or if they are due and the tab is visible. */
  update() {
    const url = this.#source();
    if (url !== this.#url) {
      this.stop();
      [this.#url, this.error, this.outdated] = [url, null, true];
      if (url === null) this.data = null;
      else void this.#load(url);
    } else if (url !== null && !this.#loading && !document.hidden && performance.now() >= this.#dueAt) {
      void this.#load(url);
    }
  }

  reload() {
    this.stop();
    this.#dueAt = 0;
    this.update();
  }

  stop() {
    this.#loading?.abort();
    this.#loading = null;
  }

  /** @param {string} url */
  async #load(url) {
    const loading = (this.#loading = new AbortController());
    try {
      const data = await call("GET", url, { signal: AbortSignal.any([loading.signal, AbortSignal.timeout(this.timeoutMs)]) }, this.#parser);
      if (loading.signal.aborted) return;
      [this.data, this.error, this.loadedAt] = [/** @type {T} */ (data), null, Date.now()];
    } catch (error) {
      if (loading.signal.aborted) return;
      this.error = toApiError(error);
      if (this.outdated || this.error.status === 404) this.data = null;
    }
    const isTransient = this.error !== null && (this.error.status === 0 || this.error.status >= 429);
    [this.#loading, this.outdated] = [null, false];
    this.#dueAt = performance.now() + (isTransient ? Math.min(POLL_MS, this.#everyMs) : this.#everyMs);
    this.#changed();
  }
}

export class Page {
  /** @type {Resource<unknown>[]} */
  resources = [];
  #closed = new AbortController();
  #draw;

  /**
   * @param {string} name The second segment of the route, such as a table name.
   * @param {ProcessInfo} process The server that serves the console.
   * @param {() => void} draw
   */
  constructor(name, process, draw) {
    this.name = name;
    this.process = process;
    this.#draw = draw;
  }

  /** Aborted when the user leaves the page. */
  get signal() {
    return this.#closed.signal;
  }

  /**
   * A parameter of the route.
   * @param {string} name
   */
  param(name, fallback = "") {
    return currentRoute().params.get(name) || fallback;
  }

  /**
   * Polls a URL while the page is open. The function is called again before each redraw, and a new URL loads at once.
   * @template T
   * @param {() => string | null} source Null suspends the polling.
   * @param {number} [everyMs] `Infinity` loads each URL once.
   * @param {(text: string) => unknown} [parser] Replaces `parse` of json.js.
   * @returns {Resource<T>}
   */
  poll(source, everyMs = POLL_MS, parser) {
    /** @type {Resource<T>} */
    const resource = new Resource(source, everyMs, () => this.redraw(), parser);
    this.resources.push(resource);
    return resource;
  }

  redraw() {
    if (!this.signal.aborted) this.#draw();
  }

  /** Loads what is due. */
  update() {
    for (const resource of this.resources) resource.update();
  }

  /** Loads everything again, as after an action. */
  reload() {
    if (!this.signal.aborted) for (const resource of this.resources) resource.reload();
  }

  close() {
    this.#closed.abort();
    for (const resource of this.resources) resource.stop();
  }
}
