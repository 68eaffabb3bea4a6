//! The encoder of bulk loads: fields, whole columns or JSON objects go in, and columnar batches come out.
//!
//! It wraps a [`RowEncoder`], which resolves names and reads JSON. Rows stay in that encoder, and come out as packed rows, until columns
//! are enabled. If rows turn out to be too sparse for columns, it returns to packed rows for good.

use super::encoder::{Target, json_cell};
use super::{JsonRows, RowEncoder, WriteMode};
use bytes::Bytes;
use common::key::check_key;
use common::row::columnar::{CellColumn, ColumnarRows, Form, MAX_BATCH_COLUMNS, MAX_BATCH_ROWS, MAX_BATCH_SLOTS, NewColumn};
use common::row::packed::{PackedColumn, PackedRows};
use common::row::sink::{ColumnSink, RowSink};
use common::schema::{KeySchema, ROW_MARKER, TableKind};
use common::value::{Value, ValueType};
use common::{Result, limits};
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::sync::Arc;

/// A batch with more columns than this is too sparse if fewer than one in [`SPARSE_DIVISOR`] of its slots have a cell.
const MIN_SPARSE_COLUMNS: usize = 64;
const SPARSE_DIVISOR: usize = 16;
/// The weight at which the packed copies of JSON rows are dropped.
const MAX_SCRATCH_BYTES: usize = 256 << 10;

/// The rows of a batch.
#[derive(Clone, Debug)]
pub enum EncodedRows {
    /// Row by row. An empty batch has this form.
    Packed(PackedRows),
    /// Column by column.
    Columnar(ColumnarRows),
}

impl Default for EncodedRows {
    fn default() -> Self {
        Self::Packed(PackedRows::default())
    }
}

/// The values of a key part or a column.
#[derive(Debug)]
struct Slot {
    /// `None` for a key part.
    name: Option<PackedColumn>,
    form: Form,
    cells: CellColumn,
}

impl Slot {
    fn new(name: Option<PackedColumn>, form: Form) -> Self {
        Self { name, form, cells: CellColumn::new(form) }
    }
}

/// Encodes rows of one table into the batches of a load. A batch must be taken before it exceeds [`MAX_BATCH_ROWS`].
#[derive(Debug)]
pub struct LoadEncoder {
    inner: RowEncoder,
    /// False while rows go to `inner`.
    is_columnar: bool,
    /// False once columns can no longer be enabled.
    fits_columns: bool,
    /// The key parts, the row marker, and then the columns that have occurred. Between rows, each has one entry for each row.
    slots: Vec<Slot>,
    by_name: HashMap<PackedColumn, usize>,
    /// The slot and the type of each field of `inner` that was asked for.
    fields: Vec<(usize, ValueType)>,
    /// The slot of each column of the batch of `inner`.
    scratch_slots: Vec<usize>,
    keys: CellColumn,
    /// Whether the slots may hold values of a row that was not added.
    has_open_row: bool,
    /// Bytes of all cells that are not held as integers.
    data_bytes: usize,
    key: Vec<u8>,
}

impl LoadEncoder {
    /// An encoder for the table and the write mode of `rows`. Its batches are packed rows at first.
    #[must_use]
    pub fn new(rows: Arc<JsonRows>) -> Self {
        let (table, marker) = (rows.table.clone(), (rows.table.marker_family(), Bytes::from_static(ROW_MARKER)));
        let mut slots: Vec<Slot> = table.key.iter().map(|part| Slot::new(None, Form::of(part.codec.ty))).collect();
        slots.push(Slot::new(Some(marker.clone()), Form::Bytes));
        Self {
            inner: RowEncoder::new(rows),
            is_columnar: false,
            fits_columns: !table.key.is_empty(),
            by_name: HashMap::from([(marker, table.key.len())]),
            slots,
            fields: Vec::new(),
            scratch_slots: Vec::new(),
            keys: CellColumn::default(),
            has_open_row: false,
            data_bytes: 0,
            key: Vec::new(),
        }
    }

    /// Makes the next batches columnar, if their rows allow that. It has no effect unless the current batch is empty.
    pub fn enable_columns(&mut self) {
        self.is_columnar |= self.fits_columns && self.inner.batch().is_empty();
    }

    /// The JSON codec of its table.
    #[must_use]
    pub fn codec(&self) -> &Arc<JsonRows> {
        self.inner.codec()
    }

    /// The memory of the rows since the last [`Self::take`], about.
    #[must_use]
    pub fn bytes(&self) -> usize {
        if self.is_columnar { self.keys.len() * self.slots.len() * size_of::<i64>() + self.data_bytes } else { self.inner.batch().weight() }
    }

    /// Returns the batch, and starts the next one.
    ///
    /// # Errors
    /// `InvalidArgument` if the batch exceeds the limits of columnar rows.
    pub fn take(&mut self) -> Result<EncodedRows> {
        if self.is_columnar && self.is_sparse() {
            self.switch_to_packed()?;
        }
        if !self.is_columnar {
            return Ok(EncodedRows::Packed(self.inner.take()));
        }
        Ok(self.take_columns()?.map(EncodedRows::Columnar).unwrap_or_default())
    }

    fn take_columns(&mut self) -> Result<Option<ColumnarRows>> {
        self.begin_columns();
        let columns = self.slots.iter().filter_map(|slot| Some(NewColumn { name: slot.name.as_ref()?, cells: &slot.cells, clears: false }));
        let replaces = self.codec().mode == WriteMode::Replace;
        let batch = (!self.keys.is_empty()).then(|| ColumnarRows::encode(&self.keys, columns.collect(), replaces)).transpose();
        self.slots.iter_mut().for_each(|slot| slot.cells.reset(slot.form));
        self.keys.reset(Form::Bytes);
        self.data_bytes = 0;
        batch
    }

    fn is_sparse(&self) -> bool {
        let cells = |slot: &Slot| slot.cells.present().iter().filter(|is_present| **is_present).count();
        self.slots.len() > MIN_SPARSE_COLUMNS
            && self.slots.iter().map(cells).sum::<usize>() * SPARSE_DIVISOR < self.slots.len() * self.keys.len()
    }

    /// Moves the rows so far to `inner`, which takes all later rows too.
    fn switch_to_packed(&mut self) -> Result<()> {
        self.fits_columns = false;
        if !self.is_columnar {
            return Ok(());
        }
        let (batch, table) = (self.take_columns()?, self.codec().table.clone());
        self.drop_scratch();
        self.is_columnar = false;
        if let Some(batch) = batch {
            self.inner.append(&batch.to_packed(&table.key_schema()));
        }
        Ok(())
    }

    fn drop_scratch(&mut self) {
        self.inner.take();
        self.scratch_slots.clear();
    }

    /// The slot of a column. `None` if a batch has no room for another one.
    fn slot_of(&mut self, name: &PackedColumn) -> Option<usize> {
        if let Some(slot) = self.by_name.get(name) {
            return Some(*slot);
        }
        if self.slots.len() >= MAX_BATCH_COLUMNS || self.slots.len() * self.keys.len() > MAX_BATCH_SLOTS / 2 {
            return None;
        }
        let declared = self.codec().table.columns.iter().find(|column| column.family == name.0 && column.stored() == name.1);
        let mut slot = Slot::new(Some(name.clone()), declared.map_or(Form::Bytes, |column| Form::of(column.ty)));
        slot.cells.resize(self.keys.len());
        self.by_name.insert(name.clone(), self.slots.len());
        self.slots.push(slot);
        Some(self.slots.len() - 1)
    }

    /// Copies the last row of `inner` to the slots. False if they have no room for its columns.
    fn copy_last(&mut self) -> bool {
        while let Some(name) = self.inner.batch().columns().get(self.scratch_slots.len()).cloned() {
            let Some(slot) = self.slot_of(&name) else { return false };
            self.scratch_slots.push(slot);
        }
        let Some(row) = self.inner.batch().last() else { return false };
        for (column, value) in row.cells() {
            self.slots[self.scratch_slots[column]].cells.push(value);
        }
        self.keys.push(row.head.key);
        self.pad_slots();
        true
    }

    /// Gives each slot exactly one entry for each row.
    fn pad_slots(&mut self) {
        let mut data_bytes = self.keys.data_bytes();
        for slot in &mut self.slots {
            slot.cells.resize(self.keys.len());
            data_bytes += slot.cells.data_bytes();
        }
        (self.data_bytes, self.has_open_row) = (data_bytes, false);
    }

    /// Whether the current row has no value of `field` yet.
    fn is_unset(&self, field: usize) -> bool {
        self.slots[self.fields[field].0].cells.len() == self.keys.len()
    }
}

/// Sets `key` to the key of `row`. False if a key part is missing, or the key is too long.
fn encode_key(schema: &KeySchema<'_>, slots: &[Slot], row: usize, key: &mut Vec<u8>) -> bool {
    let value = |ty: ValueType, slot: &Slot| -> Option<Value> {
        let mut buffer = [0; 16];
        let cell = if row < slot.cells.len() { slot.cells.cell(row, &mut buffer)? } else { return None };
        Value::from_slice(ty, cell).ok()
    };
    key.clear();
    if schema.salt().is_some() {
        let values: Vec<_> = schema.parts().iter().zip(slots).skip(1).map(|(part, slot)| value(part.codec.ty, slot)).collect();
        return schema.encode_unsalted(&values).map(|encoded| key.extend_from_slice(&encoded)).is_ok();
    }
    key.extend(schema.prefix());
    let is_complete = schema.parts().iter().zip(slots).all(|(part, slot)| {
        let mut buffer = [0; 16];
        part.codec.encode_cell(if row < slot.cells.len() { slot.cells.cell(row, &mut buffer) } else { None }, key).is_ok()
    });
    is_complete && check_key(key).is_ok()
}

impl RowSink for LoadEncoder {
    fn field(&mut self, name: &str, ty: Option<ValueType>) -> Option<usize> {
        let field = self.inner.field(name, ty)?;
        if self.fits_columns {
            let slot = match self.inner.target(field).clone() {
                Target::Part(at) => Some(at),
                Target::Cell(column) => self.slot_of(&column),
            };
            match slot {
                Some(slot) => {
                    self.fields.resize(self.fields.len().max(field + 1), (0, ValueType::Json));
                    self.fields[field] = (slot, ty.unwrap_or(ValueType::Json));
                }
                None => self.switch_to_packed().ok()?,
            }
        }
        Some(field)
    }

    #[inline]
    fn begin_row(&mut self) {
        if self.is_columnar {
            self.begin_columns();
        } else {
            self.inner.begin_row();
        }
    }

    #[inline]
    fn put_cell(&mut self, field: usize, cell: &[u8]) -> bool {
        if !self.is_columnar {
            return self.inner.put_cell(field, cell);
        }
        let cells = &mut self.slots[self.fields[field].0].cells;
        let fits = cells.len() == self.keys.len() && cell.len() <= limits::MAX_CELL_BYTES;
        if fits {
            cells.push(cell);
        }
        fits
    }

    fn put_json(&mut self, field: usize, json: &str) -> bool {
        if self.is_columnar { self.is_unset(field) && self.push_json(field, json) } else { self.inner.put_json(field, json) }
    }

    fn end_row(&mut self) -> bool {
        if self.is_columnar { self.end_rows(1) == 1 } else { self.inner.end_row() }
    }

    fn push_object(&mut self, json: &str) -> Result<(), String> {
        if !self.is_columnar {
            return self.inner.push_object(json);
        }
        self.begin_columns();
        self.inner.push_object(json)?;
        if !self.copy_last() {
            self.switch_to_packed().map_err(|e| e.message)?;
            return self.inner.push_object(json);
        }
        if self.inner.batch().weight() >= MAX_SCRATCH_BYTES {
            self.drop_scratch();
        }
        Ok(())
    }
}

impl ColumnSink for LoadEncoder {
    fn room(&self) -> usize {
        let most = MAX_BATCH_ROWS.min(MAX_BATCH_SLOTS / 2 / self.slots.len());
        if self.is_columnar { most.saturating_sub(self.keys.len()) } else { 0 }
    }

    #[inline]
    fn begin_columns(&mut self) {
        if self.has_open_row {
            self.pad_slots();
        }
        self.has_open_row = true;
    }

    #[inline]
    fn column(&mut self, field: usize) -> &mut CellColumn {
        &mut self.slots[self.fields[field].0].cells
    }

    fn push_json(&mut self, field: usize, json: &str) -> bool {
        let Ok(json) = serde_json::from_str::<&RawValue>(json) else { return false };
        let ty = self.fields[field].1;
        let cells = self.column(field);
        if json.get() == "null" {
            cells.push_null();
            return true;
        }
        json_cell(ty, json, |cell| {
            let fits = cell.len() <= limits::MAX_CELL_BYTES;
            if fits {
                cells.push(cell);
            }
            fits
        })
    }

    fn end_rows(&mut self, count: usize) -> usize {
        let Self { inner, slots, keys, key, .. } = self;
        let (table, first) = (&inner.codec().table, keys.len());
        // The table's own method looks up the time column by its name, which a key does not need.
        let (schema, marker) = (KeySchema::new(&table.key, table.kind == TableKind::Derived), table.key.len());
        let count = if inner.takes_fields() { count } else { 0 };
        if table.spec.has_row_id() {
            slots[0].cells.resize(first);
            (0..count).for_each(|_| slots[0].cells.push(&common::schema::new_row_id().to_cell()));
        }
        for row in first..first + count {
            if !encode_key(&schema, slots, row, key) {
                break;
            }
            keys.push(key);
            if !slots[marker + 1..].iter().any(|slot| slot.cells.present().get(row) == Some(&true)) {
                slots[marker].cells.resize(row);
                slots[marker].cells.push(&[]);
            }
        }
        self.pad_slots();
        self.keys.len() - first
    }
}
