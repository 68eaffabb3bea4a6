use super::mutations;
use crate::format::aliases::Aliases;
use crate::format::avro::decode;
use crate::format::avro_schema::Schema;
use crate::format::logical::write_decimal;
use common::value::ValueType;
use common::value::text::is_json;
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;

fn compile(schema: &Json) -> Result<Schema, String> {
    Schema::compile(&schema.to_string(), &[], &BTreeSet::new(), &Aliases::default())
}

fn record(fields: &[(&str, Json)]) -> Json {
    json!({"type": "record", "name": "R", "fields": Vec::from_iter(fields.iter().map(|(name, ty)| json!({"name": name, "type": ty})))})
}

fn logical(ty: &str, name: &str) -> Json {
    json!({"type": ty, "logicalType": name, "precision": 5, "scale": 2})
}

fn examples() -> Vec<(Json, &'static [u8], &'static str)> {
    vec![
        (json!("null"), b"", "null"),
        (json!("boolean"), b"\x01", "true"),
        (json!("int"), b"\x7f", "-64"),
        (json!("int"), b"\x80\x01", "64"),
        (json!("long"), b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01", "-9223372036854775808"),
        (json!("float"), b"\xcd\xcc\xcc\x3d", "0.1"),
        (json!("double"), b"\0\0\0\0\0\0\xf8\x3f", "1.5"),
        (json!("string"), b"\x08\"\n\xc3\xa9", r#""\"\né""#),
        (json!("bytes"), b"\x04\x00\xff", r#""AP8=""#),
        (json!(["null", "string"]), b"\x02\x02a", r#""a""#),
        (json!({"type": "enum", "name": "E", "symbols": ["A", "B"]}), b"\x02", r#""B""#),
        // The second block has a negative count, and its size.
        (json!({"type": "array", "items": "long"}), b"\x02\x06\x03\x04\x36\x01\x00", "[3,27,-1]"),
        (json!({"type": "map", "values": "long"}), b"\x02\x02k\x02\x00", r#"{"k":1}"#),
        (record(&[("n", json!("long")), ("next", json!(["null", "R"]))]), b"\x02\x02\x04\x00", r#"{"n":1,"next":{"n":2,"next":null}}"#),
        (logical("bytes", "decimal"), b"\x04\xcf\xc7", "-123.45"),
        (logical("bytes", "big-decimal"), b"\x06\x02\x0f\x02", "1.5"),
        (logical("int", "date"), b"\x01", r#""1969-12-31""#),
        (logical("int", "time-millis"), b"\xb8\x17", r#""00:00:01.5""#),
        (logical("long", "timestamp-millis"), b"\xd0\x0f", r#""1970-01-01T00:00:01Z""#),
        (logical("long", "timestamp-nanos"), b"\x01", r#""1969-12-31T23:59:59.999999999Z""#),
        (logical("long", "unknown"), b"\x02", "1"),
    ]
}

#[test]
fn every_type_becomes_exact_json() {
    for (schema, bytes, expected) in examples() {
        assert_eq!(decode(&compile(&schema).unwrap(), bytes).as_deref(), Ok(expected), "{schema}");
    }
}

#[test]
fn a_damaged_message_gives_json_or_an_error_and_a_short_one_an_error() {
    for (text, bytes, _) in examples() {
        let schema = compile(&text).unwrap();
        for damaged in mutations(bytes).chain([[bytes, &[0]].concat()]) {
            if let Ok(json) = decode(&schema, &damaged) {
                assert!(is_json(&json) && damaged.len() == bytes.len(), "{text}: {damaged:?} gives {json}");
            }
        }
    }
}

#[test]
fn a_number_of_more_than_64_bits_is_refused() {
    assert!(decode(&compile(&json!("long")).unwrap(), b"\x80\x80\x80\x80\x80\x80\x80\x80\x80\x02").is_err());
}

#[test]
fn depth_and_size_are_bounded() {
    assert_eq!(decode(&compile(&record(&[("me", json!("R"))])).unwrap(), b""), Err("it is nested too deeply"));
    let endless = json!({"type": "array", "items": record(&[(&"n".repeat(1 << 16), json!("null"))])});
    assert_eq!(decode(&compile(&endless).unwrap(), b"\xfe\xff\xff\xff\x0f"), Err("it has more than 64 MiB as JSON"));
    assert!(write_decimal(&[1; 1025], 0, &mut String::new()).is_err());
}

#[test]
fn decimals_of_any_width_equal_their_integers() {
    for number in (0..127).flat_map(|bit| [1_i128 << bit, (1 << bit) - 1, -(1 << bit)]).chain([i128::MIN, -1_000_000_000]) {
        let mut text = String::new();
        write_decimal(&number.to_be_bytes(), 0, &mut text).unwrap();
        assert_eq!(text, number.to_string());
    }
}

#[test]
fn references_define_types_and_nested_fields_become_columns() {
    let place = json!({"type": "record", "name": "Place", "namespace": "geo", "fields": [{"name": "city", "type": "string"}]});
    let schema = record(&[("at", json!(["null", "geo.Place"])), ("either", json!(["int", "string"]))]);
    assert!(compile(&schema).is_err_and(|why| why.contains("geo.Place")));
    let schema = Schema::compile(&schema.to_string(), &[("place".into(), place.to_string())], &BTreeSet::new(), &Aliases::default());
    assert_eq!(schema.unwrap().columns(None), [("at.city".into(), ValueType::String), ("either".into(), ValueType::Json)]);
}

#[test]
fn a_renamed_field_takes_the_name_that_the_source_file_has() {
    let old = record(&[("mail", json!("int"))]).to_string();
    let new = json!({"type": "record", "name": "R", "fields": [{"name": "email", "aliases": ["mail"], "type": "int"}]}).to_string();
    let mut aliases = Aliases::default();
    aliases.add(&new);
    for (text, declared) in [(&old, "email"), (&old, "mail"), (&new, "email"), (&new, "mail")] {
        let schema = Schema::compile(text, &[], &[declared.to_owned()].into(), &aliases).unwrap();
        assert_eq!(decode(&schema, b"\x02").unwrap(), json!({declared: 1}).to_string());
    }
}
