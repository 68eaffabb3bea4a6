// How clients connect to this gateway, and its traffic by protocol.

import { SERVER_URL } from "../../lib/api.js";
import * as format from "../../lib/format.js";
import { trafficOf } from "../../lib/protocols.js";
import { isAdmin, session } from "../../lib/session.js";
import { grid } from "../../ui/grid.js";
import { card, commandLine, facts, loaded } from "../../ui/parts.js";

/** @typedef {ReturnType<typeof trafficOf>[number] & { rate: number | null }} Row */

/** Samples that are further apart, as after a visit to another tab, give no current rate. */
const MAX_SAMPLE_GAP_SECONDS = 15;

/**
 * @param {import("../../lib/page.js").Page} page
 * @param {() => boolean} isShown
 * @returns {() => import("../../lib/dom.js").Child}
 */
export function clientsTab(page, isShown) {
  /** @type {import("../../lib/page.js").Resource<Row[]>} */
  const traffic = page.poll(() => (isShown() && isAdmin() ? "/metrics" : null), 2000, withRates());
  const note = "On this gateway, since it started. REST includes the console.";
  return () => [connectCard(page.process), isAdmin() && card("Traffic by protocol", { note }, loaded(traffic, trafficGrid))];
}

/** A parser of /metrics that compares each response with the previous one. */
function withRates() {
  let previous = { at: -Infinity, rows: trafficOf("") };
  return (/** @type {string} */ metrics) => {
    const [before, rows] = [previous, trafficOf(metrics)];
    previous = { at: performance.now() / 1000, rows };
    const seconds = previous.at - before.at;
    return rows.map((row, index) => {
      const added = row.requests - (before.rows[index]?.requests ?? 0);
      return { ...row, rate: added >= 0 && seconds < MAX_SAMPLE_GAP_SECONDS ? added / seconds : null };
    });
  };
}

/** @param {Row[]} rows */
function trafficGrid(rows) {
  return grid(
    rows,
    [
      { title: "Protocol", cell: (row) => row.name },
      { title: "Requests/s", kind: "number", cell: (row) => row.rate?.toFixed(1) ?? format.NONE },
      { title: "Requests", kind: "number", cell: (row) => format.count(row.requests) },
      { title: "Client errors", kind: "number", cell: (row) => format.count(row.refused) },
      { title: "Server errors", kind: "number", cell: (row) => format.count(row.failed) },
      {
        title: "Mean latency",
        kind: "number",
        cell: (row) => (row.requests ? format.duration((1000 * row.seconds) / row.requests) : format.NONE),
      },
    ],
    { key: (row) => row.id },
  );
}

/** @param {ProcessInfo} process */
function connectCard({ pg_port }) {
  const isTls = location.protocol === "https:";
  const grpc = `${location.hostname}:${location.port || (isTls ? 443 : 80)}`;
  const database = `${location.hostname}:${pg_port}/stele${isTls ? "?sslmode=verify-full" : ""}`;
  return card(
    "Connect",
    { note: "Hosts and ports may differ behind a proxy or a port mapping", padded: true },
    facts([
      ["SQL shell", commandLine(`stele sql --url ${SERVER_URL}`)],
      ["PostgreSQL", pg_port ? commandLine(`psql "postgresql://stele@${database}"`) : "Off. Start the gateway with --pg-listen."],
      ["JDBC", pg_port ? commandLine(`jdbc:postgresql://${database}`) : null],
      ["Flight SQL", commandLine(`${isTls ? "grpc+tls" : "grpc"}://${grpc}`)],
      ["Bigtable API", commandLine(isTls || session.token ? grpc : `export BIGTABLE_EMULATOR_HOST=${grpc}`)],
      ["Credentials", session.token && "PostgreSQL clients send an API token as the password. All others send it as a bearer token."],
    ]),
  );
}
