//! Bulk loads, which become SSTables without passing through the WAL and the memtable.

use super::Loader;
use crate::support::Role;
use reqwest::Method;

/// With three values each, these rows fill an SSTable.
const ROWS: u64 = 24_000;

/// Rows in no order. Every tenth has no `n`.
fn lines() -> String {
    let line = |at: u64| {
        let id = at * 7_919 % ROWS;
        format!("{id},name {id},{}\n", if id.is_multiple_of(10) { String::new() } else { id.to_string() })
    };
    (0..ROWS).map(line).collect()
}

fn attached_rows(loader: &Loader) -> u64 {
    let (_, metrics) = loader.cluster.http().request(Method::GET, "/metrics", "*/*", None).unwrap();
    metrics.lines().find_map(|line| line.strip_prefix("stele_ingest_attached_rows_total ")).unwrap().parse().unwrap()
}

#[test]
fn a_large_load_skips_the_wal_merges_with_stored_rows_and_survives_a_kill() {
    let mut loader = Loader::new();
    loader.write("old.csv", "id,name,n\n0,old,-1\n1,old,-1\n");
    loader.run("ingest raw.t old.csv").ok();
    loader.write("a.csv", format!("id,name,n\n{}x,bad,1\n2,,7\n", lines()));
    // One batch, so that a slow machine cannot cut the load at a pause.
    let done = loader.run("ingest raw.t a.csv --batch 30000");
    done.fails_with(&["a.csv:24002: ", "1 row had the key of an earlier row (1 with other values), first at a.csv:24003"]);
    assert_eq!(attached_rows(&loader), ROWS + 1);
    for is_restarted in [false, true] {
        if is_restarted {
            loader.cluster.kill(Role::TabletServer);
            loader.cluster.restart(Role::TabletServer);
            loader.cluster.wait_ready();
        }
        assert_eq!(loader.rows("select count(*), count(n) from raw.t"), "24000,21601");
        assert_eq!(loader.rows("select name, n from raw.t where id < 3 order by id"), "name 0,-1;name 1,1;name 2,7");
    }
}

#[test]
fn a_large_request_body_continues_as_a_load_in_the_order_of_its_rows() {
    let loader = Loader::new();
    // The long rows make the body a bulk load, whose rows then overwrite them.
    let long: String = (0..17).map(|id| format!("{id},{},5\n", "x".repeat(1 << 20))).collect();
    let body = format!("{long}{}x,bad,1\n2,last,\n", lines());
    let path = "/v1/tables/raw.t/ingest?format=csv&separator=,&header=id,name,n";
    let (status, answer) = loader.cluster.http().request(Method::POST, path, "*/*", Some(("text/csv", body.into_bytes()))).unwrap();
    let answer: serde_json::Value = serde_json::from_str(&answer).unwrap();
    assert_eq!(
        (status, answer["rows"].as_u64(), answer["errors"][0]["line"].as_u64()),
        (207, Some(ROWS + 18), Some(ROWS + 18)),
        "{answer}"
    );
    assert_eq!(loader.rows("select name, n from raw.t where id < 3 order by id"), "name 0,5;name 1,1;last,2");
    assert_eq!(loader.rows("select count(*) from raw.t"), "24000");
}

#[test]
fn a_table_with_constraints_and_row_ids_skips_the_wal_unless_a_row_is_rejected() {
    let loader = Loader::new();
    loader.write("create.sql", "create table raw.checked (id bigint not null, name varchar(10), n bigint)");
    loader.run("sql --write --file create.sql").ok();
    loader.write("good.csv", format!("id,name,n\n{}-1,éééééééééé,\n", lines()));
    loader.run("ingest raw.checked good.csv --batch 30000").ok();
    assert_eq!(attached_rows(&loader), ROWS + 1);
    loader.write("long.csv", format!("id,name,n\n{}-2,eleven long,\n", lines()));
    loader.run("ingest raw.checked long.csv --batch 30000").fails_with(&["long.csv:24002: "]);
    assert_eq!(attached_rows(&loader), ROWS + 1);
    assert_eq!(loader.rows("select count(*), min(id) from raw.checked"), "48001,-1");

    // A response lists only 100 errors.
    let nulls = format!("id,name,n\n{}", ",x,1\n".repeat(150));
    loader.write("nulls.csv", &nulls);
    loader.run("ingest raw.checked nulls.csv --rejects rejects.csv").fails_with(&["not-null"]);
    assert_eq!(std::fs::read_to_string(loader.dir.path().join("rejects.csv")).unwrap(), nulls);
}
