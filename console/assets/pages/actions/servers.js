// Actions on masters and tablet servers: removal, drains, and giving up a lost WAL.

import { call, path, toApiError } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import * as format from "../../lib/format.js";
import { openAction, toast } from "../../ui/action.js";
import { button } from "../../ui/controls.js";

/**
 * @typedef {import("../../ui/action.js").Action} Action
 * @typedef {{ tablet: Int, table: string, effect: string }} Loss
 */

/**
 * @param {MasterStatus} master
 * @returns {Action}
 */
export function removeMaster({ node, address }) {
  return {
    title: `Remove master ${address}`,
    text: "The master leaves the Raft group permanently, unless the others would have no quorum. It can come back only with an empty data folder, as a new node.",
    confirm: "Remove",
    destructive: true,
    command: () => ["admin", "remove-master", node],
    request: () => ({ method: "DELETE", url: path`/v1/admin/masters/${node}` }),
    done: `Master ${address} is removed.`,
  };
}

/**
 * @param {Int} id
 * @returns {Action}
 */
export function undrain(id) {
  return {
    title: `Undrain server ${id}`,
    text: "The server gets tablets again.",
    confirm: "Undrain",
    command: () => ["admin", "undrain", id],
    request: () => ({ method: "DELETE", url: path`/v1/admin/servers/${id}/drain` }),
    done: `Server ${id} gets tablets again.`,
  };
}

/**
 * @param {ServerStatus} server
 * @param {ServerStatus[]} all
 * @returns {Action}
 */
export function toggleDrain({ id, draining, tablets }, all) {
  if (draining) return undrain(id);
  const isLast = !all.some((other) => other.id !== id && other.live && !other.draining);
  const stuck = "No other server can take its tablets. They stay here until one starts, and new tables get no server meanwhile.";
  const moved = `Its ${format.plural(tablets, "tablet moves", "tablets move")} to other servers, and it gets no new ones.`;
  return {
    title: `Drain server ${id}`,
    text: isLast ? stuck : moved,
    confirm: "Drain",
    destructive: true,
    command: () => ["admin", "drain", id],
    request: () => ({ method: "PUT", url: path`/v1/admin/servers/${id}/drain` }),
    done: `Server ${id} is draining.`,
  };
}

/**
 * A button that asks what may be lost with a server's WAL, and then opens the dialog with that list.
 * @param {import("../../lib/page.js").Page} page
 * @param {Int} id
 * @param {import("../../lib/dom.js").Props} [props]
 */
export function abandonWalButton(page, id, props) {
  const open = async () => {
    try {
      const { tablets } = /** @type {{ tablets: Loss[] }} */ (await call("POST", path`/v1/admin/servers/${id}/abandon-wal`));
      if (!page.signal.aborted) openAction(page, abandonWal(id, tablets));
    } catch (error) {
      toast(toApiError(error).message);
    }
  };
  return button("Give up its WAL", () => void open(), props);
}

/**
 * @param {Int} id
 * @param {Loss[]} losses
 * @returns {Action}
 */
function abandonWal(id, losses) {
  const line = (/** @type {Loss} */ { tablet, table, effect }) => h("span", null, h("b", null, table), `, tablet ${tablet}: ${effect}`);
  return {
    title: `Give up the WAL of server ${id}`,
    text: [
      "Do this only if its volume is lost. The tablets reopen from their flushed data, and later writes are lost for good.",
      h("span.losses", null, losses.map(line)),
    ],
    confirm: "Give up the WAL",
    destructive: true,
    command: () => ["admin", "abandon-wal", id, "--yes"],
    request: () => ({ method: "POST", url: path`/v1/admin/servers/${id}/abandon-wal?confirm=true` }),
    done: `The WAL of server ${id} is given up.`,
  };
}
