//! Row mutations in JSON: an object with `key`, `set` and `delete` goes in, and one mutation comes out. Deletes precede sets.

use super::input::Object;
use super::{JsonRows, named};
use crate::rows::bounded::list;
use common::ids::FamilyId;
use common::limits::MAX_MUTATIONS_PER_REQUEST;
use common::row::{Mutation, RowMutation};
use common::schema::Table;
use common::time::{Micros, TimeRange};
use common::{Error, Result};
use serde::Deserialize;
use serde::de::value::MapAccessDeserializer;
use serde::de::{self, Deserializer, MapAccess, Unexpected, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// Changes to one row as a client writes them: deletes come first, then what is set.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Change {
    /// The row's key parts (or `row_key`); may be left out if `set` has them.
    #[serde(default)]
    pub key: Option<Box<RawValue>>,
    /// A row, or some of its columns.
    #[serde(default)]
    pub set: Option<Box<RawValue>>,
    /// What to delete.
    #[serde(default)]
    pub delete: Option<Delete>,
}

/// What to delete of a row.
#[derive(Debug)]
pub enum Delete {
    /// `"row"` or `true`: all of it.
    All(bool),
    /// Some of it.
    Some(DeleteSome),
}

// Not `untagged`, which buffers its input without a limit and hides the reason of an error.
impl<'de> Deserialize<'de> for Delete {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(DeleteVisitor)
    }
}

struct DeleteVisitor;

impl<'de> Visitor<'de> for DeleteVisitor {
    type Value = Delete;

    fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("\"row\", or an object with columns or families")
    }

    fn visit_bool<E: de::Error>(self, all: bool) -> Result<Delete, E> {
        Ok(Delete::All(all))
    }

    fn visit_str<E: de::Error>(self, word: &str) -> Result<Delete, E> {
        if word == "row" { Ok(Delete::All(true)) } else { Err(E::invalid_value(Unexpected::Str(word), &self)) }
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Delete, A::Error> {
        DeleteSome::deserialize(MapAccessDeserializer::new(map)).map(Delete::Some)
    }
}

/// Columns and families to delete.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeleteSome {
    /// Declared columns, undeclared attributes, or `family:qualifier`.
    #[serde(default, deserialize_with = "list::<_, _, MAX_MUTATIONS_PER_REQUEST>")]
    columns: Vec<String>,
    /// Whole families.
    #[serde(default, deserialize_with = "list::<_, _, MAX_MUTATIONS_PER_REQUEST>")]
    families: Vec<String>,
    /// Cell timestamps of `columns` from here on.
    #[serde(default)]
    from: Option<String>,
    /// Cell timestamps of `columns` before this.
    #[serde(default)]
    to: Option<String>,
}

impl JsonRows {
    /// The mutation that makes `change`.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the field, its value and what to write.
    pub fn change(&self, change: &Change) -> Result<RowMutation> {
        let (mut all, given) = (object(change.key.as_deref())?, object(change.set.as_deref())?);
        if change.key.is_some() || change.delete.is_some() {
            self.check_has_key()?;
        }
        self.check_same_row(&all, &given)?;
        all.members.extend(given.members);
        let mutation = match (&change.delete, &change.set) {
            (None, None) => return Err(Error::invalid("neither 'set' nor 'delete' is given")),
            (None, Some(_)) => self.set(&all)?,
            (Some(delete), set) => {
                let mut mutations = self.deletes(delete)?;
                let key = match (set, &change.key) {
                    (Some(_), _) => {
                        let set = self.set(&all)?;
                        mutations.extend(set.mutations);
                        set.key
                    }
                    (None, Some(key)) => self.key_of(&Object::parse(key.get())?)?,
                    (None, None) => return Err(Error::invalid("'key' is missing: give the key of the row to delete from")),
                };
                RowMutation { key, mutations }
            }
        };
        mutation.check()?;
        Ok(mutation)
    }

    fn deletes(&self, delete: &Delete) -> Result<Vec<Mutation>> {
        let some = match delete {
            Delete::All(true) => return Ok(vec![Mutation::DeleteRow]),
            Delete::All(false) => return Err(Error::invalid("'delete' is false: leave it out")),
            Delete::Some(some) => some,
        };
        let time = |text: &Option<String>, open| text.as_deref().map_or(Ok(open), |t| Micros::parse(t).map_err(Error::invalid));
        let timestamps = TimeRange { start: time(&some.from, Micros::MIN)?, end: time(&some.to, Micros::MAX)? };
        if timestamps != TimeRange::ALL && some.columns.is_empty() {
            return Err(Error::invalid("'from' and 'to' are cell timestamps of 'columns': name some columns"));
        }
        if timestamps != TimeRange::ALL && !some.families.is_empty() {
            return Err(Error::invalid(
                "'from' and 'to' do not bound 'families', which are deleted whole: delete them in a separate change",
            ));
        }
        let mut mutations = Vec::new();
        for name in &some.columns {
            let (family, qualifier) = self.column_named(name)?;
            mutations.push(Mutation::DeleteColumn { family, qualifier, timestamps });
        }
        for name in &some.families {
            // Its error lists the families that there are.
            let (family, _) = self.index.stored_name(name, "")?;
            mutations.push(Mutation::DeleteFamily { family });
        }
        if mutations.is_empty() {
            return Err(Error::invalid("nothing to delete: write \"row\", or name columns or families"));
        }
        Ok(mutations)
    }

    /// Where a column is stored.
    pub(super) fn column_named(&self, name: &str) -> Result<(FamilyId, bytes::Bytes)> {
        if let Some(column) = self.index.by_name(name) {
            return Ok((column.family, column.stored()));
        }
        if self.table.key_part(name).is_some() || name == Table::ROW_KEY {
            return Err(Error::invalid(format!(
                "'{name}' is a key part, which cannot be deleted alone, tested or modified: give it under 'key'"
            )));
        }
        if let Some((family, qualifier)) = name.split_once(':').filter(|(f, _)| self.table.family(f).is_some()) {
            return self.index.stored_name(family, qualifier);
        }
        let family = self.table.undeclared.ok_or_else(|| self.unknown(name))?;
        Ok((family, named(name)))
    }
}

fn object(json: Option<&RawValue>) -> Result<Object<'_>> {
    json.map_or_else(|| Ok(Object::default()), |json| Object::parse(json.get()))
}
