//! `stele ingest` and `stele table infer`.

use super::{Loader, gzip};
use crate::support::{Finished, wait_for};
use std::fs;
use std::io::Write;
use std::process::Stdio;

#[test]
fn create_infers_a_table_and_can_be_repeated() {
    let loader = Loader::new();
    loader.write("a.csv", "id,zip,n\n1,01234,5\n2,99999,6\n");
    assert!(loader.run("ingest raw.a a.csv --create --key id").ok().contains("zip: string"));
    assert!(loader.run("ingest raw.a a.csv --create --key id").ok().contains("used as it is"));
    assert_eq!(loader.rows("select id, zip, n + 1 from raw.a order by id"), "1,01234,6;2,99999,7");
    loader.run("ingest raw.a a.csv --create --key zip").fails_with(&["--key zip", "(id)"]);
    loader.run("ingest raw.b a.csv").fails_with(&["raw.b", "--create"]);

    loader.create(&loader.run("table infer a.csv --name raw.b --key id").ok());
    loader.run("ingest raw.b a.csv").ok();
    assert_eq!(loader.rows("select zip from raw.b order by id"), "01234;99999");
}

#[test]
fn row_numbers_do_not_overwrite_another_load() {
    let loader = Loader::new();
    loader.write("a.csv", "name,price\nann,1.5\nann,1.5\n");
    loader.write("b.csv", "name,price\nbob,2.5\n");
    for _ in 0..2 {
        loader.run("ingest raw.n a.csv a.csv --create").ok();
    }
    loader.run("ingest raw.n b.csv --create").fails_with(&["b.csv:2", "--number-from 5", "0 rows stored"]);
    for _ in 0..2 {
        loader.run("ingest raw.n b.csv --create --number-from 5").ok();
    }
    assert_eq!(loader.rows("select name, count(*) from raw.n group by name order by name"), "ann,4;bob,1");
}

#[test]
fn repeated_keys_are_reported() {
    let loader = Loader::new();
    loader.write("a.csv", "id,name\n1,ann\n1,ann\n1,bob\n");
    let done = loader.run("ingest raw.t a.csv");
    assert!(done.err.contains("2 rows had the key of an earlier row (1 with other values), first at a.csv:3"), "{}", done.err);
    done.ok();
    loader.run("ingest raw.new a.csv --create --key id").fails_with(&["--key is not unique"]);
}

#[test]
fn rows_travel_packed_with_the_column_ids_of_the_cluster() {
    let loader = Loader::new();
    // The new column comes first in the spec, but has the highest id.
    loader.write("spec.yaml", "{name: raw.t, key: [id: int64], columns: {day: date, name: string, n: int64}}");
    loader.run("table change spec.yaml").ok();
    loader.write("a.csv", "id,n,day\n1,5,2026-01-31\n2,6,\n");
    loader.run("ingest raw.t a.csv").ok();
    loader.write("b.csv", "id,n\n1,7\n");
    loader.run("ingest raw.t b.csv --mode replace").ok();
    assert_eq!(loader.rows("select id, n, day from raw.t order by id"), "1,7,;2,6,");
    let (_, metrics) = loader.cluster.http().request(reqwest::Method::GET, "/metrics", "*/*", None).unwrap();
    assert!(metrics.contains("stele_ingest_rows_total{format=\"packed\",outcome=\"stored\"} 3\n"), "{metrics}");
    let path = "/v1/tables/raw.t/ingest/packed?schema=0.0";
    assert_eq!(loader.cluster.http().request(reqwest::Method::POST, path, "*/*", None).unwrap().0, 409);
}

#[test]
fn a_load_fails_if_its_table_is_dropped_and_recreated() {
    let loader = Loader::new();
    loader.write("a.csv", "id,n\n1,5\n");
    // Rows are sent as NDJSON if the table fills one column from another. In the last case, no row follows the drop.
    let cases = [("raw.packed", "", "id,n\n2,6\n"), ("raw.lines", ", from: {m: n}", "id,n\n2,6\n"), ("raw.ended", "", "id,n\n")];
    for (table, from, rest) in cases {
        let spec = format!("{{name: {table}, key: [id: int64], columns: {{n: int64, m: int64}}{from}}}");
        let count = format!("select count(*) from {table}");
        loader.create(&spec);
        // The load stores the row of the file, and then waits for stdin.
        let mut command = loader.cluster.stele(&["ingest", table, "a.csv", "-", "--batch", "1"]);
        command.current_dir(loader.dir.path()).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut load = command.spawn().unwrap();
        wait_for("the first row", || (loader.rows(&count) == "1").then_some(()));

        loader.run(&format!("table delete {table}")).ok();
        loader.create(&spec);
        load.stdin.take().unwrap().write_all(rest.as_bytes()).unwrap();
        let output = load.wait_with_output().unwrap();
        let (out, err) = (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
        Finished { code: output.status.code(), out, err }.fails_with(&[table, "dropped and recreated", "load all of the input again"]);
        assert_eq!(loader.rows(&count), "0", "{table}");
    }
}

#[test]
fn folders_and_urls_are_loaded_in_order() {
    let loader = Loader::new();
    loader.write("in/b/2.csv.gz", gzip("id,name\n1,last\n"));
    loader.write("in/a.jsonl", "{\"id\":1,\"name\":\"first\"}\n{\"id\":2,\"name\":\"only\"}\n");
    for name in ["in/_SUCCESS", "in/.hidden.csv", "in/notes.md"] {
        loader.write(name, "not rows");
    }
    let url = format!("file://{}/in", loader.dir.path().display());
    for (table, source) in [("raw.folder", "in"), ("raw.prefix", url.as_str())] {
        loader.create(&format!("{{name: {table}, key: [id: int64], columns: {{name: string}}}}"));
        let done = loader.run(&format!("ingest {table} {source}"));
        assert!(done.err.contains("notes.md") && !done.err.contains("_SUCCESS") && !done.err.contains("hidden"), "{}", done.err);
        done.ok();
        assert_eq!(loader.rows(&format!("select name from {table} order by id")), "last;only");
    }
    assert!(loader.run(&format!("ingest raw.t {url}/a.jsonl")).ok().contains("2 rows stored"));
    loader.run(&format!("ingest raw.t {url}/absent/x.csv")).fails_with(&["absent/x.csv"]);
    assert!(!loader.dir.path().join("in/absent").exists());
}

#[test]
fn all_rejected_records_go_to_the_rejects_file() {
    let loader = Loader::new();
    let bad = format!("1,ann,many\n{}", ",keyless,1\n".repeat(150));
    loader.write("a.csv", format!("id,name,n\n2,bob,7\n{bad}"));
    let done = loader.run("ingest raw.t a.csv --rejects bad.csv");
    done.fails_with(&["a.csv:3: ", "51 more rows failed"]);
    assert!(done.out.contains("1 row stored, 151 rows failed"), "{}", done.out);
    assert_eq!(fs::read_to_string(loader.dir.path().join("bad.csv")).unwrap(), format!("id,name,n\n{bad}"));
    loader.run("ingest raw.t bad.csv --rejects bad.csv").fails_with(&["also an input"]);

    loader.write("open.csv", "id,name\n5,eve\n6,\"fay\n7,gus\n");
    loader.run("ingest raw.t open.csv --batch 1").fails_with(&["open.csv", "quote", "stored"]);
}

#[test]
fn a_rejects_file_loads_with_the_same_or_the_printed_options() {
    let loader = Loader::new();
    loader.write("a.csv", b"title\nid;name\r\n1;caf\xE9\r\nx;th\xE9\r\n");
    let done = loader.run("ingest raw.t a.csv --encoding windows-1252 --skip 1 --rejects bad.csv");
    done.fails_with(&["--format csv --separator ';' --escape double --skip 1"]);
    loader.write("fixed.csv", fs::read_to_string(loader.dir.path().join("bad.csv")).unwrap().replace('x', "2"));
    loader.run("ingest raw.t fixed.csv --encoding windows-1252 --skip 1").ok();
    assert_eq!(loader.rows("select name from raw.t order by id"), "café;thé");

    loader.write("b.csv", "name,id\nann,x\n");
    loader.write("c.txt", "id\tname\n3\t\\N\nx\ta\\tb\n");
    let done = loader.run("ingest raw.t b.csv b.csv c.txt --rejects bad.csv");
    done.fails_with(&["from line 1: --format csv", "from line 4: --format copy"]);
}

#[test]
fn null_rows_of_one_column_load_into_a_new_table() {
    let loader = Loader::new();
    loader.write("a.csv", "n\n1\n\n2\n\n");
    for _ in 0..2 {
        loader.run("ingest raw.one a.csv --create").ok();
    }
    assert_eq!(loader.rows("select count(*), count(n) from raw.one"), "4,2");
}

#[test]
fn replace_clears_what_the_new_row_omits() {
    let loader = Loader::new();
    loader.write("a.csv", "id,name,n\n1,ann,5\n");
    loader.write("b.csv", "id,name,n\n1,anna,\n");
    loader.run("ingest raw.t a.csv b.csv").ok();
    assert_eq!(loader.rows("select name, n from raw.t"), "anna,5");
    loader.run("ingest raw.t b.csv --mode replace").ok();
    assert_eq!(loader.rows("select name, n from raw.t"), "anna,");
}

#[test]
fn exports_load_back_unchanged() {
    let loader = Loader::new();
    let spec = "key: [id: int64], columns: {t: string, f: float64, b: bool, at: timestamp, d: date, p: 'decimal(22,2)'}";
    loader.create(&format!("{{name: raw.original, {spec}}}"));
    let lines = r#"{"id":1,"t":"a,\"b\"\nc","f":0.1,"b":true,"at":"2026-01-15T09:00:00.000001Z","d":"2026-01-15","p":12345678901234567890.12}
        {"id":2,"t":""}
        {"id":3,"f":-1e300}
        {"id":4,"t":" NA "}"#;
    assert_eq!(loader.cluster.http().ingest("raw.original", lines).unwrap().0, 200);
    let query = |table: &str| format!("select id, t, f, b, at, d, p from raw.{table} order by id");
    let original = query("original");
    for format in ["csv", "json", "ndjson", "arrow"] {
        let exported = match format {
            "arrow" => super::rest::arrow(&loader, &original),
            _ => Finished::of(&mut loader.cluster.stele(&["sql", "--format", format, &original])).ok().into_bytes(),
        };
        loader.write(&format!("export.{format}"), exported);
        loader.create(&format!("{{name: raw.from_{format}, {spec}}}"));
        loader.run(&format!("ingest raw.from_{format} export.{format}")).ok();
        assert_eq!(loader.rows(&query(&format!("from_{format}"))), loader.rows(&original), "{format}");
    }
}
