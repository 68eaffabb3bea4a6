// The actions and the messages of a connector, which its page and the graph's panel share.

import { path } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { actionButton } from "../../ui/action.js";
import { errorText, facts, literal, notice } from "../../ui/parts.js";

/** @typedef {import("../../lib/page.js").Page} Page */

const ACTIONS = {
  pause: { label: "Pause", text: "Stops delivering changes. The log of undelivered changes grows meanwhile." },
  resume: { label: "Resume", text: "Continues from the last checkpoint, and tries stopped tables again." },
  resnapshot: {
    label: "Resnapshot",
    text: "Copies all rows again, which loads both databases. Readers keep the earlier rows until the copy is complete.",
  },
};

/**
 * @param {Page} page
 * @param {Connector} connector
 */
export function actions(page, { kind, name, state, table_states: tables = [] }) {
  const action = (/** @type {keyof typeof ACTIONS} */ verb) => {
    const { label, text } = ACTIONS[verb];
    return actionButton(page, label, {
      title: `${label} the ${kind} ${name}`,
      text,
      confirm: label,
      destructive: verb === "resnapshot",
      command: () => [kind, verb, name],
      request: () => ({ method: "POST", url: path`/v1/connectors/${kind}/${name}/${verb}` }),
      done: `${name}: ${verb} requested.`,
    });
  };
  const canResume = state === "paused" || tables.some((table) => table.state === "stopped");
  return state !== "removing" && [canResume && action("resume"), state !== "paused" && action("pause"), action("resnapshot")];
}

/** @param {Connector} connector */
export function messages({ error, failing_ms: failingMs, warnings, detail }) {
  return [
    error && notice("critical", h("strong", null, `No progress for ${format.duration(failingMs)}: `), errorText(error)),
    warnings.map((warning) => notice("warning", format.visible(warning))),
    detail && notice("info", format.visible(detail)),
  ];
}

/**
 * @param {Page} page
 * @param {Connector} connector
 */
export function summary(page, connector) {
  return [
    h("div.row", null, actions(page, connector)),
    messages(connector),
    facts([
      ["Database", connector.url && literal(connector.url)],
      ["Rows", format.count(connector.rows)],
      ["Dead letters", format.count(connector.dead_letters)],
    ]),
  ];
}
