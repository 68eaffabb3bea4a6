// SQL syntax highlighting.

import { h } from "../lib/dom.js";

const KEYWORDS = new Set(
  `all analyze and any as asc between by case cast cross current desc describe distinct else end except exists explain false filter
   first following from full group having ilike in inner intersect interval is join last lateral left like limit not null nulls offset
   on or order outer over partition preceding qualify range recursive right row rows select show then true unbounded union using values
   when where window with`.split(/\s+/),
);
const TOKEN = /(--[^\n]*|\/\*[^]*?(?:\*\/|$))|('[^']*'?)|(\{[{%][^]*?(?:[}%]\}|$)|\$\w+)|(\b\d+(?:\.\d+)?\b)|"[^"]*"?|\w+/g;
const GROUPS = ["comment", "string", "variable", "number"];
/** Longer text is shown without colours. */
const MAX_HIGHLIGHTED_CHARS = 100_000;

/**
 * @param {string} sql
 * @returns {import("../lib/dom.js").Child[]}
 */
export function highlight(sql) {
  if (sql.length > MAX_HIGHLIGHTED_CHARS) return [sql];
  const parts = [];
  let end = 0;
  for (const match of sql.matchAll(TOKEN)) {
    const kind = GROUPS.find((_, i) => match[i + 1] !== undefined) ?? (KEYWORDS.has(match[0].toLowerCase()) && "keyword");
    if (!kind) continue;
    parts.push(sql.slice(end, match.index), h("span", { class: `sql-${kind}` }, match[0]));
    end = match.index + match[0].length;
  }
  return [...parts, sql.slice(end)];
}

/** @param {string} sql */
export function sqlBlock(sql) {
  return h("pre.code", { tabindex: 0 }, highlight(sql));
}
