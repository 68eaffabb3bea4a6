// The one tooltip that charts and maps share.

import { render } from "../lib/dom.js";

const MARGIN = 14;

const tooltip = document.body.appendChild(document.createElement("div"));
tooltip.className = "tooltip";
tooltip.role = "tooltip";
tooltip.hidden = true;
addEventListener("hashchange", hideTooltip);
addEventListener("scroll", hideTooltip, { passive: true });

/**
 * Shows the tooltip beside a point of the viewport.
 * @param {number} x
 * @param {number} y
 * @param {...import("../lib/dom.js").Child} content
 */
export function showTooltip(x, y, ...content) {
  render(tooltip, content);
  tooltip.hidden = false;
  const { width, height } = tooltip.getBoundingClientRect();
  const left = x + width + 2 * MARGIN > innerWidth ? x - width - MARGIN : x + MARGIN;
  const top = Math.min(y + MARGIN, innerHeight - height - MARGIN);
  tooltip.style.translate = `${Math.max(0, left)}px ${Math.max(0, top)}px`;
}

export function hideTooltip() {
  tooltip.hidden = true;
}
