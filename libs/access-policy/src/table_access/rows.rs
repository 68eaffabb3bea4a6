//! Policy enforcement on row reads: widens a read by the columns of the row filter, then filters and masks its rows.

use super::TableAccess;
use crate::mask::Mask;
use common::row::{Cell, ColumnRange, Columns, ReadSpec, Row};
use common::schema::StoredQualifier;
use common::time::TimeRange;
use common::value::Value;
use common::{Error, Result};
use std::collections::BTreeMap;

impl TableAccess {
    /// Refuses row reads that would reveal a hidden key.
    ///
    /// # Errors
    /// `PermissionDenied`.
    pub fn check_row_reads(&self) -> Result<()> {
        self.check_enforceable()?;
        if self.hides_values && self.hides_key() {
            return Err(Error::denied(format!(
                "an access policy restricts the row key of '{}': read the table with SQL",
                self.stored.name
            )));
        }
        Ok(())
    }

    /// The read to send to tablets for `wanted`. With a row policy it has no row limit, so the reader must count rows.
    ///
    /// # Errors
    /// `PermissionDenied` for a selection of cells that could bypass the policy.
    pub fn stored_read(&self, wanted: &ReadSpec) -> Result<ReadSpec> {
        self.check_row_reads()?;
        if wanted.timestamps != TimeRange::ALL || wanted.cell_offset > 0 || wanted.cell_limit > 0 {
            return Err(Error::denied(format!("an access policy restricts '{}': read it without a range of cells", self.stored.name)));
        }
        let mut spec = wanted.clone();
        let filters = self.exceptions.values().flatten().map(|(_, rows)| rows).chain([&self.filter]);
        let tested = filters.flat_map(|filter| filter.columns()).filter_map(|name| self.stored.column(name));
        match &mut spec.columns {
            Columns::All => {}
            Columns::Some(list) => {
                list.extend(tested.map(|column| (column.family, Some(column.stored()))));
                list.sort();
                list.dedup();
            }
            Columns::Ranges(list) => list.extend(tested.map(|column| ColumnRange::column(column.family, &column.stored()))),
        }
        if self.hides_rows() || !spec.keep_empty_rows {
            spec.row_limit = 0;
        }
        if self.hides_all_rows() {
            spec.ranges.clear();
        }
        spec.event_time.take_if(|_| self.stored.time_column.as_ref().is_some_and(|name| !self.is_clear(name)));
        Ok(spec)
    }

    /// Filters and masks a row of [`Self::stored_read`]. `None` if it is hidden.
    ///
    /// # Errors
    /// `Internal` if the row does not decode.
    pub fn enforce_on_row(&self, mut row: Row, wanted: &ReadSpec) -> Result<Option<Row>> {
        if !self.filter.passes(&self.stored, &row)? {
            return Ok(None);
        }
        let mut excepted = BTreeMap::new();
        for (column, exceptions) in &self.exceptions {
            for (mask, rows) in exceptions {
                excepted.extend(rows.passes(&self.stored, &row)?.then_some((column.as_str(), *mask)));
            }
        }
        row.cells.retain_mut(|cell| {
            wanted.columns.wants(cell.family, &cell.qualifier) && (!self.hides_values || self.mask_cell(cell, &excepted).is_some())
        });
        Ok((wanted.keep_empty_rows || !row.cells.is_empty()).then_some(row))
    }

    /// A text that differs between policies under which [`Self::enforce_on_row`] gives different results.
    #[must_use]
    pub fn fingerprint(&self) -> String {
        // Stored feed positions have this text, so it stays the same for a policy without the later parts.
        let exceptions = self.exceptions.iter().map(|entry| format!("{entry:?}"));
        let attributes = self.hidden_attributes.iter().map(|entry| format!("{entry:?}"));
        [format!("{:?}", (&self.granted, &self.masks, &self.filter))].into_iter().chain(exceptions).chain(attributes).collect()
    }

    /// Masks a cell in place. `None` if it must be dropped.
    fn mask_cell(&self, cell: &mut Cell, excepted: &BTreeMap<&str, Mask>) -> Option<()> {
        let mask_of = |column: &str| excepted.get(column).copied().unwrap_or_else(|| self.mask(column));
        let Some(id) = StoredQualifier::declared_id(&cell.qualifier) else {
            let family = self.stored.family_by_id(cell.family)?.column_name();
            let is_hidden =
                self.hidden_attributes.get(family).zip(cell.qualifier.get(1..)).is_some_and(|(names, name)| names.contains(name));
            return (mask_of(family) == Mask::Clear && !is_hidden).then_some(());
        };
        let column = self.stored.column_by_id(id)?;
        let mask = mask_of(&column.name);
        if mask != Mask::Clear {
            cell.value = mask.apply(Value::from_cell(column.ty, &cell.value).ok()?, &self.hash_key)?.to_cell();
        }
        Some(())
    }

    /// The tagged columns that a read of `columns` returns.
    #[must_use]
    pub fn tagged_in(&self, columns: &Columns) -> Vec<String> {
        let is_read = |name: &&String| self.stored.column(name).is_none_or(|column| columns.wants(column.family, &column.stored()));
        self.tagged_columns().filter(is_read).cloned().collect()
    }
}
