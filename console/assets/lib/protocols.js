// The client protocols, and their traffic according to a gateway's metrics.

/**
 * @typedef {{ requests: number, refused: number, failed: number, seconds: number }} Traffic
 * @typedef {{ id: string, name: string, routePrefix: string }} Protocol
 */

/** @type {Protocol[]} */
export const PROTOCOLS = [
  { id: "rest", name: "REST", routePrefix: "/v1/" },
  { id: "postgres", name: "PostgreSQL", routePrefix: "postgres/" },
  { id: "flight", name: "Flight SQL", routePrefix: "/arrow.flight." },
  { id: "bigtable", name: "Bigtable API", routePrefix: "/google." },
];

const SAMPLE = /^stele_http_(requests_total|request_duration_seconds_sum)\{(.*)\} (\S+)$/gm;

/** @param {string | undefined} id A gateway of an earlier release sends none. */
export function protocolName(id = "rest") {
  return PROTOCOLS.find((protocol) => protocol.id === id)?.name ?? id;
}

/**
 * Sums the request metrics of each protocol.
 * @param {string} metrics The response of /metrics.
 * @returns {(Protocol & Traffic)[]}
 */
export function trafficOf(metrics) {
  const all = PROTOCOLS.map((protocol) => ({ ...protocol, requests: 0, refused: 0, failed: 0, seconds: 0 }));
  for (const [, metric, labels = "", value] of metrics.matchAll(SAMPLE)) {
    const traffic = all.find(({ routePrefix }) => labels.includes(`route="${routePrefix}`));
    if (!traffic) continue;
    traffic[metric === "requests_total" ? "requests" : "seconds"] += Number(value);
    if (labels.includes('status="4')) traffic.refused += Number(value);
    if (labels.includes('status="5')) traffic.failed += Number(value);
  }
  return all;
}
