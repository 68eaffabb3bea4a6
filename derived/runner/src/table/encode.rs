//! Row encoding: turns the record batches of a query into stored rows of a derived table, sorted by row key.
//!
//! - `column` casts an output column to its stored type.
//! - `interval` converts intervals and durations.
//! - `output` holds the encoded rows.
//! - `tie_break` numbers equal rows.

mod column;
mod interval;
mod output;
mod tie_break;

pub use cluster_client::rows::key_hash::KeyHash;
pub use column::TypedColumn;
pub use output::{Output, OutputCell, OutputRow};
pub use tie_break::{has_tie_break, with_ordinal};

use crate::run_spec::RunSpec;
use arrow::array::RecordBatch;
use bytes::Bytes;
use cluster_client::rows::key_hash::{ROW_HASH_BYTES, sha256};
use common::edit::EditCell;
use common::ids::{FamilyId, RunId};
use common::key::{PartCodec, check_key};
use common::schema::{PartRole, ROW_MARKER, Salt, Table};
use common::time::{DAY_MICROS, Micros, TimeRange};
use common::value::{Value, ValueType};
use common::{Error, Result};
use derived::artifact::OutputWindow;
use derived::compile::TOTALS_WINDOW_COLUMN;
use output::hash_of;
use std::collections::HashMap;

/// Bytes of a row's hash in its tie-break part: among 2^32 rows of one key, two different ones meet with a chance of 2^-64.
const TIE_HASH_BYTES: usize = 16;

/// The instant by which a row belongs to a window.
#[must_use]
pub fn instant(window: &OutputWindow, value: &Value) -> Option<Micros> {
    match value {
        Value::Timestamp(t) => Some(window.instant(*t)),
        Value::Date(d) => Some(window.instant(Micros(i64::from(*d).saturating_mul(DAY_MICROS)))),
        _ => None,
    }
}

/// Turns record batches into rows of `table`.
pub struct Encoder<'a> {
    table: &'a Table,
    window: Option<&'a OutputWindow>,
    /// The unique key, unless the row key sees to it.
    unique: Vec<&'a str>,
    /// See [`RunSpec::key_layout`].
    layout: &'a [String],
    output: Output,
    /// Of the row at hand; all keys begin with the same `prefix` bytes.
    key: Vec<u8>,
    prefix: usize,
    cells: Vec<u8>,
    /// The input of a hash.
    hashed: Vec<u8>,
    tie: Vec<u8>,
    /// The last ordinal of the rows with the same visible key and the same values. `None` if all get 0.
    equals: Option<HashMap<[u8; TIE_HASH_BYTES], u32>>,
    /// Encoded unique key → number of its row.
    seen: HashMap<Vec<u8>, usize>,
    /// Part of what tells equal rows apart, if others of the table may equal them.
    run: Option<RunId>,
}

impl<'a> Encoder<'a> {
    /// An encoder of rows of `table`, no two of which may agree in all of `unique` (nothing is checked if it is empty).
    #[must_use]
    pub fn new(table: &'a Table, window: Option<&'a OutputWindow>, unique: &'a [String]) -> Self {
        let is_row_key = table.key_schema().unsalted().iter().all(|part| unique.contains(&part.name));
        let unique = if is_row_key { Vec::new() } else { unique.iter().map(String::as_str).collect() };
        let (key, output, equals, seen) = (table.key_schema().prefix(), Output::default(), Some(HashMap::new()), HashMap::new());
        Self {
            table,
            window,
            unique,
            layout: &[],
            output,
            prefix: key.len(),
            key,
            cells: Vec::new(),
            hashed: Vec::new(),
            tie: Vec::new(),
            equals,
            seen,
            run: None,
        }
    }

    /// An encoder of the rows of a run, under the keys that its table stores them by.
    #[must_use]
    pub fn for_run(work: &'a RunSpec) -> Self {
        Self { layout: &work.key_layout, ..Self::new(&work.table, work.artifact.window.as_ref(), &work.artifact.unique) }
    }

    /// The same encoder, for rows whose unique key is checked elsewhere.
    #[must_use]
    pub fn unchecked(self) -> Self {
        Self { unique: Vec::new(), ..self }
    }

    /// The same encoder, for rows that get their ordinals elsewhere. Equal rows have equal keys.
    #[must_use]
    pub fn unnumbered(self) -> Self {
        Self { equals: None, ..self }
    }

    /// Tells its rows apart from equal ones of other runs.
    pub fn tell_apart(&mut self, run: RunId) {
        self.run = Some(run);
    }

    /// Adds the rows of a batch, all of which must lie within `piece` (looked at only if there is a window).
    ///
    /// # Errors
    /// `InvalidArgument`, naming table, column and row: a missing column, a value that does not fit its column, null in a
    /// key part that must not be null or in the time column, a row outside its piece, two rows with one unique key.
    pub fn push(&mut self, batch: &RecordBatch, piece: TimeRange) -> Result<()> {
        self.push_batch(batch, piece).map_err(|e| e.context(format!("table '{}'", self.table.name)))
    }

    /// So many more rows will come.
    pub fn expect(&mut self, rows: usize) {
        self.output.reserve(rows);
    }

    /// All rows, in the order in which they were added. Keys may repeat.
    #[must_use]
    pub fn into_unsorted(self) -> Output {
        self.output
    }

    /// All rows, sorted by key.
    ///
    /// # Errors
    /// `InvalidArgument`, naming table, rows and key, if two rows have one key.
    pub fn finish(mut self) -> Result<Output> {
        self.output.sort();
        let Some((key, [first, second])) = self.output.twice() else { return Ok(self.output) };
        Err(same_unique_key(first, &key_text(self.table, key)).context(format!("table '{}': row {second}", self.table.name)))
    }

    fn push_batch(&mut self, batch: &RecordBatch, piece: TimeRange) -> Result<()> {
        let first = self.output.rows().len() + 1;
        let columns = Columns::of(self, batch, first)?;
        for row in 0..batch.num_rows() {
            self.push_row(&columns, row, piece).map_err(|e| e.context(format!("row {}", first + row)))?;
        }
        Ok(())
    }

    fn push_row(&mut self, columns: &Columns, row: usize, piece: TimeRange) -> Result<()> {
        self.check_unique(columns, row)?;
        let time = self.window.map(|w| time_within(w, columns.time.as_ref(), row, piece)).transpose()?.unwrap_or_default();
        columns.pack_cells(self.table, row, &mut self.cells);
        self.key.truncate(self.prefix);
        for (part, column) in self.table.key.iter().zip(&columns.key) {
            let encoded = match (column, &part.role) {
                (Some(column), _) => part.codec.encode(column.value(row).as_ref(), &mut self.key),
                (None, PartRole::Salt(salt)) => part.codec.encode(Some(&columns.bucket(self.table, salt, row)?), &mut self.key),
                (None, _) => {
                    self.tie_break(&columns.layout, row);
                    part.codec.encode_cell(Some(&self.tie), &mut self.key)
                }
            };
            encoded.map_err(|e| e.context(format!("key part '{}'", part.name)))?;
        }
        check_key(&self.key)?;
        self.output.push(OutputRow { key: &self.key, cells: &self.cells, time });
        Ok(())
    }

    /// Sets `tie` to the hidden part that tells equal keys apart: the [`KeyHash`] if there is a layout, what the row holds, and its number
    /// among equal rows.
    fn tie_break(&mut self, layout: &[TypedColumn], row: usize) {
        let cells = hash_of(EditCell::unpack(&self.cells).flatten(), &mut self.hashed);
        self.hashed.clone_from(&self.key);
        self.hashed.extend_from_slice(&cells);
        self.run.iter().for_each(|run| self.hashed.extend_from_slice(&run.0.to_be_bytes()));
        let mut hash: [u8; TIE_HASH_BYTES] = sha256(&self.hashed);
        self.tie.clear();
        if layout.is_empty() {
            self.tie.extend_from_slice(&hash);
        } else {
            self.tie.extend_from_slice(&key_hash_of(layout, row, &mut self.hashed).0);
            self.tie.extend_from_slice(&hash[..ROW_HASH_BYTES]);
            // Rows are numbered by what their keys have, so the numbers differ also where the shorter hashes collide.
            hash[ROW_HASH_BYTES..].copy_from_slice(&self.tie[..TIE_HASH_BYTES - ROW_HASH_BYTES]);
        }
        let ordinal = self.equals.as_mut().map_or(0, |equals| *equals.entry(hash).and_modify(|last| *last += 1).or_default());
        self.tie.extend_from_slice(&ordinal.to_be_bytes());
    }

    fn check_unique(&mut self, columns: &Columns, row: usize) -> Result<()> {
        if self.unique.is_empty() {
            return Ok(());
        }
        let values: Vec<_> = columns.unique.iter().map(|c| c.value(row)).collect();
        let mut key = Vec::new();
        for (value, ty) in values.iter().zip(&columns.unique_types) {
            PartCodec { ty: *ty, descending: false, nullable: true }.encode(value.as_ref(), &mut key)?;
        }
        let number = self.output.rows().len() + 1;
        match self.seen.insert(key, number) {
            None => Ok(()),
            Some(other) => Err(same_unique_key(other, &describe(&self.unique, &values))),
        }
    }
}

/// The type of a time column.
#[must_use]
pub fn time_type(window: &OutputWindow) -> ValueType {
    if window.date { ValueType::Date } else { ValueType::Timestamp }
}

/// The instant of a row by its time column.
///
/// # Errors
/// `InvalidArgument` for null and for an instant outside the piece that was computed.
pub fn time_within(window: &OutputWindow, column: Option<&TypedColumn>, row: usize, piece: TimeRange) -> Result<Micros> {
    let name = &window.time_column;
    let value = column.and_then(|c| c.value(row)).and_then(|v| instant(window, &v));
    match value {
        Some(at) if piece.contains(at) => Ok(at),
        Some(at) => Err(Error::invalid(format!(
            "time column '{name}' is {at}, outside the window {} to {} that was computed",
            piece.start, piece.end
        ))),
        None if name == TOTALS_WINDOW_COLUMN => Err(Error::invalid(
            "a row of the input has no time, so lifetime totals cannot count it: set its time column, delete it, or filter it out with IS NOT NULL",
        )),
        None => Err(Error::invalid(format!("time column '{name}' is null; a row without a time belongs to no window, so filter it out"))),
    }
}

/// `device = 'ios', day = 2026-01-31`.
#[must_use]
pub fn describe<S: AsRef<str>>(names: &[S], values: &[Option<Value>]) -> String {
    let one = |(name, value): (&S, &Option<Value>)| {
        let value = match value {
            None => "null".into(),
            Some(Value::String(s) | Value::Json(s)) => format!("'{s}'"),
            Some(Value::Int64(n)) => n.to_string(),
            Some(Value::Float64(f)) => f.to_string(),
            Some(Value::Bool(b)) => b.to_string(),
            Some(Value::Timestamp(t)) => t.to_rfc3339(),
            Some(Value::Date(d)) => Micros(i64::from(*d) * DAY_MICROS).to_rfc3339().chars().take(10).collect(),
            Some(Value::Bytes(b)) => format!("{b:?}"),
            Some(value @ (Value::Uuid(_) | Value::Interval { .. })) => format!("'{}'", value.to_text()),
            Some(value @ (Value::Decimal { .. } | Value::List(..) | Value::Struct(..))) => json_text(value),
        };
        format!("{} = {value}", name.as_ref())
    };
    names.iter().zip(values).map(one).collect::<Vec<_>>().join(", ")
}

/// A value as JSON.
#[must_use]
pub fn json_text(value: &Value) -> String {
    let mut text = String::new();
    value.write_json(&mut text);
    text
}

/// A row key as people read it.
#[must_use]
pub fn key_text(table: &Table, key: &[u8]) -> String {
    let Ok(values) = table.key_schema().decode(key) else { return format!("{key:02x?}") };
    let shown = table.key.iter().zip(values).filter(|(part, _)| !part.hidden);
    let (names, values): (Vec<_>, Vec<_>) = shown.map(|(part, value)| (part.name.as_str(), value)).unzip();
    describe(&names, &values)
}

fn same_unique_key(other: usize, key: &str) -> Error {
    Error::invalid(format!(
        "has the same unique key as row {other}: {key}; make the query return one row for it, or declare another unique key"
    ))
}

/// The columns of one batch by their use.
struct Columns {
    /// One a key part; `None` for hidden ones.
    key: Vec<Option<TypedColumn>>,
    /// The declared columns with family and stored qualifier, sorted by these.
    declared: Vec<((FamilyId, Bytes), TypedColumn)>,
    unique: Vec<TypedColumn>,
    unique_types: Vec<ValueType>,
    layout: Vec<TypedColumn>,
    time: Option<TypedColumn>,
}

impl Columns {
    fn of(encoder: &Encoder<'_>, batch: &RecordBatch, first: usize) -> Result<Self> {
        let (table, window, unique) = (encoder.table, encoder.window, &encoder.unique);
        let typed = |name: &str, ty| TypedColumn::of(batch, name, ty, first);
        let key = (table.key.iter()).map(|p| if p.hidden { Ok(None) } else { typed(&p.name, p.codec.ty).map(Some) });
        let unique_types = unique.iter().map(|name| type_of(table, name)).collect::<Result<Vec<_>>>()?;
        let key = key.collect::<Result<_>>()?;
        let mut declared = table.columns.iter().map(|c| Ok(((c.family, c.stored()), typed(&c.name, c.ty)?))).collect::<Result<Vec<_>>>()?;
        declared.sort_by(|a, b| a.0.cmp(&b.0));
        Ok(Self {
            key,
            declared,
            unique: unique.iter().zip(&unique_types).map(|(name, ty)| typed(name, *ty)).collect::<Result<_>>()?,
            unique_types,
            layout: encoder.layout.iter().map(|name| typed(name, type_of(table, name)?)).collect::<Result<_>>()?,
            time: window.map(|w| typed(&w.time_column, time_type(w))).transpose()?,
        })
    }

    fn bucket(&self, table: &Table, salt: &Salt, row: usize) -> Result<Value> {
        let (at, part) = table.key_part(&salt.column).ok_or_else(|| Error::internal("the salt column is not a key part"))?;
        let (value, mut encoded) = (self.key[at].as_ref().and_then(|column| column.value(row)), Vec::new());
        part.codec.encode(value.as_ref(), &mut encoded).map_err(|e| e.context(format!("key part '{}'", part.name)))?;
        Ok(Value::Int64(salt.bucket(&encoded)))
    }

    /// Puts the cells of a row in the place of what `out` holds.
    fn pack_cells(&self, table: &Table, row: usize, out: &mut Vec<u8>) {
        out.clear();
        for ((family, qualifier), column) in &self.declared {
            if let Some(value) = column.cell(row, &mut [0; 8]) {
                EditCell { family: *family, qualifier, value: &value }.pack(out);
            }
        }
        if out.is_empty() {
            EditCell { family: table.marker_family(), qualifier: ROW_MARKER, value: &[] }.pack(out);
        }
    }
}

/// The type of a key part or declared column.
///
/// # Errors
/// `InvalidArgument` if there is none of this name.
pub fn type_of(table: &Table, name: &str) -> Result<ValueType> {
    let part = table.key_part(name).map(|(_, p)| p.codec.ty);
    part.or_else(|| table.column(name).map(|c| c.ty)).ok_or_else(|| Error::invalid(format!("column '{name}' is not declared")))
}

/// The hash of the inferred key of one row.
#[must_use]
pub fn hash_of_row(columns: &[TypedColumn], row: usize) -> KeyHash {
    key_hash_of(columns, row, &mut Vec::with_capacity(64))
}

fn key_hash_of(columns: &[TypedColumn], row: usize, scratch: &mut Vec<u8>) -> KeyHash {
    scratch.clear();
    columns.iter().for_each(|column| KeyHash::append(column.cell(row, &mut [0; 8]).as_deref(), scratch));
    KeyHash(sha256(scratch))
}

#[cfg(test)]
mod tests;
