//! Tests of row key decoding.

use super::keys::DecodedKey;
use crate::rest::row_query::{RowParams, RowQuery};
use cluster_client::rows::json::JsonRows;
use common::ids::TableId;
use common::key::{KeyRange, prefix_end};
use common::schema::{KeyPart, Table, TableKind};
use common::time::Micros;
use common::value::{Value, ValueType};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};
use std::sync::Arc;

fn table(kind: TableKind, key: Json) -> Table {
    Table::create(TableId(1), kind, serde_json::from_value(json!({"name": "app.t", "key": key})).unwrap()).unwrap()
}

fn prefix(table: &Table, values: Json) -> Vec<u8> {
    table.key_prefix(values.as_array().unwrap()).unwrap()
}

fn parts(key: &DecodedKey) -> Vec<(&str, &str)> {
    key.parts.iter().map(|part| (part.name.as_str(), part.text.as_str())).collect()
}

#[test]
fn a_key_beyond_the_precision_of_floats_stays_exact() {
    let table = table(TableKind::Raw, json!([{"id": "int64"}, {"ts": "timestamp desc"}]));
    let values = json!([9_007_199_254_740_993_i64, "2026-01-01T00:00:00Z"]);
    let key = DecodedKey::new(&table, &prefix(&table, values.clone()));
    assert_eq!(key.text, "id=9007199254740993, ts=2026-01-01T00:00:00Z");
    assert_eq!(parts(&key), [("id", "9007199254740993"), ("ts", "2026-01-01T00:00:00Z")]);
    assert_eq!(json!(key.values), values);
}

#[test]
fn range_ends_and_truncated_keys_are_readable() {
    let table = table(TableKind::Raw, json!([{"user": "string"}, {"n": "int64"}]));
    let (user, row) = (prefix(&table, json!(["ann"])), prefix(&table, json!(["ann", 255])));
    let cases = [
        (prefix_end(&user).unwrap().to_vec(), "after user=ann"),
        (prefix_end(&row).unwrap().to_vec(), "after user=ann, n=255"),
        (KeyRange::single(&row).end.unwrap().to_vec(), "after user=ann, n=255"),
        (b"an".to_vec(), "user=an…"),
        (row[..user.len() + 2].to_vec(), "user=ann, 0x8000"),
    ];
    for (bytes, text) in cases {
        let key = DecodedKey::new(&table, &bytes);
        assert_eq!((key.text.as_str(), key.values), (text, None));
    }
    assert_eq!(DecodedKey::new(&table, &prefix(&table, json!(["a, n=1"]))).text, "user=\"a, n=1\"");
}

#[test]
fn hidden_parts_are_split_values_but_not_parameters() {
    let table = table(TableKind::Derived, json!([{"bucket": "int64 hidden salt(user,8)"}, {"user": "string"}, {"tie": "int64 hidden"}]));
    let key = DecodedKey::new(&table, &prefix(&table, json!([3, "ann", 7])));
    assert_eq!((key.text.as_str(), parts(&key)), ("bucket=3, user=ann, tie=7", vec![("user", "ann")]));
    assert_eq!(json!(key.values), json!([3, "ann", 7]));
    let text = |bytes: &[u8]| DecodedKey::new(&table, bytes).text;
    assert_eq!([text(&[0, 7]), text(&[1]), text(&[2])], ["internal row 0x0007", "start of the rows", "end of the rows"]);
    let state = DecodedKey::new(&table, b"\0s\0\0\0\x02\x01a group that HAVING hides");
    assert_eq!((state.hex.as_str(), state.text.as_str()), ("00730000000201", "internal row 0x00730000000201"));
}

#[test]
fn a_salted_raw_key_shows_its_bucket_and_exact_values() {
    let table = table(TableKind::Raw, json!(["salt(id, 8)", {"id": "uuid"}, {"price": "decimal(22,2)"}]));
    let (id, price) = ("dabd6c07-cc0e-4d82-936f-dda65652ca83", "12345678901234567890.10");
    let key = DecodedKey::new(&table, &prefix(&table, json!([3, id, price])));
    assert_eq!(key.text, format!("_bucket=3, id={id}, price={price}"));
    assert_eq!(parts(&key), [("id", id), ("price", price)]);
    assert_eq!(json!(key.values), json!([3, id, price]));
    assert_eq!(DecodedKey::new(&table, &prefix(&table, json!([3]))).text, "_bucket=3");
}

#[test]
fn parameters_end_at_a_null_that_they_cannot_express() {
    let table = table(TableKind::Derived, json!([{"a": "int64 nullable"}, {"b": "string nullable"}, {"c": "bool"}]));
    let key = DecodedKey::new(&table, &prefix(&table, json!([null, null, true])));
    assert_eq!((key.text.as_str(), parts(&key)), ("a=null, b=null, c=true", vec![("a", "")]));
    assert_eq!(json!(key.values), json!([null, null, true]));
}

#[test]
fn a_raw_key_has_values_if_it_is_text() {
    let table = table(TableKind::Raw, json!([]));
    let key = DecodedKey::new(&table, b"user#1");
    assert_eq!((key.text.as_str(), parts(&key)), ("row_key=user#1", vec![("row_key", "user#1")]));
    assert_eq!(json!(key.values), json!(["user#1"]));
    let binary = DecodedKey::new(&table, b"a\xff");
    assert_eq!((binary.text.as_str(), binary.parts.len(), binary.values), ("row_key=\"a\\xff\"", 0, None));
}

fn random_table(rng: &mut StdRng) -> Table {
    let mut key = Vec::new();
    for name in ["a", "limit", "c"].into_iter().take(rng.random_range(0..4)) {
        let types = [ValueType::ALL.as_slice(), &[ValueType::Decimal { precision: 38, scale: 2 }]].concat();
        let mut words = types.choose(rng).unwrap().to_string();
        words.extend([(" desc", 0.3), (" nullable", 0.3), (" hidden", 0.1)].into_iter().filter(|(_, p)| rng.random_bool(*p)).map(|w| w.0));
        key.push(json!({ name: words }));
    }
    let kind = if !key.is_empty() && rng.random() { TableKind::Derived } else { TableKind::Raw };
    table(kind, Json::Array(key))
}

fn random_bytes(rng: &mut StdRng) -> Vec<u8> {
    (0..rng.random_range(0..12)).map(|_| *[0u8, 1, 2, b'a', 0x80, 0xFE, 0xFF].choose(rng).unwrap()).collect()
}

fn random_value(rng: &mut StdRng, part: &KeyPart) -> Option<Value> {
    if part.codec.nullable && rng.random_bool(0.2) {
        return None;
    }
    let n: i64 = rng.random::<i64>() >> rng.random_range(0..64u32);
    Some(match part.codec.ty {
        ValueType::Int64 => Value::Int64(n),
        ValueType::Float64 => Value::Float64(*[f64::from_bits(rng.random()), 0.1, f64::NAN, f64::INFINITY].choose(rng).unwrap()),
        ValueType::String => Value::String((*["", "ann", "a\0b", "é&=+ %", "null"].choose(rng).unwrap()).to_owned()),
        ValueType::Bool => Value::Bool(rng.random()),
        ValueType::Timestamp => Value::Timestamp(Micros(n)),
        ValueType::Date => Value::Date(n as i32),
        ValueType::Decimal { precision, scale } => Value::Decimal { units: i128::from(n) << 40, precision, scale },
        ValueType::Uuid => Value::Uuid(i128::from(n).to_be_bytes()),
        ValueType::Interval => Value::Interval { months: n as i32, days: (n >> 32) as i32, micros: n / 1_000 },
        ValueType::List(_) | ValueType::Struct(_) => unreachable!("not a key type"),
        ValueType::Bytes => Value::Bytes(random_bytes(rng).into()),
        ValueType::Json => Value::Json((*["{\"a\":1}", "[1, 2]", " 1", "null", "{", ""].choose(rng).unwrap()).to_owned()),
    })
}

/// Checks that the values encode to `bytes`, and that a read with the parts as parameters covers `bytes`.
fn check(table: &Table, bytes: &[u8]) -> DecodedKey {
    let key = DecodedKey::new(table, bytes);
    assert!(key.hex == hex::encode(bytes) && !key.text.is_empty(), "{key:?}");
    if let Some(values) = &key.values {
        assert_eq!(table.key_prefix(values).unwrap(), bytes, "{key:?}");
    }
    if !key.parts.is_empty() {
        let escaped = |text: &str| text.bytes().map(|byte| format!("%{byte:02x}")).collect::<Vec<_>>().concat();
        let query: Vec<_> = key.parts.iter().map(|part| format!("{}={}", part.name, escaped(&part.text))).collect();
        let params = RowParams::parse(table, &query.join("&")).unwrap();
        let read = RowQuery::parse(&JsonRows::new(Arc::new(table.clone())), &params).unwrap();
        assert!(read.spec.ranges.iter().any(|range| range.contains(bytes)), "{key:?} of {:?}", table.key);
    }
    key
}

#[test]
fn any_bytes_decode_and_their_values_and_parts_lead_back_to_them() {
    let mut rng = StdRng::seed_from_u64(7);
    let (mut with_values, mut with_parts) = (0, 0);
    for _ in 0..500 {
        let table = random_table(&mut rng);
        let values: Vec<_> = table.key.iter().map(|part| random_value(&mut rng, part)).collect();
        let bytes = table.key_schema().encode_prefix(&values).unwrap();
        let key = check(&table, &bytes);
        with_values += usize::from(key.values.is_some());
        with_parts += usize::from(!key.parts.is_empty());
        for length in 0..=bytes.len() {
            check(&table, &bytes[..length]);
            check(&table, &prefix_end(&bytes[..length]).unwrap_or_default());
        }
        check(&table, &[bytes.as_slice(), &[0]].concat());
        check(&table, &random_bytes(&mut rng));
    }
    assert!(with_values > 120 && with_parts > 120, "{with_values} keys have values, and {with_parts} have parts");
}
