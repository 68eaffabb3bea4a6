//! The forms of `columns`: a list of column objects, or a map of name to type.

use super::{ColumnSpec, DATA_FAMILY};
use crate::value::ValueType;
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserializer, Serialize, Serializer};

pub fn serialize<S: Serializer>(columns: &[ColumnSpec], s: S) -> Result<S::Ok, S::Error> {
    columns.serialize(s)
}

pub fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<Vec<ColumnSpec>, D::Error> {
    struct Columns;
    impl<'de> Visitor<'de> for Columns {
        type Value = Vec<ColumnSpec>;

        fn expecting(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
            f.write_str("a map of column name to type, or a list of {name, type, family, qualifier}")
        }

        fn visit_unit<E>(self) -> Result<Self::Value, E> {
            Ok(Vec::new())
        }

        fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
            let mut out = Vec::new();
            while let Some(c) = seq.next_element()? {
                out.push(c);
            }
            Ok(out)
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut out = Vec::new();
            while let Some((name, ty)) = map.next_entry::<String, ValueType>()? {
                out.push(ColumnSpec { name, ty, family: DATA_FAMILY.into(), qualifier: None });
            }
            Ok(out)
        }
    }
    d.deserialize_any(Columns)
}
