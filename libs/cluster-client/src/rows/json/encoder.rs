//! The row encoder: fields or JSON objects go in, and packed rows come out.
//!
//! It handles well-formed rows of typed tables without an allocation per cell. Every other row goes through [`JsonRows::read`], which
//! defines the stored form and all error messages.

use super::{JsonRows, Role, WriteMode, named};
use crate::rows::bounded::check_depth;
use crate::rows::values::from_json;
use bytes::Bytes;
use common::key::check_key;
use common::row::RowMutation;
use common::row::packed::{PackedBuilder, PackedColumn, PackedRows, RowHead};
use common::row::sink::RowSink;
use common::schema::ROW_MARKER;
use common::time::Micros;
use common::value::{Value, ValueType};
use common::{Result, limits};
use serde::de::{self, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

/// The number of field names that are remembered, and the length of each. A row with another name takes the general path.
const MAX_FIELDS: usize = 1_024;
const MAX_NAME_BYTES: usize = 256;

/// Where the values of a field go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Target {
    /// A key part, by its position.
    Part(usize),
    Cell(PackedColumn),
}

/// A key part, a declared column or an undeclared attribute that has occurred.
#[derive(Debug)]
struct Field {
    name: String,
    /// `None` for an undeclared attribute.
    ty: Option<ValueType>,
    target: Target,
    /// The position of its column in the order of family and qualifier.
    rank: usize,
    /// The number of its column in the current batch.
    number: Option<usize>,
    /// The last row that had it.
    row: u64,
    /// The field that followed it in the last JSON object.
    next: usize,
}

/// Encodes rows of one table into batches.
#[derive(Debug)]
pub struct RowEncoder {
    rows: Arc<JsonRows>,
    /// False for raw keys and for paths into documents, which only the general path handles.
    takes_fields: bool,
    fields: Vec<Field>,
    by_name: HashMap<String, usize>,
    batch: PackedBuilder,
    /// Counts the rows that were started.
    row: u64,
    parts: Vec<Option<Value>>,
    /// The cells of the current row: a field, and a range of `values`.
    cells: Vec<(usize, Range<usize>)>,
    values: Vec<u8>,
    key: Vec<u8>,
}

impl RowEncoder {
    /// An encoder for the table and the write mode of `rows`.
    #[must_use]
    pub fn new(rows: Arc<JsonRows>) -> Self {
        Self {
            takes_fields: !rows.table.key.is_empty() && rows.deep.is_empty(),
            fields: Vec::new(),
            by_name: HashMap::new(),
            batch: PackedBuilder::default(),
            row: 0,
            parts: vec![None; rows.table.key.len()],
            cells: Vec::new(),
            values: Vec::new(),
            key: Vec::new(),
            rows,
        }
    }

    /// The JSON codec of its table.
    #[must_use]
    pub fn codec(&self) -> &Arc<JsonRows> {
        &self.rows
    }

    /// The rows since the last [`Self::take`].
    #[must_use]
    pub fn batch(&self) -> &PackedBuilder {
        &self.batch
    }

    /// Returns the batch, and starts the next one.
    pub fn take(&mut self) -> PackedRows {
        self.fields.iter_mut().for_each(|field| field.number = None);
        std::mem::take(&mut self.batch).finish()
    }

    /// Adds a row that [`JsonRows::read`] has returned.
    ///
    /// # Errors
    /// `Internal` for any other mutation that cannot be packed.
    pub fn push(&mut self, row: &RowMutation) -> Result<()> {
        self.batch.push(row)
    }

    /// Adds the rows of another batch of the same table.
    pub fn append(&mut self, rows: &PackedRows) {
        self.batch.append(rows);
    }

    /// Adds the row that is the JSON object `text`, if the fast path handles it. Otherwise the batch is unchanged.
    pub fn try_object(&mut self, text: &str) -> bool {
        if !self.takes_fields {
            return false;
        }
        self.begin_row();
        let mut parser = serde_json::Deserializer::from_str(text);
        let is_read = parser.deserialize_map(Members(self)).is_ok();
        is_read && parser.end().is_ok() && self.end_row()
    }

    /// Whether rows can be given field by field.
    pub(super) fn takes_fields(&self) -> bool {
        self.takes_fields
    }

    pub(super) fn target(&self, field: usize) -> &Target {
        &self.fields[field].target
    }

    fn find(&mut self, name: &str) -> Option<usize> {
        if let Some(field) = self.by_name.get(name) {
            return Some(*field);
        }
        if self.by_name.len() >= MAX_FIELDS || name.len() > MAX_NAME_BYTES {
            return None;
        }
        let table = &self.rows.table;
        let (ty, target) = match self.rows.roles.get(name) {
            Some(&Role::Part(at)) => (Some(table.key[at].codec.ty), Target::Part(at)),
            Some(&Role::Column(at)) => (Some(table.columns[at].ty), Target::Cell((table.columns[at].family, table.columns[at].stored()))),
            None => (None, Target::Cell((table.undeclared.filter(|family| !self.rows.index.is_aggregate(*family))?, named(name)))),
        };
        // A `from` entry gives a column a second name.
        let known = self.fields.iter().position(|field| field.target == target);
        let field = known.unwrap_or_else(|| self.add_field(name, ty, target));
        self.by_name.insert(name.to_owned(), field);
        Some(field)
    }

    fn add_field(&mut self, name: &str, ty: Option<ValueType>, target: Target) -> usize {
        let mut rank = 0;
        for other in &mut self.fields {
            match (&other.target, &target) {
                (Target::Cell(theirs), Target::Cell(ours)) if theirs < ours => rank += 1,
                (Target::Cell(_), Target::Cell(_)) => other.rank += 1,
                _ => {}
            }
        }
        self.fields.push(Field { name: name.to_owned(), ty, target, rank, number: None, row: 0, next: 0 });
        self.fields.len() - 1
    }

    /// The field of a JSON member. Most objects have the members of the previous one, in the same order.
    fn find_after(&mut self, previous: Option<usize>, name: &str) -> Option<usize> {
        let expected = previous.map_or(0, |previous| self.fields[previous].next);
        if self.fields.get(expected).is_some_and(|field| field.name == name) {
            return Some(expected);
        }
        let found = self.find(name)?;
        if let Some(previous) = previous {
            self.fields[previous].next = found;
        }
        Some(found)
    }

    /// False if the row has the field already.
    fn mark(&mut self, field: usize) -> bool {
        std::mem::replace(&mut self.fields[field].row, self.row) != self.row
    }

    fn put_raw(&mut self, field: usize, json: &RawValue) -> bool {
        if json.get() == "null" {
            return self.mark(field);
        }
        json_cell(self.fields[field].ty.unwrap_or(ValueType::Json), json, |cell| self.put_cell(field, cell))
    }

    /// False if a key part is missing, or the key is too long.
    fn encode_key(&mut self) -> bool {
        if self.rows.table.spec.has_row_id() {
            self.parts[0] = Some(common::schema::new_row_id());
        }
        let (keys, key) = (self.rows.table.key_schema(), &mut self.key);
        key.clear();
        if keys.salt().is_some() {
            return keys.encode_unsalted(&self.parts[1..]).map(|encoded| key.extend_from_slice(&encoded)).is_ok();
        }
        key.extend(keys.prefix());
        let is_complete = keys.parts().iter().zip(&self.parts).all(|(part, value)| part.codec.encode(value.as_ref(), key).is_ok());
        is_complete && check_key(key).is_ok()
    }
}

/// Calls `put` with the cell of a JSON value other than null, and returns its result. False if the value is not of the type `ty`.
#[inline]
pub(super) fn json_cell(ty: ValueType, json: &RawValue, put: impl FnOnce(&[u8]) -> bool) -> bool {
    let text = json.get();
    let unescaped = || text.strip_prefix('"')?.strip_suffix('"').filter(|inner| !inner.contains('\\'));
    let number = match ty {
        ValueType::Json => return check_depth(text).is_ok() && put(text.as_bytes()),
        ValueType::String => match unescaped() {
            Some(inner) => return put(inner.as_bytes()),
            None => None,
        },
        ValueType::Int64 => text.parse::<i64>().ok().map(i64::to_be_bytes),
        // No JSON value other than a number parses as a float.
        ValueType::Float64 => text.parse::<f64>().ok().map(f64::to_be_bytes),
        ValueType::Timestamp => unescaped().and_then(|inner| Micros::parse(inner).ok()).map(|time| time.0.to_be_bytes()),
        ValueType::Bool => return text.parse::<bool>().is_ok_and(|flag| put(&[u8::from(flag)])),
        _ => None,
    };
    match number {
        Some(cell) => put(&cell),
        None => from_json(ty, json).ok().flatten().is_some_and(|value| put(&value.to_cell())),
    }
}

impl RowSink for RowEncoder {
    fn field(&mut self, name: &str, ty: Option<ValueType>) -> Option<usize> {
        if !self.takes_fields {
            return None;
        }
        let field = self.find(name)?;
        (self.fields[field].ty == ty).then_some(field)
    }

    fn begin_row(&mut self) {
        self.row += 1;
        self.parts.fill(None);
        self.cells.clear();
        self.values.clear();
    }

    fn put_cell(&mut self, field: usize, cell: &[u8]) -> bool {
        if !self.mark(field) || cell.len() > limits::MAX_CELL_BYTES {
            return false;
        }
        if let Target::Part(at) = self.fields[field].target {
            self.parts[at] = Value::from_slice(self.rows.table.key[at].codec.ty, cell).ok();
            return self.parts[at].is_some();
        }
        self.cells.push((field, self.values.len()..self.values.len() + cell.len()));
        self.values.extend_from_slice(cell);
        true
    }

    fn put_json(&mut self, field: usize, json: &str) -> bool {
        serde_json::from_str::<&RawValue>(json).is_ok_and(|json| self.put_raw(field, json))
    }

    fn end_row(&mut self) -> bool {
        if !self.takes_fields || !self.encode_key() {
            return false;
        }
        let Self { rows, fields, batch, parts, cells, values, key, .. } = self;
        let head = RowHead { key: key.as_slice(), timestamp: rows.event_time(parts), replaces: rows.mode == WriteMode::Replace };
        if cells.is_empty() {
            let marker = batch.column(&(rows.table.marker_family(), Bytes::from_static(ROW_MARKER)));
            batch.push_row(head, 1, std::iter::once((marker, &b""[..])));
            return true;
        }
        cells.sort_unstable_by_key(|(field, _)| fields[*field].rank);
        for (field, _) in cells.iter() {
            let field = &mut fields[*field];
            if let (None, Target::Cell(column)) = (field.number, &field.target) {
                field.number = Some(batch.column(column));
            }
        }
        let (fields, values) = (fields.as_slice(), values.as_slice());
        let numbered = cells.iter().map(|(field, value)| (fields[*field].number.unwrap_or_default(), &values[value.clone()]));
        batch.push_row(head, cells.len(), numbered);
        true
    }

    fn push_object(&mut self, json: &str) -> Result<(), String> {
        if self.try_object(json) {
            return Ok(());
        }
        let row = self.rows.read(json).map_err(|e| e.message)?;
        self.push(&row).map_err(|e| e.message)
    }
}

/// Passes the members of an object to the encoder. It fails at a name with an escape, which it cannot borrow.
struct Members<'a>(&'a mut RowEncoder);

impl<'de> Visitor<'de> for Members<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let (encoder, mut previous) = (self.0, None);
        while let Some((name, json)) = map.next_entry::<&'de str, &'de RawValue>()? {
            previous = encoder.find_after(previous, name);
            if !previous.is_some_and(|field| encoder.put_raw(field, json)) {
                return Err(de::Error::custom("the row needs the general path"));
            }
        }
        Ok(())
    }
}
