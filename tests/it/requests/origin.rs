//! Checks of the `Origin` and `Host` headers.

use super::raw::{call, cluster};

#[test]
fn other_origins_cannot_write_and_other_hosts_cannot_read() {
    let cluster = cluster();
    let write = |headers: &[&str]| call(&cluster, "POST /v1/tables/raw.t/ingest", headers, r#"{"k": 1}"#);
    write(&["host: localhost:1", "origin: http://other.example", "content-type: text/plain"]).is_problem(403, "other.example");
    write(&["sec-fetch-site: cross-site"]).is_problem(403, "cross-origin");
    write(&["host: rebound.example", "origin: http://rebound.example"]).is_problem(403, "allowed_hosts");
    for target in ["GET /v1/tables", "GET /openapi.json", "POST /google.bigtable.v2.Bigtable/MutateRow"] {
        call(&cluster, target, &["host: rebound.example"], "").is_problem(403, "rebound.example");
    }
    assert_eq!(call(&cluster, "GET /v1/tables/raw.t/row?k=1", &[], "").status, 404);

    assert_eq!(write(&["host: [::1]:1"]).status, 200);
    assert_eq!(write(&["host: localhost:1", "origin: http://localhost:1", "sec-fetch-site: same-origin"]).status, 200);
    assert_eq!(call(&cluster, "GET /healthz", &["host: balancer.example"], "").status, 200);
    assert_eq!(call(&cluster, "GET /docs/", &["host: localhost", "sec-fetch-site: cross-site"], "").status, 200);
}
