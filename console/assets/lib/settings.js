// Settings that this browser keeps: the theme, and the user's name for the change log.

export const THEMES = ["auto", "light", "dark"];

/** @type {Map<string, string>} Holds the settings while the browser's storage is disabled. */
const unsaved = new Map();

/** @param {"theme" | "user"} name */
export function setting(name) {
  try {
    return localStorage.getItem(`stele.${name}`) ?? "";
  } catch {
    return unsaved.get(name) ?? "";
  }
}

/**
 * @param {"theme" | "user"} name
 * @param {string} value
 */
export function saveSetting(name, value) {
  try {
    localStorage.setItem(`stele.${name}`, value);
  } catch {
    unsaved.set(name, value);
  }
}

/**
 * The current value of a colour token such as `--ok`, for drawing on a canvas. Pages are redrawn when the theme changes.
 * @param {string} token
 */
export function color(token) {
  const probe = document.body.appendChild(document.createElement("span"));
  probe.style.color = `var(${token})`;
  const value = getComputedStyle(probe).color;
  probe.remove();
  return value;
}
