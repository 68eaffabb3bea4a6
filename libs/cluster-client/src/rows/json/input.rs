//! JSON row parsing: an object goes in, is checked against the schema, and comes out as an encoded key and cells.

use super::{JsonRows, Role, WriteMode, named};
use crate::rows::bounded::check_depth;
use crate::rows::values::{BASE64, from_json, shown};
use base64::Engine;
use bytes::Bytes;
use common::ids::FamilyId;
use common::row::{Mutation, RowMutation};
use common::schema::{Column, ROW_MARKER, Table, new_row_id};
use common::time::{Micros, SystemClock};
use common::value::documents::member;
use common::value::{Value, ValueType};
use common::{Error, Reason, Result, limits};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::collections::HashSet;
use std::fmt;

/// Members of one object. Each may become a mutation; the margin is for key parts and nulls.
const MAX_FIELDS: usize = 2 * limits::MAX_MUTATIONS_PER_REQUEST;
/// So many names are compared with each other faster than they are hashed.
const MAX_UNHASHED_FIELDS: usize = 16;

/// A JSON object as written: its members in order, their values as text.
#[derive(Debug, Default)]
pub(super) struct Object<'a> {
    pub(super) members: Vec<(String, &'a RawValue)>,
}

impl<'a> Object<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self> {
        let object: Self = serde_json::from_str(text).map_err(|e| no_object(&e))?;
        if let Some(twice) = object.repeated_name() {
            return Err(Error::invalid(format!("field '{twice}' is given twice")));
        }
        Ok(object)
    }

    fn repeated_name(&self) -> Option<&str> {
        let mut names = self.members.iter().map(|(name, _)| name.as_str());
        if self.members.len() <= MAX_UNHASHED_FIELDS {
            return names
                .enumerate()
                .find(|(at, name)| self.members[..*at].iter().any(|(other, _)| other.as_str() == *name))
                .map(|(_, name)| name);
        }
        let mut seen = HashSet::with_capacity(self.members.len());
        names.find(|name| !seen.insert(*name))
    }

    pub(super) fn get(&self, name: &str) -> Option<&'a RawValue> {
        self.members.iter().find(|(n, _)| n == name).map(|(_, v)| *v)
    }
}

/// Why a text is no object. Rows are lines, whose numbers others tell: of the place in one the column is left.
fn no_object(e: &serde_json::Error) -> Error {
    let said = e.to_string();
    Error::invalid(match said.split_once(" at line 1 column ") {
        Some(("trailing characters", column)) => format!(
            "more than one JSON object: something follows it at column {column}; put each on a line of its own, without a trailing comma \
             (curl keeps lines apart with --data-binary, not with -d)"
        ),
        Some((why, column)) => format!("not a JSON object: {why} at column {column}"),
        None => format!("not a JSON object: {said}"),
    })
}

impl<'de: 'a, 'a> Deserialize<'de> for Object<'a> {
    fn deserialize<D: Deserializer<'de>>(d: D) -> std::result::Result<Self, D::Error> {
        struct Members;
        impl<'de> Visitor<'de> for Members {
            type Value = Object<'de>;

            fn expecting(&self, f: &mut fmt::Formatter) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> std::result::Result<Self::Value, A::Error> {
                let mut members = Vec::with_capacity(map.size_hint().unwrap_or(8));
                while let Some(member) = map.next_entry()? {
                    if members.len() == MAX_FIELDS {
                        return Err(serde::de::Error::custom(format!("too many fields: at most {MAX_FIELDS} are allowed; split the row")));
                    }
                    members.push(member);
                }
                Ok(Object { members })
            }
        }
        d.deserialize_map(Members)
    }
}

/// A row under construction.
struct PendingRow {
    parts: Vec<Option<Value>>,
    /// Values of declared columns, each with the position of its column.
    columns: Vec<(usize, Value)>,
    sets: Vec<(FamilyId, Bytes, Bytes)>,
}

fn field_error(name: &str, e: impl fmt::Display) -> Error {
    Error::invalid(format!("field '{name}': {e}"))
}

fn conflict(field: &str, name: &str) -> Error {
    field_error(field, format!("gives '{name}' a second, different value"))
}

impl JsonRows {
    /// The mutation that sets what is in `object`.
    pub(super) fn set(&self, object: &Object<'_>) -> Result<RowMutation> {
        if self.table.key.is_empty() {
            return self.set_raw(object);
        }
        let typed = self.typed(object)?;
        self.mutation(typed.parts, typed.sets)
    }

    /// The mutation that sets these cells in the row with these key parts.
    pub(super) fn mutation(&self, mut parts: Vec<Option<Value>>, sets: Vec<(FamilyId, Bytes, Bytes)>) -> Result<RowMutation> {
        self.fill_key(&mut parts)?;
        Ok(RowMutation { key: self.encode_key(&parts)?, mutations: self.cells(sets, self.event_time(&parts)) })
    }

    /// Generates the row id, and the defaults of missing key parts. Tablets add the defaults of columns.
    fn fill_key(&self, parts: &mut [Option<Value>]) -> Result<()> {
        for (part, value) in self.table.key.iter().zip(parts).filter(|(_, value)| value.is_none()) {
            *value = match self.table.spec.constraints.get(&part.name) {
                Some(rule) => rule.default_value(part.codec.ty, SystemClock::shared().now())?,
                None => self.table.spec.has_row_id().then(new_row_id),
            };
        }
        Ok(())
    }

    fn cells(&self, sets: Vec<(FamilyId, Bytes, Bytes)>, timestamp: Option<Micros>) -> Vec<Mutation> {
        let cell = |(family, qualifier, value)| Mutation::Set { family, qualifier, timestamp, value };
        let marker = sets.is_empty().then(|| (self.table.marker_family(), Bytes::from_static(ROW_MARKER), Bytes::new()));
        let delete = (self.mode == WriteMode::Replace).then_some(Mutation::DeleteRow);
        delete.into_iter().chain(sets.into_iter().chain(marker).map(cell)).collect()
    }

    fn typed(&self, object: &Object<'_>) -> Result<PendingRow> {
        let (columns, sets) = (Vec::with_capacity(object.members.len()), Vec::with_capacity(object.members.len()));
        let mut typed = PendingRow { parts: vec![None; self.table.key.len()], columns, sets };
        for (role, path) in &self.deep {
            if let Some(found) = path_value(object, path)? {
                self.place(*role, &path.join("."), found, &mut typed)?;
            }
        }
        for (name, json) in &object.members {
            match self.roles.get(name) {
                Some(&role) => self.place(role, name, json, &mut typed)?,
                None => typed.sets.extend(self.undeclared(name, json)?),
            }
        }
        self.encode_columns(&mut typed)?;
        Ok(typed)
    }

    /// Adds the cells of the declared columns. A column that comes twice (under its name and by a path) must have one value.
    fn encode_columns(&self, typed: &mut PendingRow) -> Result<()> {
        typed.columns.sort_unstable_by_key(|(position, _)| *position);
        for values in typed.columns.chunk_by(|a, b| a.0 == b.0) {
            let (column, value) = (&self.table.columns[values[0].0], &values[0].1);
            if values[1..].iter().any(|(_, other)| other != value) {
                return Err(conflict(self.table.spec.from.get(&column.name).unwrap_or(&column.name), &column.name));
            }
            let cell = value.to_cell();
            check_size(&column.name, &cell)?;
            typed.sets.push((column.family, column.stored(), cell));
        }
        Ok(())
    }

    /// Puts a value where it belongs.
    fn place(&self, role: Role, field: &str, json: &RawValue, typed: &mut PendingRow) -> Result<()> {
        match role {
            Role::Part(i) => self.place_part(i, field, json, &mut typed.parts),
            Role::Column(i) => {
                let value = from_json(self.table.columns[i].ty, json).map_err(|e| field_error(field, e))?;
                typed.columns.extend(value.map(|value| (i, value)));
                Ok(())
            }
        }
    }

    /// A key part that comes twice must have one value.
    fn place_part(&self, i: usize, field: &str, json: &RawValue, parts: &mut [Option<Value>]) -> Result<()> {
        let part = &self.table.key[i];
        let Some(value) = from_json(part.codec.ty, json).map_err(|e| field_error(field, e))? else { return Ok(()) };
        if parts[i].as_ref().is_some_and(|other| *other != value) {
            return Err(conflict(field, &part.name));
        }
        parts[i] = Some(value);
        Ok(())
    }

    /// Refuses a `set` that would move the change to another row than `key` names. [`Self::set`] compares the parts that have values.
    pub(super) fn check_same_row(&self, key: &Object<'_>, set: &Object<'_>) -> Result<()> {
        for (name, json) in &key.members {
            let differs = match self.roles.get(name) {
                Some(Role::Part(_)) => json.get() == "null" && set.get(name).is_some_and(|other| other.get() != "null"),
                None if self.table.key.is_empty() && name == Table::ROW_KEY => {
                    set.get(name).is_some_and(|other| raw_bytes(other) != raw_bytes(json))
                }
                _ => false,
            };
            if differs {
                return Err(conflict(name, name));
            }
        }
        Ok(())
    }

    fn undeclared(&self, name: &str, json: &RawValue) -> Result<Option<(FamilyId, Bytes, Bytes)>> {
        let family = self.table.undeclared.ok_or_else(|| self.unknown(name))?;
        if json.get() == "null" {
            return Ok(None);
        }
        if self.index.is_aggregate(family) {
            return Err(field_error(&shown(name), "an aggregate family cannot hold undeclared attributes: declare an int64 column"));
        }
        check_depth(json.get()).map_err(|e| field_error(&shown(name), e))?;
        let value = Bytes::copy_from_slice(json.get().as_bytes());
        check_size(name, &value)?;
        if name.len() > limits::MAX_QUALIFIER_BYTES {
            let (cut, most) = (shown(name), limits::MAX_QUALIFIER_BYTES);
            return Err(Error::invalid(format!("a name of {} bytes ({cut}); at most {most} are allowed", name.len())));
        }
        Ok(Some((family, named(name), value)))
    }

    /// The row key of these parts. A salt is computed, and other hidden parts are null.
    fn encode_key(&self, parts: &[Option<Value>]) -> Result<Bytes> {
        let keys = self.table.key_schema();
        let parts = &parts[usize::from(keys.salt().is_some())..];
        for (part, value) in keys.unsalted().iter().zip(parts) {
            if value.is_none() && !part.codec.nullable {
                let from = self.table.spec.from.get(&part.name).map_or_else(String::new, |path| format!(" (from {path})"));
                return Err(Reason::NotNullViolation.error(format!("key part '{}'{from} of type {} is missing", part.name, part.codec.ty)));
            }
        }
        keys.encode_unsalted(parts)
    }

    /// What cells of a row are stamped with, where its key says when it happened: writing it again replaces them.
    pub(super) fn event_time(&self, parts: &[Option<Value>]) -> Option<Micros> {
        let (at, _) = self.table.key_part(self.table.time_column.as_deref()?)?;
        match parts[at] {
            Some(Value::Timestamp(t)) => Some(t),
            Some(Value::Date(d)) => Some(Micros(i64::from(d) * 86_400_000_000)),
            _ => None,
        }
    }

    /// The row key that `object` gives, and nothing else.
    pub(super) fn key_of(&self, object: &Object<'_>) -> Result<Bytes> {
        if self.table.key.is_empty() {
            return match object.members.iter().find(|(name, _)| name != Table::ROW_KEY) {
                Some((name, _)) => Err(field_error(name, format!("is not a key part; a key of '{}' is {{row_key}}", self.table.name))),
                None => self.raw_key(object),
            };
        }
        self.check_has_key()?;
        let mut parts = vec![None; self.table.key.len()];
        for (name, json) in &object.members {
            match self.roles.get(name) {
                Some(&Role::Part(i)) => self.place_part(i, name, json, &mut parts)?,
                _ => return Err(field_error(name, format!("is not a key part; a key of '{}' is {}", self.table.name, self.key_parts()))),
            }
        }
        self.encode_key(&parts)
    }

    /// Rejects a request that addresses a row of a table without a primary key.
    pub(super) fn check_has_key(&self) -> Result<()> {
        if self.table.spec.has_row_id() {
            return Err(Error::invalid(format!("table '{}' has no primary key: find and change its rows with SQL", self.table.name)));
        }
        Ok(())
    }

    pub(super) fn key_parts(&self) -> String {
        let names: Vec<_> = self.table.key.iter().filter(|p| !p.hidden).map(|p| format!("{}: {}", p.name, p.codec.ty)).collect();
        if names.is_empty() { "not declared for this table: filter it with SQL".into() } else { format!("{{{}}}", names.join(", ")) }
    }

    fn raw_key(&self, object: &Object<'_>) -> Result<Bytes> {
        let json = object.get(Table::ROW_KEY).ok_or_else(|| {
            Reason::NotNullViolation
                .error(format!("'row_key' is missing: table '{}' has raw row keys, write a string or {{\"base64\": …}}", self.table.name))
        })?;
        raw_bytes(json)
            .ok_or_else(|| field_error(Table::ROW_KEY, format!("{} is neither a string nor {{\"base64\": …}}", shown(json.get()))))
    }

    fn set_raw(&self, object: &Object<'_>) -> Result<RowMutation> {
        let key = self.raw_key(object)?;
        let mut sets = Vec::new();
        for (name, json) in object.members.iter().filter(|(name, _)| name != Table::ROW_KEY) {
            if let Some(&Role::Column(i)) = self.roles.get(name) {
                let column = &self.table.columns[i];
                sets.extend(cell(column.ty, name, json)?.map(|value| (column.family, column.stored(), value)));
            } else if let Some(family) = self.table.family(name).filter(|f| !f.hidden) {
                let columns = family_object(name, json)?;
                for (qualifier, json) in &columns.members {
                    let (id, stored) = self.index.stored_name(&family.name, qualifier)?;
                    let declared = self.index.by_qualifier(id, qualifier);
                    let field = format!("{name}:{qualifier}");
                    sets.extend(self.family_cell(id, declared, &field, json)?.map(|value| (id, stored.clone(), value)));
                }
            } else {
                sets.extend(self.undeclared(name, json)?);
            }
        }
        Ok(RowMutation { key, mutations: self.cells(sets, None) })
    }

    /// A cell of a family's column: typed if declared, an integer in an aggregate family, JSON text among undeclared attributes, else bytes.
    fn family_cell(&self, family: FamilyId, declared: Option<&Column>, field: &str, json: &RawValue) -> Result<Option<Bytes>> {
        if let Some(column) = declared {
            return cell(column.ty, field, json);
        }
        if self.index.is_aggregate(family) {
            return cell(ValueType::Int64, field, json);
        }
        if Some(family) == self.table.undeclared {
            return cell(ValueType::Json, field, json);
        }
        if json.get() == "null" {
            return Ok(None);
        }
        let value = raw_bytes(json).ok_or_else(|| {
            field_error(field, format!("{} has no declared type: write a string or {{\"base64\": …}}", shown(json.get())))
        })?;
        check_size(field, &value)?;
        Ok(Some(value))
    }
}

fn family_object<'a>(name: &str, json: &'a RawValue) -> Result<Object<'a>> {
    if !json.get().starts_with('{') {
        return Err(field_error(name, "is a family: write an object of its columns, {qualifier: value}"));
    }
    Object::parse(json.get()).map_err(|e| field_error(name, e))
}

fn cell(ty: ValueType, field: &str, json: &RawValue) -> Result<Option<Bytes>> {
    let value = from_json(ty, json).map_err(|e| field_error(field, e))?.map(|v| v.to_cell());
    value.iter().try_for_each(|v| check_size(field, v))?;
    Ok(value)
}

fn check_size(field: &str, value: &Bytes) -> Result<()> {
    let (found, most) = (value.len(), limits::MAX_CELL_BYTES);
    if found > most { Err(field_error(field, format!("a value of {found} bytes; at most {most} are allowed"))) } else { Ok(()) }
}

/// A string's UTF-8, or the bytes of `{"base64": …}`.
fn raw_bytes(json: &RawValue) -> Option<Bytes> {
    if let Ok(text) = serde_json::from_str::<String>(json.get()) {
        return Some(text.into_bytes().into());
    }
    let object: Object<'_> = serde_json::from_str(json.get()).ok()?;
    let encoded: String = serde_json::from_str(object.get("base64").filter(|_| object.members.len() == 1)?.get()).ok()?;
    BASE64.decode(encoded).ok().map(Into::into)
}

/// The value that a path of several names leads to; none if a step is missing or null.
fn path_value<'a>(object: &Object<'a>, path: &[String]) -> Result<Option<&'a RawValue>> {
    let Some((first, rest)) = path.split_first() else { return Ok(None) };
    let Some(mut found) = object.get(first).map(RawValue::get) else { return Ok(None) };
    for name in rest {
        match member(found, name) {
            Some(next) => found = next,
            None => return Ok(None),
        }
    }
    // Borrowed from the input: it is a complete JSON text.
    serde_json::from_str(found).map(Some).map_err(|e| Error::internal(format!("'{}' does not parse twice: {e}", path.join("."))))
}
