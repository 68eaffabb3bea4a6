// One process: its CPU, memory, disks and uptime. The route names a tablet server by id, or is `master-NODE` or `gateway-ID`.

import { h } from "../lib/dom.js";
import * as format from "../lib/format.js";
import { href } from "../lib/route.js";
import { actionButton } from "../ui/action.js";
import { card, empty, facts, loaded, meter, notice, pageHeader, stats } from "../ui/parts.js";
import { abandonWalButton, removeMaster, toggleDrain } from "./actions/servers.js";
import { gatewayState, isSilent, masterRole, serverState, stageWorker } from "./servers.js";

/**
 * @typedef {import("../lib/page.js").Page} Page
 * @typedef {import("../lib/dom.js").Child} Child
 * @typedef {{ masters?: MasterStatus[], servers?: ServerStatus[], gateways?: GatewayStatus[] }} Lists
 * @typedef {object} Shown
 * @property {string} title
 * @property {Child} state
 * @property {boolean} isCurrent
 * @property {ProcessResources | null | undefined} resources
 * @property {[string, Child][]} details
 * @property {Child} [actions]
 */

/** A meter turns to a warning above this share. */
const HIGH = 0.9;

/** @type {import("../lib/page.js").Mount} */
export default function server(page) {
  const [, role = "", id = ""] = /^(?:(master|gateway)-)?(.*)$/s.exec(page.name) ?? [];
  /** @type {import("../lib/page.js").Resource<Lists>} */
  const list = page.poll(() => (role ? `/v1/admin/${role}s` : "/v1/admin/servers?dead=true"));
  const parent = /** @type {[string, string]} */ (["Servers", href("servers")]);
  const view = (/** @type {Lists} */ { masters = [], servers = [], gateways = [] }) => {
    const [shown] = [
      ...masters.filter((m) => String(m.node) === id).map((m) => describeMaster(page, m, masters.length)),
      ...servers.filter((s) => String(s.id) === id).map((s) => describeServer(page, s, servers)),
      ...gateways.filter((g) => g.id === id).map(describeGateway),
    ];
    if (!shown) return [pageHeader(page.name, { parent }), empty("There is no such server", "It may have stopped, or been replaced.")];
    return [
      pageHeader(shown.title, { parent, badges: shown.state, actions: shown.actions }),
      !shown.isCurrent && notice("warning", "This process does not report. The figures are those of its last report."),
      shown.resources ? figures(shown.resources) : notice("neutral", "Its CPU, memory and disk are not reported yet."),
      card("Details", { padded: true }, facts(shown.details)),
    ];
  };
  return () => loaded(list, view);
}

/**
 * @param {string} label
 * @param {number | null} used
 * @param {number | null} limit
 * @param {string} value
 * @param {string} note
 */
function gauge(label, used, limit, value, note) {
  const ratio = used !== null && limit ? used / limit : 0;
  return { label, value, note: meter(note, ratio, ratio > HIGH ? "warning" : "info") };
}

/** @param {ProcessResources} resources */
function figures({ cpu_cores: cpu, cpu_limit_cores: cores, memory_bytes: memory, memory_limit_bytes: limit, ...rest }) {
  const volume = (/** @type {string} */ label, /** @type {VolumeSpace | null} */ disk) => {
    if (!disk) return [];
    const { free_bytes: free, total_bytes: total } = disk;
    return [gauge(label, total - free, total, `${format.bytes(free)} free`, `of ${format.bytes(total)}`)];
  };
  return stats([
    gauge("CPU", cpu, cores, format.percent(cpu === null ? null : cpu / cores), `of ${format.plural(cores, "core")}`),
    gauge("Memory", memory, limit, format.bytes(memory), `of ${format.bytes(limit)}`),
    ...volume("Disk", rest.disk),
    ...volume("Object store", rest.store_disk),
    { label: "Uptime", value: format.duration(rest.uptime_seconds * 1000) },
  ]);
}

/**
 * @param {Page} page
 * @param {MasterStatus} master
 * @param {number} masters
 * @returns {Shown}
 */
function describeMaster(page, master, masters) {
  return {
    title: `Master ${master.node}`,
    state: masterRole(master),
    isCurrent: master.leads || !isSilent(master),
    resources: master.resources,
    actions: masters > 1 && actionButton(page, "Remove", removeMaster(master)),
    details: [
      ["Address", master.address],
      ["Term", format.count(master.term)],
      ["Log index", format.count(master.matched)],
      ["Lag", format.plural(master.lag, "entry", "entries")],
    ],
  };
}

/**
 * @param {Page} page
 * @param {ServerStatus} server
 * @param {ServerStatus[]} all
 * @returns {Shown}
 */
function describeServer(page, server, all) {
  const { stats: s } = server;
  const hits = s !== null && s.cache_hit_ratio !== null && `, ${format.percent(s.cache_hit_ratio)} hits`;
  return {
    title: `Tablet server ${server.id}`,
    state: serverState(server),
    isCurrent: server.live && !isSilent(server),
    resources: s?.resources,
    actions: server.live
      ? actionButton(page, server.draining ? "Undrain" : "Drain", toggleDrain(server, all))
      : server.waiting_tablets > 0 && abandonWalButton(page, server.id),
    details: [
      ["Address", server.address],
      ["Zone", server.zone],
      ["Version", s?.version],
      ["Started", s && `${format.time(s.started_at)}, incarnation ${server.incarnation}`],
      ["Tablets", `${format.count(server.tablets)}, with ${format.bytes(server.bytes)}`],
      ["Rows", `${format.rate(server.reads)} read, ${format.rate(server.writes)} written`],
      ["Memtables", s && `${format.bytes(s.memtable_bytes)} of ${format.bytes(s.memtable_limit_bytes)}`],
      ["Block cache", s && [`${format.bytes(s.cache_bytes)} of ${format.bytes(s.cache_limit_bytes)}`, hits]],
      ["Cached for row reads", s && format.bytes(s.cache_row_read_bytes)],
      ["Decoded by row reads", s && `${format.rate(s.block_excerpt_rate)} excerpts, ${format.rate(s.block_promotion_rate)} whole blocks`],
      ["WAL", s && `${format.bytes(s.wal_bytes)}, growing by ${format.bytes(s.wal_write_rate)}/s`],
      ["WAL replicas", server.wal_replicas && (server.wal_replicas.map((id) => `server ${id}`).join(", ") || "none")],
      ["Stage worker", server.stage_worker && h("div.row", null, stageWorker(server))],
    ],
  };
}

/**
 * @param {GatewayStatus} gateway
 * @returns {Shown}
 */
function describeGateway(gateway) {
  return {
    title: `Gateway ${format.visible(gateway.name)}`,
    state: gatewayState(gateway),
    isCurrent: gateway.live && !isSilent(gateway),
    resources: gateway.resources,
    details: [
      ["Address", gateway.address],
      ["Version", gateway.version],
      ["Started", format.time(gateway.started_at)],
      ["Runs derived tables", gateway.runs ? "Yes" : "No"],
      ["Requests", `${format.rate(gateway.requests)}, with ${format.rate(gateway.errors)} errors`],
      ["Running queries", h("a", { href: href("data", null, { tab: "queries" }) }, format.count(gateway.running_queries))],
    ],
  };
}
