// The REST client. Paths are relative to the console's parent folder, so they work behind a proxy prefix.

import { parse, stringify } from "./json.js";
import { session } from "./session.js";

/**
 * Null, undefined and empty values are left out.
 * @typedef {Record<string, string | Int | boolean | null | undefined>} Query
 * @typedef {{ body?: unknown, headers?: Record<string, string>, signal?: AbortSignal }} Options
 */

/** The address of the server, as the CLI's `--url` takes it. */
export const SERVER_URL = new URL("../", document.baseURI).href.replace(/\/$/, "");

export class ApiError extends Error {
  /**
   * @param {number} status The HTTP status, or 0 if no response arrived.
   * @param {string} message
   */
  constructor(status, message) {
    super(message);
    this.status = status;
  }
}

/**
 * Builds a path, and percent-encodes the values: path`/v1/tables/${name}`.
 * @param {TemplateStringsArray} parts
 * @param {...(string | Int)} values
 */
export function path(parts, ...values) {
  return String.raw({ raw: parts }, ...values.map((value) => encodeURIComponent(String(value))));
}

/**
 * @param {string} base
 * @param {Query} query
 */
export function withQuery(base, query) {
  const given = Object.entries(query).filter(([, value]) => value !== null && value !== undefined && value !== "");
  const pairs = given.map(([name, value]) => path`${name}=${String(value)}`);
  return pairs.length > 0 ? `${base}?${pairs.join("&")}` : base;
}

/**
 * Sends a request, and throws an ApiError unless it succeeds.
 * @param {string} method
 * @param {string} url A path such as `/v1/tables`.
 * @param {Options} [options]
 */
export async function request(method, url, { body, headers, signal } = {}) {
  const { token } = session;
  const given = { ...(token ? { authorization: `Bearer ${token}` } : {}), ...headers };
  const encoded = Object.entries(given).map(([name, text]) => [name, asHeader(text)]);
  const response = await fetch(SERVER_URL + url, {
    method,
    signal,
    cache: "no-store",
    headers: { accept: "application/json", "content-type": "application/json", ...Object.fromEntries(encoded) },
    body: body === undefined ? undefined : stringify(body),
  }).catch((error) => {
    throw toApiError(error);
  });
  if (response.status === 401 && token === session.token) session.challenge = response.headers.get("www-authenticate") ?? "";
  if (!response.ok) throw new ApiError(response.status, await detailOf(response));
  return response;
}

/**
 * Sends a request, and parses the response. An empty response gives null.
 * @param {string} method
 * @param {string} url
 * @param {Options} [options]
 * @param {typeof parse} [parser]
 * @returns {Promise<unknown>}
 */
export async function call(method, url, options, parser = parse) {
  const text = await (await request(method, url, options)).text();
  return text === "" ? null : parser(text);
}

/** @param {unknown} error */
export function toApiError(error) {
  if (error instanceof ApiError) return error;
  const name = error instanceof Error ? error.name : "";
  if (name === "TimeoutError") return new ApiError(0, `${location.host} did not answer in time`);
  if (name === "AbortError") return new ApiError(0, "the request was cancelled");
  if (name === "SyntaxError") return new ApiError(0, `${location.host} did not answer with JSON`);
  return new ApiError(0, `${location.host} is unreachable`);
}

/** @param {Response} response */
async function detailOf(response) {
  const problem = await response.json().catch(() => null);
  // The Prometheus query API names it `error`.
  const detail = problem?.detail ?? problem?.error;
  return typeof detail === "string" ? detail : `${location.host} answered with status ${response.status}`;
}

/**
 * A header value is a string of bytes, which the server reads as UTF-8.
 * @param {string} text
 */
function asHeader(text) {
  return Array.from(new TextEncoder().encode(text.replace(/\p{Cc}/gu, " ")), (byte) => String.fromCharCode(byte)).join("");
}
