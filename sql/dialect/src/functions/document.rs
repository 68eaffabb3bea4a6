//! JSON documents: lazy access to the parts of JSON text, and a tree with the semantics of `jsonb`. Numbers stay exact.

use crate::error::{sql_err, sql_error};
use bigdecimal::BigDecimal;
use datafusion::common::Result;
use serde::Deserialize;
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;

/// The deepest nesting of a `jsonb` value.
pub(super) const MAX_DEPTH: usize = 128;
/// The largest exponent of a `jsonb` number, which is written without one.
const MAX_EXPONENT: u64 = 1000;

/// The start of a value, for an error message.
pub(super) fn excerpt(text: &str) -> String {
    text.chars().take(60).collect()
}

/// The document without surrounding white space, or an error if it is not JSON.
pub(super) fn validate(text: &str) -> Result<&str> {
    let raw = serde_json::from_str::<&RawValue>(text);
    raw.map(RawValue::get).map_err(|e| {
        if e.is_eof() && text.matches(['[', '{']).count() > text.matches([']', '}']).count() + MAX_DEPTH {
            return sql_error!(StatementTooComplex, "JSON text is nested more than {MAX_DEPTH} levels deep, and never closed");
        }
        sql_error!(InvalidTextRepresentation, "invalid input syntax for type json: '{}': {e}", excerpt(text))
    })
}

#[derive(Deserialize)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = Vec<(Cow<'de, str>, &'de str)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut members = Vec::new();
        while let Some((name, value)) = map.next_entry::<Name<'de>, &'de RawValue>()? {
            members.push((name.0, value.get()));
        }
        Ok(members)
    }
}

/// The members of an object in their written order, or `None` for other text.
pub(super) fn members(text: &str) -> Option<Vec<(Cow<'_, str>, &str)>> {
    serde_json::Deserializer::from_str(text).deserialize_map(Members).ok()
}

/// The elements of an array, or `None` for other text.
pub(super) fn elements(text: &str) -> Option<Vec<&str>> {
    Some(serde_json::from_str::<Vec<&RawValue>>(text).ok()?.into_iter().map(RawValue::get).collect())
}

/// The last member of that name.
pub(super) fn member<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    members(text)?.into_iter().rev().find(|(found, _)| found == name).map(|(_, value)| value)
}

/// The position of an index that counts from 0, or from the end if it is negative.
pub(super) fn position(index: i64, length: usize) -> Option<usize> {
    let distance = usize::try_from(index.unsigned_abs()).ok()?;
    if index < 0 { length.checked_sub(distance) } else { (distance < length).then_some(distance) }
}

pub(super) fn element(text: &str, index: i64) -> Option<&str> {
    let all = elements(text)?;
    Some(all[position(index, all.len())?])
}

/// A JSON value as SQL text: a string loses its quotes, and `null` is null.
pub(super) fn unquote(text: &str) -> Option<Cow<'_, str>> {
    match text.as_bytes().first()? {
        b'"' => serde_json::from_str::<Name<'_>>(text).ok().map(|name| name.0),
        b'n' => None,
        _ => Some(Cow::Borrowed(text)),
    }
}

pub(super) fn quote(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

/// A `jsonb` value. `Display` gives PostgreSQL's text.
#[derive(Debug, PartialEq)]
pub(super) enum Jsonb {
    Null,
    Bool(bool),
    Number(BigDecimal),
    String(String),
    Array(Vec<Jsonb>),
    /// Ordered as in PostgreSQL: by the length of the name, then by its bytes.
    Object(BTreeMap<(usize, String), Jsonb>),
}

pub(super) fn key(name: &str) -> (usize, String) {
    (name.len(), name.to_owned())
}

impl Jsonb {
    pub(super) fn parse(text: &str) -> Result<Self> {
        Self::of_valid(validate(text)?, 0)
    }

    fn of_valid(text: &str, depth: usize) -> Result<Self> {
        if depth > MAX_DEPTH {
            return sql_err!(StatementTooComplex, "a jsonb value is nested more than {MAX_DEPTH} levels deep: use the type json");
        }
        let invalid = || sql_error!(InvalidTextRepresentation, "invalid input syntax for type json: '{}'", excerpt(text));
        Ok(match text.as_bytes().first().ok_or_else(invalid)? {
            b'n' => Self::Null,
            b't' => Self::Bool(true),
            b'f' => Self::Bool(false),
            b'"' => Self::String(unquote(text).ok_or_else(invalid)?.into_owned()),
            b'[' => {
                let items = elements(text).ok_or_else(invalid)?;
                Self::Array(items.into_iter().map(|item| Self::of_valid(item, depth + 1)).collect::<Result<_>>()?)
            }
            b'{' => {
                let mut object = BTreeMap::new();
                for (name, value) in members(text).ok_or_else(invalid)? {
                    object.insert(key(&name), Self::of_valid(value, depth + 1)?);
                }
                Self::Object(object)
            }
            _ => {
                let exponent = text.split_once(['e', 'E']).map_or(Some(0), |(_, exponent)| exponent.parse::<i64>().ok());
                if exponent.is_none_or(|exponent| exponent.unsigned_abs() > MAX_EXPONENT) {
                    return sql_err!(
                        NumericValueOutOfRange,
                        "the exponent of the jsonb number {} is beyond {MAX_EXPONENT}: use the type json",
                        excerpt(text)
                    );
                }
                Self::Number(text.parse::<BigDecimal>().map_err(|_| invalid())?)
            }
        })
    }

    /// The operator `@>`. Only at the top level does an array contain a bare scalar.
    pub(super) fn contains(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Array(items), Self::Null | Self::Bool(_) | Self::Number(_) | Self::String(_)) => items.contains(other),
            _ => self.covers(other),
        }
    }

    fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Array(items), Self::Array(wanted)) => wanted.iter().all(|one| items.iter().any(|item| item.covers(one))),
            (Self::Object(object), Self::Object(wanted)) => {
                wanted.iter().all(|(name, one)| object.get(name).is_some_and(|value| value.covers(one)))
            }
            _ => self == other,
        }
    }

    /// The order of `jsonb`. At the top level, the empty array comes before any scalar.
    pub(super) fn compare(&self, other: &Self) -> Ordering {
        let is_empty = |value: &Self| matches!(value, Self::Array(items) if items.is_empty());
        is_empty(other).cmp(&is_empty(self)).then_with(|| self.order(other))
    }

    fn order(&self, other: &Self) -> Ordering {
        let rank = |value: &Self| match value {
            Self::Null => (0, 0),
            Self::String(_) => (1, 0),
            Self::Number(_) => (2, 0),
            Self::Bool(flag) => (3, usize::from(*flag)),
            Self::Array(items) => (4, items.len()),
            Self::Object(members) => (5, members.len()),
        };
        rank(self).cmp(&rank(other)).then_with(|| match (self, other) {
            (Self::String(a), Self::String(b)) => a.cmp(b),
            (Self::Number(a), Self::Number(b)) => a.cmp(b),
            (Self::Array(a), Self::Array(b)) => a.iter().zip(b).fold(Ordering::Equal, |order, (a, b)| order.then_with(|| a.order(b))),
            (Self::Object(a), Self::Object(b)) => {
                a.iter().zip(b).fold(Ordering::Equal, |order, (a, b)| order.then_with(|| a.0.1.cmp(&b.0.1)).then_with(|| a.1.order(b.1)))
            }
            _ => Ordering::Equal,
        })
    }

    /// The operator `?`.
    pub(super) fn has(&self, name: &str) -> bool {
        match self {
            Self::Object(object) => object.contains_key(&key(name)),
            Self::Array(items) => items.iter().any(|item| item.is_string(name)),
            _ => self.is_string(name),
        }
    }

    pub(super) fn is_string(&self, text: &str) -> bool {
        matches!(self, Self::String(found) if found == text)
    }

    /// The operator `||`.
    pub(super) fn concat(self, other: Self) -> Self {
        let items = |value: Self| match value {
            Self::Array(items) => items,
            other => vec![other],
        };
        match (self, other) {
            (Self::Object(mut left), Self::Object(right)) => {
                left.extend(right);
                Self::Object(left)
            }
            (left, right) => Self::Array(items(left).into_iter().chain(items(right)).collect()),
        }
    }

    /// Changes this value and every value in it.
    pub(super) fn apply(mut self, change: fn(&mut Self)) -> Self {
        self.visit(change);
        self
    }

    fn visit(&mut self, change: fn(&mut Self)) {
        change(self);
        match self {
            Self::Array(items) => items.iter_mut().for_each(|item| item.visit(change)),
            Self::Object(object) => object.values_mut().for_each(|value| value.visit(change)),
            _ => {}
        }
    }
}

/// A document as PostgreSQL prints a `jsonb`. `None` if it is not a valid `jsonb`.
#[must_use]
pub fn jsonb_text(document: &str) -> Option<String> {
    Jsonb::parse(document).ok().map(|value| value.to_string())
}

impl fmt::Display for Jsonb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let separator = |at: usize| if at == 0 { "" } else { ", " };
        match self {
            Self::Null => f.write_str("null"),
            Self::Bool(value) => write!(f, "{value}"),
            Self::Number(number) => f.write_str(&number.with_scale(number.fractional_digit_count().max(0)).to_plain_string()),
            Self::String(text) => f.write_str(&quote(text)),
            Self::Array(items) => {
                f.write_str("[")?;
                items.iter().enumerate().try_for_each(|(at, item)| write!(f, "{}{item}", separator(at)))?;
                f.write_str("]")
            }
            Self::Object(object) => {
                f.write_str("{")?;
                object
                    .iter()
                    .enumerate()
                    .try_for_each(|(at, ((_, name), value))| write!(f, "{}{}: {value}", separator(at), quote(name)))?;
                f.write_str("}")
            }
        }
    }
}
