//! Client-side checks: validates each row as the gateway will, and counts rows that share a key.
//!
//! A response lists only 100 errors, so the rejects file depends on this validation.

use super::source::{Next, Original, RowSource};
use crate::print;
use anyhow::Result;
use cluster_client::rows::json::{EncodedRows, JsonRows, LoadEncoder, RowEncoder};
use common::row::columnar::Form;
use common::row::packed::{PackedColumn, PackedRow};
use common::row::sink::RowSink;
use foldhash::quality::RandomState;
use std::collections::HashMap;
use std::hash::BuildHasher;
use std::ops::Range;
use std::sync::Arc;

/// Keys that are remembered. Their hashes take about 140 MB, and briefly twice that if a long sorted input becomes unsorted.
const MAX_KEYS: usize = 7_000_000;
/// Keys that are looked up together before they are recorded.
const PREFETCHED_KEYS: usize = 256;
/// The weight at which the encoded copies of validated JSON rows are dropped.
const MAX_VALIDATED_BYTES: usize = 1 << 20;

/// A source whose invalid rows are rejected, and whose repeated keys are reported at its end.
pub struct Checked<S> {
    source: S,
    /// Validates the rows that are sent as JSON.
    encoder: RowEncoder,
    /// `None` if keys cannot repeat, and after the report.
    keys: Option<Keys>,
    overwritten: u64,
    has_ended: bool,
}

#[derive(Default)]
struct Keys {
    hasher: RandomState,
    /// The hash of each key, and of the values of its latest row.
    seen: HashMap<u64, u64, foldhash::fast::RandomState>,
    /// The same while all keys have ascended. They cannot have repeated then, so a sorted input needs no hash table.
    ascending: Vec<(u64, u64)>,
    last_key: Vec<u8>,
    repeated: u64,
    /// The file and line of the first row with a repeated key.
    first: Option<String>,
    is_full: bool,
}

impl Keys {
    /// Counts the rows whose key has occurred, and returns how many of them overwrite other values. `values` has the hash of each row's
    /// values, and `origin` gives its file and line.
    fn count<'k>(&mut self, key_of: impl Fn(usize) -> &'k [u8], values: &[u64], origin: &dyn Fn(usize) -> String) -> u64 {
        let Some(last) = values.len().checked_sub(1) else { return 0 };
        let hashes: Vec<(u64, u64)> = values.iter().enumerate().map(|(row, values)| (self.hasher.hash_one(key_of(row)), *values)).collect();
        if self.seen.is_empty() && self.last_key.as_slice() < key_of(0) && (0..last).all(|row| key_of(row) < key_of(row + 1)) {
            key_of(last).clone_into(&mut self.last_key);
            let room = MAX_KEYS - self.ascending.len();
            self.is_full |= hashes.len() > room;
            self.ascending.extend(hashes.into_iter().take(room));
            return 0;
        }
        self.seen.extend(std::mem::take(&mut self.ascending));
        let mut overwritten = 0;
        for (number, chunk) in hashes.chunks(PREFETCHED_KEYS).enumerate() {
            // These lookups are independent, so their cache misses overlap.
            std::hint::black_box(chunk.iter().filter(|(key, _)| self.seen.contains_key(key)).count());
            for (at, &(key, values)) in chunk.iter().enumerate() {
                let Some(earlier) = self.record(key, values) else { continue };
                self.repeated += 1;
                self.first.get_or_insert_with(|| origin(number * PREFETCHED_KEYS + at));
                overwritten += u64::from(earlier != values);
            }
        }
        overwritten
    }

    /// Records the hashes of a row. If its key has occurred, returns the hash of the earlier values.
    #[inline]
    fn record(&mut self, key: u64, values: u64) -> Option<u64> {
        if self.seen.len() < MAX_KEYS {
            return self.seen.insert(key, values);
        }
        let earlier = self.seen.get_mut(&key).map(|earlier| std::mem::replace(earlier, values));
        self.is_full |= earlier.is_none();
        earlier
    }

    /// The hash of a cell in the column with the hash `column`. That of a row's values is the sum over its cells.
    #[inline]
    fn cell_hash(&self, column: u64, cell: &[u8]) -> u64 {
        match Form::Words.word(cell).map(|word| (Form::Words, word)).or_else(|| Some((Form::Decimals, Form::Decimals.word(cell)?))) {
            Some((form, word)) => self.word_hash(column, form, word),
            None => self.hasher.hash_one((column, cell)),
        }
    }

    /// The same for the cell that `word` stands for.
    #[inline]
    fn word_hash(&self, column: u64, form: Form, word: i64) -> u64 {
        self.hasher.hash_one((column ^ form as u64, word))
    }

    fn row_hash(&self, row: &PackedRow<'_>, columns: &[PackedColumn]) -> u64 {
        row.cells().map(|(column, cell)| self.cell_hash(self.hasher.hash_one(&columns[column]), cell)).fold(0, u64::wrapping_add)
    }

    /// The hash of the values of each row.
    fn row_hashes(&self, rows: &EncodedRows) -> Vec<u64> {
        let rows = match rows {
            EncodedRows::Packed(rows) => return rows.iter().map(|row| self.row_hash(&row, rows.columns())).collect(),
            EncodedRows::Columnar(rows) => rows,
        };
        let (mut hashes, mut buffer, mut words) = (vec![0_u64; rows.rows()], [0; 16], Vec::new());
        for column in rows.columns() {
            let name = self.hasher.hash_one(column.name());
            if column.form() != Form::Bytes {
                words.clear();
                column.append_words(0..rows.rows(), &mut words);
                for (row, (sum, word)) in hashes.iter_mut().zip(&words).enumerate() {
                    *sum = sum.wrapping_add(self.word_hash(name, column.form(), *word) * u64::from(column.has(row)));
                }
                continue;
            }
            for (row, sum) in hashes.iter_mut().enumerate() {
                *sum = sum.wrapping_add(column.cell(row, &mut buffer).map_or(0, |cell| self.cell_hash(name, cell)));
            }
        }
        hashes
    }
}

impl<S: RowSource> Checked<S> {
    /// Checks the rows of `source` against the table of `rows`.
    pub fn new(source: S, rows: Arc<JsonRows>, counts_keys: bool) -> Self {
        Self { source, encoder: RowEncoder::new(rows), keys: counts_keys.then(Keys::default), overwritten: 0, has_ended: false }
    }

    /// Records the row that `encoder` has validated last, which is from `line`.
    fn record_last(&mut self, line: u64) {
        let (Some(keys), Some(row)) = (&mut self.keys, self.encoder.batch().last()) else { return };
        let values = keys.row_hash(&row, self.encoder.batch().columns());
        self.overwritten += keys.count(|_| row.head.key, &[values], &|_| format!("{}:{line}", self.source.name()));
    }

    fn report(&mut self, warnings: &mut Vec<String>) {
        let Some(keys) = self.keys.take() else { return };
        if let Some(first) = keys.first {
            warnings.push(format!(
                "{} had the key of an earlier row ({} with other values), first at {first}. Rows with one key are stored as one row. \
                 To keep all of them, use a longer key or --number.",
                print::count(keys.repeated, "row"),
                self.overwritten,
            ));
        }
        if keys.is_full {
            warnings.push(format!("only repeats of the first {} keys were counted", indicatif::HumanCount(MAX_KEYS as u64)));
        }
    }
}

impl<S: RowSource> RowSource for Checked<S> {
    fn next(&mut self, row: &mut Vec<u8>) -> Result<Next> {
        let from = row.len();
        let next = self.source.next(row)?;
        match next {
            Next::Row(line) => {
                let text = std::str::from_utf8(&row[from..]).map_err(|e| format!("not UTF-8 after {} bytes", e.valid_up_to()));
                if let Err(why) = text.and_then(|text| self.encoder.push_object(text)) {
                    row.truncate(from);
                    return Ok(Next::Bad(line, why));
                }
                self.record_last(line);
                if self.encoder.batch().weight() >= MAX_VALIDATED_BYTES {
                    self.encoder.take();
                }
            }
            Next::Bad(..) => {}
            Next::End => self.has_ended = true,
        }
        Ok(next)
    }

    fn next_packed(&mut self, encoder: &mut LoadEncoder) -> Result<Next> {
        let next = self.source.next_packed(encoder)?;
        self.has_ended |= next == Next::End;
        Ok(next)
    }

    fn next_columns(&mut self, encoder: &mut LoadEncoder, max_rows: usize) -> Range<u64> {
        self.source.next_columns(encoder, max_rows)
    }

    fn see_batch(&mut self, rows: &EncodedRows, origin: &dyn Fn(usize) -> String) {
        let Some(keys) = &mut self.keys else { return };
        let values = keys.row_hashes(rows);
        self.overwritten += match rows {
            EncodedRows::Packed(rows) => keys.count(|row| rows.row(row).head.key, &values, origin),
            EncodedRows::Columnar(rows) => keys.count(|row| rows.key(row), &values, origin),
        };
    }

    fn name(&self) -> &str {
        self.source.name()
    }

    fn position(&self) -> u64 {
        self.source.position()
    }

    fn original(&mut self) -> Original {
        self.source.original()
    }

    fn take_warnings(&mut self) -> Vec<String> {
        let mut warnings = self.source.take_warnings();
        if self.has_ended {
            self.report(&mut warnings);
        }
        warnings
    }

    fn overwritten(&self) -> u64 {
        self.overwritten
    }
}
