//! Row key decoding for display. Any byte string goes in, and text, query parameters and split values come out.
//!
//! Range bounds are often not row keys. They may be prefixes, keys that were cut inside a part, or exclusive ends.

use base64::Engine;
use cluster_client::rows::values::{BASE64, day, from_text};
use common::schema::{DATA_PREFIX, HIDDEN_PREFIX, KeyPart, PartRole, Table, TableKind};
use common::value::{Value, ValueType};
use protocol::catalog::shown_key;
use serde::Serialize;
use serde_json::Value as Json;
use utoipa::ToSchema;

/// The size of the longest part of fixed size: a null tag and the 24 bytes of an interval.
const MAX_FIXED_PART_BYTES: usize = 25;

/// A row key or key prefix, decoded with its table's schema.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
pub struct DecodedKey {
    /// The encoded key, in hexadecimal. The key of a derived table's state row is cut before its values.
    pub hex: String,
    /// The key for display, such as `user_id=42, ts=2026-01-01T00:00:00Z`. `after user_id=42` is the first key that follows all
    /// keys with that prefix. A truncated string ends with `…`. Other bytes that are not a whole part follow in hexadecimal.
    pub text: String,
    /// The leading visible key parts that are whole and that a query parameter can express.
    pub parts: Vec<DecodedKeyPart>,
    /// The `at` of a split at exactly this key. It includes hidden parts. Null if no key part values encode to this key.
    #[schema(value_type = Option<Vec<serde_json::Value>>)]
    pub values: Option<Vec<Json>>,
}

/// One part of a decoded key.
#[derive(Debug, PartialEq, Serialize, ToSchema)]
pub struct DecodedKeyPart {
    /// The name of the key part, or `row_key` in a table without key parts.
    pub name: String,
    /// The value, in the form that a query parameter of `GET /v1/tables/{table}/rows` takes.
    pub text: String,
}

/// A key part with its value. `None` is null.
type Field<'t> = (&'t KeyPart, Option<Value>);

impl DecodedKey {
    /// Decodes `key` as far as it follows the key schema of `table`.
    pub fn new(table: &Table, key: &[u8]) -> Self {
        if table.key.is_empty() {
            return Self::raw(table, key);
        }
        let Some(body) = key.strip_prefix(table.key_schema().prefix().as_slice()) else {
            let key = shown_key(table, key);
            return match key {
                [HIDDEN_PREFIX, ..] => Self::with_text(key, format!("internal row 0x{}", hex::encode(key))),
                [end] if *end == DATA_PREFIX + 1 => Self::with_text(key, "end of the rows".to_owned()),
                _ => Self::undecoded(key),
            };
        };
        if body.is_empty() {
            return Self::with_text(key, "start of the rows".to_owned());
        }
        let (fields, rest) = whole_parts(table, body);
        let values = fields.iter().map(|(_, value)| value.as_ref().map_or(Some(Json::Null), json_value)).collect::<Option<Vec<_>>>();
        Self {
            hex: hex::encode(key),
            text: describe(table, body, &fields, rest),
            parts: parameters(&fields),
            values: values.filter(|values| rest.is_empty() && encodes_to(table, values, key)),
        }
    }

    /// A key in hexadecimal, for a table whose schema is not known.
    pub fn undecoded(key: &[u8]) -> Self {
        Self::with_text(key, format!("0x{}", hex::encode(key)))
    }

    fn with_text(key: &[u8], text: String) -> Self {
        Self { hex: hex::encode(key), text, parts: Vec::new(), values: None }
    }

    fn raw(table: &Table, key: &[u8]) -> Self {
        let name = Table::ROW_KEY;
        // Rows of a derived table always have a prefix, so its bytes are not a `row_key`.
        let Some(text) = str::from_utf8(key).ok().filter(|text| !text.is_empty() && table.kind != TableKind::Derived) else {
            return Self::with_text(key, format!("{name}=\"{}\"", key.escape_ascii()));
        };
        Self {
            hex: hex::encode(key),
            text: format!("{name}={}", quoted(text)),
            parts: vec![DecodedKeyPart { name: name.to_owned(), text: text.to_owned() }],
            values: Some(vec![Json::from(text)]),
        }
    }
}

/// The leading parts of `body` that are whole and canonically encoded, and the bytes after them.
fn whole_parts<'t, 'k>(table: &'t Table, mut body: &'k [u8]) -> (Vec<Field<'t>>, &'k [u8]) {
    let mut fields = Vec::new();
    for part in &table.key {
        let mut rest = body;
        let Ok(value) = part.codec.decode(&mut rest) else { break };
        // Negative zero and most NaNs decode, but they encode to other bytes.
        if encoded(part, value.as_ref()).as_deref() != Some(&body[..body.len() - rest.len()]) {
            break;
        }
        fields.push((part, value));
        body = rest;
    }
    (fields, body)
}

fn encoded(part: &KeyPart, value: Option<&Value>) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    part.codec.encode(value, &mut bytes).ok()?;
    Some(bytes)
}

/// The display text of `body`, which consists of `fields` and then `rest`.
fn describe(table: &Table, body: &[u8], fields: &[Field<'_>], rest: &[u8]) -> String {
    let whole = joined(fields);
    let followed_by = |last: String| if whole.is_empty() { last } else { format!("{whole}, {last}") };
    let next = table.key.get(fields.len());
    if rest.is_empty() {
        whole
    } else if next.is_none() && matches!(rest, [0]) {
        format!("after {whole}")
    } else if let Some(truncated) = next.and_then(|part| truncated_string(part, rest)) {
        followed_by(truncated)
    } else if let Some(prefix) = ended_prefix(table, body) {
        format!("after {}", joined(&prefix))
    } else {
        followed_by(format!("0x{}", hex::encode(rest)))
    }
}

/// The display text of a string part that lacks its terminator.
fn truncated_string(part: &KeyPart, rest: &[u8]) -> Option<String> {
    let empty = encoded(part, Some(&Value::String(String::new())))?;
    let terminated = [rest, empty.last_chunk::<2>()?.as_slice()].concat();
    let mut unread = terminated.as_slice();
    match part.codec.decode(&mut unread) {
        Ok(Some(Value::String(text))) if unread.is_empty() => Some(format!("{}={}…", part.name, quoted(&text))),
        _ => None,
    }
}

/// The whole parts whose [`prefix_end`](common::key::prefix_end) is `body`. That function drops trailing `FF` bytes, and increments
/// the last byte that remains.
fn ended_prefix<'t>(table: &'t Table, body: &[u8]) -> Option<Vec<Field<'t>>> {
    let mut prefix = body.to_vec();
    let last = prefix.last_mut()?;
    *last = last.checked_sub(1)?;
    for _ in 0..=MAX_FIXED_PART_BYTES {
        let (fields, rest) = whole_parts(table, &prefix);
        if rest.is_empty() {
            return Some(fields);
        }
        prefix.push(0xFF);
    }
    None
}

fn joined(fields: &[Field<'_>]) -> String {
    let shown = fields.iter().map(|(part, value)| match value {
        None => format!("{}=null", part.name),
        Some(value) => format!("{}={}", part.name, quoted(&plain_text(value))),
    });
    shown.collect::<Vec<_>>().join(", ")
}

/// Quotes a value that could be misread in a list of `name=value` pairs.
fn quoted(text: &str) -> String {
    let is_plain = !matches!(text, "" | "null") && text.trim() == text && !text.contains(|c: char| c.is_control() || ",\"…".contains(c));
    if is_plain { text.to_owned() } else { format!("{text:?}") }
}

/// A value as a query parameter has it.
fn plain_text(value: &Value) -> String {
    match value {
        Value::Int64(n) => n.to_string(),
        Value::Float64(f) => format!("{f:?}"),
        Value::String(text) | Value::Json(text) => text.clone(),
        Value::Bool(b) => b.to_string(),
        Value::Timestamp(t) => t.to_rfc3339(),
        Value::Date(days) => day(*days),
        Value::Bytes(bytes) => BASE64.encode(bytes),
        Value::Decimal { .. } | Value::Uuid(_) | Value::Interval { .. } | Value::List(..) | Value::Struct(..) => value.to_text(),
    }
}

/// The query parameters that select the leading parts. A read computes the salt itself, and cannot skip another hidden part.
fn parameters(fields: &[Field<'_>]) -> Vec<DecodedKeyPart> {
    let unsalted = fields.iter().filter(|(part, _)| !matches!(part.role, PartRole::Salt(_)));
    unsalted.map_while(|(part, value)| Some(DecodedKeyPart { name: part.name.clone(), text: parameter(part, value.as_ref())? })).collect()
}

fn parameter(part: &KeyPart, value: Option<&Value>) -> Option<String> {
    if part.hidden {
        return None;
    }
    let Some(value) = value else {
        // An empty parameter is null, unless the type has an empty value.
        return (!matches!(part.codec.ty, ValueType::String | ValueType::Bytes)).then(String::new);
    };
    let text = plain_text(value);
    let parsed = from_text(part.codec.ty, &text).ok()?;
    (encoded(part, Some(&parsed)) == encoded(part, Some(value))).then_some(text)
}

/// A value as [`Table::key_prefix`] takes it, if JSON can express it.
fn json_value(value: &Value) -> Option<Json> {
    match value {
        Value::Int64(n) => Some(Json::from(*n)),
        Value::Float64(f) => serde_json::Number::from_f64(*f).map(Json::Number),
        Value::Bool(b) => Some(Json::Bool(*b)),
        Value::Json(text) => serde_json::from_str(text).ok(),
        Value::String(_) | Value::Timestamp(_) | Value::Date(_) | Value::Bytes(_) => Some(Json::String(plain_text(value))),
        Value::Decimal { .. } | Value::Uuid(_) | Value::Interval { .. } | Value::List(..) | Value::Struct(..) => {
            Some(Json::String(value.to_text()))
        }
    }
}

/// Whether a client that sends `values` back gets `key`. They pass through text, because parsing may change the last bit of a float.
fn encodes_to(table: &Table, values: &[Json], key: &[u8]) -> bool {
    let sent = serde_json::to_string(values).and_then(|text| serde_json::from_str::<Vec<Json>>(&text));
    sent.is_ok_and(|sent| table.key_prefix(&sent).is_ok_and(|prefix| prefix == key))
}
