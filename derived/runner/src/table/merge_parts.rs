//! Merge parts: encodes the output of a merge's SQL as one part per key and window, and folds parts into the visible cells of a row.

use super::encode::{Output, OutputCell, OutputRow, TypedColumn, time_type, time_within, type_of};
use super::merge_diff::{FoldParts, Parts, at_key};
use bytes::Bytes;
use common::edit::EditCell;
use common::ids::FamilyId;
use common::schema::{ROW_MARKER, Table};
use common::time::{Micros, TimeRange};
use common::value::{Value, ValueType};
use common::{Error, Result};
use datafusion::arrow::record_batch::RecordBatch;
use derived::artifact::Artifact;
use derived::definition::fold::{MergeRules, Part, Values};
use std::collections::BTreeMap;

/// The position of the order column in a packed row.
const ORDER_COLUMN: FamilyId = FamilyId(u32::MAX);

/// The rows of one key in one window: the order column's value with those of the folded columns.
type Rows = Vec<(Option<Value>, Values)>;

/// Collects rows and folds them into one part a key and window.
pub struct PartsEncoder<'a> {
    table: &'a Table,
    artifact: &'a Artifact,
    rules: &'a MergeRules,
    rows: BTreeMap<Bytes, BTreeMap<Micros, Rows>>,
    count: usize,
}

impl<'a> PartsEncoder<'a> {
    /// An encoder of parts of `table`, which `artifact` makes by `rules`.
    #[must_use]
    pub fn new(table: &'a Table, artifact: &'a Artifact, rules: &'a MergeRules) -> Self {
        Self { table, artifact, rules, rows: BTreeMap::new(), count: 0 }
    }

    /// Adds the rows of a batch, all of which must lie within `piece` (looked at only if there is a window).
    ///
    /// # Errors
    /// `InvalidArgument`, naming table, column and row: a missing column, a value that does not fit, null in the key or
    /// the time column, a row outside its piece.
    pub fn push(&mut self, batch: &RecordBatch, piece: TimeRange) -> Result<()> {
        self.push_batch(batch, piece).map_err(|e| e.context(format!("table '{}'", self.table.name)))
    }

    /// The parts of each key, by row key.
    ///
    /// # Errors
    /// `InvalidArgument`, naming table, key and column, if a sum overflows.
    pub fn finish(self) -> Result<BTreeMap<Bytes, Parts>> {
        let mut all = BTreeMap::new();
        for (key, windows) in self.rows {
            let mut parts = Parts::new();
            for (window, rows) in windows {
                if let Some(part) = self.rules.part(rows).map_err(|e| at_key(self.table, &key, e))? {
                    parts.insert(window, part.encode()?);
                }
            }
            all.insert(key, parts);
        }
        Ok(all)
    }

    /// The rows so far, unfolded, each with its key and window. [`Self::push_packed`] takes them in another process.
    #[must_use]
    pub fn into_packed(self) -> Vec<(Bytes, Micros, Vec<u8>)> {
        let mut all = Vec::with_capacity(self.count);
        for (key, windows) in self.rows {
            for (window, rows) in windows {
                all.extend(rows.iter().map(|(order, values)| (key.clone(), window, pack(order.as_ref(), values))));
            }
        }
        all
    }

    /// Adds rows from [`Self::into_packed`].
    ///
    /// # Errors
    /// `Corrupt` if a row does not decode.
    pub fn push_packed(&mut self, rows: impl IntoIterator<Item = (Bytes, Micros, Bytes)>) -> Result<()> {
        let order_type = self.rules.order_by.as_deref().map(|name| self.output_type(name)).transpose()?;
        let types = self.rules.columns.iter().map(|c| self.output_type(&c.name)).collect::<Result<Vec<_>>>()?;
        let unknown = || Error::corrupt("a packed row of a merge has an unknown column");
        for (key, window, packed) in rows {
            let (mut order, mut values) = (None, vec![None; types.len()]);
            for cell in EditCell::unpack(&packed) {
                let cell = cell?;
                let value = |ty: Option<ValueType>| Value::from_cell(ty.ok_or_else(unknown)?, &packed.slice_ref(cell.value));
                if cell.family == ORDER_COLUMN {
                    order = Some(value(order_type)?);
                } else {
                    let at = cell.family.0 as usize;
                    let value = value(types.get(at).copied())?;
                    values[at] = Some(value);
                }
            }
            self.rows.entry(key).or_default().entry(window).or_default().push((order, values));
            self.count += 1;
        }
        Ok(())
    }

    /// The row key and the window of each row of a batch.
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn places(&self, batch: &RecordBatch, piece: TimeRange) -> Result<Vec<(Bytes, Micros)>> {
        let first = self.count + 1;
        let typed = |name: &str, ty| TypedColumn::of(batch, name, ty, first);
        let key = self.table.key_schema().unsalted().iter().map(|p| typed(&p.name, p.codec.ty)).collect::<Result<Vec<_>>>()?;
        let window = self.artifact.window.as_ref();
        let time = window.map(|w| Ok::<_, Error>((w, typed(&w.time_column, time_type(w))?))).transpose()?;
        let place = |row: usize| {
            let parts: Vec<_> = key.iter().map(|c| c.value(row)).collect();
            let key = self.table.key_schema().encode_unsalted(&parts)?;
            let at = time.as_ref().map(|(w, column)| time_within(w, Some(column), row, piece).map(|at| w.windows.floor(at)));
            Ok((key, at.transpose()?.unwrap_or(Part::WHOLE)))
        };
        (0..batch.num_rows()).map(|row| place(row).map_err(|e: Error| e.context(format!("row {}", first + row)))).collect()
    }

    fn push_batch(&mut self, batch: &RecordBatch, piece: TimeRange) -> Result<()> {
        let (first, places) = (self.count + 1, self.places(batch, piece)?);
        let typed = |name: &str| TypedColumn::of(batch, name, self.output_type(name)?, first);
        let order = self.rules.order_by.as_deref().map(typed).transpose()?;
        let folded = self.rules.columns.iter().map(|c| typed(&c.name)).collect::<Result<Vec<_>>>()?;
        for (row, (key, window)) in places.into_iter().enumerate() {
            let values = folded.iter().map(|c| c.value(row)).collect();
            let order = order.as_ref().and_then(|c| c.value(row));
            self.rows.entry(key).or_default().entry(window).or_default().push((order, values));
        }
        self.count += batch.num_rows();
        Ok(())
    }

    fn output_type(&self, name: &str) -> Result<ValueType> {
        let declared = self.artifact.columns.iter().find(|c| c.name == name).map(|c| c.ty);
        declared.map_or_else(|| type_of(self.table, name), Ok)
    }
}

/// Packs the values that are not null as cells, with the position of their column as the family.
fn pack(order: Option<&Value>, values: &[Option<Value>]) -> Vec<u8> {
    let folded = (0..).map(FamilyId).zip(values.iter().map(Option::as_ref));
    let mut packed = Vec::new();
    for (family, value) in folded.chain([(ORDER_COLUMN, order)]) {
        if let Some(value) = value {
            EditCell { family, qualifier: &[], value: &value.to_cell() }.pack(&mut packed);
        }
    }
    packed
}

/// Shows the fold of parts by a table's rules.
pub struct Fold<'a> {
    /// The table.
    pub table: &'a Table,
    /// Its rules.
    pub rules: &'a MergeRules,
}

impl Fold<'_> {
    /// The rows that readers see of keys with just these parts.
    ///
    /// # Errors
    /// As [`FoldParts::fold`].
    pub fn rows(&self, parts: &BTreeMap<Bytes, Parts>) -> Result<Output> {
        let mut rows = Output::default();
        for (key, parts) in parts {
            let cells = self.fold(parts).map_err(|e| at_key(self.table, key, e))?;
            rows.push(OutputRow { key, cells: &OutputCell::pack(&cells), time: Micros::default() });
        }
        Ok(rows)
    }

    fn values(&self, parts: &Parts) -> Result<Values> {
        let parts = parts.values().map(|p| Part::decode(p)).collect::<Result<Vec<_>>>()?;
        Ok(self.rules.fold(parts)?.unwrap_or_default())
    }
}

impl FoldParts for Fold<'_> {
    fn base(&self, parts: &Parts, until: Micros) -> Result<Bytes> {
        Part::base(self.values(parts)?, until).encode()
    }

    fn fold(&self, parts: &Parts) -> Result<Vec<OutputCell>> {
        let values = self.values(parts)?;
        let cell = |(name, value): (&String, Option<Value>)| {
            let (column, value) = (self.table.column(name)?, value?);
            Some(OutputCell { family: column.family, qualifier: column.stored(), value: value.to_cell() })
        };
        let mut cells: Vec<_> = self.rules.columns.iter().map(|c| &c.name).zip(values).filter_map(cell).collect();
        if cells.is_empty() {
            cells.push(OutputCell { family: self.table.marker_family(), qualifier: Bytes::from_static(ROW_MARKER), value: Bytes::new() });
        }
        cells.sort();
        Ok(cells)
    }
}
