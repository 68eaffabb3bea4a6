//! Memory defaults follow the container's limit, and a run or a query fails alone within it.

use crate::support::{Finished, Http, Running, cpu, stele, wait_for};
use serde_json::{Value, json};

const LIMIT: &str = "STELE_MEMORY_LIMIT_BYTES";
const GIB: &str = "1073741824";
const SHOW_GATEWAY: [&str; 5] = ["config", "show", "gateway", "--masters", "a:1"];

fn under(limit: &str, arguments: &[&str]) -> Finished {
    Finished::of(stele().env(LIMIT, limit).args(arguments))
}

fn settings(finished: Finished) -> Value {
    derived::definition::yaml::read("", &finished.ok()).unwrap()
}

#[test]
fn fitted_defaults_are_the_lowest_layer_and_only_config_show_prints_them() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("gateway.yaml");
    std::fs::write(&file, "workers: 5\n").unwrap();
    let mut show = stele();
    show.args(SHOW_GATEWAY).arg("--config").arg(&file).env(LIMIT, GIB).env("STELE_QUERY_WORKERS", "6");
    let gateway = settings(Finished::of(&mut show));
    assert_eq!(json!([gateway["workers"], gateway["query_workers"], gateway["run_memory_bytes"]]), json!([5, 6, 346 << 20]));

    let server = settings(under(GIB, &["config", "show", "tabletserver", "--masters", "a:1", "--data-dir", "d", "--store", "s"]));
    assert_eq!(server["memtable_bytes"], json!(128 << 20));
    assert_eq!(settings(under(GIB, &["config", "show", "up"]))["memtable_bytes"], json!(32 << 20));
    assert_eq!(settings(under("max", &["config", "show", "up"]))["memtable_bytes"], json!(64 << 20));

    assert_eq!(under("17179869184", &SHOW_GATEWAY).ok(), under("max", &SHOW_GATEWAY).ok());
    for arguments in [&["config", "example", "gateway"][..], &["up", "--help"][..]] {
        assert_eq!(under(GIB, arguments).ok(), under("max", arguments).ok());
    }
}

#[test]
fn an_invalid_limit_is_an_error() {
    under("2Gi", &SHOW_GATEWAY).fails_with(&[LIMIT, "'2Gi'"]);
}

#[test]
fn a_limit_below_the_minimum_gives_a_warning() {
    cpu::normal();
    let dir = tempfile::tempdir().unwrap();
    let mut command = stele();
    command.args(["up", "--listen", "127.0.0.1:0", "--dir"]).arg(dir.path().join("data")).env(LIMIT, "268435456");
    let up = Running::start(&mut command, &dir.path().join("up.log"));
    let http = Http::new(&format!("http://{}", up.address));
    wait_for("a first answer to SQL", || http.try_sql("select count(*) as n from system.runs").ok());
    let log = std::fs::read_to_string(dir.path().join("up.log")).unwrap();
    assert!(log.contains("the memory limit is 256 MiB") && log.contains("at least 944 MiB"), "{log}");
}

#[test]
fn settings_beyond_the_limit_give_a_warning() {
    cpu::normal();
    let dir = tempfile::tempdir().unwrap();
    let mut command = stele();
    command.args(["up", "--listen", "127.0.0.1:0", "--cache-bytes", GIB, "--dir"]).arg(dir.path().join("data")).env(LIMIT, GIB);
    let _up = Running::start(&mut command, &dir.path().join("up.log"));
    let log = std::fs::read_to_string(dir.path().join("up.log")).unwrap();
    assert!(log.contains("exceeds the memory limit of 1024 MiB") && log.contains("cache_bytes=1073741824"), "{log}");
}

#[test]
fn in_one_gibibyte_a_greedy_run_and_a_greedy_query_fail_alone() {
    cpu::normal();
    let dir = tempfile::tempdir().unwrap();
    let mut command = stele();
    command.args(["up", "--listen", "127.0.0.1:0", "--dir"]).arg(dir.path().join("data")).env(LIMIT, GIB).env("RUST_BACKTRACE", "0");
    let up = Running::start(&mut command, &dir.path().join("up.log"));
    let http = Http::new(&format!("http://{}", up.address));
    wait_for("a first answer to SQL", || http.try_sql("select count(*) as n from system.runs").ok());
    assert_eq!(http.post("/v1/tables", &json!({"name": "raw.t", "key": [{"k": "int64"}], "columns": {"v": "string"}})).unwrap().0, 201);
    assert_eq!(http.ingest("raw.t", "{\"k\":1,\"v\":\"x\"}\n").unwrap().0, 200);

    let greedy = "select sum(length(repeat(v, 900000000 + k))) as n from raw.t";
    let definition = |name: &str, sql: &str| format!("name: app.{name}\nmemory: 4GiB\nretries: 0\nkey: {{partition: [n]}}\nsql: {sql}\n");
    let files = json!({"derived/a.yaml": definition("greedy", greedy), "derived/b.yaml": definition("modest", "select k as n from raw.t")});
    assert_eq!(http.post("/v1/derived/apply", &json!({ "files": files })).unwrap().0, 200);
    let failure = || http.get("/v1/derived/app.greedy")["status"]["failures"][0]["error"].as_str().map(ToOwned::to_owned);
    let error = wait_for("the greedy run to fail", failure);
    assert!(error.contains("269.0 MiB") && error.contains("`runner: pod`"), "{error}");
    assert!(http.try_sql(greedy).unwrap_err().contains("179.0 MiB"));
    wait_for("the modest table", || http.try_sql("select n from app.modest").ok().filter(|rows| rows.len() == 1));

    let log = std::fs::read_to_string(dir.path().join("up.log")).unwrap();
    assert_eq!(log.matches("the memory limit is 1024 MiB").count(), 1, "{log}");
}
