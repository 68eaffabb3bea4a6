//! Redaction of a message's key and headers, which often repeat private members of its value.

use connector_api::document::{self, Object, Removal};
use serde_json::value::RawValue;

/// The column of a message's key.
pub(crate) const KEY_COLUMN: &str = "_key";
const HEADERS_COLUMN: &str = "_headers";
/// The members in which Kafka Connect and Debezium wrap a row. A key has its members without them, or in the first.
const ENVELOPES: [&str; 3] = ["payload", "before", "after"];
/// A shorter text is part of another by chance too often.
const MIN_SUBSTRING_BYTES: usize = 6;
/// Anything that is nested deeper counts as private.
const MAX_DEPTH: usize = 8;

/// Whether a column holds a message's key or headers.
pub(crate) fn is_metadata(column: &str) -> bool {
    column == KEY_COLUMN || column.split('.').next() == Some(HEADERS_COLUMN)
}

/// What may be stored of a value.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Visible {
    Whole,
    /// This JSON object instead.
    Part(String),
    Nothing,
}

/// The excluded, hashed and tagged paths of a message's value.
pub(crate) struct PrivatePaths {
    in_value: Vec<Vec<String>>,
    in_key: Vec<Vec<String>>,
}

impl PrivatePaths {
    /// No path may be empty.
    pub fn new(in_value: Vec<Vec<String>>) -> Self {
        let mut in_key: Vec<Vec<String>> = Vec::new();
        for path in &in_value {
            let wrappers = path.iter().take(path.len() - 1).take_while(|name| ENVELOPES.contains(&name.as_str())).count();
            in_key.push(path[wrappers..].to_vec());
            in_key.push(std::iter::once(ENVELOPES[0].to_owned()).chain(path[wrappers..].iter().cloned()).collect());
        }
        Self { in_value, in_key }
    }

    pub fn is_empty(&self) -> bool {
        self.in_value.is_empty()
    }

    /// Whether a text is a JSON object with a private path.
    pub fn are_in(&self, text: &str) -> bool {
        Object::parse(text).is_some_and(|object| self.in_key.iter().any(|path| object.find(path).is_some()))
    }

    /// Redacts a key or a header by its paths, and by the private texts of the message's `value`. A number matches only a whole key.
    pub fn redact(&self, text: &str, is_key: bool, value: Option<&Object<'_>>) -> Visible {
        let found: Vec<&RawValue> = self.in_value.iter().filter_map(|path| value?.find(path)).collect();
        let secrets: Vec<String> = found.iter().filter_map(|json| string(json.get())).filter(|secret| !secret.is_empty()).collect();
        let Some(object) = Object::parse(text) else {
            let plain = string(text).unwrap_or_else(|| text.to_owned());
            let is_private = contains_any(&plain, &secrets) || (is_key && found.iter().any(|json| json.get() == plain));
            return if is_private { Visible::Nothing } else { Visible::Whole };
        };
        let revealing = object.members().iter().filter(|(_, member)| self.reveals(member.get(), &secrets, MAX_DEPTH));
        let revealing: Vec<_> = revealing.map(|(name, _)| Removal { path: std::slice::from_ref(name), is_private: false }).collect();
        if revealing.is_empty() && !self.are_in(text) {
            return Visible::Whole;
        }
        let removals: Vec<_> = self.in_key.iter().map(|path| Removal { path, is_private: true }).chain(revealing).collect();
        document::without(text, &removals).map_or(Visible::Nothing, Visible::Part)
    }

    /// Debezium's headers hold a whole key as a string.
    fn reveals(&self, json: &str, secrets: &[String], depth: usize) -> bool {
        let Some(depth) = depth.checked_sub(1) else { return true };
        if let Some(text) = string(json) {
            return contains_any(&text, secrets) || self.are_in(&text);
        }
        if let Some(object) = Object::parse(json) {
            return object.members().iter().any(|(_, member)| self.reveals(member.get(), secrets, depth));
        }
        let elements = serde_json::from_str::<Vec<&RawValue>>(json).unwrap_or_default();
        elements.iter().any(|element| self.reveals(element.get(), secrets, depth))
    }
}

/// The text of a JSON string.
pub(crate) fn string(json: &str) -> Option<String> {
    json.starts_with('"').then(|| serde_json::from_str::<String>(json).ok())?
}

fn contains_any(text: &str, secrets: &[String]) -> bool {
    secrets.iter().any(|secret| text == secret.as_str() || (secret.len() >= MIN_SUBSTRING_BYTES && text.contains(secret.as_str())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_headers_lose_private_members_and_values() {
        let paths = ["mail", "age", "after.ssn"].map(|path| path.split('.').map(str::to_owned).collect::<Vec<_>>());
        let (private, value) = (PrivatePaths::new(paths.to_vec()), Object::parse(r#"{"mail":"ann@x.org","age":42}"#));
        let part = |json: &str| Visible::Part(json.to_owned());
        for (text, is_key, expected) in [
            (r#"{"id": 42}"#, true, Visible::Whole),
            (r#"{"id":1,"mail":"other","ssn":7}"#, true, part(r#"{"id":1}"#)),
            (r#"{"id":1,"login":["ann@x.org"]}"#, true, part(r#"{"id":1}"#)),
            (r#"{"payload":{"id":1,"age":3}}"#, true, part(r#"{"payload":{"id":1}}"#)),
            (r#"{"oldkey":"{\"mail\":\"old\"}","try":"1"}"#, false, part(r#"{"try":"1"}"#)),
            ("eu/ann@x.org", true, Visible::Nothing),
            ("42", true, Visible::Nothing),
            ("42", false, Visible::Whole),
            ("43", true, Visible::Whole),
        ] {
            assert_eq!(private.redact(text, is_key, value.as_ref()), expected, "{text}");
        }
        assert_eq!(private.redact(r#"{"mail":"m"}"#, true, None), part("{}"));
    }
}
