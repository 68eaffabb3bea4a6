//! Serde helpers for keys that accept several forms: one value or a list, a type or a map, and columns as a map or a list.
//!
//! Each deserializer has a companion function that returns its JSON Schema.

use common::schema::{ColumnConstraints, DATA_FAMILY, Generated};
use common::value::ValueType;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{self, DeserializeOwned, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

/// One map, or a list of them.
pub(super) fn one_or_more<'de, D: Deserializer<'de>, T: DeserializeOwned>(d: D) -> Result<Vec<T>, D::Error> {
    struct OneOrMore<T>(PhantomData<T>);
    impl<'de, T: DeserializeOwned> Visitor<'de> for OneOrMore<T> {
        type Value = Vec<T>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a map, or a list of maps")
        }

        fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Vec<T>, A::Error> {
            Ok(vec![T::deserialize(MapAccessDeserializer::new(map))?])
        }

        fn visit_seq<A: SeqAccess<'de>>(self, seq: A) -> Result<Vec<T>, A::Error> {
            Vec::deserialize(SeqAccessDeserializer::new(seq))
        }
    }
    d.deserialize_any(OneOrMore(PhantomData))
}

pub(super) fn one_or_more_schema<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    let one = generator.subschema_for::<T>();
    json_schema!({ "oneOf": [one, { "type": "array", "items": one }] })
}

/// A column as declared in `sources/` or `seeds/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnDeclaration {
    /// Its name.
    pub name: String,
    /// Its type.
    pub ty: Option<ValueType>,
    /// For people.
    pub description: Option<String>,
    /// Privacy tags.
    pub tags: Vec<String>,
    /// Its family.
    pub family: String,
    /// Its qualifier for clients of the Bigtable API.
    pub qualifier: Option<String>,
    /// Its constraints, if it has any.
    pub constraints: Option<ColumnConstraints>,
    /// Its previous name.
    pub renamed_from: Option<String>,
}

/// The properties of one column of a source or a seed.
#[derive(Clone, Debug, Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ColumnBody {
    /// The column's name. Required when `columns` is a list, and not allowed when it is a map.
    name: Option<String>,
    /// The column's type. Omit it for a key part of a source, whose type is declared in `key`.
    #[serde(rename = "type")]
    ty: Option<ValueType>,
    /// A description of the column, for documentation.
    description: Option<String>,
    /// Privacy tags. Derived columns that are computed from this column must repeat them or drop them with `untag`.
    #[serde(default)]
    tags: Vec<String>,
    /// The column family of a source's column. Default: `data`.
    family: Option<String>,
    /// The column qualifier that Bigtable API clients use for a source's column. Default: the column's name.
    qualifier: Option<String>,
    /// The previous name of a source's column. The column is renamed and keeps its values. The key has no effect after the rename.
    renamed_from: Option<String>,
    /// Rejects writes that would leave a source's column null.
    #[serde(default)]
    not_null: bool,
    /// The value of a source's column in a new row that has none. Existing rows do not change. Quote a long decimal.
    default: Option<serde_json::Value>,
    /// A default of a source's column that differs from row to row.
    generated: Option<Generated>,
    /// The most characters in a source's string column.
    max_length: Option<u32>,
    /// Whether a serial column is `GENERATED ALWAYS`.
    #[serde(default)]
    always: bool,
    /// The first number of a serial column. Default: 1.
    start: Option<i64>,
}

impl ColumnBody {
    fn named<E: de::Error>(self, name: Option<String>) -> Result<ColumnDeclaration, E> {
        let Self {
            name: own,
            ty,
            description,
            tags,
            family,
            qualifier,
            renamed_from,
            not_null,
            default,
            generated,
            max_length,
            always,
            start,
        } = self;
        let default = default.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        let constraints = Some(ColumnConstraints { not_null, default, generated, max_length, always, start, filling: None })
            .filter(|all| *all != ColumnConstraints::default());
        let name = match (name, own) {
            (Some(name), None) | (None, Some(name)) => name,
            (Some(name), Some(_)) => return Err(E::custom(format!("column '{name}' is named twice: leave `name` out"))),
            (None, None) => return Err(E::custom("a column of a list needs a name")),
        };
        Ok(ColumnDeclaration {
            name,
            ty,
            description,
            tags,
            family: family.unwrap_or_else(|| DATA_FAMILY.into()),
            qualifier,
            constraints,
            renamed_from,
        })
    }
}

impl From<ValueType> for ColumnBody {
    fn from(ty: ValueType) -> Self {
        Self { ty: Some(ty), ..Self::default() }
    }
}

/// A type, or a map that may have one.
struct TypeOr<T>(T);

impl<'de, T: Deserialize<'de> + From<ValueType>> Deserialize<'de> for TypeOr<T> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Body<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de> + From<ValueType>> Visitor<'de> for Body<T> {
            type Value = T;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a type, or a map as {type: date, description: …}")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<T, E> {
                ValueType::parse(text).map(T::from).map_err(|e| E::custom(e.message))
            }

            fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<T, A::Error> {
                T::deserialize(MapAccessDeserializer::new(map))
            }
        }
        d.deserialize_any(Body(PhantomData)).map(Self)
    }
}

/// A map of name to type or map.
pub(super) fn typed<'de, D: Deserializer<'de>, T: Deserialize<'de> + From<ValueType>>(d: D) -> Result<BTreeMap<String, T>, D::Error> {
    Ok(BTreeMap::<String, TypeOr<T>>::deserialize(d)?.into_iter().map(|(name, body)| (name, body.0)).collect())
}

/// As [`typed`], in the order of the file.
pub(super) fn typed_in_order<'de, D: Deserializer<'de>, T: Deserialize<'de> + From<ValueType>>(d: D) -> Result<Vec<(String, T)>, D::Error> {
    struct Entries<T>(Vec<(String, T)>);
    impl<'de, T: Deserialize<'de> + From<ValueType>> Visitor<'de> for Entries<T> {
        type Value = Vec<(String, T)>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a map of column name to type, or to a map")
        }

        fn visit_map<A: MapAccess<'de>>(mut self, mut map: A) -> Result<Self::Value, A::Error> {
            while let Some((name, TypeOr(body))) = map.next_entry()? {
                self.0.push((name, body));
            }
            Ok(self.0)
        }
    }
    d.deserialize_map(Entries(Vec::new()))
}

pub(super) fn typed_schema<T: JsonSchema>(generator: &mut SchemaGenerator) -> Schema {
    let (ty, body) = (generator.subschema_for::<ValueType>(), generator.subschema_for::<T>());
    json_schema!({ "type": "object", "additionalProperties": { "oneOf": [ty, body] } })
}

/// A map of name to type or map, or a list of maps with names.
pub(super) fn columns<'de, D: Deserializer<'de>>(d: D) -> Result<Vec<ColumnDeclaration>, D::Error> {
    struct Columns;
    impl<'de> Visitor<'de> for Columns {
        type Value = Vec<ColumnDeclaration>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a map of column name to type, or to a map, or a list of maps with names")
        }

        fn visit_unit<E>(self) -> Result<Self::Value, E> {
            Ok(Vec::new())
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
            let mut out = Vec::new();
            while let Some(body) = seq.next_element::<ColumnBody>()? {
                out.push(body.named(None)?);
            }
            Ok(out)
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut out = Vec::new();
            while let Some(name) = map.next_key::<String>()? {
                out.push(map.next_value::<TypeOr<ColumnBody>>()?.0.named(Some(name))?);
            }
            Ok(out)
        }
    }
    d.deserialize_any(Columns)
}

/// As [`columns`], without the properties that only a source has.
pub(super) fn seed_columns<'de, D: Deserializer<'de>>(d: D) -> Result<Vec<ColumnDeclaration>, D::Error> {
    let all = columns(d)?;
    match all.iter().find(|column| column.constraints.is_some() || column.renamed_from.is_some()) {
        Some(column) => Err(de::Error::custom(format!("column '{}': a seed takes no constraints, defaults or renames", column.name))),
        None => Ok(all),
    }
}

pub(super) fn columns_schema(generator: &mut SchemaGenerator) -> Schema {
    let (map, body) = (typed_schema::<ColumnBody>(generator), generator.subschema_for::<ColumnBody>());
    json_schema!({ "oneOf": [map, { "type": "array", "items": body }] })
}
