//! Mutation conversion: the API's mutations and rules become Stele's, checked against the table's key and column types.

use super::{fields, ranges};
use crate::grpc::undecodable;
use crate::v2::mutation::{AddToCell, DeleteFromColumn, MergeToCell, Mutation as Change, SetCell};
use crate::v2::read_modify_write_rule::Rule;
use crate::v2::value::Kind;
use crate::v2::{self, Mutation as Wire, ReadModifyWriteRule, TimestampRange};
use bytes::Bytes;
use common::conditional::{Modify, ModifyRule, ReadModifyWrite};
use common::ids::FamilyId;
use common::row::{Aggregate, Mutation, RowMutation};
use common::schema::{self, Column, StoredQualifier, Table};
use common::time::{Micros, TimeRange};
use common::value::{Value, ValueType};
use common::{Error, Result};
use prost::Message;
use std::collections::HashMap;

/// The timestamp that stands for the server's time.
const SERVER_TIMESTAMP: i64 = -1;
/// Cell timestamps are whole milliseconds, as in Bigtable.
const MILLISECOND: i64 = 1_000;
/// The `timestamp_origin` of a timestamp that the client library has made.
const CLIENT_AUTO_GENERATED: i32 = 2;

/// The field of `Mutation` that the generated type lacks.
#[derive(Clone, Copy, PartialEq, Message)]
struct Origin {
    #[prost(int32, tag = "7")]
    timestamp_origin: i32,
}

/// Truncates timestamps that the client library has made to milliseconds. `mutations` is field `tag` of the encoded `parent`.
pub fn truncate_generated_timestamps(mutations: &mut [Wire], parent: &[u8], tag: u32) -> Result<()> {
    for (mutation, encoded) in mutations.iter_mut().zip(fields::repeated(parent, [tag])) {
        if let Some(micros) = timestamp_of(mutation).filter(|micros| **micros % MILLISECOND > 0)
            && Origin::decode(encoded?).map_err(undecodable)?.timestamp_origin == CLIENT_AUTO_GENERATED
        {
            *micros -= *micros % MILLISECOND;
        }
    }
    Ok(())
}

fn timestamp_of(mutation: &mut Wire) -> Option<&mut i64> {
    match mutation.mutation.as_mut()? {
        Change::SetCell(cell) => Some(&mut cell.timestamp_micros),
        Change::AddToCell(AddToCell { timestamp, .. }) | Change::MergeToCell(MergeToCell { timestamp, .. }) => {
            if let Some(Kind::RawTimestampMicros(micros)) = &mut timestamp.as_mut()?.kind { Some(micros) } else { None }
        }
        _ => None,
    }
}

/// Whether the table has all families that the mutations name.
pub fn has_families(table: &Table, mutations: &[Wire]) -> bool {
    mutations.iter().filter_map(family_of).all(|name| table.family(name).is_some())
}

fn family_of(mutation: &Wire) -> Option<&str> {
    match mutation.mutation.as_ref()? {
        Change::SetCell(cell) => Some(&cell.family_name),
        Change::AddToCell(cell) => Some(&cell.family_name),
        Change::MergeToCell(cell) => Some(&cell.family_name),
        Change::DeleteFromColumn(delete) => Some(&delete.family_name),
        Change::DeleteFromFamily(delete) => Some(&delete.family_name),
        Change::DeleteFromRow(_) => None,
    }
}

/// Clients look for the start of this text.
pub fn none_provided() -> Error {
    Error::invalid("No mutations provided: send at least one")
}

/// Converts the rows of one request.
pub struct Rows<'t> {
    table: &'t Table,
    families: HashMap<&'t str, Family<'t>>,
    /// The gateway's time in whole milliseconds.
    now: Micros,
}

/// A family that clients may write, and the columns declared in it.
struct Family<'t> {
    id: FamilyId,
    aggregate: Option<Aggregate>,
    declared: HashMap<&'t [u8], &'t Column>,
}

impl Family<'_> {
    /// The stored qualifier of a column, and the type that its values must have.
    fn column(&self, qualifier: &Bytes) -> (Bytes, Option<ValueType>) {
        match self.declared.get(qualifier.as_ref()) {
            Some(column) => (column.stored(), Some(column.ty)),
            None => (StoredQualifier::Named(qualifier.clone()).encode(), self.aggregate.map(|_| ValueType::Int64)),
        }
    }
}

impl<'t> Rows<'t> {
    pub fn of(table: &'t Table, now: Micros) -> Self {
        let declared = |id| table.columns.iter().filter(move |c| c.family == id).map(|c| (c.qualifier.as_bytes(), c)).collect();
        let family = |f: &'t schema::Family| (f.name.as_str(), Family { id: f.id, aggregate: f.aggregate(), declared: declared(f.id) });
        let families = table.families.iter().filter(|f| !f.hidden).map(family).collect();
        Self { table, families, now: Micros(now.0 - now.0 % MILLISECOND) }
    }

    /// [`Self::mutations`] of a list that must not be empty.
    pub fn row(&self, key: Bytes, changes: Vec<Wire>) -> Result<RowMutation> {
        if changes.is_empty() {
            return Err(none_provided());
        }
        Ok(RowMutation { mutations: self.mutations(&key, changes)?, key })
    }

    /// The mutations of one row.
    ///
    /// # Errors
    /// `InvalidArgument`, or `NotFound` for a family, with the mutation's position.
    pub fn mutations(&self, key: &Bytes, changes: Vec<Wire>) -> Result<Vec<Mutation>> {
        self.check_key(key)?;
        // Tables of this API have millisecond granularity. In other tables, a cell gets the timestamp that REST would give it.
        let implicit = if self.table.spec.bigtable.is_some() { Some(self.now) } else { self.table.key_schema().event_time(key) };
        let mut mutations = Vec::with_capacity(changes.len());
        for (at, change) in changes.into_iter().enumerate() {
            mutations.push(self.change(change, implicit).map_err(|e| e.context(format!("mutation {at}")))?);
        }
        Ok(mutations)
    }

    pub fn read_modify_write(&self, key: Bytes, rules: Vec<ReadModifyWriteRule>) -> Result<ReadModifyWrite> {
        self.check_key(&key)?;
        let rules = rules.into_iter().enumerate().map(|(at, rule)| self.rule(rule).map_err(|e| e.context(format!("rule {at}"))));
        let timestamp = self.table.key_schema().event_time(&key).or(Some(self.now));
        Ok(ReadModifyWrite { key, rules: rules.collect::<Result<_>>()?, timestamp })
    }

    fn rule(&self, rule: ReadModifyWriteRule) -> Result<ModifyRule> {
        let family = self.family(&rule.family_name)?;
        let (qualifier, ty) = family.column(&rule.column_qualifier);
        let modify = match (rule.rule.ok_or_else(|| Error::invalid("set append_value or increment_amount"))?, ty) {
            (Rule::IncrementAmount(by), None | Some(ValueType::Int64 | ValueType::Bytes)) => Modify::WrappingIncrement(by),
            (Rule::AppendValue(tail), None | Some(ValueType::String | ValueType::Bytes)) => {
                check_value(&rule.column_qualifier, ty, &tail)?;
                Modify::Append(tail)
            }
            (_, Some(ty)) => {
                return Err(Error::invalid(format!("the column has type {ty}: increment an int64, or append to a string or bytes")));
            }
        };
        Ok(ModifyRule { family: family.id, qualifier, modify })
    }

    /// Checks that the bytes are an encoded key, if the table declares key parts.
    fn check_key(&self, key: &Bytes) -> Result<()> {
        if key.is_empty() {
            return Err(ranges::empty_key());
        }
        if self.table.key.is_empty() {
            return Ok(());
        }
        let wrong = |e: Error| {
            let parts: Vec<_> = self.table.key.iter().map(|p| format!("{}: {}", p.name, p.codec.ty)).collect();
            Error::invalid(format!(
                "the row key is not valid for table '{}', whose keys are encoded from {{{}}}: {e}",
                self.table.name,
                parts.join(", ")
            ))
        };
        let keys = self.table.key_schema();
        let values = keys.decode(key).map_err(wrong)?;
        // Reads look for a row only in its own bucket.
        if let Some(salt) = keys.salt()
            && keys.encode_unsalted(&values[1..])? != *key
        {
            let (column, buckets) = (&salt.column, salt.buckets);
            return Err(wrong(Error::invalid(format!("the bucket must be the CRC-32C of the encoded '{column}', modulo {buckets}"))));
        }
        Ok(())
    }

    fn change(&self, change: Wire, implicit: Option<Micros>) -> Result<Mutation> {
        match change.mutation {
            Some(Change::SetCell(cell)) => self.set(cell, implicit),
            Some(Change::DeleteFromColumn(delete)) => self.delete_column(delete),
            Some(Change::DeleteFromFamily(delete)) => Ok(Mutation::DeleteFamily { family: self.family(&delete.family_name)?.id }),
            Some(Change::DeleteFromRow(_)) => Ok(Mutation::DeleteRow),
            Some(Change::AddToCell(cell)) => self.combine(&cell.family_name, [cell.column_qualifier, cell.timestamp, cell.input]),
            Some(Change::MergeToCell(cell)) => self.combine(&cell.family_name, [cell.column_qualifier, cell.timestamp, cell.input]),
            None => Err(Error::invalid("the mutation is empty or of an unknown kind: use SetCell, AddToCell, MergeToCell or a delete")),
        }
    }

    fn set(&self, cell: SetCell, implicit: Option<Micros>) -> Result<Mutation> {
        let family = self.family(&cell.family_name)?;
        let timestamp = if cell.timestamp_micros == SERVER_TIMESTAMP { implicit } else { Some(explicit(cell.timestamp_micros)?) };
        let (qualifier, ty) = family.column(&cell.column_qualifier);
        check_value(&cell.column_qualifier, ty, &cell.value)?;
        Ok(Mutation::Set { family: family.id, qualifier, timestamp, value: cell.value })
    }

    /// The state of a sum, a minimum or a maximum is an integer too, so adding and merging are the same.
    fn combine(&self, name: &str, values: [Option<v2::Value>; 3]) -> Result<Mutation> {
        let family = self.family(name)?;
        let aggregate =
            family.aggregate.ok_or_else(|| Error::invalid(format!("family '{name}' is not an aggregate family: use SetCell")))?;
        let [Some(Kind::RawValue(qualifier)), Some(Kind::RawTimestampMicros(micros)), input] = values.map(|value| value?.kind) else {
            return Err(Error::invalid("set column_qualifier.raw_value and timestamp.raw_timestamp_micros"));
        };
        let (qualifier, Some(ValueType::Int64)) = family.column(&qualifier) else {
            return Err(Error::invalid(format!("column '{}' is not an int64: use SetCell", qualifier.escape_ascii())));
        };
        let value = match input {
            Some(Kind::IntValue(value)) => Some(value),
            Some(Kind::RawValue(bytes) | Kind::BytesValue(bytes)) => bytes[..].try_into().ok().map(i64::from_be_bytes),
            _ => None,
        };
        let value = value.ok_or_else(|| Error::invalid("the input must be an int_value, or a big-endian integer of 8 bytes"))?;
        Ok(Mutation::Combine { family: family.id, qualifier, timestamp: explicit(micros)?, aggregate, value })
    }

    fn delete_column(&self, delete: DeleteFromColumn) -> Result<Mutation> {
        let family = self.family(&delete.family_name)?;
        let (qualifier, _) = family.column(&delete.column_qualifier);
        Ok(Mutation::DeleteColumn { family: family.id, qualifier, timestamps: timestamps(delete.time_range.unwrap_or_default())? })
    }

    fn family(&self, name: &str) -> Result<&Family<'t>> {
        self.families.get(name).ok_or_else(|| {
            let known: Vec<_> = self.table.families.iter().filter(|f| !f.hidden).map(|f| f.name.as_str()).collect();
            Error::not_found(format!(
                "Requested column family not found: table '{}' has no '{name}'; its families are {}",
                self.table.name,
                known.join(", ")
            ))
        })
    }
}

fn check_value(qualifier: &[u8], ty: Option<ValueType>, value: &Bytes) -> Result<()> {
    let Some(ty) = ty else { return Ok(()) };
    Value::check_cell(ty, value).map_err(|e| Error::invalid(format!("column '{}': {e}", qualifier.escape_ascii())))
}

fn explicit(micros: i64) -> Result<Micros> {
    if micros >= 0 && micros % MILLISECOND == 0 {
        return Ok(Micros(micros));
    }
    Err(Error::invalid(format!(
        "timestamp {micros}: write whole milliseconds (a multiple of 1000) from 0 on, or -1 in SetCell for the server's time"
    )))
}

fn timestamps(range: TimestampRange) -> Result<TimeRange> {
    let TimestampRange { start_timestamp_micros: start, end_timestamp_micros: end } = range;
    if start < 0 || end < 0 || (end != 0 && end < start) {
        return Err(Error::invalid(format!("time_range from {start} to {end}: write an end that is not before the start, or 0 for none")));
    }
    Ok(ranges::of_timestamps(range))
}
