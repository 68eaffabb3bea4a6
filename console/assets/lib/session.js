// The login of this tab. The token is kept in session storage, so it is gone when the tab closes and is never sent as a cookie.

const KEY = `stele.token ${new URL("../", document.baseURI).pathname}`;

export const session = {
  token: storedToken(),
  /** @type {Identity | null} */
  identity: null,
  /** @type {string | null} The `WWW-Authenticate` header of the last 401. The console shows the login form while it is set. */
  challenge: null,
};

function storedToken() {
  try {
    return sessionStorage.getItem(KEY) ?? "";
  } catch {
    return "";
  }
}

/** @param {string} token */
export function saveToken(token) {
  session.token = token;
  try {
    sessionStorage.setItem(KEY, token);
  } catch {
    // Without storage, the login lasts until the page is reloaded.
  }
}

/** Forgets the token, and reloads the page so that no data stay in memory. */
export function logOut() {
  saveToken("");
  location.reload();
}

export function isAdmin() {
  return session.identity?.admin ?? false;
}
