//! Queries and runs spill to `spill_dir`, up to `spill_bytes`.

use super::{assert_refused, load};
use crate::support::{Cluster, Finished, Running, cpu, stele, wait_for};
use serde_json::json;

/// 256 MiB: a sort of 600,000 rows spills, and there is room to merge its files.
const QUERY_MEMORY: &str = "268435456";

/// Sorts `thousands` of rows of about 240 bytes, and returns their number.
fn sort(thousands: u32) -> String {
    let rows = format!("select repeat(a.v, 60) || b.v as s from raw.t a, raw.t b where b.k < {thousands}");
    format!("select max(r) as n from (select row_number() over (order by s) as r from ({rows}))")
}

#[test]
fn a_query_spills_to_its_folder_and_leaves_no_files() {
    cpu::heavy();
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("spill");
    std::fs::create_dir(&dir).unwrap();
    let cluster = Cluster::up_with(&["--query-memory-bytes", QUERY_MEMORY, "--spill-dir", dir.to_str().unwrap()]);
    let http = load(&cluster);
    assert_eq!(http.number(&sort(600)), 600_000);
    // This fails unless the folder is empty.
    std::fs::remove_dir(&dir).unwrap();
    assert_refused(&http, "/v1/sql", &json!({ "sql": sort(1000) }), 429, dir.to_str().unwrap());
}

#[test]
fn an_aggregate_whose_groups_exceed_the_memory_limit_spills() {
    cpu::heavy();
    let cluster = Cluster::up_with(&["--query-memory-bytes", QUERY_MEMORY]);
    let groups = "select repeat(a.v, 60) || b.v as s, count(*) from raw.t a, raw.t b where b.k < 600 group by 1";
    assert_eq!(load(&cluster).number(&format!("select count(*) from ({groups}) g")), 600_000);
}

#[test]
fn queries_and_runs_that_spill_too_much_name_the_setting() {
    cpu::heavy();
    let cluster = Cluster::up_with(&["--query-memory-bytes", QUERY_MEMORY, "--spill-bytes", "1000"]);
    let http = load(&cluster);
    assert_refused(&http, "/v1/sql", &json!({ "sql": sort(1000) }), 429, "spill_bytes");
    let definition = format!("name: app.x\nmemory: 256MiB\nretries: 0\nkey: {{partition: [n]}}\nsql: {}\n", sort(1000));
    assert_eq!(http.post("/v1/derived/apply", &json!({"files": {"derived/x.yaml": definition}})).unwrap().0, 200);
    let failure = || http.get("/v1/derived/app.x")["status"]["failures"][0]["error"].as_str().map(ToOwned::to_owned);
    let error = wait_for("the run to fail", failure);
    assert!(error.contains("spill_bytes"), "{error}");
}

#[test]
fn an_unusable_spill_folder_stops_the_start_unless_it_is_the_default() {
    cpu::normal();
    let dir = tempfile::tempdir().unwrap();
    let (missing, log) = (dir.path().join("missing"), dir.path().join("up.log"));
    let up = || {
        let mut command = stele();
        command.args(["up", "--listen", "127.0.0.1:0", "--dir"]).arg(dir.path().join("data"));
        command
    };
    Finished::of(up().env("STELE_SPILL_DIR", &missing)).fails_with(&["spill_dir", missing.to_str().unwrap()]);
    let _up = Running::start(up().env("TMPDIR", &missing), &log);
    assert!(std::fs::read_to_string(&log).unwrap().contains("set spill_dir"));
}
