//! Avro schemas for exported columns, and the binary encoding of their values. Every field and element is a union with null.

use common::value::{Value, ValueType};
use serde_json::{Value as Json, json};
use std::collections::BTreeSet;

/// A record of columns. Nested records are named after their path.
pub(super) fn record(namespace: &str, name: &str, columns: &[(String, ValueType)]) -> Result<Json, String> {
    let (mut names, mut fields) = (BTreeSet::new(), Vec::new());
    for (column, ty) in columns {
        let field = identifier(column);
        if !names.insert(field.clone()) {
            return Err(format!("column '{column}' would be the second Avro field '{field}': rename it"));
        }
        fields.push(json!({"name": field, "type": nullable(&format!("{namespace}.{name}"), &field, *ty)?, "default": null}));
    }
    Ok(json!({"type": "record", "name": name, "namespace": namespace, "fields": fields}))
}

/// A name with only the characters that Avro allows.
pub(super) fn identifier(name: &str) -> String {
    let word: String = name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
    if word.starts_with(|c: char| !c.is_ascii_digit()) { word } else { format!("_{word}") }
}

fn nullable(namespace: &str, name: &str, ty: ValueType) -> Result<Json, String> {
    let schema = match ty {
        ValueType::Int64 => json!("long"),
        ValueType::Float64 => json!("double"),
        ValueType::String => json!("string"),
        ValueType::Bool => json!("boolean"),
        ValueType::Bytes => json!("bytes"),
        ValueType::Timestamp => json!({"type": "long", "logicalType": "timestamp-micros"}),
        ValueType::Date => json!({"type": "int", "logicalType": "date"}),
        ValueType::Uuid => json!({"type": "string", "logicalType": "uuid"}),
        ValueType::Json => json!({"type": "string", "connect.name": "io.debezium.data.Json"}),
        // Avro's own duration has no sign, and no microseconds.
        ValueType::Interval => json!({"type": "string", "connect.name": "io.debezium.time.Interval"}),
        ValueType::Decimal { precision, scale } => {
            json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": scale})
        }
        ValueType::List(element) => json!({"type": "array", "items": nullable(namespace, name, *element)?}),
        ValueType::Struct(fields) => record(namespace, &format!("{name}_struct"), fields)?,
    };
    Ok(json!(["null", schema]))
}

/// Appends the fields of a record, or the elements of an array.
pub(super) fn write_all(values: &[Option<Value>], out: &mut Vec<u8>) {
    for value in values {
        write_long(i64::from(value.is_some()), out);
        value.iter().for_each(|value| write(value, out));
    }
}

fn write(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Int64(number) => write_long(*number, out),
        Value::Timestamp(time) => write_long(time.0, out),
        Value::Date(days) => write_long(i64::from(*days), out),
        Value::Float64(number) => out.extend(number.to_le_bytes()),
        Value::Bool(flag) => out.push(u8::from(*flag)),
        Value::String(text) | Value::Json(text) => write_bytes(text.as_bytes(), out),
        Value::Bytes(bytes) => write_bytes(bytes, out),
        Value::Uuid(_) | Value::Interval { .. } => write_bytes(value.to_text().as_bytes(), out),
        Value::Decimal { units, .. } => {
            // The shortest two's complement, as Java writes it. Equal keys then have equal bytes.
            let sign_bits = if *units < 0 { units.leading_ones() } else { units.leading_zeros() };
            write_bytes(&units.to_be_bytes()[(sign_bits as usize - 1) / 8..], out);
        }
        Value::List(_, elements) => {
            if !elements.is_empty() {
                write_long(elements.len() as i64, out);
                write_all(elements, out);
            }
            out.push(0);
        }
        Value::Struct(_, fields) => write_all(fields, out),
    }
}

fn write_long(number: i64, out: &mut Vec<u8>) {
    let mut bits = ((number << 1) ^ (number >> 63)) as u64;
    while bits >= 0x80 {
        out.push(bits as u8 | 0x80);
        bits >>= 7;
    }
    out.push(bits as u8);
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    write_long(bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_follow_their_branch_and_decimals_are_as_short_as_javas() {
        let cents = |text| Value::parse(ValueType::Decimal { precision: 9, scale: 2 }, text).ok();
        let mut bytes = Vec::new();
        write_all(&[None, Some(Value::Int64(-65)), Some(Value::String("é".into())), cents("0"), cents("1.28"), cents("-1.28")], &mut bytes);
        assert_eq!(bytes, [&[0][..], &[2, 0x81, 1], &[2, 4, 0xc3, 0xa9], &[2, 2, 0], &[2, 4, 0, 0x80], &[2, 2, 0x80]].concat());
    }

    #[test]
    fn two_columns_never_share_a_field() {
        let columns = ["1 a", "1-a"].map(|name| (name.to_owned(), ValueType::Bool));
        assert!(record("n", "r", &columns).unwrap_err().contains("second Avro field '_1_a'"));
    }
}
