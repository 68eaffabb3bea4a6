//! Seeded property tests: a key in a URL or in `rows:batchGet` names exactly its row.

use super::server::Server;
use crate::support::Finished;
use cluster_client::rows::values::write_json;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

const SEEDS: std::ops::Range<u64> = 0..6;
const NAMES: [&str; 12] = ["from", "to", "order", "limit", "prefix", "columns", "cells", "table", "all", "page_token", "a b", "key.x"];
const TEXTS: [&str; 14] = ["", " ", "+", "a", "a+b", "a b", "%", "%41", "a&b=c", "#?/", "\0", "é", "\u{fffd}", "null"];
const BYTES: [u8; 10] = [0, b' ', b'+', b'%', b'&', 0x80, 0xef, 0xfb, 0xfe, 0xff];

/// Percent-encodes. A space is `+` or `%20`, and a letter is escaped at times.
fn escape(bytes: &[u8], rng: &mut StdRng) -> String {
    let escaped = bytes.iter().map(|&byte| match byte {
        b' ' if rng.random() => "+".to_owned(),
        _ if byte.is_ascii_alphanumeric() && rng.random() => char::from(byte).to_string(),
        _ => format!("%{byte:02x}"),
    });
    escaped.collect()
}

fn base64(bytes: &[u8]) -> String {
    let mut quoted = String::new();
    write_json(&common::value::Value::Bytes(bytes.to_vec().into()), &mut quoted);
    quoted.trim_matches('"').to_owned()
}

fn random_bytes(rng: &mut StdRng, min: usize) -> Vec<u8> {
    (0..rng.random_range(min..4)).map(|_| *BYTES.choose(rng).unwrap()).collect()
}

fn random_value(ty: &str, rng: &mut StdRng) -> Value {
    match ty.split(' ').next().unwrap() {
        _ if ty.contains("nullable") && rng.random_bool(0.2) => Value::Null,
        "string" if rng.random_bool(0.2) => json!(""),
        "string" => json!(TEXTS.choose(rng).unwrap()),
        "bytes" => json!(base64(&random_bytes(rng, 0))),
        _ => json!([i64::MIN, -1, 0, 9_007_199_254_740_993, i64::MAX].choose(rng).unwrap()),
    }
}

/// The query string of some key parts, each by its plain or its explicit name.
fn query(parts: &[(&str, &Value)], explicit: bool, rng: &mut StdRng) -> String {
    let parameters = parts.iter().map(|(name, value)| {
        let name = escape(name.as_bytes(), rng);
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        match value {
            Value::Null => format!("null.{name}"),
            _ => format!("{}{name}={}", if explicit { "key." } else { "" }, escape(text.as_bytes(), rng)),
        }
    });
    parameters.collect::<Vec<_>>().join("&")
}

/// Creates a table with a random key of two parts; returns their names and the rows in key order.
fn random_table(server: &Server, table: &str, rng: &mut StdRng) -> (Vec<&'static str>, Vec<Value>) {
    let names: Vec<_> = NAMES.sample(rng, 2).copied().collect();
    let kinds = ["string", "string nullable", "string desc nullable", "bytes", "bytes nullable", "int64 nullable"];
    let types = [*kinds.choose(rng).unwrap(), *kinds.choose(rng).unwrap()];
    server.create(&json!({ "name": table, "key": [{ names[0]: types[0] }, { names[1]: types[1] }], "columns": { "n": "int64" } }));
    let row = |n| json!({ names[0]: random_value(types[0], rng), names[1]: random_value(types[1], rng), "n": n });
    server.set(table, &(0..25).map(row).collect::<Vec<_>>());
    (names, server.rows(table, ""))
}

#[test]
fn typed_keys_name_exactly_their_rows() {
    let server = Server::start();
    for seed in SEEDS {
        let (mut rng, table) = (StdRng::seed_from_u64(seed), format!("raw.t{seed}"));
        let (names, mut rows) = random_table(&server, &table, &mut rng);
        let key = |row: &Value| names.iter().map(|name| ((*name).to_owned(), row[name].clone())).collect::<Map<_, _>>();
        assert_eq!(server.batch_get(&json!({ "table": table, "keys": rows.iter().map(key).collect::<Vec<_>>() })), rows, "seed {seed}");
        for row in rows.clone() {
            let parts: Vec<_> = names.iter().map(|name| (*name, &row[name])).collect();
            let whole = query(&parts, rng.random(), &mut rng);
            let (status, found) = server.http.try_get(&format!("/v1/tables/{table}/row?{whole}")).unwrap();
            assert_eq!((status == 200).then_some(&found), rows.iter().find(|other| **other == row), "seed {seed}: {whole}: {found}");

            let leading = format!("{}&option.limit=2", query(&parts[..1], rng.random(), &mut rng));
            let expected: Vec<_> = rows.iter().filter(|other| other[names[0]] == row[names[0]]).cloned().collect();
            assert_eq!(server.rows(&table, &leading), expected, "seed {seed}: {leading}");

            let given = &parts[..rng.random_range(1..=2)];
            if rng.random_bool(0.3) {
                assert_eq!(server.http.delete(&format!("/v1/tables/{table}/rows?{}", query(given, true, &mut rng))), 200);
                rows.retain(|other| given.iter().any(|(name, value)| other[name] != **value));
                assert_eq!(server.rows(&table, ""), rows, "seed {seed}: {given:?}");
            }
        }
    }
}

fn raw_parameter(name: &str, key: &[u8], rng: &mut StdRng) -> String {
    if rng.random() { format!("{name}={}", escape(key, rng)) } else { format!("base64.{name}={}", base64(key)) }
}

/// A random selection of raw keys: its query string, and the keys that it selects.
fn raw_selection(keys: &BTreeSet<Vec<u8>>, rng: &mut StdRng) -> (String, Vec<Vec<u8>>) {
    let mut ends = [random_bytes(rng, 1), random_bytes(rng, 1)];
    ends.sort();
    let [low, high] = ends;
    let select = |keep: &dyn Fn(&Vec<u8>) -> bool| keys.iter().filter(|key| keep(key)).cloned().collect();
    match rng.random_range(0..3) {
        0 => (raw_parameter("row_key", &low, rng), select(&|key| *key == low)),
        1 => (raw_parameter("prefix", &low[..1], rng), select(&|key| key[0] == low[0])),
        _ => {
            (format!("{}&{}", raw_parameter("from", &low, rng), raw_parameter("to", &high, rng)), select(&|key| low <= *key && *key < high))
        }
    }
}

#[test]
fn raw_keys_are_bytes() {
    let server = Server::start();
    let labels = |rows: Vec<Value>| rows.iter().map(|row| row["f"]["v"].as_str().unwrap().to_owned()).collect::<Vec<_>>();
    let expected = |keys: &[Vec<u8>]| keys.iter().map(|key| base64(key)).collect::<Vec<_>>();
    for seed in SEEDS {
        let (mut rng, table) = (StdRng::seed_from_u64(seed), format!("raw.t{seed}"));
        server.create(&json!({ "name": table, "families": { "f": {} } }));
        let mut keys: BTreeSet<_> = (0..60).map(|_| random_bytes(&mut rng, 1)).collect();
        let all = expected(&Vec::from_iter(keys.clone()));
        server.set(&table, &all.iter().map(|key| json!({ "row_key": { "base64": key }, "f": { "v": key } })).collect::<Vec<_>>());
        let lookups: Vec<_> = all.iter().map(|key| json!({ "row_key": { "base64": key } })).collect();
        assert_eq!(labels(server.batch_get(&json!({ "table": table, "keys": lookups }))), all, "seed {seed}");
        for step in 0..12 {
            let (query, selected) = raw_selection(&keys, &mut rng);
            assert_eq!(labels(server.rows(&table, &format!("{query}&limit=7"))), expected(&selected), "seed {seed}: {query}");
            if step >= 8 {
                assert_eq!(server.http.delete(&format!("/v1/tables/{table}/rows?{query}")), 200);
                keys.retain(|key| !selected.contains(key));
                assert_eq!(labels(server.rows(&table, "")), expected(&Vec::from_iter(keys.clone())), "seed {seed}: {query}");
            }
        }
    }
}

#[test]
fn key_parts_and_options_of_one_name_are_both_reachable() {
    let server = Server::start();
    server.create(&json!({ "name": "raw.mails", "key": [{ "from": "string" }, { "to": "string" }] }));
    server.set("raw.mails", &["ann", "c+y", "dee"].map(|to| json!({ "from": "bob", "to": to })));
    let recipients = |query: &str| server.rows("raw.mails", query).iter().map(|row| row["to"].clone()).collect::<Vec<_>>();
    assert_eq!(recipients("from=bob&table=raw.mails"), ["ann", "c+y", "dee"]);
    assert_eq!(recipients("from=bob&option.from=b&option.to=d"), ["c+y"]);
    let out = Finished::of(&mut server.cluster.stele(&["rows", "get", "raw.mails", "from=bob", "to=c+y"])).ok();
    assert_eq!(out.trim(), r#"{"from":"bob","to":"c+y"}"#);
    Finished::of(&mut server.cluster.stele(&["rows", "get", "raw.mails", "from=bob", "from=ann"])).fails_with(&["more than once"]);
    for key in [json!({ "from": "bob", "to": null }), json!({ "from": "bob" }), json!({ "from": "bob", "to": "ann", "cells": true })] {
        assert_eq!(server.http.post("/v1/rows:batchGet", &json!({ "reads": [{ "table": "raw.mails", "keys": [key] }] })).unwrap().0, 400);
    }
    assert_eq!(server.http.post("/v1/tables/raw.mails/rows?from=bob", &json!({ "rows": [] })).unwrap().0, 400);
}

#[test]
fn a_change_that_would_delete_more_than_it_names_is_refused() {
    let server = Server::start();
    server.create(&json!({ "name": "raw.t", "families": { "f": {} } }));
    let rows = ["a", "b"].map(|key| json!({ "row_key": key, "f": { "q": "v" } }));
    server.set("raw.t", &rows);
    let changes = json!({ "rows": [
        { "key": { "row_key": "a", "f": { "q": "other" } }, "delete": "row" },
        { "key": { "row_key": "a" }, "delete": { "columns": ["f:q"], "families": ["f"], "to": "2000-01-01" } },
        { "key": { "row_key": "a" }, "delete": "row", "set": { "row_key": "b" } },
    ] });
    assert_eq!(server.http.post("/v1/tables/raw.t/rows", &changes).unwrap().1["failed"], 3);
    for query in ["prefix=", "from=", "table=raw.t", "row_key=a&row_key=b", "from=b&to=a"] {
        assert_eq!(server.http.delete(&format!("/v1/tables/raw.t/rows?{query}")), 400, "{query}");
    }
    assert_eq!(server.rows("raw.t", ""), rows);
}
