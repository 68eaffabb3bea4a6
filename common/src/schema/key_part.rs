//! The declaration of a key part: a name with a type and modifiers, or the salt of a raw table.

use super::key_role::{PartRole, Salt};
use crate::value::ValueType;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::{self, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::BTreeMap;
use std::fmt;

/// The hidden key part that holds the bucket of a salted raw table.
const RAW_SALT_PART: &str = "_bucket";
const FORM: &str = "a key part is one name with its type, as in {user_id: string} or {at: timestamp desc}";

/// One part of the row key: `{user_id: string}`, `{at: timestamp desc}`; derived tables also use `nullable` and `hidden`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyPartSpec {
    /// The part's name, a column in SQL and JSON.
    pub name: String,
    /// Its type.
    pub ty: ValueType,
    /// Largest first.
    pub descending: bool,
    /// Null is a value.
    pub nullable: bool,
    /// Not shown in SQL `*` nor JSON, optional in key reads (a derived table's tie-break).
    pub hidden: bool,
    /// Why it is there.
    pub role: PartRole,
}

impl KeyPartSpec {
    /// The salt, if this is the key part that a raw table's `salt(column, n)` stands for.
    pub(super) fn raw_salt(&self) -> Option<&Salt> {
        let PartRole::Salt(salt) = &self.role else { return None };
        let is_bucket = self.name == RAW_SALT_PART && self.ty == ValueType::Int64 && self.hidden && !self.descending && !self.nullable;
        is_bucket.then_some(salt)
    }

    /// Reads a type and its modifiers, such as `decimal(12, 2) desc`.
    fn parse(name: String, text: &str) -> Result<Self, String> {
        let (ty, words) = ValueType::parse_prefix(text).map_err(|e| e.message)?;
        let mut part = Self { name, ty, descending: false, nullable: false, hidden: false, role: PartRole::Declared };
        for word in words.split_whitespace() {
            match word {
                "asc" | "ASC" => part.descending = false,
                "desc" | "DESC" => part.descending = true,
                "nullable" => part.nullable = true,
                "hidden" => part.hidden = true,
                "unique" => part.role = PartRole::Unique,
                salt if salt.starts_with(Salt::OPENING) => part.role = PartRole::Salt(Salt::parse(salt)?),
                other => return Err(format!("key part '{}': unknown word '{other}': write asc, desc or nullable", part.name)),
            }
        }
        Ok(part)
    }
}

impl JsonSchema for KeyPartSpec {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "KeyPart".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "One name with its type, as in `{at: timestamp desc}`. The first entry of a key may be `\"salt(column, n)\"`.",
            "anyOf": [
                { "type": "object", "minProperties": 1, "maxProperties": 1, "additionalProperties": { "type": "string" } },
                { "type": "string", "pattern": "^salt[(].+,.+[)]$" }
            ]
        })
    }
}

impl Serialize for KeyPartSpec {
    fn serialize<S: Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        let mut words = self.ty.to_string();
        for (set, word) in [(self.descending, " desc"), (self.nullable, " nullable"), (self.hidden, " hidden")] {
            if set {
                words.push_str(word);
            }
        }
        match &self.role {
            PartRole::Declared => {}
            PartRole::Unique => words.push_str(" unique"),
            PartRole::Salt(salt) => words.push_str(&format!(" {salt}")),
        }
        BTreeMap::from([(&self.name, words)]).serialize(s)
    }
}

impl<'de> Deserialize<'de> for KeyPartSpec {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        d.deserialize_any(PartVisitor)
    }
}

struct PartVisitor;

impl<'de> Visitor<'de> for PartVisitor {
    type Value = KeyPartSpec;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map of one name to its type, as in {user_id: string}")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<KeyPartSpec, E> {
        if !text.starts_with(Salt::OPENING) {
            return Err(E::custom(FORM));
        }
        let salt = Salt::parse(text).map_err(|e| E::custom(format!("{e}; inside […] it needs quotes")))?;
        // The stored form is split at white space.
        if salt.column.contains(char::is_whitespace) {
            return Err(E::custom(format!("'{text}': the name of the hashed key part must not contain spaces")));
        }
        let role = PartRole::Salt(salt);
        Ok(KeyPartSpec { name: RAW_SALT_PART.into(), ty: ValueType::Int64, descending: false, nullable: false, hidden: true, role })
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<KeyPartSpec, A::Error> {
        let Some((name, text)) = map.next_entry::<String, String>()? else { return Err(de::Error::custom(FORM)) };
        // The type is parsed first: a second entry may be the rest of a type that YAML has split at its comma.
        let part = KeyPartSpec::parse(name, &text).map_err(<A::Error as de::Error>::custom)?;
        if map.next_key::<de::IgnoredAny>()?.is_some() { Err(de::Error::custom(FORM)) } else { Ok(part) }
    }
}

#[cfg(test)]
mod tests {
    use crate::ids::TableId;
    use crate::schema::{Table, TableKind, TableSpec};

    fn create(key: &str) -> Result<Table, String> {
        let spec: TableSpec = serde_json::from_str(&format!(r#"{{"name": "a.b", "key": {key}}}"#)).map_err(|e| e.to_string())?;
        Table::create(TableId(1), TableKind::Raw, spec).map_err(|e| e.message)
    }

    #[test]
    fn types_with_spaces_and_salts_are_stored_in_one_form() {
        let table = create(r#"["salt(a, 8)", {"a": "numeric(12, 2) desc"}, {"b": "double precision nullable"}]"#).unwrap();
        let stored = serde_json::to_string(&table.spec.key).unwrap();
        assert_eq!(stored, r#"[{"_bucket":"int64 hidden salt(a,8)"},{"a":"decimal(12,2) desc"},{"b":"float64 nullable"}]"#);
        assert_eq!(create(&stored).unwrap(), table);
        assert_eq!((table.key_schema().salt().unwrap().buckets, table.spec.initial_tablets()), (8, 8));
    }

    #[test]
    fn wrong_keys_say_what_to_write() {
        for (key, message) in [
            (r#"[{"a": "decimal(12", "2)": null}]"#, "put the type in quotes"),
            (r#"[{"a": "int64", "b": "int64"}]"#, "one name with its type"),
            (r#"[{"a": "int64[]"}]"#, "a list cannot be in a key"),
            (r#"["salt(a", "8)"]"#, "needs quotes"),
            (r#"[{"a": "int64"}, "salt(a, 8)"]"#, "first entry"),
            (r#"["salt(b, 8)", {"a": "int64"}]"#, "'b' is not a key part"),
            (r#"[{"_salt": "int64 hidden salt(a,8)"}, {"a": "int64"}]"#, "as the first entry"),
        ] {
            let e = create(key).unwrap_err();
            assert!(e.contains(message), "{key}: {e}");
        }
    }
}
