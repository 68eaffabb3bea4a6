//! The direct path for key lookups gives the responses of the planner, and the short paths of row reads those of the general ones.

use crate::support::{Cluster, Http, Role, cpu, short_or_long, wait_for};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use reqwest::Method;
use serde_json::{Value, json};

const FORMATS: [&str; 4] = ["application/json", "application/x-ndjson", "text/csv", "text/csv; formulas=escape"];
/// The direct path leaves a statement with a comment to the planner.
const PLANNED: &str = "/* planned */ ";

/// Each column with its type and some values.
fn columns() -> Vec<(&'static str, &'static str, Value)> {
    vec![
        ("label", "string", json!(["", "=1+1", "a,\"b\"\n", "é"])),
        ("Mixed Case", "int64", json!([0, i64::MIN, 42])),
        ("ratio", "float64", json!([-0.0, 1.5e300, "NaN"])),
        ("done", "bool", json!([true, false])),
        ("seen", "timestamp", json!(["1969-12-31T23:59:59.999999Z", "9999-01-01T00:00:00Z"])),
        ("due", "date", json!(["2026-02-28"])),
        ("payload", "bytes", json!(["AP8=", ""])),
        ("document", "json", json!([{"a": [1, null]}, "text"])),
        ("price", "decimal(10,2)", json!(["-0.05", 19.99])),
        ("token", "uuid", json!(["0a0a0a0a-0000-4000-8000-00000000000a"])),
        ("pause", "interval", json!(["P1DT2H"])),
        ("tags", "list<string>", json!([[], ["a", null]])),
        ("place", "struct<city: string, rate: decimal(3,2)>", json!([{"city": "Oslo", "rate": 0.25}])),
    ]
}

/// The values that rows and statements use for a key part of this type.
fn key_values(ty: &str) -> Value {
    match ty.split(' ').next().unwrap() {
        "string" => json!(["", "a", "it's", "é"]),
        "int64" => json!([-2, 0, 7, i64::MAX]),
        "bool" => json!([true, false]),
        "date" => json!(["1969-12-31", "2026-01-01", "2026-01-02"]),
        "uuid" => json!(["0a0a0a0a-0000-4000-8000-00000000000a", "b0b0b0b0-0000-4000-8000-00000000000b"]),
        _ => json!(["2026-01-01", "2026-01-01 12:00:00", "2026-01-01T12:00:00.000001Z", "1969-12-31T23:59:59.5"]),
    }
}

struct Table {
    name: &'static str,
    /// Each visible key part with its type.
    key: &'static [(&'static str, &'static str)],
}

const EVENTS: Table = Table { name: "raw.events", key: &[("id", "string"), ("at", "timestamp desc"), ("n", "int64")] };
const DAYS: Table = Table { name: "raw.days", key: &[("owner", "uuid"), ("day", "date nullable"), ("id", "string desc nullable")] };
const FLAGS: Table = Table { name: "raw.flags", key: &[("flag", "bool"), ("n", "int64 desc nullable")] };
/// A derived table whose rows can tie in all visible key parts.
const COPY: Table = Table { name: "app.copy", key: &[("id", "string"), ("n", "int64")] };

fn pick(rng: &mut StdRng, values: &Value) -> Value {
    values.as_array().unwrap().choose(rng).unwrap().clone()
}

fn create(http: &Http, table: &Table, salt: Option<&str>) {
    let key: Vec<_> = salt.map(Value::from).into_iter().chain(table.key.iter().map(|&(name, ty)| json!({ name: ty }))).collect();
    let declared: Vec<_> = columns().into_iter().map(|(name, ty, _)| json!({"name": name, "type": ty})).collect();
    let (status, answer) = http.post("/v1/tables", &json!({"name": table.name, "key": key, "columns": declared})).unwrap();
    assert_eq!(status, 201, "{answer}");
}

/// Writes random rows. Some replace cells of earlier ones, and some have only a key.
fn fill(http: &Http, rng: &mut StdRng, table: &Table) {
    let mut lines = String::new();
    for _ in 0..20 {
        let mut row = json!({});
        for &(name, ty) in table.key {
            row[name] = if ty.ends_with("nullable") && rng.random_bool(0.2) { Value::Null } else { pick(rng, &key_values(ty)) };
        }
        let density = *[0.0, 0.3, 0.9].choose(rng).unwrap();
        for (name, _, values) in columns().into_iter().chain([("undeclared", "json", json!([1, "x", {"y": []}]))]) {
            if rng.random_bool(density) {
                row[name] = pick(rng, &values);
            }
        }
        lines.push_str(&format!("{row}\n"));
    }
    let (status, answer) = http.ingest(table.name, &lines).unwrap();
    assert_eq!(status, 200, "{answer}");
}

/// A server whose raw tables have rows in SSTables and in memory.
fn start(rng: &mut StdRng) -> (Cluster, Http) {
    let mut cluster = Cluster::up();
    for (table, salt) in [(EVENTS, None), (DAYS, Some("salt(owner, 4)")), (FLAGS, None)] {
        create(&cluster.http(), &table, salt);
        fill(&cluster.http(), rng, &table);
    }
    cluster.end(Role::Gateway);
    cluster.restart(Role::Gateway);
    cluster.wait_ready();
    let http = cluster.http();
    for table in [EVENTS, DAYS, FLAGS] {
        fill(&http, rng, &table);
    }
    (cluster, http)
}

/// A value as a parameter or as a literal.
fn operand(rng: &mut StdRng, ty: &str, value: Value, params: &mut Vec<Value>) -> String {
    if rng.random_bool(0.4) {
        params.push(value);
        return format!("${}", params.len());
    }
    let Some(text) = value.as_str() else { return value.to_string() };
    let declared = ["timestamp", "date"].into_iter().find(|name| ty.starts_with(*name)).filter(|_| rng.random_bool(0.5));
    format!("{} '{}'", declared.unwrap_or_default(), text.replace('\'', "''"))
}

fn conditions(rng: &mut StdRng, table: &Table, fixed: usize, params: &mut Vec<Value>) -> Vec<String> {
    let mut value = |rng: &mut StdRng, ty: &str| {
        let chosen = pick(rng, &key_values(ty));
        operand(rng, ty, chosen, params)
    };
    let mut all: Vec<_> = table.key[..fixed].iter().map(|&(name, ty)| format!("{name} = {}", value(rng, ty))).collect();
    if let Some(&(name, ty)) = table.key.get(fixed) {
        let operators: &[&str] = match rng.random_range(0..9) {
            0 => &[">"],
            1 => &["<="],
            2 => &[">=", "<"],
            3 => &["between"],
            _ => &[],
        };
        for &operator in operators {
            let lower = if operator == "between" { format!("{} and ", value(rng, ty)) } else { String::new() };
            all.push(format!("{name} {operator} {lower}{}", value(rng, ty)));
        }
    }
    all.shuffle(rng);
    all
}

/// A random key lookup and its parameters.
fn statement(rng: &mut StdRng, table: &Table) -> (String, Vec<Value>) {
    let others: Vec<&str> = if table.name == COPY.name { vec!["label"] } else { columns().iter().map(|c| c.0).chain(["attrs"]).collect() };
    let mut names: Vec<_> = table.key.iter().map(|part| part.0).chain(others).map(|name| format!("\"{name}\"")).collect();
    names.shuffle(rng);
    names.truncate(rng.random_range(1..=5));
    let list = if rng.random_bool(0.4) { "*".to_owned() } else { names.join(", ") };
    let (fixed, mut params) = (rng.random_range(1..=table.key.len()), Vec::new());
    let mut sql = format!("select {list} from {} where {}", table.name, conditions(rng, table, fixed, &mut params).join(" and "));
    let (sorted, reverse) = (&table.key[rng.random_range(0..=fixed)..rng.random_range(fixed..=table.key.len())], rng.random_bool(0.5));
    for (i, (name, ty)) in sorted.iter().enumerate() {
        let direction = if ty.contains("desc") == reverse { "asc" } else { "desc" };
        sql.push_str(&format!("{} {name} {direction}", if i == 0 { " order by" } else { "," }));
    }
    if rng.random_bool(0.5) {
        let rows = pick(rng, &json!([1, 2, 5000]));
        sql.push_str(&format!(" limit {}", operand(rng, "int64", rows, &mut params)));
    }
    (sql, params)
}

/// The status and the body of a response, without its elapsed time.
fn respond(http: &Http, format: &str, body: &Value) -> (u16, String) {
    let (status, text) = http.request(Method::POST, "/v1/sql", format, Some(("application/json", body.to_string().into_bytes()))).unwrap();
    (status, text.split("\"elapsed_ms\":").next().unwrap().to_owned())
}

fn direct_answers(http: &Http) -> u64 {
    let (_, metrics) = http.request(Method::GET, "/metrics", "*/*", None).unwrap();
    metrics.lines().find_map(|line| line.strip_prefix("stele_query_lookups_total ")).unwrap().parse().unwrap()
}

#[test]
fn the_direct_path_gives_the_bytes_of_the_planner() {
    cpu::heavy();
    let mut rng = StdRng::seed_from_u64(1);
    let (_cluster, http) = start(&mut rng);
    let copy = "name: app.copy\nkey: {partition: [id], cluster: [n]}\nsql: select id, n, label from raw.events\n";
    let (status, answer) = http.post("/v1/derived/apply", &json!({"files": {"derived/copy.yaml": copy}})).unwrap();
    assert!(status == 200 && answer.get("problems").is_none(), "{answer}");
    wait_for("the derived table", || http.try_sql("select id from app.copy limit 1").ok().filter(|rows| !rows.is_empty()));

    let (cases, mut direct) = (short_or_long(100, 5000), direct_answers(&http));
    let mut compared = [0; 4];
    for case in 0..cases {
        let (sql, params) = statement(&mut rng, &[EVENTS, DAYS, FLAGS, COPY][case % 4]);
        let (format, version) = (*FORMATS.choose(&mut rng).unwrap(), pick(&mut rng, &json!([null, 2])));
        let body = |prefix: &str| json!({"query": format!("{prefix}{sql}"), "params": params, "sql_version": version});
        let found = respond(&http, format, &body(""));
        if direct_answers(&http) > direct {
            assert_eq!(found, respond(&http, format, &body(PLANNED)), "case {case}, {format}: {}", body(""));
            direct += 1;
            compared[case % 4] += 1;
        }
    }
    assert_eq!(direct_answers(&http), direct, "a statement with a comment took the direct path");
    assert!(compared.iter().all(|&count: &usize| count >= cases / 25), "{compared:?} of {cases}");
}

#[test]
fn large_results_and_arrow_are_planned_and_a_changed_table_is_seen() {
    let cluster = Cluster::up();
    let http = cluster.http();
    let spec = |columns: Value| json!({"name": "raw.t", "key": [{"k": "int64"}, {"n": "int64"}], "columns": columns});
    assert_eq!(http.post("/v1/tables", &spec(json!({"v": "string"}))).unwrap().0, 201);
    let rows: String = (0..1001).map(|n| format!("{}\n", json!({"k": 1, "n": n}))).collect();
    assert_eq!(http.ingest("raw.t", &rows).unwrap().0, 200);
    let one = "select * from raw.t where k = 1 and n = 5";

    assert_eq!(http.sql("select n from raw.t where k = 1").len(), 1001);
    assert_eq!(respond(&http, "application/vnd.apache.arrow.stream", &json!({ "query": one })).0, 200);
    assert_eq!(direct_answers(&http), 0);
    assert_eq!(http.sql("select n from raw.t where k = 1 and n > 0").len(), 1000);
    let (status, headers, _) = http.post_within("/v1/sql", ("application/json", &json!({ "query": one }).to_string()), 60).unwrap();
    assert!(status == 200 && headers.contains_key("stele-query-id"));

    let wider = spec(json!({"v": "string", "w": "int64"})).to_string().into_bytes();
    assert_eq!(http.request(Method::PUT, "/v1/tables/raw.t", "*/*", Some(("application/json", wider))).unwrap().0, 200);
    assert_eq!(http.sql(one), [json!({"k": 1, "n": 5, "v": null, "w": null, "attrs": null})]);
    assert_eq!(http.get("/v1/tables/raw.t/row?k=1&n=5"), json!({"k": 1, "n": 5}));
    assert_eq!(direct_answers(&http), 3);
}

#[test]
fn a_page_from_one_call_equals_the_stream_and_keeps_its_version() {
    let mut rng = StdRng::seed_from_u64(2);
    let (_cluster, http) = start(&mut rng);
    let get = |target: &str, format: &str| http.request(Method::GET, &format!("/v1/tables/{target}"), format, None).unwrap();
    // An escaped table name takes a request through the router.
    for rest in ["rows?flag=true&limit=2", "rows?flag=maybe", "row?flag=true&n=7", "row?flag=true&n=8"] {
        assert_eq!(get(&format!("raw.flags/{rest}"), "*/*"), get(&format!("raw%2Eflags/{rest}"), "*/*"), "{rest}");
    }
    let (_, lines) = get("raw.flags/rows?flag=true", "application/x-ndjson");
    let streamed: Vec<Value> = lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect();

    let first = http.get("/v1/tables/raw.flags/rows?flag=true&limit=1");
    assert_eq!(http.ingest("raw.flags", "{\"flag\": true, \"n\": -100}\n").unwrap().0, 200);
    let rest = http.get(&format!("/v1/tables/raw.flags/rows?flag=true&page_token={}", first["next_page_token"].as_str().unwrap()));
    assert_eq!([first["rows"].as_array().unwrap().clone(), rest["rows"].as_array().unwrap().clone()].concat(), streamed);
}

#[test]
fn packed_pages_have_the_bytes_of_the_stream_in_one_process_and_across_processes() {
    for cluster in [Cluster::up(), Cluster::three()] {
        let (mut rng, http) = (StdRng::seed_from_u64(3), cluster.http());
        create(&http, &EVENTS, None);
        for is_flushed in [true, true, false] {
            fill(&http, &mut rng, &EVENTS);
            assert!(!is_flushed || cluster.stele(&["admin", "flush", EVENTS.name]).output().unwrap().status.success());
            for query in ["", "id=a", "id=a&order=asc", "id=none", "id=a&at=2026-01-01"] {
                let get = |format: &str| http.request(Method::GET, &format!("/v1/tables/raw.events/rows?{query}"), format, None).unwrap().1;
                let rows = get("application/x-ndjson").lines().collect::<Vec<_>>().join(",");
                assert_eq!(get("application/json"), format!("{{\"rows\":[{rows}],\"next_page_token\":null}}"), "{query}");
            }
        }
        let (all, first) = (http.get("/v1/tables/raw.events/rows"), http.get("/v1/tables/raw.events/rows?limit=7"));
        let rest = http.get(&format!("/v1/tables/raw.events/rows?page_token={}", first["next_page_token"].as_str().unwrap()));
        let rows = |page: &Value| page["rows"].as_array().unwrap().clone();
        assert_eq!([rows(&first), rows(&rest)].concat(), rows(&all));
    }
}
