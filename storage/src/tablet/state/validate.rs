//! Write validation: checks each row of a request against the tablet's key range and the table's schema.

use bytes::Bytes;
use common::edit::{EditCell, RowEdit};
use common::ids::FamilyId;
use common::key::{KeyRange, check_key};
use common::limits::{MAX_CELL_BYTES, MAX_QUALIFIER_BYTES};
use common::row::{Mutation, RowMutation};
use common::schema::{StoredQualifier, Table, TableKind};
use common::value::ValueType;
use common::{Error, Result};

/// Checks one row against limits, range and schema.
pub(crate) fn check_row(row: &RowMutation, range: &KeyRange, table: &Table) -> Result<()> {
    row.check()?;
    if !range.contains(&row.key) {
        return Err(Error::not_mine(format!("key {:?} lies outside the tablet: refresh the tablet map", row.key)));
    }
    table.check_writable()?;
    row.mutations.iter().try_for_each(|m| check_mutation(m, table))
}

/// Checks rows that go straight into SSTables, behind the one with the key `last`.
pub(crate) fn check_rising<'a>(mut last: Option<&'a [u8]>, rows: &'a [RowMutation], range: &KeyRange, table: &Table) -> Result<()> {
    for row in rows {
        if let Some(last) = last.filter(|last| **last >= row.key).map(Bytes::copy_from_slice) {
            let what = if last == row.key { "comes twice".to_owned() } else { format!("comes after row {last:?}") };
            return Err(Error::invalid(format!("row {:?} {what}: give each row once, in key order", row.key)));
        }
        check_row(row, range, table).map_err(|e| e.context(format!("row {:?}", row.key)))?;
        last = Some(&row.key);
    }
    Ok(())
}

/// Whether an edit does nothing but set these cells, in the order of their columns, and [`check_row`] would have nothing against it.
pub(crate) fn is_plain(edit: &RowEdit<'_>, sets: &[EditCell<'_>], range: &KeyRange, table: &Table) -> bool {
    !edit.clears && is_whole_row(edit, sets, range, table)
}

/// The same for an edit that may clear its row, before it sets cells or instead.
pub(crate) fn is_whole_row(edit: &RowEdit<'_>, sets: &[EditCell<'_>], range: &KeyRange, table: &Table) -> bool {
    let fits = |c: &EditCell| {
        c.value.len() <= MAX_CELL_BYTES && c.qualifier.len() <= MAX_QUALIFIER_BYTES && table.family_by_id(c.family).is_some()
    };
    let is_whole = edit.deletes.is_empty() && if edit.clears { !table.spec.append_only } else { !sets.is_empty() };
    let in_order = sets.is_sorted_by(|a, b| (a.family, a.qualifier) < (b.family, b.qualifier));
    is_whole && in_order && sets.iter().all(fits) && check_key(edit.key).is_ok() && range.contains(edit.key)
}

fn check_mutation(m: &Mutation, table: &Table) -> Result<()> {
    // `append_only` checks later that a set replaces no existing value.
    if table.spec.append_only && !matches!(m, Mutation::Set { .. }) {
        let what = if matches!(m, Mutation::Combine { .. }) { "aggregates" } else { "deletes" };
        return Err(Error::refused(format!("table '{}' is append-only: it takes no {what}", table.name)));
    }
    let known = |family: FamilyId| match table.family_by_id(family) {
        Some(_) => Ok(()),
        None => Err(Error::invalid(format!("table '{}' has no family {family}", table.name))),
    };
    match m {
        Mutation::Set { family, .. } | Mutation::DeleteFamily { family } => known(*family),
        Mutation::Combine { family, qualifier, .. } => {
            known(*family)?;
            check_aggregate(qualifier, table)
        }
        Mutation::DeleteColumn { family, timestamps, .. } => {
            known(*family)?;
            if timestamps.is_empty() { Err(Error::invalid("a delete of an empty time range")) } else { Ok(()) }
        }
        Mutation::DeleteRow => Ok(()),
    }
}

/// An aggregate is an integer, and so must be its column if it is declared; derived tables hold what runs have computed.
fn check_aggregate(qualifier: &Bytes, table: &Table) -> Result<()> {
    if table.kind == TableKind::Derived {
        return Err(Error::invalid(format!("table '{}' is derived: a run combines what it stages itself", table.name)));
    }
    let column = match StoredQualifier::decode(qualifier) {
        Ok(StoredQualifier::Declared(id)) => table.column_by_id(id),
        _ => None,
    };
    match column.filter(|c| c.ty != ValueType::Int64) {
        None => Ok(()),
        Some(c) => Err(Error::invalid(format!("table '{}', column '{}': an aggregate needs a column of type int64", table.name, c.name))),
    }
}
