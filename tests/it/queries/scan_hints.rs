//! The hints that a query gives to its scans, on the tablets of a running server.

use crate::support::{Cluster, Http, is_long};
use serde_json::json;

/// `score` has each value below `rows` once. The key ends in an event time, so the table has time slices.
fn load(cluster: &Cluster, rows: u64) -> Http {
    let http = cluster.http();
    let (key, columns) = (json!([{"k": "int64"}, {"at": "timestamp"}]), json!({"score": "int64", "price": "float64", "name": "string"}));
    assert_eq!(http.post("/v1/tables", &json!({"name": "raw.t", "key": key, "time_column": "at", "columns": columns})).unwrap().0, 201);
    let row = |k: u64| {
        let at = format!("2026-01-0{}T00:00:00Z", 1 + k % 3);
        json!({"k": k, "at": at, "score": k * 7 % rows, "price": 0.1, "name": format!("n{}", k % 10), "a": 1, "b": 2})
    };
    for from in (0..rows).step_by(20_000) {
        let lines: String = (from..rows.min(from + 20_000)).map(|k| format!("{}\n", row(k))).collect();
        assert_eq!(http.ingest("raw.t", &lines).unwrap().0, 200);
    }
    http
}

/// The lines of the scans in a physical plan.
fn scans(http: &Http, sql: &str) -> String {
    let plan = http.sql(&format!("explain {sql}")).last().unwrap()["plan"].as_str().unwrap().to_owned();
    plan.lines().filter(|line| line.contains("TabletScanExec")).collect()
}

#[test]
fn a_scan_gets_a_hint_only_where_it_changes_no_result() {
    let cluster = Cluster::up();
    let http = load(&cluster, 3000);
    for (sql, hint, is_given) in [
        ("select score from raw.t order by score desc limit 3 offset 2", "top 5 by score desc", true),
        ("select name from raw.t where name like '%3' order by score, k, at limit 3", "top 3 by score", true),
        ("select name from raw.t order by score limit 3", "top ", false),
        ("select score from raw.t where score % 2 = 0 order by score limit 3", "top ", false),
        ("select score from raw.t order by -score limit 3", "top ", false),
        ("select k from raw.t where name like '%3'", "name ~", true),
        ("select attrs->>'a' from raw.t", "attributes=[a]", true),
        ("select attrs->>'a', attrs is null from raw.t", "attributes=", false),
        ("select attrs from raw.t where (attrs->>'a') = '1'", "attributes=", false),
        ("select sum(price) from raw.t", "in any order", false),
    ] {
        let scans = scans(&http, sql);
        assert_eq!(scans.contains(hint), is_given, "{sql}: {scans}");
    }
    assert_eq!(http.number("select score from raw.t order by score desc limit 1 offset 2"), 2997);
}

#[test]
fn ties_and_float_sums_of_a_large_table_do_not_depend_on_the_order_of_its_scan() {
    if !is_long() {
        return;
    }
    let cluster = Cluster::up();
    let http = load(&cluster, 120_000);
    for (sql, is_unordered) in [
        ("select name, avg(price) from raw.t group by name", true),
        ("select name from raw.t order by score limit 3", true),
        ("select k from raw.t order by k desc limit 3", true),
        ("select k from raw.t order by k limit 3", false),
        ("select sum(price) from raw.t where k < 10", false),
        ("select sum(price), array_agg(name) from raw.t", false),
    ] {
        assert_eq!(scans(&http, sql).contains("in any order"), is_unordered, "{sql}");
    }
    assert_eq!(http.sql("select sum(price) as total from raw.t")[0]["total"].as_f64(), Some(12_000.0));
    // A tenth of the rows tie, and the first ones in key order win.
    for from in ["raw.t", "(select name, score + 0 as score from raw.t) as renamed"] {
        let page = http.sql(&format!("select score from {from} order by name desc limit 2 offset 1"));
        assert_eq!(page, [json!({"score": 19 * 7}), json!({"score": 29 * 7})], "{from}");
    }
}
