//! Converts an OTLP request from JSON to protobuf, so that one decoder serves both. Fields that it does not read are left out.

use crate::error::{Error, Result, quoted};
use crate::protobuf::{put_bytes_field, put_double_field, put_integer_field};
use Type::{Bytes, Double, Fixed64, Nested, Sint32, Text, Varint};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::from_str;
use serde_json::value::RawValue;
use series_model::binary::zigzag;
use std::collections::BTreeMap;

/// Each level of a document is parsed by itself, so size and depth together bound the work.
const MAX_JSON_BYTES: usize = 16 << 20;
const MAX_DEPTH: usize = 24;

/// The name, number and type of a field.
type Field = (&'static str, u8, Type);

#[derive(Clone, Copy)]
enum Type {
    Text,
    Bytes,
    Varint,
    Sint32,
    Fixed64,
    Double,
    Nested(&'static [Field]),
}

const TIME: Field = ("timeUnixNano", 3, Fixed64);
const COUNT: Field = ("count", 4, Fixed64);
const SUM: Field = ("sum", 5, Double);
const TEMPORALITY: Field = ("aggregationTemporality", 2, Varint);

static REQUEST: [Field; 1] = [("resourceMetrics", 1, Nested(&RESOURCE_METRICS))];
static RESOURCE_METRICS: [Field; 2] =
    [("resource", 1, Nested(&[("attributes", 1, Nested(&KEY_VALUE))])), ("scopeMetrics", 2, Nested(&[("metrics", 2, Nested(&METRIC))]))];
static METRIC: [Field; 8] = [
    ("name", 1, Text),
    ("description", 2, Text),
    ("unit", 3, Text),
    ("gauge", 5, Nested(&[("dataPoints", 1, Nested(&NUMBER))])),
    ("sum", 7, Nested(&[("dataPoints", 1, Nested(&NUMBER)), TEMPORALITY, ("isMonotonic", 3, Varint)])),
    ("histogram", 9, Nested(&[("dataPoints", 1, Nested(&HISTOGRAM)), TEMPORALITY])),
    ("exponentialHistogram", 10, Nested(&[("dataPoints", 1, Nested(&EXPONENTIAL)), TEMPORALITY])),
    ("summary", 11, Nested(&[("dataPoints", 1, Nested(&SUMMARY))])),
];
static NUMBER: [Field; 5] =
    [TIME, ("asDouble", 4, Double), ("asInt", 6, Fixed64), ("attributes", 7, Nested(&KEY_VALUE)), ("flags", 8, Varint)];
static HISTOGRAM: [Field; 7] = [
    TIME,
    COUNT,
    SUM,
    ("bucketCounts", 6, Fixed64),
    ("explicitBounds", 7, Double),
    ("attributes", 9, Nested(&KEY_VALUE)),
    ("flags", 10, Varint),
];
static EXPONENTIAL: [Field; 10] = [
    ("attributes", 1, Nested(&KEY_VALUE)),
    TIME,
    COUNT,
    SUM,
    ("scale", 6, Sint32),
    ("zeroCount", 7, Fixed64),
    ("positive", 8, Nested(&BUCKETS)),
    ("negative", 9, Nested(&BUCKETS)),
    ("flags", 10, Varint),
    ("zeroThreshold", 14, Double),
];
static BUCKETS: [Field; 2] = [("offset", 1, Sint32), ("bucketCounts", 2, Varint)];
static SUMMARY: [Field; 6] = [
    TIME,
    COUNT,
    SUM,
    ("quantileValues", 6, Nested(&[("quantile", 1, Double), ("value", 2, Double)])),
    ("attributes", 7, Nested(&KEY_VALUE)),
    ("flags", 8, Varint),
];
static KEY_VALUE: [Field; 2] = [("key", 1, Text), ("value", 2, Nested(&ANY_VALUE))];
static ANY_VALUE: [Field; 7] = [
    ("stringValue", 1, Text),
    ("boolValue", 2, Varint),
    ("intValue", 3, Varint),
    ("doubleValue", 4, Double),
    ("arrayValue", 5, Nested(&LIST)),
    ("kvlistValue", 6, Nested(&MAP)),
    ("bytesValue", 7, Bytes),
];
static LIST: [Field; 1] = [("values", 1, Nested(&ANY_VALUE))];
static MAP: [Field; 1] = [("values", 1, Nested(&KEY_VALUE))];

pub fn to_protobuf(request: &[u8]) -> Result<Vec<u8>> {
    if request.len() > MAX_JSON_BYTES {
        return Err(Error::too_large(MAX_JSON_BYTES, "bytes of JSON"));
    }
    let request: &RawValue = serde_json::from_slice(request).map_err(|e| Error::Malformed(format!("the body is not valid JSON: {e}")))?;
    message(request.get(), "the request", &REQUEST, 0)
}

fn message(json: &str, name: &str, fields: &[Field], depth: usize) -> Result<Vec<u8>> {
    if depth > MAX_DEPTH {
        return Err(Error::Malformed(format!("the request nests more than {MAX_DEPTH} objects: simplify its attributes")));
    }
    let mut out = Vec::new();
    for (key, value) in from_str::<BTreeMap<String, &RawValue>>(json).map_err(|_| wrong_type(name, json))? {
        // Protobuf's mapping also allows the names in snake case.
        let key = key.replace('_', "");
        let Some(field) = fields.iter().find(|field| field.0.eq_ignore_ascii_case(&key)) else { continue };
        let items = if value.get().starts_with('[') { from_str(value.get()).map_err(|_| wrong_type(name, json))? } else { vec![value] };
        for item in items.into_iter().map(RawValue::get).filter(|item| *item != "null") {
            put_field(&mut out, *field, item, depth)?;
        }
    }
    Ok(out)
}

/// Numbers may be quoted. They are parsed from their text, which keeps every bit of a float.
fn put_field(out: &mut Vec<u8>, (name, number, kind): Field, json: &str, depth: usize) -> Result<()> {
    let (wrong, unquoted) = (|| wrong_type(name, json), json.trim_matches('"'));
    let text = || from_str::<String>(json).map_err(|_| wrong());
    let integer = || match unquoted {
        "false" => Ok(0),
        "true" | "AGGREGATION_TEMPORALITY_DELTA" => Ok(1),
        "AGGREGATION_TEMPORALITY_CUMULATIVE" => Ok(2),
        digits => digits.parse::<i64>().map_err(|_| wrong()),
    };
    match kind {
        Nested(fields) => put_bytes_field(out, number, &message(json, name, fields, depth + 1)?),
        Text => put_bytes_field(out, number, text()?.as_bytes()),
        Bytes => put_bytes_field(out, number, &STANDARD.decode(text()?).map_err(|_| wrong())?),
        Varint => put_integer_field(out, number, integer()?),
        Sint32 => put_integer_field(out, number, zigzag(integer()?) as i64),
        Fixed64 => put_double_field(out, number, f64::from_bits(integer()? as u64)),
        Double => put_double_field(out, number, unquoted.parse().map_err(|_| wrong())?),
    }
    Ok(())
}

fn wrong_type(name: &str, json: &str) -> Error {
    Error::Malformed(format!("{name} has the wrong type for OTLP: found {}", quoted(json.as_bytes())))
}
