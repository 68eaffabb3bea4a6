//! Policy enforcement on columnar scans. Tablets evaluate the simple terms of the row filter, and the reader evaluates the rest.

use super::TableAccess;
use crate::mask::Mask;
use crate::row_filter::{RowFilter, failed};
use arrow::array::{Array, ArrayRef, AsArray, BooleanArray, MapArray, RecordBatch, RecordBatchOptions, new_null_array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::kernels::zip::zip;
use arrow::compute::{cast, filter, filter_record_batch};
use arrow::datatypes::{DataType, Field, SchemaRef};
use common::Result;
use common::predicate::Predicate;
use common::value::{ValueType, to_array, value_at};
use std::collections::BTreeSet;
use std::sync::Arc;

impl TableAccess {
    /// The predicates that a scan must send to tablets. [`Self::enforce_on_batch`] does not evaluate them again.
    pub fn predicates(&self) -> impl Iterator<Item = &Predicate> {
        self.filter.conjuncts().iter().filter_map(|term| if let RowFilter::Test(predicate) = term { Some(predicate) } else { None })
    }

    fn residual(&self) -> impl Iterator<Item = &RowFilter> {
        self.filter.conjuncts().iter().filter(|term| !matches!(term, RowFilter::Test(_)))
    }

    /// Whether tablets return only visible rows. Only then may they apply a limit or compute aggregates.
    #[must_use]
    pub fn is_pushed_down(&self) -> bool {
        self.residual().next().is_none()
    }

    /// Whether no row can be visible.
    #[must_use]
    pub fn hides_all_rows(&self) -> bool {
        self.filter == RowFilter::Any(Vec::new())
    }

    /// The stored columns that a scan must fetch to return `output`.
    #[must_use]
    pub fn scanned_columns(&self, output: &SchemaRef) -> Vec<String> {
        let mut names: Vec<_> = output.fields().iter().map(|field| field.name()).filter(|name| self.is_fetched(name)).cloned().collect();
        let exceptions = output.fields().iter().flat_map(|field| self.exceptions(field.name())).map(|(_, rows)| rows);
        for name in self.residual().chain(exceptions).flat_map(RowFilter::columns) {
            if !names.contains(name) {
                names.push(name.clone());
            }
        }
        names
    }

    /// Filters and masks a batch of [`Self::scanned_columns`].
    ///
    /// # Errors
    /// `Internal` if the batch has other columns.
    pub fn enforce_on_batch(&self, mut batch: RecordBatch, output: &SchemaRef) -> Result<RecordBatch> {
        for term in self.residual() {
            batch = filter_record_batch(&batch, &BooleanArray::new(term.select(&batch)?, None)).map_err(|_| failed())?;
        }
        let (mut stored, rows) = (batch.columns().iter(), batch.num_rows());
        let columns = output.fields().iter().map(|field| match self.is_fetched(field.name()) {
            true => self.mask_column(field, stored.next()?, &batch),
            false => Some(new_null_array(field.data_type(), rows)),
        });
        let columns = columns.collect::<Option<_>>().ok_or_else(failed)?;
        RecordBatch::try_new_with_options(output.clone(), columns, &RecordBatchOptions::new().with_row_count(Some(rows)))
            .map_err(|_| failed())
    }

    fn is_fetched(&self, column: &str) -> bool {
        self.mask(column) != Mask::Null || self.exceptions.contains_key(column)
    }

    fn mask_column(&self, field: &Field, values: &ArrayRef, batch: &RecordBatch) -> Option<ArrayRef> {
        let mut masked = self.mask_array(self.mask(field.name()), field, values)?;
        for (mask, rows) in self.exceptions(field.name()) {
            masked = zip(&BooleanArray::new(rows.select(batch).ok()?, None), &self.mask_array(*mask, field, values)?, &masked).ok()?;
        }
        match self.hidden_attributes.get(field.name()).zip(masked.as_map_opt()) {
            Some((names, map)) => without_entries(map, names),
            None => Some(masked),
        }
    }

    fn mask_array(&self, mask: Mask, field: &Field, values: &ArrayRef) -> Option<ArrayRef> {
        let ty = match mask {
            Mask::Null => return Some(new_null_array(field.data_type(), values.len())),
            Mask::Clear => return Some(values.clone()),
            _ => ValueType::of_field(field)?,
        };
        let masked = |row| Some(value_at(ty, values.as_ref(), row).ok()?.and_then(|value| mask.apply(value, &self.hash_key)));
        to_array(ty, &(0..values.len()).map(masked).collect::<Option<Vec<_>>>()?).ok()
    }
}

/// A map that loses all entries becomes null, as that of a row without attributes is.
fn without_entries(map: &MapArray, names: &BTreeSet<Vec<u8>>) -> Option<ArrayRef> {
    let DataType::Map(field, is_sorted) = map.data_type() else { return None };
    let keys = cast(map.keys(), &DataType::Binary).ok()?;
    let (keys, mut kept, mut lengths) = (keys.as_binary_opt::<i32>()?, vec![false; keys.len()], Vec::with_capacity(map.len()));
    for (row, bounds) in map.value_offsets().windows(2).enumerate() {
        let entries = bounds[0] as usize..bounds[1] as usize;
        entries.clone().for_each(|at| kept[at] = map.is_valid(row) && !names.contains(keys.value(at)));
        lengths.push(kept[entries].iter().filter(|is_kept| **is_kept).count());
    }
    let entries = filter(map.entries(), &BooleanArray::from(kept)).ok()?.as_struct_opt()?.clone();
    let nulls = lengths.iter().map(|length| *length > 0).collect();
    Some(Arc::new(MapArray::try_new(field.clone(), OffsetBuffer::from_lengths(lengths), entries, Some(nulls), *is_sorted).ok()?))
}
