// Hash routes, such as `#/tables/raw.events?after=…`. All state that a link should carry lives in them.

import { path, withQuery } from "./api.js";

/** @typedef {import("./api.js").Query} Query */

export function currentRoute() {
  const [place = "", ...query] = location.hash.replace(/^#\/?/, "").split("?");
  const [section = "", name = ""] = place.split("/").map(decode);
  return { section, name, params: new URLSearchParams(query.join("?")) };
}

/** @param {string} segment */
function decode(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

/**
 * The address of a page: `href("tables", "raw.events")`.
 * @param {string} section
 * @param {string | null} [name]
 * @param {Query} [query]
 */
export function href(section, name, query = {}) {
  return withQuery(name ? path`#/${section}/${name}` : path`#/${section}`, query);
}

/**
 * The address of the current page with some parameters changed. Null removes one.
 * @param {Query} changes
 */
export function hrefWith(changes) {
  const { section, name, params } = currentRoute();
  return href(section, name, { ...Object.fromEntries(params), ...changes });
}

/**
 * Changes parameters of the current page, without adding an entry to the browser's history.
 * @param {Query} changes
 */
export function setParams(changes) {
  history.replaceState(null, "", hrefWith(changes));
  dispatchEvent(new HashChangeEvent("hashchange"));
}
