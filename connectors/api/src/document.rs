//! JSON documents: path lookup, path removal, typed values and type inference. Numbers keep all their digits.
//!
//! The wrappers of MongoDB's Extended JSON, such as `{"$oid": "…"}`, count as scalars.

use base64::Engine;
use common::time::Micros;
use common::value::text::{BASE64, write_string};
use common::value::{Value, ValueType};
use common::{Error, Result};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::collections::BTreeSet;
use std::fmt;

/// The levels of nested objects whose members are inferred as columns.
const MAX_INFERRED_DEPTH: usize = 3;
const MAX_INFERRED_COLUMNS: usize = 200;
/// The deepest nesting of a document, as in MongoDB.
pub const MAX_DEPTH: usize = 100;

/// The members of a JSON object, in order.
#[derive(Debug, Default)]
pub struct Object<'a>(Vec<(String, &'a RawValue)>);

impl<'de> Deserialize<'de> for Object<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for Object<'de> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some(member) = map.next_entry()? {
            self.0.push(member);
        }
        Ok(self)
    }
}

impl<'a> Object<'a> {
    /// `None` unless the text is a JSON object.
    #[must_use]
    pub fn parse(json: &'a str) -> Option<Self> {
        json.trim_start().starts_with('{').then(|| serde_json::from_str(json).ok())?
    }

    /// The names and values, in order.
    #[must_use]
    pub fn members(&self) -> &[(String, &'a RawValue)] {
        &self.0
    }

    /// The value at a non-empty path of member names. If it is not nested there, a flattened name such as `a.b` counts.
    #[must_use]
    pub fn find(&self, path: &[impl AsRef<str>]) -> Option<&'a RawValue> {
        let below = |name: &str, rest: &[_]| {
            let value = self.0.iter().rfind(|(member, _)| member == name)?.1;
            if rest.is_empty() { Some(value) } else { Self::parse(value.get())?.find(rest) }
        };
        let flattened = |parts: usize| below(&path[..parts].iter().map(AsRef::as_ref).collect::<Vec<&str>>().join("."), &path[parts..]);
        below(path.first()?.as_ref(), &path[1..]).or_else(|| (2..=path.len()).find_map(flattened))
    }
}

/// A path to remove from a document.
#[derive(Clone, Copy, Debug)]
pub struct Removal<'a> {
    /// Member names.
    pub path: &'a [String],
    /// Whether the path also continues in each element of an array, and matches flattened names.
    pub is_private: bool,
}

impl Removal<'_> {
    /// The rest of the path within a member, if it leads there.
    fn within(&self, member: &str) -> Option<Self> {
        let mut path = self.path;
        if !self.is_private {
            return (path.split_off_first()? == member).then_some(Self { path, ..*self });
        }
        for part in member.split('.').take(path.len()) {
            path.split_off_first().filter(|name| *name == part)?;
        }
        Some(Self { path, ..*self })
    }
}

/// An object with those members of `base` added that have these names. `None` unless both are objects.
#[must_use]
pub fn with_members(json: &str, base: &str, names: &[String]) -> Option<String> {
    let (own, base, mut out) = (Object::parse(json)?, Object::parse(base)?, String::from("{"));
    for (name, value) in own.0.iter().chain(base.0.iter().filter(|(name, _)| names.contains(name))) {
        out.push_str(if out.len() > 1 { "," } else { "" });
        write_string(name, &mut out);
        out.push(':');
        out.push_str(value.get());
    }
    Some(out + "}")
}

/// A document without some paths.
///
/// # Errors
/// `InvalidArgument` if it is malformed or nested too deeply.
pub fn without(json: &str, removals: &[Removal<'_>]) -> Result<String> {
    let mut out = String::with_capacity(json.len());
    let written = write_without(json.trim(), removals, MAX_DEPTH, &mut out);
    written.map(|()| out).ok_or_else(|| Error::invalid(format!("the document is not valid JSON of at most {MAX_DEPTH} levels")))
}

fn write_without(json: &str, removals: &[Removal<'_>], depth: usize, out: &mut String) -> Option<()> {
    let depth = depth.checked_sub(1)?;
    let close = match json.bytes().next().filter(|_| !removals.is_empty()) {
        Some(b'{') => {
            out.push('{');
            for (name, value) in Object::parse(json)?.0 {
                let inner: Vec<_> = removals.iter().filter_map(|removal| removal.within(&name)).collect();
                if inner.iter().all(|removal| !removal.path.is_empty()) {
                    write_string(&name, out);
                    out.push(':');
                    write_without(value.get(), &inner, depth, out)?;
                    out.push(',');
                }
            }
            '}'
        }
        Some(b'[') => {
            out.push('[');
            let inner: Vec<_> = removals.iter().filter(|removal| removal.is_private).copied().collect();
            for element in serde_json::from_str::<Vec<&RawValue>>(json).ok()? {
                write_without(element.get(), &inner, depth, out)?;
                out.push(',');
            }
            ']'
        }
        _ => {
            out.push_str(json);
            return Some(());
        }
    };
    out.truncate(out.trim_end_matches(',').len());
    out.push(close);
    Some(())
}

/// Converts a JSON value to a column's type, without rounding. A string column takes any value as text.
///
/// # Errors
/// `InvalidArgument`, quoting the value.
pub fn typed(ty: ValueType, json: &RawValue) -> Result<Option<Value>> {
    if let Some((own, text)) = (ty != ValueType::Json).then(|| unwrap(json)).flatten() {
        return match (ty, own) {
            (ValueType::Bytes, ValueType::String | ValueType::Uuid) => id_bytes(&text).map(Some),
            _ => Value::parse(ty, &text).map(Some),
        };
    }
    match (ty, json.get().bytes().next()) {
        (ValueType::String, Some(first)) if !matches!(first, b'"' | b'n') => Ok(Some(Value::String(json.get().to_owned()))),
        (ValueType::List(element), Some(b'[')) => {
            let elements: Vec<&RawValue> = serde_json::from_str(json.get()).map_err(|e| Error::invalid(e.to_string()))?;
            Ok(Some(Value::List(ty, elements.into_iter().map(|json| typed(*element, json)).collect::<Result<_>>()?)))
        }
        (ValueType::Int64, _) => Value::from_json(ty, json).or_else(|error| exact_integer(json.get()).map(Some).ok_or(error)),
        (ValueType::Float64, Some(b'-' | b'0'..=b'9')) => match Value::from_json(ty, json)? {
            Some(Value::Float64(number)) if number.is_infinite() => Err(Error::invalid(format!("{json} is too large for float64"))),
            value => Ok(value),
        },
        _ => Value::from_json(ty, json),
    }
}

/// The bytes of an ObjectId or a UUID.
fn id_bytes(text: &str) -> Result<Value> {
    let digits = text.replace('-', "");
    let bytes: Option<Vec<u8>> = (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok()).collect();
    bytes.map(|bytes| Value::Bytes(bytes.into())).ok_or_else(|| Error::invalid(format!("'{text}' is not hexadecimal")))
}

/// A number such as `1e18`, if its digits and its double are the same integer.
fn exact_integer(text: &str) -> Option<Value> {
    let double: f64 = text.parse().ok()?;
    let integer: i64 = double.to_string().parse().ok()?;
    (format!("{double:e}") == text.to_lowercase().replace('+', "") && integer == double as i64).then_some(Value::Int64(integer))
}

/// The type and the text of an Extended JSON scalar.
fn unwrap(json: &RawValue) -> Option<(ValueType, String)> {
    let object = Object::parse(json.get())?;
    let [(wrapper, _)] = object.0.as_slice() else { return None };
    let text = |path: &[&str]| serde_json::from_str::<String>(object.find(path)?.get()).ok();
    let ty = match wrapper.as_str() {
        "$oid" => ValueType::String,
        "$numberInt" | "$numberLong" => ValueType::Int64,
        "$numberDouble" => ValueType::Float64,
        "$numberDecimal" => ValueType::Decimal { precision: 38, scale: 9 },
        "$uuid" => ValueType::Uuid,
        "$date" => match text(&["$date", "$numberLong"]) {
            Some(millis) => return Some((ValueType::Timestamp, Micros(millis.parse::<i64>().ok()?.checked_mul(1000)?).to_rfc3339())),
            None => ValueType::Timestamp,
        },
        "$binary" if text(&["$binary", "subType"])? == "04" => {
            let bytes = BASE64.decode(text(&["$binary", "base64"])?).ok()?;
            return Some((ValueType::Uuid, Value::Uuid(bytes.try_into().ok()?).to_text()));
        }
        "$binary" => return Some((ValueType::Bytes, text(&["$binary", "base64"])?)),
        _ => return None,
    };
    Some((ty, text(&[wrapper])?))
}

/// Dotted paths with types that hold the values of all sample documents. Arrays and paths of mixed types are JSON.
pub fn infer<'a>(documents: impl IntoIterator<Item = &'a str>) -> Vec<(String, ValueType)> {
    let (mut columns, mut wide) = (Vec::new(), BTreeSet::new());
    for object in documents.into_iter().filter_map(Object::parse) {
        infer_members(&object, "", MAX_INFERRED_DEPTH, &mut columns, &mut wide);
    }
    let parents: Vec<_> = columns.iter().map(|(path, _)| path.clone()).collect();
    for (path, ty) in &mut columns {
        let would_round = *ty == ValueType::Float64 && wide.contains(path);
        if would_round || parents.iter().any(|other| other.strip_prefix(path.as_str()).is_some_and(|rest| rest.starts_with('.'))) {
            *ty = ValueType::Json;
        }
    }
    columns
}

/// `wide` collects the paths with an integer that float64 would round.
fn infer_members(object: &Object<'_>, prefix: &str, depth: usize, columns: &mut Vec<(String, ValueType)>, wide: &mut BTreeSet<String>) {
    let is_addressable = |name: &str| !name.is_empty() && !name.contains('.') && !name.starts_with('$');
    for (name, value) in object.0.iter().filter(|(name, value)| is_addressable(name) && value.get() != "null") {
        let (path, ty) = (format!("{prefix}{name}"), type_of(value));
        if ty == ValueType::Int64 && matches!(typed(ty, value), Ok(Some(Value::Int64(n))) if n.unsigned_abs() > 1 << f64::MANTISSA_DIGITS) {
            wide.insert(path.clone());
        }
        if let Some(inner) = Object::parse(value.get()).filter(|_| ty == ValueType::Json && depth > 1) {
            infer_members(&inner, &format!("{path}."), depth - 1, columns, wide);
        } else if let Some((_, known)) = columns.iter_mut().find(|(known, _)| *known == path) {
            *known = common_type(*known, ty);
        } else if columns.len() < MAX_INFERRED_COLUMNS {
            columns.push((path, ty));
        }
    }
}

/// The narrowest type of a JSON value.
#[must_use]
pub fn type_of(json: &RawValue) -> ValueType {
    if let Some((ty, text)) = unwrap(json) {
        return if Value::parse(ty, &text).is_ok() { ty } else { ValueType::String };
    }
    let text = json.get();
    match text.bytes().next() {
        Some(b'"') if text.contains('T') && Micros::parse_iso(text.trim_matches('"')).is_some() => ValueType::Timestamp,
        Some(b'"') => ValueType::String,
        Some(b't' | b'f') => ValueType::Bool,
        Some(b'-' | b'0'..=b'9') if text.parse::<i64>().is_ok() => ValueType::Int64,
        Some(b'-' | b'0'..=b'9') if text.contains(['.', 'e', 'E']) => ValueType::Float64,
        _ => ValueType::Json,
    }
}

fn common_type(a: ValueType, b: ValueType) -> ValueType {
    use ValueType::{Decimal, Float64, Int64, Json, String, Timestamp};
    match (a, b) {
        _ if a == b => a,
        (Int64, wider @ (Float64 | Decimal { .. })) | (wider @ (Float64 | Decimal { .. }), Int64) => wider,
        (String, Timestamp | Decimal { .. }) | (Timestamp | Decimal { .. }, String) => String,
        _ => Json,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removal_keeps_digits_and_enters_arrays_only_on_request() {
        let json = r#"{"n":1.00000000000000000001,"a":[{"b":1,"c":","}],"a":{"b":2}}"#;
        let path = ["a".to_owned(), "b".to_owned()];
        let rest = |is_private| without(json, &[Removal { path: &path, is_private }]).unwrap();
        assert_eq!(rest(true), r#"{"n":1.00000000000000000001,"a":[{"c":","}],"a":{}}"#);
        assert_eq!(rest(false), r#"{"n":1.00000000000000000001,"a":[{"b":1,"c":","}],"a":{}}"#);
    }

    #[test]
    fn inference_unwraps_extended_json_and_widens() {
        let columns = infer([r#"{"a":{"at":{"$date":{"$numberLong":"-1"}}},"n":1,"x":1}"#, r#"{"n":1.5,"x":"y"}"#]);
        assert_eq!(columns, [("a.at".into(), ValueType::Timestamp), ("n".into(), ValueType::Float64), ("x".into(), ValueType::Json)]);
    }
}
