// API tokens: the list, and the actions that create, rotate and revoke one.

import { path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { actionButton } from "../../ui/action.js";
import { button, paged, searchBox } from "../../ui/controls.js";
import { grid } from "../../ui/grid.js";
import { badge, card, commandLine, empty, literal, loaded, timeAgo } from "../../ui/parts.js";

/** @typedef {import("../../ui/action.js").Action} Action */

const SMALL = { class: "small" };

/** @type {import("./page.js").Tab} */
export function tokensTab(page, isShown) {
  /** @type {import("../../lib/page.js").Resource<{ tokens: TokenInfo[] }>} */
  const list = page.poll(() => (isShown() ? "/v1/auth/tokens" : null), 5000);
  let secret = "";
  const receive = (/** @type {unknown} */ response) => {
    secret = /** @type {{ token: string } | null} */ (response)?.token ?? "";
    page.redraw();
  };
  const actions = (/** @type {TokenInfo} */ token) => [
    token.status === "active" && actionButton(page, "Rotate", { ...rotate(token), receive }, SMALL),
    actionButton(page, "Revoke", revoke(token), SMALL),
  ];
  const content = (/** @type {TokenInfo[]} */ all) => {
    const tokens = all.filter((token) => token.principal.includes(page.param("principal")));
    if (tokens.length === 0) return empty("No tokens", "Tokens from the admin token file are not listed.");
    return paged(page, tokens, (some) => tokenGrid(some, actions));
  };
  const hide = button("Hide", () => receive(null));
  return () => [
    secret && card("New token", { note: "Copy it now. It is shown only once.", actions: hide, padded: true }, commandLine(secret)),
    card(
      "Tokens",
      {
        actions: [searchBox(page, "Principal", "principal", { offset: null }), actionButton(page, "Create token", { ...CREATE, receive })],
      },
      loaded(list, (data) => content(data.tokens)),
    ),
  ];
}

/**
 * @param {TokenInfo[]} tokens
 * @param {(token: TokenInfo) => import("../../lib/dom.js").Child} actions
 */
function tokenGrid(tokens, actions) {
  return grid(
    tokens,
    [
      { title: "Principal", kind: "text", cell: (t) => [literal(t.principal), h("small", null, format.visible(t.description ?? ""))] },
      { title: "Id", cell: (t) => literal(t.id) },
      { title: "Roles", kind: "text", cell: (t) => t.roles.join(", ") || format.NONE },
      { title: "Status", cell: (t) => badge(t.status, t.status === "active" ? "ok" : "warning") },
      { title: "Created", cell: (t) => [timeAgo(t.created_at), h("small", null, `by ${format.visible(t.created_by)}`)] },
      { title: "Expires", cell: (t) => (t.expires_at ? format.time(t.expires_at) : "never") },
      { title: "Actions", kind: "actions", cell: actions },
    ],
    { key: (t) => t.id },
  );
}

/** @param {import("../../ui/action.js").Values} values */
function roles(values) {
  return values("roles").match(/[^\s,]+/g) ?? [];
}

/** @type {Action} */
const CREATE = {
  title: "Create a token",
  text: "The token has these roles, and the roles that list its principal as a member.",
  confirm: "Create",
  unlogged: true,
  fields: [
    { name: "principal", label: "Principal", required: true, hint: "The name of a user or a service." },
    { name: "roles", label: "Roles", hint: "Separated by commas. The role admin has every right." },
    { name: "expires", label: "Expires after", value: "90d", required: true, hint: "A duration, or never." },
    { name: "description", label: "Description", placeholder: "Optional" },
  ],
  command: (v) => [
    ...["auth", "token", "create", v("principal")],
    ...format.option("--role", roles(v).join(",")),
    ...format.option("--expires", v("expires")),
    ...format.option("--description", v("description")),
  ],
  request: (v) => ({
    method: "POST",
    url: "/v1/auth/tokens",
    body: { principal: v("principal"), roles: roles(v), expires_in: v("expires"), description: v("description") || null },
  }),
  done: "The token was created.",
};

/**
 * @param {TokenInfo} token
 * @returns {Action}
 */
function rotate({ id, principal }) {
  return {
    title: `Rotate token ${id}`,
    text: ["Creates a token with the same roles for ", literal(principal), ". The old one expires after the grace period."],
    confirm: "Rotate",
    unlogged: true,
    fields: [{ name: "grace", label: "Grace period", value: "1h", required: true }],
    command: (v) => ["auth", "token", "rotate", id, ...format.option("--grace", v("grace"))],
    request: (v) => ({ method: "POST", url: path`/v1/auth/tokens/${id}/rotate`, body: { grace: v("grace") } }),
    done: "The token was rotated.",
  };
}

/**
 * @param {TokenInfo} token
 * @returns {Action}
 */
function revoke({ id, principal }) {
  return {
    title: `Revoke token ${id}`,
    text: ["Requests of ", literal(principal), " with this token are refused from now on."],
    confirm: "Revoke",
    destructive: true,
    unlogged: true,
    command: () => ["auth", "token", "revoke", id],
    request: () => ({ method: "DELETE", url: path`/v1/auth/tokens/${id}` }),
    done: "The token was revoked.",
  };
}
