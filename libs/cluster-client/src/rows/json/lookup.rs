//! Point lookup keys: a JSON object of key parts, in the same form as in rows, goes in, and key ranges come out.

use super::JsonRows;
use super::input::Object;
use crate::rows::key_hash::KeyHash;
use crate::rows::ranges::{KeyPartConstraint, key_ranges};
use crate::rows::values::{from_json, from_text, shown, stored_key_part};
use common::key::KeyRange;
use common::schema::{Column, KeyPart};
use common::value::{Value, ValueType};
use common::{Error, Result};
use serde_json::value::RawValue;

impl JsonRows {
    /// The ranges that hold the row of this key. Parts that a derived table adds for uniqueness may be left out.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the key part.
    pub fn lookup(&self, key: &RawValue) -> Result<Vec<KeyRange>> {
        let object = Object::parse(key.get())?;
        if self.table.key.is_empty() {
            return Ok(vec![KeyRange::single(&self.raw_lookup_key(&object)?)]);
        }
        let (keys, values) = (self.table.key_schema(), self.leading_values(&object)?);
        let ranges = key_ranges(keys, &values)?;
        let is_whole = values.len() == keys.unsalted().len();
        Ok(if is_whole { ranges.iter().map(|range| KeyRange::single(&range.start)).collect() } else { ranges })
    }

    /// As [`Self::lookup`], for a table with this [inferred key](crate::rows::key_hash::inferred_key).
    ///
    /// # Errors
    /// `InvalidArgument` for a missing or unknown column, or a value of another type.
    pub fn lookup_inferred(&self, columns: &[&Column], key: &RawValue) -> Result<Vec<KeyRange>> {
        let object = Object::parse(key.get())?;
        if object.members.is_empty() {
            return self.lookup(key);
        }
        if let Some((name, _)) = object.members.iter().find(|(name, _)| !columns.iter().any(|column| column.name == *name)) {
            let names: Vec<&str> = columns.iter().map(|column| column.name.as_str()).collect();
            return Err(Error::invalid(format!("'{}' is not a key part; a key is {{{}}}", shown(name), names.join(", "))));
        }
        let value =
            |column: &&Column| part_value(&column.name, column.ty, true, object.get(&column.name).ok_or_else(|| missing(&column.name))?);
        Ok(vec![KeyHash::of_values(&columns.iter().map(value).collect::<Result<Vec<_>>>()?).range(&self.table)?])
    }

    /// A number or a boolean stands for its text.
    fn raw_lookup_key(&self, object: &Object<'_>) -> Result<bytes::Bytes> {
        match object.members.as_slice() {
            [(name, json)] if name == common::schema::Table::ROW_KEY && is_bare(json) => Ok(json.get().as_bytes().to_vec().into()),
            _ => self.key_of(object),
        }
    }

    fn leading_values(&self, object: &Object<'_>) -> Result<Vec<KeyPartConstraint>> {
        let visible = || self.table.key.iter().filter(|part| !part.hidden);
        if let Some((name, _)) = object.members.iter().find(|(name, _)| !visible().any(|part| part.name == *name)) {
            return Err(Error::invalid(format!("'{}' is not a key part; a key is {}", shown(name), self.key_parts())));
        }
        let given = visible().map_while(|part| Some((part, object.get(&part.name)?)));
        let stored = |part: &KeyPart, json| {
            part_value(&part.name, part.codec.ty, part.codec.nullable, json)?.map(|value| stored_key_part(&self.table, value)).transpose()
        };
        let values = given.map(|(part, json)| Ok(KeyPartConstraint::OneOf(vec![stored(part, json)?]))).collect::<Result<Vec<_>>>()?;
        match visible().nth(values.len()) {
            Some(part) if values.len() < object.members.len() || visible().skip(values.len()).any(|rest| rest.role.is_declared()) => {
                Err(missing(&part.name))
            }
            _ => Ok(values),
        }
    }
}

/// Whether a JSON value is a number or a boolean.
fn is_bare(json: &RawValue) -> bool {
    !json.get().starts_with(['"', '[', '{', 'n'])
}

fn missing(part: &str) -> Error {
    Error::invalid(format!("key part '{part}' is missing: one row needs all of them"))
}

/// The value of a key part. Beyond the written form, any scalar may be given as the text that a URL would have.
fn part_value(name: &str, ty: ValueType, is_nullable: bool, json: &RawValue) -> Result<Option<Value>> {
    let value = match serde_json::from_str::<String>(json.get()) {
        _ if ty == ValueType::Json => from_json(ty, json),
        Ok(text) if text.is_empty() && is_nullable && !matches!(ty, ValueType::String | ValueType::Bytes) => Ok(None),
        Ok(text) => from_text(ty, &text).map(Some),
        Err(_) if is_bare(json) => from_text(ty, json.get()).map(Some),
        Err(_) => from_json(ty, json),
    };
    value.map_err(|e| Error::invalid(format!("{name}: {e}")))
}
