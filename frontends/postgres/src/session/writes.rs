//! DML and DDL in a session's transaction.

use super::state::Session;
use crate::error::{PgError, Result};
use crate::rows::{Columns, Rows, columns_of};
use crate::statement::{Arguments, Engine, Statement};
use crate::transaction::Status;
use crate::values::{oid_of, type_of};
use common::Reason;
use common::time::Micros;
use gateway::frontend::dml::is_analyze;
use pgwire::messages::response::NoticeResponse;
use query::client::PgType;
use sql_dml::syntax::{Dml, Operand};
use sql_dml::values::Datum;
use sql_dml::{Context, Executor, Outcome};

impl Session<'_> {
    pub(super) fn context<'c>(&mut self, arguments: &'c [(PgType, Datum)]) -> Context<'c> {
        let block = (self.transaction.status != Status::Implicit).then_some(self.settings.current.atomicity);
        Context { zone: self.settings.current.zone, now: Micros(self.transaction_start()), arguments, block }
    }

    /// Infers the missing types of `parameters`, and returns the columns of `RETURNING`.
    pub(super) async fn describe_dml(&mut self, dml: &Dml, parameters: &mut [u32]) -> Result<Option<Columns>> {
        let (context, mut types) = (self.context(&[]), parameters.iter().map(|oid| type_of(*oid)).collect::<Result<Vec<_>>>()?);
        let host = self.backend.host(&self.settings.current, None)?;
        let columns = Executor::new(&host, &mut self.transaction.writes, context).describe(dml, &mut types).await?;
        parameters.iter_mut().zip(types).filter(|(oid, _)| type_of(**oid) == Ok(None)).for_each(|(oid, ty)| *oid = ty.map_or(0, oid_of));
        columns.map(|schema| columns_of(&schema)).transpose()
    }

    pub(super) async fn run_dml(&mut self, dml: &Dml, statement: &Statement, arguments: &Arguments) -> Result<Outcome> {
        self.check_writable(dml.verb.name())?;
        let source = if let Engine::Catalog(_) = statement.engine { Some(self.catalog_rows(statement, arguments).await?) } else { None };
        let context = self.context(&arguments.typed);
        let host = self.backend.host(&self.settings.current, self.transaction.start)?;
        let run = async { Ok(Executor::new(&host, &mut self.transaction.writes, context).run(dml, source).await?) };
        if dml.source_query().is_some() { self.wire.while_connected(run).await } else { run.await }
    }

    /// Runs a statement with `RETURNING`.
    pub(super) async fn run_returning(&mut self, dml: &Dml, statement: &Statement, arguments: &Arguments) -> Result<Option<Rows>> {
        let Some((columns, version)) = &statement.returned else { return Ok(None) };
        // Drivers repeat a statement after this error, so it must precede the writes.
        if *version != self.backend.frontend.cluster().catalog_version()
            && self.describe_dml(dml, &mut statement.parameters.clone()).await?.as_ref() != Some(columns)
        {
            return Err(PgError::changed_result());
        }
        let returned = self.run_dml(dml, statement, arguments).await?.returned;
        let batch = returned.filter(|batch| batch.num_columns() == columns.len());
        let batch = batch.ok_or_else(|| PgError::unsupported("the columns of RETURNING have changed during the statement"))?;
        Rows::of_arrays(columns.clone(), batch.columns()).map(Some)
    }

    /// The width and the rows of a query of the catalogs, which no query worker can run.
    async fn catalog_rows(&mut self, statement: &Statement, arguments: &Arguments) -> Result<(usize, Vec<Vec<Datum>>)> {
        let (mut result, mut rows) = (Box::pin(self.start_query(statement, arguments)).await?, Vec::new());
        while let Some(row) = result.next_in_batch() {
            rows.push(result.datums(row)?);
        }
        Ok((result.columns.len(), rows))
    }

    /// The arguments of an `EXECUTE`.
    pub(super) async fn evaluate(&mut self, operands: Vec<&Operand>, arguments: &Arguments) -> Result<Vec<Datum>> {
        let context = self.context(&arguments.typed);
        let host = self.backend.host(&self.settings.current, self.transaction.start)?;
        Ok(Executor::new(&host, &mut self.transaction.writes, context).evaluate("", operands).await?)
    }

    pub(super) async fn send_writes(&mut self) -> Result<()> {
        if !self.transaction.writes.has_writes() {
            return Ok(());
        }
        Ok(Box::pin(self.transaction.writes.flush(&self.backend.host(&self.settings.current, None)?)).await?)
    }

    /// DDL applies at once, also in a block. It may read or replace the buffered rows, so those are sent first. Returns the command tag.
    pub(super) async fn run_ddl(&mut self, sql: &str) -> Result<String> {
        if !is_analyze(sql) {
            self.check_writable("DDL")?;
            self.send_writes().await?;
        }
        let now = self.transaction_start();
        let progress = &mut self.transaction.writes.progress;
        progress.open_definitions += 1;
        let outcome = self.backend.run_ddl(sql, &self.settings.current, now).await;
        progress.open_definitions -=
            usize::from(!outcome.as_ref().is_err_and(|e| matches!(e.reason, Reason::SystemError | Reason::QueryCanceled)));
        let outcome = outcome?;
        progress.definitions += usize::from(outcome.has_changed);
        for notice in &outcome.notices {
            let fields = [(b'S', "NOTICE"), (b'V', "NOTICE"), (b'C', "00000"), (b'M', notice)];
            self.wire.send(&NoticeResponse::new(fields.map(|(tag, text)| (tag, text.replace('\0', "\\0"))).into()))?;
        }
        Ok(outcome.tag)
    }
}
