//! The sequences of identity columns, from which `pg_dump` learns of such columns and of their next numbers.

use super::model::Column;
use super::objects::{Class, Objects};
use super::rows::{Rows, row};
use crate::types::{INT2, INT4};

/// Each sequence with its column.
fn all(objects: &Objects) -> impl Iterator<Item = (&Class, &Column)> {
    objects.classes.iter().filter_map(|class| {
        let (table, column) = class.sequence_of?;
        Some((class, objects.class(table)?.relation.columns.get(column)?))
    })
}

fn maximum(column: &Column) -> i64 {
    match column.type_oid {
        INT2 => i16::MAX.into(),
        INT4 => i32::MAX.into(),
        _ => i64::MAX,
    }
}

pub(super) fn parameters(objects: &Objects, out: &mut Rows<'_>) {
    for (sequence, column) in all(objects) {
        row!(out, {
            seqrelid: sequence.oid, seqtypid: column.type_oid, seqstart: column.first_number.unwrap_or(1), seqincrement: 1,
            seqmax: maximum(column), seqmin: 1, seqcache: 1, seqcycle: false,
        });
    }
}

pub(super) fn states(objects: &Objects, out: &mut Rows<'_>) {
    for (sequence, column) in all(objects) {
        row!(out, {
            schemaname: &sequence.relation.schema, sequencename: &sequence.name, sequenceowner: &objects.identity.user,
            data_type: column.type_oid, start_value: column.first_number.unwrap_or(1), min_value: 1, max_value: maximum(column),
            increment_by: 1, cycle: false, cache_size: 1,
            last_value: column.last_number.filter(|last| *last > 0).map(|last| last.min(maximum(column))),
        });
    }
}
