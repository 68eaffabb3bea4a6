// The processes of the cluster: masters, tablet servers and gateways.

import { h } from "../lib/dom.js";
import * as format from "../lib/format.js";
import { href } from "../lib/route.js";
import { actionButton } from "../ui/action.js";
import { grid } from "../ui/grid.js";
import { badge, card, empty, loaded, meter, pageHeader } from "../ui/parts.js";
import { abandonWalButton, removeMaster, toggleDrain } from "./actions/servers.js";

/** @typedef {import("../lib/page.js").Page} Page */

/** Processes report at least once a second. The figures of one that is silent for longer than this count as stale. */
const SILENT_MS = 3000;

/** @type {import("../lib/page.js").Mount} */
export default function servers(page) {
  /** @type {import("../lib/page.js").Resource<{ masters: MasterStatus[] }>} */
  const masters = page.poll(() => "/v1/admin/masters");
  /** @type {import("../lib/page.js").Resource<{ servers: ServerStatus[] }>} */
  const tabletServers = page.poll(() => "/v1/admin/servers?dead=true");
  /** @type {import("../lib/page.js").Resource<{ gateways: GatewayStatus[] }>} */
  const gateways = page.poll(() => "/v1/admin/gateways");
  return () => [
    pageHeader("Servers"),
    card(
      "Masters",
      {},
      loaded(masters, (data) => masterGrid(page, data.masters)),
    ),
    card(
      "Tablet servers",
      {},
      loaded(tabletServers, (data) => serverGrid(page, data.servers)),
    ),
    card(
      "Gateways",
      {},
      loaded(gateways, (data) => gatewayGrid(data.gateways)),
    ),
  ];
}

/** @param {{ silent_ms: number | null }} process */
export function isSilent(process) {
  return process.silent_ms === null || process.silent_ms > SILENT_MS;
}

/** @param {{ silent_ms: number | null }} process */
function lastSeen({ silent_ms: ms }) {
  return h("small.nowrap", null, ms === null ? "not heard from" : `last seen ${format.duration(ms)} ago`);
}

/**
 * A link to the page of one process.
 * @param {string} name
 * @param {string} label
 */
function processLink(name, label) {
  return h("a", { href: href("servers", name) }, h("b", null, label));
}

/** @param {MasterStatus} master */
export function masterRole(master) {
  if (master.leads) return badge("leader", "ok");
  return isSilent(master) ? [badge("silent", "critical"), lastSeen(master)] : badge(master.votes ? "follower" : "learner");
}

/** @param {GatewayStatus} gateway */
export function gatewayState(gateway) {
  if (gateway.live && !isSilent(gateway)) return badge("live", "ok");
  return [badge("silent", gateway.live ? "warning" : "critical"), lastSeen(gateway)];
}

/**
 * @param {Page} page
 * @param {MasterStatus[]} masters
 */
function masterGrid(page, masters) {
  return grid(
    masters,
    [
      { title: "Master", cell: (m) => [processLink(`master-${m.node}`, m.address), h("small", null, `node ${m.node}`)] },
      { title: "Role", cell: masterRole },
      { title: "Term", kind: "number", cell: (m) => format.count(m.term) },
      { title: "Log index", kind: "number", cell: (m) => format.count(m.matched) },
      { title: "Lag", kind: "number", cell: (m) => format.plural(m.lag, "entry", "entries") },
      {
        title: "Actions",
        kind: "actions",
        cell: (m) => masters.length > 1 && actionButton(page, "Remove", removeMaster(m), { class: "small" }),
      },
    ],
    { key: (m) => m.node, rowClass: (m) => !m.leads && isSilent(m) && "stale" },
  );
}

/**
 * @param {Page} page
 * @param {ServerStatus[]} servers
 */
function serverGrid(page, servers) {
  if (servers.length === 0)
    return empty("No tablet server is running", "No table can be read or written until one starts.", "stele tabletserver --help");
  const busiest = Math.max(...servers.map((s) => s.reads + s.writes));
  const load = (/** @type {ServerStatus} */ s) =>
    meter(`${format.compact(s.reads)} / ${format.compact(s.writes)}`, (s.reads + s.writes) / busiest);
  return grid(
    servers,
    [
      {
        title: "Server",
        cell: (s) => [processLink(String(s.id), s.address), h("small", null, `server ${s.id}`, s.stats && ` · ${s.stats.version}`)],
      },
      { title: "State", cell: serverState },
      { title: "Tablets", kind: "number", cell: (s) => [format.count(s.tablets), h("small", null, format.bytes(s.bytes))] },
      { title: "Reads / writes per s", kind: "number", cell: load },
      { title: "Memtables", kind: "number", cell: (s) => usage(s.stats?.memtable_bytes, s.stats?.memtable_limit_bytes) },
      { title: "Cache", kind: "number", cell: (s) => [format.bytes(s.stats?.cache_bytes), hitRatio(s.stats?.cache_hit_ratio ?? null)] },
      {
        title: "WAL",
        kind: "number",
        cell: (s) => [format.bytes(s.stats?.wal_bytes), s.stats && h("small", null, `${format.bytes(s.stats.wal_write_rate)}/s`)],
      },
      { title: "Stage worker", kind: "number", cell: stageWorker },
      {
        title: "Actions",
        kind: "actions",
        cell: (s) =>
          s.live
            ? actionButton(page, s.draining ? "Undrain" : "Drain", toggleDrain(s, servers), { class: "small" })
            : s.waiting_tablets > 0 && abandonWalButton(page, s.id, { class: "small" }),
      },
    ],
    { key: (s) => `${s.id} ${s.incarnation}`, rowClass: (s) => (!s.live || isSilent(s)) && "stale" },
  );
}

/** @param {ServerStatus} server */
export function serverState(server) {
  const waiting =
    server.waiting_tablets > 0 && h("small", null, `${format.plural(server.waiting_tablets, "tablet waits", "tablets wait")} for it`);
  if (!server.live) return [badge("dead", "critical"), lastSeen(server), waiting];
  if (isSilent(server)) return [badge("silent", "warning"), lastSeen(server)];
  if (server.draining) return badge(server.tablets > 0 ? "draining" : "drained", "info");
  return server.stats?.write_stall_rate ? badge("write stall", "warning") : badge("live", "ok");
}

/** @param {ServerStatus} server */
export function stageWorker({ stage_worker: worker }) {
  if (!worker) return format.NONE;
  const restarts = worker.restarts > 0 && h("small", { title: worker.last_failure ?? "" }, format.plural(worker.restarts, "restart"));
  if (worker.address !== null) return [usage(worker.memory_bytes, worker.memory_limit_bytes), restarts];
  return [worker.restarts > 0 ? badge("down", "warning") : badge("starting", "info"), restarts];
}

/**
 * @param {number | undefined} used
 * @param {number | undefined} limit
 */
function usage(used, limit) {
  if (used === undefined || !limit) return format.NONE;
  return h("div", { title: `of ${format.bytes(limit)}` }, meter(format.bytes(used), used / limit, used > 0.9 * limit ? "warning" : "info"));
}

/** @param {number | null} ratio */
function hitRatio(ratio) {
  return ratio !== null && h("small", null, `${format.percent(ratio)} hits`);
}

/** @param {GatewayStatus[]} gateways */
function gatewayGrid(gateways) {
  if (gateways.length === 0) return empty("No gateway is running", "Clients and derived tables need one.", "stele gateway --help");
  const latency = (/** @type {Percentiles | null} */ ms) => [
    format.duration(ms?.p99),
    ms && h("small", null, `median ${format.duration(ms.p50)}`),
  ];
  const about = (/** @type {GatewayStatus} */ g) => [g.name !== g.address && g.address, g.version, g.runs && "runs derived tables"];
  return grid(
    gateways,
    [
      {
        title: "Gateway",
        kind: "text",
        cell: (g) => [processLink(`gateway-${g.id}`, g.name), h("small", null, about(g).filter(Boolean).join(" · "))],
      },
      { title: "State", cell: gatewayState },
      { title: "Requests", kind: "number", cell: (g) => format.rate(g.requests) },
      { title: "Errors", kind: "number", cell: (g) => format.rate(g.errors) },
      { title: "Read p99", kind: "number", cell: (g) => latency(g.read_latency_ms) },
      { title: "Write p99", kind: "number", cell: (g) => latency(g.write_latency_ms) },
      { title: "Queries", kind: "number", cell: (g) => format.count(g.running_queries) },
    ],
    { key: (g) => g.id, rowClass: (g) => isSilent(g) && "stale" },
  );
}
