//! Large statements work up to their limits, and are rejected with a clear error beyond them.
//!
//! The sizes in the test names are those of the long form.

use super::{assert_refused, load, project};
use crate::support::{Cluster, cpu, short_or_long, wait_for};
use serde_json::{Map, Value, json};

fn joined(count: usize, separator: &str, term: impl Fn(usize) -> String) -> String {
    (0..count).map(term).collect::<Vec<_>>().join(separator)
}

/// The rows of a query, without the usual timeout: a debug build plans these for seconds, at a lower priority than other tests.
fn rows(cluster: &Cluster, sql: &str) -> Vec<Value> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let request = reqwest::Client::new().post(format!("{}/v1/sql", cluster.url())).json(&json!({ "sql": sql }));
    let request = request.header("accept", "application/x-ndjson").header("stele-timeout", "600");
    let text = runtime.block_on(async { request.send().await?.text().await }).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn count(cluster: &Cluster, condition: &str) -> Value {
    let rows = rows(cluster, &format!("select count(*) as n from raw.t where {condition}"));
    rows[0].get("n").unwrap_or(&rows[0]).clone()
}

#[test]
fn five_thousand_or_terms_work_in_queries_and_in_definitions() {
    cpu::heavy();
    let cluster = Cluster::up();
    let http = load(&cluster);
    let terms = short_or_long(1000, 5000);
    let even = joined(terms, " or ", |n| format!("k = {}", 2 * n));
    assert_eq!(count(&cluster, &even), 500);
    let pairs = joined(terms, " or ", |n| format!("(k = {n} and v = 'x{}')", n / 2 * 2));
    assert_eq!(count(&cluster, &pairs), 500);
    assert_eq!(http.post("/v1/derived/apply", &project(&format!("select k as n from raw.t where {even}"))).unwrap().0, 200);
    wait_for("the derived table", || (http.number("select count(*) from app.x") == 500).then_some(()));
}

#[test]
fn an_in_list_of_a_hundred_thousand_keys_works() {
    cpu::heavy();
    let cluster = Cluster::up();
    let keys = joined(short_or_long(10_000, 100_000), ",", |n| (10 + 3 * n).to_string());
    load(&cluster);
    assert_eq!(count(&cluster, &format!("k in ({keys})")), 330);
}

#[test]
fn ten_thousand_columns_are_read_whole() {
    cpu::heavy();
    let cluster = Cluster::up();
    let http = cluster.http();
    let width: usize = short_or_long(1_000, 10_000);
    let columns: Map<_, _> = (0..width).map(|n| (format!("c{n}"), json!("int64"))).collect();
    let spec = json!({"name": "raw.w", "key": [{"k": "int64"}], "columns": columns, "undeclared": "none"});
    assert_eq!(http.post("/v1/tables", &spec).unwrap().0, 201);
    let row = |k: usize| Value::Object((0..width).map(|n| (format!("c{n}"), json!(k + n))).chain([("k".into(), json!(k))]).collect());
    assert_eq!(http.ingest("raw.w", &format!("{}\n{}\n", row(1), row(2))).unwrap().0, 200);
    assert_eq!(rows(&cluster, "select * from raw.w order by c5 desc"), [row(2), row(1)]);
    assert_eq!(rows(&cluster, &format!("select k, {} from raw.w where k = 1", joined(width, ", ", |n| format!("c{n}")))), [row(1)]);
}

#[test]
fn statements_beyond_a_limit_name_it() {
    let cluster = Cluster::up();
    let http = load(&cluster);
    for (sql, words) in [
        (format!("select 1 from raw.t where {}", joined(60_000, " or ", |n| format!("k = {n}"))), "200000 tokens"),
        (format!("select 1{}", "::bigint".repeat(10_000)), "operators other than AND and OR"),
        (format!("select 1{}", "+1".repeat(99_000)), "operators other than AND and OR"),
        (joined(20_000, " union all ", |_| "select 1 as n".into()), "combined by UNION"),
        (format!("select 1 from {}", joined(3000, ", ", |n| format!("raw.t t{n}"))), "table references"),
        (format!("select {}1{}", "(".repeat(5000), ")".repeat(5000)), "nested too deeply"),
        (format!("select null::int{}", "[]".repeat(20_000)), "nested too deeply"),
        (format!("select null::{}int{}", "array<".repeat(5000), ">".repeat(5000)), "nested too deeply"),
        (format!("select '{}'", "x".repeat(17 << 20)), "16 MiB"),
    ] {
        assert_refused(&http, "/v1/sql", &json!({ "sql": sql }), 400, words);
    }
    let loops = format!("select 1 as n {}{}", "{% for i in range(99999) %}".repeat(3), "{% endfor %}".repeat(3));
    assert_refused(&http, "/v1/derived/validate", &project(&loops), 400, "instructions");
    let aliases = joined(12, "\n", |n| format!("l{}: &l{} [{}]", n + 1, n + 1, vec![format!("*l{n}"); 10].join(", ")));
    let files = json!({"files": {"derived/x.yaml": format!("l0: &l0 x\n{aliases}\n")}});
    assert_refused(&http, "/v1/derived/validate", &files, 400, "aliases expand");
}

#[test]
fn a_float_parameter_is_exact() {
    let cluster = Cluster::up();
    let body = r#"{"sql": "select $1 = cast('985.6906946328695' as double) as same", "params": [985.6906946328695]}"#;
    let (_, _, answer) = cluster.http().post_within("/v1/sql", ("application/json", body), 60).unwrap();
    assert!(answer.contains("[[true]]"), "{answer}");
}
