//! The entry points that run a statement.

use super::relation::Relation;
use super::returning::Returning;
use super::state::Executor;
use crate::metrics::StatementMeter;
use crate::syntax::{Body, Dml};
use crate::values::Datum;
use common::Result;
use datafusion::arrow::array::RecordBatch;

/// The result of a statement.
#[derive(Debug)]
pub struct Outcome {
    /// The number of changed rows.
    pub count: u64,
    /// The rows of `RETURNING`.
    pub returned: Option<RecordBatch>,
}

impl Executor<'_> {
    /// Runs a statement. Its writes may still be in the transaction's buffer.
    ///
    /// If the caller has run [`Dml::source_query`] itself, `source` has the width and the rows of its result.
    pub async fn run(self, dml: &Dml, source: Option<(usize, Vec<Vec<Datum>>)>) -> Result<Outcome> {
        let meter = StatementMeter::start(dml.verb.name());
        meter.finish(self.run_body(dml, source).await)
    }

    async fn run_body(mut self, dml: &Dml, source: Option<(usize, Vec<Vec<Datum>>)>) -> Result<Outcome> {
        let table = self.host.writable(&dml.table).await?;
        let (relation, by_key) = (Relation { dml, table: &table }, self.key_delete(dml, &table));
        if self.transaction.has_writes() && (by_key.is_some() || matches!(dml.body, Body::Insert(_))) {
            self.show_writes(dml.queries(), None).await?;
        }
        if let Some(delete) = by_key
            && let Some(count) = self.delete_keys(&dml.with, delete).await?
        {
            return Ok(Outcome { count, returned: None });
        }
        if dml.has_row_lock {
            self.transaction.warnings.insert("FOR UPDATE inside an INSERT locks nothing: run SELECT … FOR UPDATE before it".to_owned());
        }
        let mut returning = Returning::of(relation)?;
        match &dml.body {
            Body::Insert(insert) => Box::pin(self.insert(relation, insert, source, &mut returning)).await?,
            Body::Modify(modify, _) => Box::pin(self.modify(relation, modify, &mut returning)).await?,
        }
        Ok(Outcome { count: self.count, returned: returning.and_then(Returning::into_result) })
    }
}
