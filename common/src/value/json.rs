//! Values as JSON. Numbers are read from their tokens, so no decimal passes through a float.

use super::digits::{write_integer, write_timestamp};
use super::text::{self, BASE64, expected, shown, write_string};
use super::{Value, ValueType, decimal, interval, uuid};
use crate::time::Micros;
use crate::{Error, Result};
use base64::Engine;
use serde::de::{self, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt::{self, Write};

/// Elements and fields in one value that is parsed from JSON, on all levels together. Each takes about 64 bytes of memory.
pub const MAX_NESTED_VALUES: usize = 1 << 20;

impl Value {
    /// The value of type `ty` in a text without quotes. Lists and structs are JSON.
    ///
    /// # Errors
    /// `InvalidArgument`, quoting the text and saying what to write.
    pub fn parse(ty: ValueType, text: &str) -> Result<Self> {
        let mut budget = MAX_NESTED_VALUES;
        let value = if ty.is_nested() { nested(ty, text.trim(), &mut budget) } else { text::scalar(ty, text) };
        value.map_err(Error::invalid)
    }

    /// The value of type `ty` in a JSON value; null is no value.
    ///
    /// # Errors
    /// `InvalidArgument`, quoting the value and saying what to write.
    pub fn from_json(ty: ValueType, json: &RawValue) -> Result<Option<Self>> {
        let mut budget = MAX_NESTED_VALUES;
        read(ty, json.get(), &mut budget).map_err(Error::invalid)
    }

    /// Appends the value as JSON, on one line.
    pub fn write_json(&self, out: &mut String) {
        match self {
            Self::Int64(n) => write_integer(*n, out),
            Self::Timestamp(time) => write_timestamp(*time, out),
            Self::Bool(b) => out.push_str(if *b { "true" } else { "false" }),
            Self::Float64(f) => text::write_float(*f, out),
            Self::Json(s) if text::is_json(s) => text::write_document(s, out),
            // A client that knows no schema may have written any text into a JSON column.
            Self::String(s) | Self::Json(s) => write_string(s, out),
            Self::Decimal { units, scale, .. } => decimal::write(*units, *scale, out),
            Self::Date(_) | Self::Bytes(_) | Self::Uuid(_) | Self::Interval { .. } => {
                _ = write!(out, "\"{}\"", self.to_text());
            }
            Self::List(_, entries) => write_entries(entries, &[], ['[', ']'], out),
            Self::Struct(ty, entries) => {
                let fields: &[(String, ValueType)] = if let ValueType::Struct(fields) = *ty { fields } else { &[] };
                write_entries(entries, fields, ['{', '}'], out);
            }
        }
    }

    /// Appends the value of a cell as JSON. The most common types skip the conversion to a [`Value`].
    ///
    /// # Errors
    /// As [`Self::from_cell`].
    pub fn write_cell_json(ty: ValueType, cell: &[u8], out: &mut String) -> Result<()> {
        match (ty, <[u8; 8]>::try_from(cell)) {
            (ValueType::Int64, Ok(word)) => write_integer(i64::from_be_bytes(word), out),
            (ValueType::Timestamp, Ok(word)) => write_timestamp(Micros(i64::from_be_bytes(word)), out),
            (ValueType::String, _) if let Ok(text) = str::from_utf8(cell) => write_string(text, out),
            _ => Self::from_slice(ty, cell)?.write_json(out),
        }
        Ok(())
    }

    /// The text that [`Self::parse`] reads as this value.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut out = String::new();
        match self {
            Self::String(s) | Self::Json(s) => out.push_str(s),
            Self::Timestamp(t) => out = t.to_rfc3339(),
            Self::Date(d) => out = text::day(*d),
            Self::Bytes(b) => out = BASE64.encode(b),
            Self::Uuid(bytes) => uuid::write(bytes, &mut out),
            Self::Interval { months, days, micros } => interval::write(*months, *days, *micros, &mut out),
            Self::Float64(f) => {
                text::write_float(*f, &mut out);
                out.retain(|c| c != '"');
            }
            Self::Int64(_) | Self::Bool(_) | Self::Decimal { .. } | Self::List(..) | Self::Struct(..) => self.write_json(&mut out),
        }
        out
    }
}

/// `fields` is empty for a list.
fn write_entries(entries: &[Option<Value>], fields: &[(String, ValueType)], [open, close]: [char; 2], out: &mut String) {
    out.push(open);
    for (i, entry) in entries.iter().enumerate() {
        if i > 0 {
            out.push(',');
        }
        if let Some((name, _)) = fields.get(i) {
            write_string(name, out);
            out.push(':');
        }
        match entry {
            Some(value) => value.write_json(out),
            None => out.push_str("null"),
        }
    }
    out.push(close);
}

fn mismatch(ty: ValueType, json: &str) -> String {
    format!("{} is not {} {ty}: write {}", shown(json), ty.article(), expected(ty, json))
}

/// Reads a well-formed JSON text. `budget` is the number of elements and fields that may still be read.
fn read(ty: ValueType, json: &str, budget: &mut usize) -> Result<Option<Value>, String> {
    if json == "null" {
        return Ok(None);
    }
    let value = match (ty, json.as_bytes().first()) {
        (ValueType::Json, _) => Some(Value::Json(json.to_owned())),
        (ValueType::List(_) | ValueType::Struct(_), _) => Some(nested(ty, json, budget)?),
        (_, Some(b'"')) => Some(string(ty, json)?),
        (ValueType::Bool, _) => json.parse().ok().map(Value::Bool),
        (ValueType::Int64, Some(b'-' | b'0'..=b'9')) => text::integer(json).map(Value::Int64),
        // Not by serde_json, whose floats may be off in the last bit.
        (ValueType::Float64, Some(b'-' | b'0'..=b'9')) => json.parse().ok().map(Value::Float64),
        (ValueType::Decimal { .. }, Some(b'-' | b'0'..=b'9')) => Some(text::scalar(ty, json)?),
        _ => None,
    };
    value.map(Some).ok_or_else(|| mismatch(ty, json))
}

/// What a JSON string is as a value of type `ty`.
fn string(ty: ValueType, json: &str) -> Result<Value, String> {
    let wrong = || mismatch(ty, json);
    let inner: String = serde_json::from_str(json).map_err(|_| wrong())?;
    match ty {
        // 64-bit ids travel as strings of digits.
        ValueType::Int64 => inner.parse().map(Value::Int64).map_err(|_| wrong()),
        ValueType::Float64 => text::non_finite(&inner).map(Value::Float64).ok_or_else(wrong),
        ValueType::Bool => Err(wrong()),
        _ => text::scalar(ty, &inner),
    }
}

fn nested(ty: ValueType, json: &str, budget: &mut usize) -> Result<Value, String> {
    let mut failure = None;
    let mut parser = serde_json::Deserializer::from_str(json);
    let value = parser.deserialize_any(Entries { ty, budget, failure: &mut failure });
    value.and_then(|value| parser.end().map(|()| value)).map_err(|_| failure.unwrap_or_else(|| mismatch(ty, json)))
}

/// Reads an array as a list, or an object as a struct.
struct Entries<'a> {
    ty: ValueType,
    budget: &'a mut usize,
    /// The message for an entry that does not fit. The parser's own error would add a position within the value.
    failure: &'a mut Option<String>,
}

impl Entries<'_> {
    fn fail<E: de::Error>(&mut self, message: String) -> E {
        *self.failure = Some(message);
        E::custom("invalid entry")
    }

    fn spend<E: de::Error>(&mut self, entries: usize) -> Result<(), E> {
        let Some(left) = self.budget.checked_sub(entries) else {
            return Err(self.fail(format!("a value has more than {MAX_NESTED_VALUES} elements and fields: split it over several rows")));
        };
        *self.budget = left;
        Ok(())
    }
}

impl<'de> Visitor<'de> for Entries<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a {}", self.ty)
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut seq: A) -> Result<Value, A::Error> {
        let ValueType::List(element) = self.ty else { return Err(de::Error::custom("not a list")) };
        let mut entries = Vec::new();
        while let Some(json) = seq.next_element::<&'de RawValue>()? {
            self.spend::<A::Error>(1)?;
            match read(*element, json.get(), self.budget) {
                Ok(entry) => entries.push(entry),
                Err(e) => return Err(self.fail(format!("element {}: {e}", entries.len() + 1))),
            }
        }
        Ok(Value::List(self.ty, entries))
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Value, A::Error> {
        let ValueType::Struct(fields) = self.ty else { return Err(de::Error::custom("not a struct")) };
        self.spend::<A::Error>(fields.len())?;
        let (mut entries, mut given) = (vec![None; fields.len()], vec![false; fields.len()]);
        while let Some((name, json)) = map.next_entry::<String, &'de RawValue>()? {
            let Some(at) = fields.iter().position(|(field, _)| *field == name) else {
                let message = format!("'{}' is not a field of {}", shown(&name), shown(&self.ty.to_string()));
                return Err(self.fail(message));
            };
            if std::mem::replace(&mut given[at], true) {
                return Err(self.fail(format!("field '{name}' is given twice")));
            }
            match read(fields[at].1, json.get(), self.budget) {
                Ok(entry) => entries[at] = entry,
                Err(e) => return Err(self.fail(format!("field '{name}': {e}"))),
            }
        }
        Ok(Value::Struct(self.ty, entries))
    }
}
