// Quotas of principals and tables, and the actions that set and remove one.

import { path } from "../../lib/api.js";
import * as format from "../../lib/format.js";
import { actionButton } from "../../ui/action.js";
import { paged } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { card, empty, literal, loaded } from "../../ui/parts.js";

/** @typedef {import("../../ui/action.js").Action} Action */

const SMALL = { class: "small" };
/** `name` is the CLI's option, and `key` the REST field. */
const LIMITS = /** @type {const} */ ([
  { name: "rate", key: "requests_per_second", label: "Requests per second" },
  { name: "concurrency", key: "concurrency", label: "Concurrent requests" },
  { name: "memory", key: "memory_bytes", label: "Query memory in bytes" },
]);

/** @type {import("./page.js").Tab} */
export function quotasTab(page, isShown) {
  /** @type {import("../../lib/page.js").Resource<{ quotas: Quota[] }>} */
  const list = page.poll(() => (isShown() ? "/v1/auth/quotas" : null), 5000);
  const actions = (/** @type {Quota} */ q) => [actionButton(page, "Change", set(q), SMALL), actionButton(page, "Remove", remove(q), SMALL)];
  const quotaGrid = (/** @type {Quota[]} */ quotas) =>
    grid(quotas, [
      { title: "Scope", cell: (q) => q.scope },
      { title: "Name", kind: "text", cell: (q) => literal(q.name) },
      { title: "Requests/s", kind: "number", cell: (q) => q.requests_per_second ?? format.NONE },
      { title: "Concurrency", kind: "number", cell: (q) => q.concurrency ?? format.NONE },
      { title: "Memory", kind: "number", cell: (q) => (q.memory_bytes ? format.bytes(q.memory_bytes) : format.NONE) },
      { title: "Actions", kind: "actions", cell: actions },
    ]);
  const none = empty("No quotas", "A request beyond a quota is refused with status 429.");
  return () =>
    card(
      "Quotas",
      { actions: actionButton(page, "Set quota", set(null)) },
      loaded(list, ({ quotas }) => (quotas.length > 0 ? paged(page, quotas, quotaGrid) : none)),
    );
}

/** @param {string} text */
function limit(text) {
  if (!/^\d*$/.test(text)) throw new Error(`'${text}' is not a whole number`);
  return text === "" ? null : BigInt(text);
}

/**
 * @param {Quota | null} quota
 * @returns {Action}
 */
function set(quota) {
  return {
    title: "Set a quota",
    text: "Replaces the quota of this principal or table.",
    confirm: "Set",
    unlogged: true,
    fields: [
      { name: "scope", label: "Scope", value: quota?.scope, choices: ["principal", "table"].map((scope) => [scope, scope]) },
      { name: "name", label: "Name", value: quota?.name, required: true },
      ...LIMITS.map(({ name, key, label }) => ({ name, label, value: String(quota?.[key] ?? ""), placeholder: "Unlimited" })),
    ],
    command: (v) => ["auth", "quota", "set", v("scope"), v("name"), ...LIMITS.flatMap(({ name }) => format.option(`--${name}`, v(name)))],
    request: (v) => ({
      method: "PUT",
      url: path`/v1/auth/quotas/${v("scope")}/${v("name")}`,
      body: Object.fromEntries(LIMITS.map(({ name, key }) => [key, limit(v(name))])),
    }),
    done: "The quota was set.",
  };
}

/**
 * @param {Quota} quota
 * @returns {Action}
 */
function remove({ scope, name }) {
  return {
    title: "Remove a quota",
    text: [`Removes the quota of the ${scope} `, literal(name), "."],
    confirm: "Remove",
    destructive: true,
    unlogged: true,
    command: () => ["auth", "quota", "remove", scope, name],
    request: () => ({ method: "DELETE", url: path`/v1/auth/quotas/${scope}/${name}` }),
    done: "The quota was removed.",
  };
}
