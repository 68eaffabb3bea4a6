import assert from "node:assert/strict";
import { test } from "node:test";
import { trafficOf } from "../assets/lib/protocols.js";

test("requests are summed by protocol, without probes", () => {
  const traffic = trafficOf(`
stele_http_requests_total{method="GET",route="/v1/tables/{table}",status="404"} 2
stele_http_requests_total{method="GET",route="/readyz",status="503"} 9
stele_http_requests_total{method="POST",route="postgres/query",status="200"} 5
stele_http_requests_total{method="POST",route="postgres/write",status="503"} 1
stele_http_request_duration_seconds_sum{method="POST",route="postgres/query"} 1.5e-1
stele_http_request_duration_seconds_count{method="POST",route="postgres/query"} 5`);
  assert.deepEqual(
    traffic.map((t) => [t.id, t.requests, t.refused, t.failed, t.seconds].join()),
    ["rest,2,2,0,0", "postgres,6,0,1,0.15", "flight,0,0,0,0", "bigtable,0,0,0,0"],
  );
});
