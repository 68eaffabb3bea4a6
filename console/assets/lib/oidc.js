// Single sign-on: the OpenID Connect authorization code flow of a public client, with PKCE (RFC 7636).

/** @typedef {{ issuer: string, clientId: string }} Provider */

const PENDING = "stele.pending-login";
const REDIRECT_URI = new URL("./", document.baseURI).href;
const SCOPES = ["email", "profile", "groups"];
const TIMEOUT_MS = 20_000;

/**
 * The provider that a `WWW-Authenticate` header names.
 * @param {string} challenge
 * @returns {Provider | null}
 */
export function providerOf(challenge) {
  const [issuer, clientId] = [/\bissuer="([^"]+)"/, /\bclient_id="([^"]+)"/].map((pattern) => pattern.exec(challenge)?.[1]);
  return issuer && clientId ? { issuer, clientId } : null;
}

/**
 * Leaves the console for the provider's login page.
 * @param {Provider} provider
 */
export async function begin({ issuer, clientId }) {
  if (!isSecureContext) throw new Error("single sign-on needs the console on https:// or on localhost");
  const metadata = await fetchJson(`${issuer.replace(/\/$/, "")}/.well-known/openid-configuration`);
  const [state, verifier] = [random(), random()];
  const url = new URL(metadata.authorization_endpoint);
  const parameters = {
    response_type: "code",
    client_id: clientId,
    redirect_uri: REDIRECT_URI,
    scope: ["openid", ...SCOPES.filter((scope) => metadata.scopes_supported?.includes(scope))].join(" "),
    state,
    code_challenge: base64url(new Uint8Array(await crypto.subtle.digest("SHA-256", new TextEncoder().encode(verifier)))),
    code_challenge_method: "S256",
  };
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  sessionStorage.setItem(PENDING, JSON.stringify({ state, verifier, clientId, endpoint: metadata.token_endpoint, route: location.hash }));
  location.assign(url);
}

/** Whether the provider has sent the browser back to this page. */
export function isReturning() {
  return new URLSearchParams(location.search).has("state");
}

/** Exchanges the provider's code for an ID token, and restores the route from before the login. */
export async function finish() {
  const answer = new URLSearchParams(location.search);
  const pending = JSON.parse(sessionStorage.getItem(PENDING) ?? "{}");
  sessionStorage.removeItem(PENDING);
  history.replaceState(null, "", REDIRECT_URI + (pending.route ?? ""));
  if (answer.get("state") !== pending.state) throw new Error("this login was not started in this tab: try again");
  const code = answer.get("code");
  if (!code) throw new Error(`the provider refused the login: ${answer.get("error_description") ?? answer.get("error")}`);
  const form = { grant_type: "authorization_code", code, redirect_uri: REDIRECT_URI, client_id: pending.clientId };
  const body = new URLSearchParams({ ...form, code_verifier: pending.verifier });
  return String((await fetchJson(pending.endpoint, { method: "POST", body })).id_token);
}

/**
 * @param {string} url
 * @param {RequestInit} [options]
 */
async function fetchJson(url, options) {
  const response = await fetch(url, { ...options, signal: AbortSignal.timeout(TIMEOUT_MS) }).catch(() => null);
  if (!response) throw new Error(`${url} is unreachable: it must be on the issuer's host, and allow CORS from ${location.origin}`);
  const body = await response.json().catch(() => null);
  if (!response.ok || !body) throw new Error(`${url} failed: ${body?.error_description ?? body?.error ?? response.status}`);
  return body;
}

function random() {
  return base64url(crypto.getRandomValues(new Uint8Array(32)));
}

/** @param {Uint8Array} bytes */
function base64url(bytes) {
  const text = btoa(String.fromCharCode(...bytes));
  return text.replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}
