//! Queries with side effects: `setval`, and the main query of a `WITH` that writes.

use super::state::Executor;
use crate::host::Inputs;
use crate::limits::MAX_PENDING_BYTES;
use crate::syntax::SetSequence;
use crate::values::{Datum, array_bytes, from_arrow, rows_of};
use common::schema::{Generated, Table};
use common::{Error, ErrorKind, Reason, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::Schema;
use futures::TryStreamExt;
use std::sync::Arc;

pub(super) fn check_size(bytes: usize) -> Result<()> {
    if bytes > MAX_PENDING_BYTES {
        let message =
            format!("the returned rows exceed {} MiB: return fewer values, or change fewer rows at a time", MAX_PENDING_BYTES >> 20);
        return Err(Reason::ProgramLimitExceeded.error(message));
    }
    Ok(())
}

impl Executor<'_> {
    /// The whole result of a query.
    pub(super) async fn whole_result(&mut self, sql: String, inputs: Inputs) -> Result<RecordBatch> {
        let ((schema, mut stream), mut batches, mut bytes) = (self.query(sql, inputs).await?, Vec::new(), 0);
        while let Some(batch) = stream.try_next().await? {
            bytes += batch.num_rows() + batch.columns().iter().map(array_bytes).sum::<usize>();
            check_size(bytes)?;
            batches.push(batch);
        }
        concat_batches(&Arc::new(Schema::new(schema.fields().clone())), &batches).map_err(from_arrow)
    }

    /// As in PostgreSQL, a rollback does not undo it, unless it undoes a restart too.
    pub(super) async fn set_sequence(&mut self, statement: &SetSequence) -> Result<RecordBatch> {
        let (table, column) = self.serial_column(statement).await?;
        self.show_writes(&statement.query, None).await?;
        let result = self.whole_result(statement.query.clone(), Vec::new()).await?;
        let next = rows_of(&result)?.iter().rev().find_map(|row| match row[..] {
            [Datum::Int(value), Datum::Bool(is_called)] => Some((value, value.saturating_add(is_called.into()))),
            _ => None,
        });
        match next {
            Some((..=0, _)) => return Err(Reason::NumericValueOutOfRange.error("setval: a sequence counts from 1")),
            Some((_, next)) => match self.transaction.restarted(table.id, column) {
                Some(sequence) => (sequence.next, sequence.is_set) = (next, true),
                None => self.host.cluster().set_sequence(&table, column, next).await?,
            },
            None => {}
        }
        result.project(&[0]).map_err(from_arrow)
    }

    async fn serial_column<'s>(&self, statement: &'s SetSequence) -> Result<(Arc<Table>, &'s str)> {
        for (name, column) in &statement.candidates {
            match self.host.writable(name).await {
                Ok(table) if table.spec.constraints.get(column).is_some_and(|rule| rule.generated == Some(Generated::Serial)) => {
                    return Ok((table, column));
                }
                Err(e) if e.kind != ErrorKind::NotFound => return Err(e),
                _ => {}
            }
        }
        let advice = "a sequence is renamed with its table and its column, so write pg_get_serial_sequence('table', 'column')";
        Err(Error::not_found(format!("setval: no serial or identity column has this sequence: {advice}"))
            .with_reason(Reason::UndefinedTable))
    }
}
