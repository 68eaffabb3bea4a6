//! Debezium's change events, and its placeholder for a large value that an update has left unchanged.

use base64::Engine;
use common::value::text::BASE64;
use connector_api::document::{self, Object, Removal};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

/// A change of a row's key is a delete with the first header, and then a create with the second.
pub(super) const NEW_KEY_HEADER: &str = "__debezium.newkey";
pub(super) const OLD_KEY_HEADER: &str = "__debezium.oldkey";
const DEFAULT_PLACEHOLDER: &str = "__debezium_unavailable_value";
/// Stands for the default placeholder in an array of UUIDs.
const PLACEHOLDER_UUID: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";

/// Orders the events of one table across partitions: when the connector saw one, in microseconds, and its place in the database's log.
pub(super) type Order = (i64, i64);

#[derive(Deserialize)]
pub(super) struct ChangeEvent<'a> {
    pub op: String,
    #[serde(borrow)]
    pub before: Option<&'a RawValue>,
    #[serde(borrow)]
    pub after: Option<&'a RawValue>,
    source: Option<Origin>,
    ts_ms: Option<i64>,
    ts_us: Option<i64>,
}

/// The types of these members differ between connectors.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Origin {
    connector: Value,
    ts_ms: Value,
    lsn: Value,
    pos: Value,
}

impl<'a> ChangeEvent<'a> {
    pub fn parse(json: &'a str) -> Option<Self> {
        json.trim_start().starts_with('{').then(|| serde_json::from_str(json).ok())?
    }

    pub fn source_millis(&self) -> Option<i64> {
        self.source.as_ref()?.ts_ms.as_i64()
    }

    pub fn log_position(&self) -> Option<i64> {
        self.source.as_ref().and_then(|source| source.lsn.as_i64().or(source.pos.as_i64()))
    }

    /// `millis` is the message's timestamp.
    pub fn order(&self, millis: Option<i64>) -> Order {
        let micros = self.ts_us.unwrap_or_else(|| self.ts_ms.or(millis).unwrap_or(0).saturating_mul(1000));
        (micros, self.log_position().unwrap_or(0))
    }

    /// Whether the old row of a delete may have invented values, as for the columns outside PostgreSQL's replica identity.
    pub fn may_pad_old_row(&self) -> bool {
        self.source.as_ref().is_some_and(|source| source.connector == "postgresql")
    }
}

/// The forms of the placeholder in text, binary, array and map columns.
pub(super) struct Placeholders {
    forms: Vec<Value>,
    /// No form has a longer text, even with white space.
    max_bytes: usize,
}

impl Placeholders {
    pub fn new(custom: Option<&str>) -> Self {
        let text = custom.unwrap_or(DEFAULT_PLACEHOLDER);
        let (base64, map) = (BASE64.encode(text), Value::Object([(text.to_owned(), json!(text))].into_iter().collect()));
        let mut forms =
            vec![json!(text), json!([text]), json!(base64), json!([base64]), json!(text.as_bytes()), json!(map.to_string()), map];
        forms.extend(custom.is_none().then(|| json!([PLACEHOLDER_UUID])));
        Self { forms, max_bytes: 16 * text.len() + 64 }
    }

    fn matches(&self, value: &RawValue) -> bool {
        let json = value.get();
        match json.bytes().next().filter(|_| json.len() <= self.max_bytes) {
            Some(b'"') if !json.contains('\\') => self.forms.iter().any(|form| form.as_str() == json.get(1..json.len() - 1)),
            Some(b'"' | b'[' | b'{') => serde_json::from_str::<Value>(json).is_ok_and(|value| self.forms.contains(&value)),
            _ => false,
        }
    }

    /// The names of the members that are placeholders, and the row without them. `None` if there are none.
    pub fn remove(&self, row: &str) -> Option<(Vec<String>, String)> {
        let members = Object::parse(row)?;
        let names: Vec<_> = members.members().iter().filter(|(_, value)| self.matches(value)).map(|(name, _)| name.clone()).collect();
        let removals: Vec<_> = names.iter().map(|name| Removal { path: std::slice::from_ref(name), is_private: false }).collect();
        let rest = (!names.is_empty()).then(|| document::without(row, &removals).ok())??;
        Some((names, rest))
    }
}

/// Whether a JSON string is both a number and base64, such as `"1250"`. Without a schema, Debezium writes decimals in either way.
pub(super) fn is_ambiguous_decimal(value: &RawValue) -> bool {
    let text = value.get().strip_prefix('"').and_then(|text| text.strip_suffix('"'));
    text.is_some_and(|text| text.len().is_multiple_of(4) && text.bytes().all(|byte| byte.is_ascii_digit() || b"+eE".contains(&byte)))
}
