//! The entry points that run a statement.

use super::relation::Relation;
use super::returning::Returning;
use super::state::Executor;
use crate::metrics::StatementMeter;
use crate::syntax::{Action, Body, Dml, nested_name};
use crate::transaction::unreadable;
use crate::values::Datum;
use boxed::boxed;
use common::Result;
use datafusion::arrow::array::RecordBatch;
use query::client::Input;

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
    #[boxed]
    pub async fn run(mut self, dml: &Dml, source: Option<(usize, Vec<Vec<Datum>>)>) -> Result<Outcome> {
        let meter = StatementMeter::start(dml.verb.name());
        meter.finish(match Box::pin(self.run_nested(dml)).await {
            Ok(()) => self.run_body(dml, source).await,
            Err(e) => Err(e),
        })
    }

    /// Runs the statements inside `WITH`, and keeps their results.
    async fn run_nested(&mut self, dml: &Dml) -> Result<()> {
        if dml.nested.is_empty() {
            return Ok(());
        }
        self.show_writes(&dml.sql, None).await?;
        if let Some(why) =
            self.transaction.tables_in(self.host, &dml.sql).iter().find_map(|table| self.transaction.obstacle(self.host, table))
        {
            return Err(unreadable(&why));
        }
        self.nested = dml.nested.iter().map(Dml::returning_query).collect();
        for (at, write) in dml.nested.iter().enumerate() {
            let returned = self.run_body(write, None).await?.returned;
            self.overlays.extend(returned.map(|rows| (Input::Table(nested_name(at)), rows)));
            (self.count, self.copied) = (0, None);
        }
        Ok(())
    }

    async fn run_body(&mut self, dml: &Dml, source: Option<(usize, Vec<Vec<Datum>>)>) -> Result<Outcome> {
        let selected = |rows: RecordBatch| Outcome { count: rows.num_rows() as u64, returned: Some(rows) };
        match &dml.body {
            Body::Query(sql) => return Box::pin(self.whole_result(sql.clone(), Vec::new())).await.map(selected),
            Body::SetSequence(statement) => return Box::pin(self.set_sequence(statement)).await.map(selected),
            Body::Insert(_) | Body::Modify(..) => {}
        }
        let table = self.host.writable(&dml.table).await?;
        if matches!(&dml.body, Body::Modify(modify, _) if modify.clauses.iter().any(|clause| clause.action == Action::Delete)) {
            self.transaction.warnings.extend(self.host.deletion_notices(&table));
        }
        let (relation, by_key) = (Relation { dml, table: &table }, self.key_delete(dml, &table).filter(|_| self.nested.is_empty()));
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
        self.note_window_calls(dml);
        self.trace(relation, source.is_some()).await;
        match &dml.body {
            Body::Insert(insert) => Box::pin(self.insert(relation, insert, source, &mut returning)).await?,
            Body::Modify(modify, _) => Box::pin(self.modify(relation, modify, &mut returning)).await?,
            Body::Query(_) | Body::SetSequence(_) => {}
        }
        self.check_constraints(true).await?;
        self.record_lineage().await?;
        self.note_event_times(&table);
        Ok(Outcome { count: self.count, returned: returning.and_then(Returning::into_result) })
    }
}
