//! Size and nesting of JSON documents.

use serde::Serialize;
use serde::de::{DeserializeOwned, Error as _};
use serde_json::value::RawValue;
use serde_json::{Error, Value};
use std::collections::BTreeMap;
use std::io;

/// Levels of arrays and objects that `serde_json` parses.
pub const PARSER_DEPTH: usize = 127;
/// Levels that [`from_deep_str`] parses beyond [`PARSER_DEPTH`].
const EXTRA_DEPTH: usize = 32;

/// Counts bytes, and fails once there are more than `limit`.
struct Counter {
    bytes: usize,
    limit: usize,
}

impl io::Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes += bytes.len();
        if self.bytes > self.limit { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes.len()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn count(value: &impl Serialize, limit: usize) -> usize {
    let mut counter = Counter { bytes: 0, limit };
    // An error only ends the count early.
    let _ = serde_json::to_writer(&mut counter, value);
    counter.bytes
}

/// Bytes of `value` as JSON.
pub fn size(value: &impl Serialize) -> usize {
    count(value, usize::MAX)
}

/// Bytes of `value` as JSON, unless they exceed `limit`. Stops encoding at the limit.
pub fn size_within(value: &impl Serialize, limit: usize) -> Option<usize> {
    let bytes = count(value, limit);
    (bytes <= limit).then_some(bytes)
}

/// Whether `value` takes more than `limit` bytes as JSON. Stops encoding at the limit.
pub fn exceeds(value: &impl Serialize, limit: usize) -> bool {
    count(value, limit) > limit
}

/// The deepest nesting of arrays and objects in a valid document.
pub fn depth(document: &str) -> usize {
    let (mut depth, mut deepest, mut in_string) = (0usize, 0, false);
    let mut bytes = document.bytes();
    while let Some(byte) = bytes.next() {
        match (in_string, byte) {
            (true, b'\\') => drop(bytes.next()),
            (_, b'"') => in_string = !in_string,
            (false, b'[' | b'{') => depth += 1,
            (false, b']' | b'}') => depth = depth.saturating_sub(1),
            _ => {}
        }
        deepest = deepest.max(depth);
    }
    deepest
}

/// Parses a document that may be nested up to [`EXTRA_DEPTH`] levels deeper than `serde_json` allows.
pub fn from_deep_str<T: DeserializeOwned>(document: &str) -> Result<T, Error> {
    match serde_json::from_str(document) {
        Err(_) if depth(document) > PARSER_DEPTH => serde_json::from_value(deep_value(document, EXTRA_DEPTH)?),
        parsed => parsed,
    }
}

/// Splits off outer levels until the parts are shallow enough to parse. `RawValue` has no depth limit.
fn deep_value(document: &str, extra: usize) -> Result<Value, Error> {
    if depth(document) <= PARSER_DEPTH {
        return serde_json::from_str(document);
    }
    let extra = extra.checked_sub(1).ok_or_else(|| Error::custom("the document is nested too deeply"))?;
    if document.trim_start().starts_with('[') {
        let items: Vec<&RawValue> = serde_json::from_str(document)?;
        return items.into_iter().map(|item| deep_value(item.get(), extra)).collect();
    }
    let members: BTreeMap<String, &RawValue> = serde_json::from_str(document)?;
    members.into_iter().map(|(name, member)| Ok((name, deep_value(member.get(), extra)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nested(pairs: usize) -> String {
        format!("{}1{}", r#"{"a":["#.repeat(pairs), "]}".repeat(pairs))
    }

    #[test]
    fn brackets_in_strings_do_not_count() {
        assert_eq!(depth(r#"[{"a\"[[": "\\"}, [], "]]]"]"#), 2);
    }

    #[test]
    fn documents_somewhat_beyond_the_parser_limit_are_parsed() {
        for pairs in [1, 63, 64, 70] {
            assert_eq!(from_deep_str::<Value>(&nested(pairs)).unwrap().to_string(), nested(pairs));
        }
        assert!(from_deep_str::<Value>(&nested(10_000)).is_err());
    }
}
