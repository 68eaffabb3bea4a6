//! Client-side checks: validates each row as the gateway will, and counts rows that share a key.
//!
//! A response lists only 100 errors, so the rejects file depends on this validation.

use super::source::{Next, Original, RowSource};
use crate::print;
use anyhow::Result;
use cluster_client::rows::json::JsonRows;
use common::row::{Mutation, RowMutation};
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

/// Keys that are remembered. Their hashes take about 140 MB.
const MAX_KEYS: usize = 7_000_000;

/// A source whose invalid rows are rejected, and whose repeated keys are reported at its end.
pub struct Checked<S> {
    source: S,
    rows: Arc<JsonRows>,
    /// `None` if keys cannot repeat, and after the report.
    keys: Option<Keys>,
    overwritten: u64,
    warnings: Vec<String>,
}

#[derive(Default)]
struct Keys {
    hasher: RandomState,
    /// The hash of each key, and of the values of its latest row.
    seen: HashMap<u64, u64>,
    repeated: u64,
    /// The file and line of the first row with a repeated key.
    first: Option<String>,
    is_full: bool,
}

impl<S: RowSource> Checked<S> {
    /// Checks the rows of `source` against the table of `rows`.
    pub fn new(source: S, rows: Arc<JsonRows>, counts_keys: bool) -> Self {
        Self { source, rows, keys: counts_keys.then(Keys::default), overwritten: 0, warnings: Vec::new() }
    }

    fn count(&mut self, row: &RowMutation, line: u64) {
        let Some(keys) = &mut self.keys else { return };
        // A sum does not depend on the order of the fields.
        let cells = row.mutations.iter().filter_map(|mutation| match mutation {
            Mutation::Set { family, qualifier, value, .. } => Some(keys.hasher.hash_one((family, qualifier, value))),
            _ => None,
        });
        let (key, values) = (keys.hasher.hash_one(&row.key), cells.fold(0, u64::wrapping_add));
        if let Some(earlier) = keys.seen.get_mut(&key) {
            self.overwritten += u64::from(std::mem::replace(earlier, values) != values);
            keys.repeated += 1;
            keys.first.get_or_insert_with(|| format!("{}:{line}", self.source.name()));
        } else if keys.seen.len() < MAX_KEYS {
            keys.seen.insert(key, values);
        } else {
            keys.is_full = true;
        }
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
                match text.and_then(|text| self.rows.read(text).map_err(|e| e.message)) {
                    Ok(parsed) => self.count(&parsed, line),
                    Err(why) => {
                        row.truncate(from);
                        return Ok(Next::Bad(line, why));
                    }
                }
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
