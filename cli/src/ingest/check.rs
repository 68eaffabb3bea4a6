//! Client-side checks: validates each row as the gateway will, and counts rows that share a key.
//!
//! A response lists only 100 errors, so the rejects file depends on this validation.

use super::source::{Next, Original, RowSource};
use crate::print;
use anyhow::Result;
use cluster_client::rows::json::{JsonRows, RowEncoder};
use common::row::packed::PackedBuilder;
use common::row::sink::RowSink;
use foldhash::quality::RandomState;
use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, Hasher};
use std::sync::Arc;

/// Keys that are remembered. Their hashes take about 140 MB, and briefly twice that if a long sorted input becomes unsorted.
const MAX_KEYS: usize = 7_000_000;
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
    warnings: Vec<String>,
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
    /// Records the last row of `batch`. If its key has occurred, returns whether the values differ from the earlier ones.
    fn record(&mut self, batch: &PackedBuilder) -> Option<bool> {
        let (row, mut hasher) = (batch.last()?, self.hasher.build_hasher());
        for (column, value) in row.cells() {
            (&batch.columns()[column], value).hash(&mut hasher);
        }
        let (key, values) = (self.hasher.hash_one(row.head.key), hasher.finish());
        let has_room = self.seen.len() + self.ascending.len() < MAX_KEYS;
        if self.seen.is_empty() && self.last_key.as_slice() < row.head.key {
            row.head.key.clone_into(&mut self.last_key);
            self.ascending.extend(has_room.then_some((key, values)));
        } else {
            self.seen.extend(std::mem::take(&mut self.ascending));
            if let Some(earlier) = self.seen.get_mut(&key) {
                return Some(std::mem::replace(earlier, values) != values);
            }
            self.seen.extend(has_room.then_some((key, values)));
        }
        self.is_full |= !has_room;
        None
    }
}

impl<S: RowSource> Checked<S> {
    /// Checks the rows of `source` against the table of `rows`.
    pub fn new(source: S, rows: Arc<JsonRows>, counts_keys: bool) -> Self {
        Self { source, encoder: RowEncoder::new(rows), keys: counts_keys.then(Keys::default), overwritten: 0, warnings: Vec::new() }
    }

    /// Counts the row at `line`, given what [`Keys::record`] has returned for it.
    fn count(&mut self, differs: Option<bool>, line: u64) {
        let (Some(keys), Some(differs)) = (&mut self.keys, differs) else { return };
        self.overwritten += u64::from(differs);
        keys.repeated += 1;
        keys.first.get_or_insert_with(|| format!("{}:{line}", self.source.name()));
    }

    fn report(&mut self) {
        let Some(keys) = self.keys.take() else { return };
        if let Some(first) = keys.first {
            self.warnings.push(format!(
                "{} had the key of an earlier row ({} with other values), first at {first}. Rows with one key are stored as one row. \
                 To keep all of them, use a longer key or --number.",
                print::count(keys.repeated, "row"),
                self.overwritten,
            ));
        }
        if keys.is_full {
            self.warnings.push(format!("only repeats of the first {} keys were counted", indicatif::HumanCount(MAX_KEYS as u64)));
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
                let differs = self.keys.as_mut().and_then(|keys| keys.record(self.encoder.batch()));
                self.count(differs, line);
                if self.encoder.batch().weight() >= MAX_VALIDATED_BYTES {
                    self.encoder.take();
                }
            }
            Next::Bad(..) => {}
            Next::End => self.report(),
        }
        Ok(next)
    }

    fn next_packed(&mut self, encoder: &mut RowEncoder) -> Result<Next> {
        let next = self.source.next_packed(encoder)?;
        match next {
            Next::Row(line) => {
                let differs = self.keys.as_mut().and_then(|keys| keys.record(encoder.batch()));
                self.count(differs, line);
            }
            Next::Bad(..) => {}
            Next::End => self.report(),
        }
        Ok(next)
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
        warnings.append(&mut self.warnings);
        warnings
    }

    fn overwritten(&self) -> u64 {
        self.overwritten
    }
}
