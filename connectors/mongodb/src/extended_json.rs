//! Writes raw BSON as relaxed Extended JSON, without building a tree. `None` means invalid BSON, or nesting beyond any server's limit.

use base64::Engine;
use common::time::Micros;
use common::value::text::{BASE64, write_float, write_string};
use mongodb::bson::{Bson, RawArray, RawBsonRef, RawDocument};
use serde_json::json;
use std::fmt::Write;
use std::ops::Range;

const MAX_DEPTH: usize = 200;
/// The years 1970 to 9999. The format writes all other dates as numbers.
const ISO_MILLIS: Range<i64> = 0..253_402_300_800_000;

/// Appends a document at nesting level `depth`, without its member `omitted`.
pub(crate) fn write_document(document: &RawDocument, omitted: Option<&str>, depth: usize, out: &mut String) -> Option<()> {
    out.push('{');
    let mut separator = "";
    for member in document {
        let (name, value) = member.ok()?;
        if omitted != Some(name.as_str()) {
            out.push_str(std::mem::replace(&mut separator, ","));
            write_string(name.as_str(), out);
            out.push(':');
            write_value(value, depth + 1, out)?;
        }
    }
    out.push('}');
    Some(())
}

fn write_array(array: &RawArray, depth: usize, out: &mut String) -> Option<()> {
    out.push('[');
    let mut separator = "";
    for value in array {
        out.push_str(std::mem::replace(&mut separator, ","));
        write_value(value.ok()?, depth + 1, out)?;
    }
    out.push(']');
    Some(())
}

pub(crate) fn write_value(value: RawBsonRef<'_>, depth: usize, out: &mut String) -> Option<()> {
    match value {
        _ if depth > MAX_DEPTH => None,
        RawBsonRef::Document(document) => write_document(document, None, depth, out),
        RawBsonRef::Array(array) => write_array(array, depth, out),
        RawBsonRef::JavaScriptCodeWithScope(script) => {
            write!(out, r#"{{"$code":{},"$scope":"#, json!(script.code)).ok()?;
            write_document(script.scope, None, depth, out).map(|()| out.push('}'))
        }
        scalar => write_scalar(scalar, out),
    }
}

fn write_scalar(value: RawBsonRef<'_>, out: &mut String) -> Option<()> {
    match value {
        RawBsonRef::Null => out.push_str("null"),
        RawBsonRef::String(text) => write_string(text, out),
        RawBsonRef::Boolean(flag) => write!(out, "{flag}").ok()?,
        RawBsonRef::Int32(number) => write!(out, "{number}").ok()?,
        RawBsonRef::Int64(number) => write!(out, "{number}").ok()?,
        RawBsonRef::Double(number) if number.is_finite() => write_float(number, out),
        RawBsonRef::Double(number) => {
            out.push_str(r#"{"$numberDouble":"#);
            write_float(number, out);
            out.push('}');
        }
        RawBsonRef::Decimal128(number) => write!(out, r#"{{"$numberDecimal":"{number}"}}"#).ok()?,
        RawBsonRef::ObjectId(id) => write!(out, r#"{{"$oid":"{id}"}}"#).ok()?,
        RawBsonRef::DateTime(time) => match time.timestamp_millis() {
            millis if ISO_MILLIS.contains(&millis) => write!(out, r#"{{"$date":"{}"}}"#, Micros(millis * 1000).to_rfc3339()).ok()?,
            millis => write!(out, r#"{{"$date":{{"$numberLong":"{millis}"}}}}"#).ok()?,
        },
        RawBsonRef::Binary(binary) => {
            let (text, subtype) = (BASE64.encode(binary.bytes), u8::from(binary.subtype));
            write!(out, r#"{{"$binary":{{"base64":"{text}","subType":"{subtype:02x}"}}}}"#).ok()?;
        }
        // For the remaining types, the library's serialization is Extended JSON.
        rare => out.push_str(&serde_json::to_string(&Bson::try_from(rare).ok()?).ok()?),
    }
    Some(())
}
