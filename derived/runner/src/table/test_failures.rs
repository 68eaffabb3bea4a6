//! Summary of the rows that fail a test: their count and the first few keys.

use super::encode::{TypedColumn, describe};
use common::Result;
use datafusion::arrow::array::BooleanArray;
use datafusion::arrow::record_batch::RecordBatch;
use derived::artifact::Artifact;
use std::fmt;

/// The number of failing keys that are kept, enough for a diagnosis.
const MAX_REPORTED_KEYS: usize = 5;

/// The rows that fail one test. Only keys are kept, because other values may be private.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TestFailures {
    /// How many.
    pub rows: usize,
    /// Of the first, as `user_id = 'u1', day = 2026-01-01`.
    pub keys: Vec<String>,
}

impl TestFailures {
    /// Counts the marked rows of a batch, which is an output of the definition or rows of its table.
    ///
    /// # Errors
    /// `InvalidArgument` if a key is of another type than its table's.
    pub fn add(&mut self, artifact: &Artifact, batch: &RecordBatch, marked: &BooleanArray) -> Result<()> {
        self.rows += marked.true_count();
        let rows = marked.iter().enumerate().filter(|(_, fails)| *fails == Some(true)).map(|(row, _)| row);
        for row in rows.take(MAX_REPORTED_KEYS.saturating_sub(self.keys.len())) {
            self.keys.push(key(artifact, batch, row)?);
        }
        Ok(())
    }
}

impl fmt::Display for TestFailures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (rows, more) = (self.rows, if self.rows > self.keys.len() { ", …" } else { "" });
        write!(f, "{rows} row{}", if rows == 1 { "" } else { "s" })?;
        // A table need not have a visible key.
        if self.keys.iter().all(String::is_empty) { Ok(()) } else { write!(f, ": ({}){more}", self.keys.join("), (")) }
    }
}

fn key(artifact: &Artifact, batch: &RecordBatch, row: usize) -> Result<String> {
    let row = batch.slice(row, 1);
    let (mut names, mut values) = (Vec::new(), Vec::new());
    for part in artifact.spec.key.iter().filter(|p| !p.hidden && batch.column_by_name(&p.name).is_some()) {
        names.push(&part.name);
        values.push(TypedColumn::of(&row, &part.name, part.ty, 1)?.value(0));
    }
    Ok(describe(&names, &values))
}
