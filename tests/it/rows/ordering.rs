//! An acknowledged write is visible to the next read, whatever timestamps earlier cells have.

use super::server::Server;
use bigtable_frontend::v2::mutation::{Mutation as Change, SetCell};
use bigtable_frontend::v2::{self, MutateRowRequest, bigtable_client::BigtableClient};
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::time::{Micros, SystemClock};
use serde_json::{Value, json};
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

fn now() -> Micros {
    SystemClock::shared().now()
}

/// A table of counters, by page and time.
struct Counters {
    name: String,
    table: Table,
}

impl Counters {
    fn create(server: &Server, name: &str, time_column: Option<&str>, gc: &Value) -> Self {
        let spec = json!({
            "name": name, "key": [{ "page": "string" }, { "at": "timestamp" }], "time_column": time_column,
            "columns": { "n": "int64", "log": "string" }, "families": { "data": { "gc": gc } },
        });
        server.create(&spec);
        Self { name: name.to_owned(), table: Table::create(TableId(1), TableKind::Raw, serde_json::from_value(spec).unwrap()).unwrap() }
    }

    fn key(page: &str, at: Micros) -> Value {
        json!({ "page": page, "at": at.to_rfc3339() })
    }

    fn path(&self, route: &str) -> String {
        format!("/v1/tables/{}/{route}", self.name)
    }

    /// Writes `n` through one of the typed routes.
    fn write(&self, server: &Server, route: &str, key: &Value, n: i64) {
        let row = json!({ "page": key["page"], "at": key["at"], "n": n });
        match route {
            "rows" => server.set(&self.name, &[row]),
            "ingest" => assert_eq!(server.http.ingest(&self.name, &row.to_string()).unwrap().0, 200),
            _ => {
                let set = json!({ "set": { "n": n } });
                server.post(&self.path(route), &json!({ "key": key, "exists": true, "then": set, "else": set }));
            }
        }
    }

    fn increment(&self, server: &Server, key: &Value) -> Value {
        server.post(&self.path("row/modify"), &json!({ "key": key, "increment": { "n": 1 } }))["row"]["n"].clone()
    }

    fn read(&self, server: &Server, key: &Value) -> Value {
        server.batch_get(&json!({ "table": self.name, "keys": [key] }))[0]["n"].clone()
    }

    /// Writes `n` over the Bigtable API with an explicit timestamp.
    fn set_cell(&self, server: &Server, (page, at): (&str, Micros), timestamp: Micros, n: i64) {
        let parts = [Some(common::value::Value::String(page.into())), Some(common::value::Value::Timestamp(at))];
        let (timestamp_micros, value) = (timestamp.0 / 1000 * 1000, n.to_be_bytes().to_vec().into());
        let cell = SetCell { family_name: "data".into(), column_qualifier: "n".into(), timestamp_micros, value };
        let request = MutateRowRequest {
            table_name: format!("projects/p/instances/i/tables/{}", self.name),
            row_key: self.table.key_schema().encode(&parts).unwrap(),
            mutations: vec![v2::Mutation { mutation: Some(Change::SetCell(cell)) }],
            ..MutateRowRequest::default()
        };
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let channel = tonic::transport::Endpoint::new(server.cluster.url()).unwrap().connect_lazy();
            BigtableClient::new(channel).mutate_row(request).await.unwrap()
        });
    }
}

const ROUTES: [&str; 3] = ["rows", "ingest", "row/check"];

#[test]
fn writes_and_increments_apply_in_their_order() {
    let server = Server::start();
    let rules = [json!({ "max_versions": 1 }), json!("keep_all"), json!({ "max_age_seconds": 86_400 })];
    for (i, gc) in rules.iter().enumerate() {
        let counters = Counters::create(&server, &format!("raw.c{i}"), Some("at"), gc);
        // The first time has expired under the max-age rule.
        for at in [now().before(100 * HOUR), now().before(HOUR), now().after(HOUR)] {
            let key = Counters::key("home", at);
            assert_eq!(counters.increment(&server, &key), 1);
            for (n, route) in (10..).step_by(10).zip(ROUTES) {
                counters.write(&server, route, &key, n);
                assert_eq!(counters.read(&server, &key), n, "{gc} {at} {route}");
                assert_eq!(counters.increment(&server, &key), n + 1);
                assert_eq!(counters.read(&server, &key), n + 1);
            }
        }
    }
}

#[test]
fn typed_writes_supersede_explicit_timestamps_in_memtables_and_sstables() {
    let mut server = Server::start();
    let tables =
        [("raw.timed", Some("at")), ("raw.plain", None)].map(|(name, time)| Counters::create(&server, name, time, &json!("keep_all")));
    // All times lie in one hour, and so in one SSTable. Its latest event is later than the explicit timestamps.
    let at = Micros(now().after(2 * HOUR).0 / 3_600_000_000 * 3_600_000_000);
    let (explicit, latest) = (at.after(HOUR / 4), at.after(HOUR / 2));
    for counters in &tables {
        counters.write(&server, "rows", &Counters::key("latest", latest), 0);
        for route in ROUTES {
            counters.set_cell(&server, (route, at), explicit, 7);
        }
        let key = Counters::key("memtable", at);
        counters.set_cell(&server, ("memtable", at), explicit, 7);
        // Enough writes to turn the row into a map of cells.
        for n in 0..40 {
            counters.write(&server, ROUTES[n as usize % 3], &key, n);
            assert_eq!(counters.read(&server, &key), n);
        }
    }
    server.flush();
    for (counters, route) in tables.iter().flat_map(|counters| ROUTES.map(|route| (counters, route))) {
        let key = Counters::key(route, at);
        counters.write(&server, route, &key, 1);
        assert_eq!(counters.increment(&server, &key), 2, "{} {route}", counters.name);
        counters.set_cell(&server, (route, at), explicit.before(HOUR / 8), 6);
        let cells = server.rows(&counters.name, &format!("page={route}&cells=true")).remove(0);
        let values: Vec<_> = cells["cells"].as_array().unwrap().iter().map(|cell| cell["value"].as_i64().unwrap()).collect();
        assert_eq!(values, [2, 7, 6], "explicit timestamps keep their versions and their order");
    }
}

#[test]
fn a_client_clock_that_is_slightly_ahead_shadows_nothing() {
    let server = Server::start();
    let counters = Counters::create(&server, "raw.c", None, &json!({ "max_versions": 1 }));
    let (at, key) = (Micros(0), Counters::key("home", Micros(0)));
    counters.set_cell(&server, ("home", at), now().after(Duration::from_secs(8)), 7);
    counters.write(&server, "rows", &key, 1);
    assert_eq!(server.http.number("select n from raw.c"), 1);

    // A delete in the same change leaves nothing to supersede.
    counters.set_cell(&server, ("home", at), now().after(100 * HOUR), 7);
    server.post(&counters.path("rows"), &json!({ "rows": [{ "key": key, "delete": "row", "set": { "n": 2 } }] }));
    let stamp = server.rows("raw.c", "cells=true")[0]["cells"][0]["timestamp"].clone();
    assert!(Micros::parse(stamp.as_str().unwrap()).unwrap() < now().after(HOUR), "{stamp}");
}
