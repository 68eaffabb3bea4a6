//! Schema diff: lists the top-level keys in which two table specs differ, for use in messages.

use super::TableSpec;
use serde_json::{Map, Value};
use std::collections::BTreeSet;

impl TableSpec {
    /// The keys, as people write them, in which another spec differs.
    #[must_use]
    pub fn differences(&self, other: &Self) -> Vec<String> {
        let members = |spec: &Self| match serde_json::to_value(spec) {
            Ok(Value::Object(members)) => members,
            _ => Map::new(),
        };
        let (mine, others) = (members(self), members(other));
        let keys: BTreeSet<&String> = mine.keys().chain(others.keys()).collect();
        keys.into_iter().filter(|key| mine.get(*key) != others.get(*key)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_differ_are_named() {
        let spec = |text: &str| serde_json::from_str::<TableSpec>(text).unwrap();
        let old = spec(r#"{"name": "a.b", "columns": {"x": "int64"}, "lateness": "1h"}"#);
        let new = spec(r#"{"name": "a.b", "columns": {"x": "string"}, "from": {"x": "y"}, "lateness": "1h"}"#);
        assert_eq!(old.differences(&new), ["columns", "from"]);
        assert!(new.differences(&new).is_empty());
    }
}
