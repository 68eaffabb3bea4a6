//! Bulk loads into a table: which tables take them, and the conversions between [columnar rows](crate::row::columnar) and the row-wise
//! forms. The mutations of a batch define its meaning.

#[cfg(test)]
mod tests;

use crate::row::columnar::{CellColumn, ColumnarRows, EncodedColumn, Form, MAX_BATCH_COLUMNS, MAX_BATCH_SLOTS, NewColumn};
use crate::row::packed::{PackedBuilder, PackedColumn, PackedRows, RowHead};
use crate::row::{Mutation, RowMutation};
use crate::schema::{Column, KeySchema, Table, TableKind};
use crate::time::TimeRange;
use bytes::Bytes;
use std::collections::HashMap;

/// Whether loads into `table` may skip the WAL. A change stream, an append-only table and some constraints must see each row.
#[must_use]
pub fn may_load(table: &Table) -> bool {
    table.kind == TableKind::Raw
        && !table.spec.append_only
        && table.spec.change_stream.is_none()
        && !table.is_metrics()
        && !table.spec.read_only
        && table.spec.sql_constraints().next().is_none()
}

/// Whether these batches may skip the WAL: no row needs a default or lacks a required value. It does not read single rows.
pub fn may_attach<'a>(table: &Table, batches: impl IntoIterator<Item = &'a ColumnarRows>) -> bool {
    let is_complete = |batch: &ColumnarRows| {
        table.columns.iter().all(|column| {
            let rule = table.spec.constraints.get(&column.name).filter(|rule| rule.not_null || rule.has_default());
            rule.is_none_or(|rule| batch.cells_of(column).is_some_and(|cells| cells.is_dense() || (cells.clears() && !rule.not_null)))
        })
    };
    may_load(table) && batches.into_iter().all(is_complete)
}

/// A column of some mutations.
struct Collected {
    name: PackedColumn,
    cells: CellColumn,
    /// The rows that delete it.
    clears: usize,
    /// The number of rows up to the last one that names it.
    named_until: usize,
}

impl Collected {
    fn new(name: PackedColumn, form: Form) -> Self {
        Self { name, cells: CellColumn::new(form), clears: 0, named_until: 0 }
    }
}

impl ColumnarRows {
    fn cells_of(&self, column: &Column) -> Option<&EncodedColumn> {
        let name = (column.family, column.stored());
        self.columns().binary_search_by(|cells| cells.name().cmp(&name)).ok().map(|at| &self.columns()[at])
    }

    /// Whether no string exceeds the maximum length of its column or key part, and each value has the stored form of its SQL type.
    #[must_use]
    pub fn fits_lengths(&self, table: &Table) -> bool {
        // A string has at least as many bytes as characters.
        let limit_below = |name: &str, bytes: usize| {
            table.spec.constraints.get(name).filter(|rule| rule.max_length.is_some_and(|most| bytes > most as usize))
        };
        let column_fits = |column: &Column| {
            let Some(cells) = self.cells_of(column) else { return true };
            if table.spec.enforced_type(&column.name).is_some() {
                return (0..self.rows()).all(|row| cells.cell(row, &mut [0; 16]).is_none_or(|cell| table.check_cell(column, cell).is_ok()));
            }
            let Some(rule) = limit_below(&column.name, cells.longest()) else { return true };
            (0..self.rows()).all(|row| cells.cell(row, &mut [0; 16]).is_none_or(|cell| rule.check_length(&column.name, cell).is_ok()))
        };
        let schema = table.key_schema();
        let key_fits = |key: &[u8]| {
            schema
                .decode(key)
                .is_ok_and(|values| table.key.iter().zip(values).all(|(part, value)| table.check_value(&part.name, value.as_ref()).is_ok()))
        };
        let is_free = |part: &str| limit_below(part, self.longest_key()).is_none() && table.spec.enforced_type(part).is_none();
        table.columns.iter().all(column_fits) && (table.key.iter().all(|part| is_free(&part.name)) || self.keys().all(key_fits))
    }

    /// The mutation of `row` in a table with this key.
    #[must_use]
    pub fn mutation(&self, row: usize, keys: &KeySchema<'_>) -> RowMutation {
        let (key, mut buffer) = (self.key(row), [0; 16]);
        let timestamp = keys.event_time(key);
        let mut mutations = Vec::with_capacity(self.columns().len() + 1);
        mutations.extend(self.replaces().then_some(Mutation::DeleteRow));
        for column in self.columns().iter().filter(|column| column.clears() && !column.has(row)) {
            let (family, qualifier) = column.name().clone();
            mutations.push(Mutation::DeleteColumn { family, qualifier, timestamps: TimeRange::ALL });
        }
        for column in self.columns() {
            if let Some(cell) = column.cell(row, &mut buffer) {
                let (family, qualifier) = column.name().clone();
                mutations.push(Mutation::Set { family, qualifier, timestamp, value: Bytes::copy_from_slice(cell) });
            }
        }
        RowMutation { key: Bytes::copy_from_slice(key), mutations }
    }

    /// The rows as packed rows. These cannot [clear](crate::row::columnar::EncodedColumn::clears) a column, so such deletes are left out.
    #[must_use]
    pub fn to_packed(&self, keys: &KeySchema<'_>) -> PackedRows {
        let mut builder = PackedBuilder::default();
        let numbers: Vec<usize> = self.columns().iter().map(|column| builder.column(column.name())).collect();
        let (mut buffer, mut values, mut cells) = ([0; 16], Vec::new(), Vec::new());
        for (row, key) in self.keys().enumerate() {
            values.clear();
            cells.clear();
            for (column, number) in self.columns().iter().zip(&numbers) {
                if let Some(cell) = column.cell(row, &mut buffer) {
                    cells.push((*number, values.len()..values.len() + cell.len()));
                    values.extend_from_slice(cell);
                }
            }
            let head = RowHead { key, timestamp: keys.event_time(key), replaces: self.replaces() };
            builder.push_row(head, cells.len(), cells.iter().map(|(number, range)| (*number, &values[range.clone()])));
        }
        builder.finish()
    }

    /// The batch with the effect of `rows`, or `None` if no batch has it.
    ///
    /// Each row must set cells with implicit timestamps. If one row deletes a column, every row must either delete or set it.
    #[must_use]
    pub fn of_mutations(table: &Table, rows: &[RowMutation]) -> Option<Self> {
        let (schema, mut keys) = (table.key_schema(), CellColumn::default());
        let mut columns: Vec<_> =
            table.columns.iter().map(|column| Collected::new((column.family, column.stored()), Form::of(column.ty))).collect();
        let mut positions: HashMap<PackedColumn, usize> = columns.iter().map(|column| column.name.clone()).zip(0..).collect();
        for (at, row) in rows.iter().enumerate() {
            keys.push(&row.key);
            let implicit = schema.event_time(&row.key);
            // Most cells come in the order of the columns.
            let mut position = 0;
            for mutation in &row.mutations {
                let (family, qualifier, value) = match mutation {
                    Mutation::Set { family, qualifier, timestamp, value } if *timestamp == implicit => (*family, qualifier, Some(value)),
                    Mutation::DeleteColumn { family, qualifier, timestamps } if *timestamps == TimeRange::ALL => (*family, qualifier, None),
                    _ => return None,
                };
                if columns.len() > MAX_BATCH_COLUMNS || columns.len() * rows.len() > MAX_BATCH_SLOTS {
                    return None;
                }
                if columns.get(position).is_none_or(|column| column.name.0 != family || column.name.1 != *qualifier) {
                    position = *positions.entry((family, qualifier.clone())).or_insert_with_key(|name| {
                        columns.push(Collected::new(name.clone(), Form::Bytes));
                        columns.len() - 1
                    });
                }
                let column = &mut columns[position];
                position += 1;
                if std::mem::replace(&mut column.named_until, at + 1) > at {
                    return None;
                }
                column.cells.resize(at);
                match value {
                    Some(value) => column.cells.push(value),
                    None => column.clears += 1,
                }
            }
        }
        columns.iter_mut().for_each(|column| column.cells.resize(rows.len()));
        let nulls = |column: &Collected| column.cells.present().iter().filter(|is_present| !**is_present).count();
        if columns.iter().any(|column| column.clears > 0 && column.clears != nulls(column)) {
            return None;
        }
        let columns = columns.iter().map(|column| NewColumn { name: &column.name, cells: &column.cells, clears: column.clears > 0 });
        Self::encode(&keys, columns.collect(), false).ok()
    }
}
