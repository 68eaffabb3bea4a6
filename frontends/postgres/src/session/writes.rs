//! DML and DDL in a session's transaction.

use super::state::Session;
use crate::error::{PgError, Result};
use crate::limits::MAX_DEFERRED_REFRESHES;
use crate::rows::{Columns, Rows, columns_of};
use crate::statement::{Arguments, Engine, Statement};
use crate::transaction::{RUNS_AS_READ_COMMITTED, Status};
use crate::values::{oid_of, type_of};
use common::Reason;
use common::time::Micros;
use gateway::frontend::ddl::{PendingRows, pending_rows};
use gateway::frontend::dml::is_analyze;
use query::client::PgType;
use sql_dml::syntax::{Dml, Operand};
use sql_dml::values::Datum;
use sql_dml::{Context, Executor, Outcome, TEXT_PARAMETER};

/// The endings of the warnings that a session gets only once, because they can hold for all of its writes.
const SENT_ONCE: [&str; 2] = ["[insert-upsert]", TEXT_PARAMETER];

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
        self.complete_refreshes().await?;
        self.warn_of_isolation();
        let source = if let Engine::Catalog(_) = statement.engine { Some(self.catalog_rows(statement, arguments).await?) } else { None };
        let context = self.context(&arguments.typed);
        let host = self.backend.host(&self.settings.current, self.transaction.start)?;
        let run = async {
            let executor = Executor::new(&host, &mut self.transaction.writes, context).with_text_parameters(&statement.text_parameters);
            Ok(executor.run(dml, source).await?)
        };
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

    /// Runs a query with a locking clause. `None` if it has to run as a plain query.
    pub(super) async fn select_for_update(&mut self, sql: &str, arguments: &Arguments) -> Result<Option<Rows>> {
        if self.settings.current.is_read_only || self.transaction.pins.is_some() {
            self.wire.warn(Reason::Warning, "the rows of this query are not locked, because the transaction reads a snapshot")?;
            return Ok(None);
        }
        self.warn_of_isolation();
        let (context, host) = (self.context(&arguments.typed), self.backend.host(&self.settings.current, self.transaction.start)?);
        let batch = Executor::new(&host, &mut self.transaction.writes, context).select_for_update(sql).await?;
        batch.map(|batch| Rows::of_arrays(columns_of(batch.schema_ref())?, batch.columns())).transpose()
    }

    /// Only a transaction that does not write reads one snapshot.
    fn warn_of_isolation(&mut self) {
        if self.settings.current.is_repeatable && !self.transaction.writes.has_writes() {
            self.transaction.writes.warnings.insert(RUNS_AS_READ_COMMITTED.to_owned());
        }
    }

    pub(super) fn send_warnings(&mut self) -> Result<()> {
        for warning in std::mem::take(&mut self.transaction.writes.warnings) {
            let ending = SENT_ONCE.into_iter().find(|ending| warning.ends_with(*ending));
            if ending.is_none_or(|ending| !self.sent_once.contains(&ending)) {
                self.sent_once.extend(ending);
                self.wire.warn(Reason::Warning, &warning)?;
            }
        }
        Ok(())
    }

    /// Commits the rows so far. `early` has the reason for doing so before the end of the transaction.
    pub(super) async fn commit_writes(&mut self, early: Option<&str>) -> Result<()> {
        if self.transaction.writes.has_writes() {
            Box::pin(self.check_renames()).await?;
            let (writes, host) = (&mut self.transaction.writes, self.backend.host(&self.settings.current, None)?);
            match early {
                Some(why) => Box::pin(writes.commit_early(&host, why)).await?,
                None => Box::pin(writes.commit(&host)).await?,
            }
        }
        self.send_warnings()?;
        self.apply_renames().await?;
        for (sql, settings) in std::mem::take(&mut self.transaction.refreshes) {
            let now = self.transaction_start();
            Box::pin(self.backend.run_ddl(&sql, &settings, now)).await?;
        }
        Ok(())
    }

    /// Outside a block, a statement after `REFRESH` finds the earlier rows in the view.
    pub(super) async fn complete_refreshes(&mut self) -> Result<()> {
        if self.transaction.status == Status::Implicit && !self.transaction.refreshes.is_empty() {
            Box::pin(self.commit_writes(Some("this statement may read a view that was refreshed after them"))).await?;
        }
        Ok(())
    }

    /// Commits the rows that a DDL statement needs.
    pub(super) async fn prepare_ddl(&mut self, sql: &str) -> Result<PendingRows> {
        if !self.transaction.writes.has_writes() {
            return Ok(PendingRows::Keep);
        }
        let pending = {
            let host = self.backend.host(&self.settings.current, None)?;
            pending_rows(sql, (host.settings)().database, &|text| self.transaction.writes.tables_in(&host, text)).await?
        };
        match pending {
            PendingRows::Keep => self.complete_refreshes().await?,
            PendingRows::Forget if !self.transaction.writes.has_sent() => {}
            PendingRows::Commit | PendingRows::Forget => {
                self.commit_writes(Some("this DDL statement applies at once, and needs them")).await?
            }
            PendingRows::RefreshLater if self.transaction.refreshes.len() >= MAX_DEFERRED_REFRESHES => {
                return Err(PgError::limit(format!(
                    "a transaction can refresh {MAX_DEFERRED_REFRESHES} views after a write: COMMIT first"
                )));
            }
            PendingRows::RefreshLater if self.transaction.status == Status::Implicit => {}
            PendingRows::RefreshLater => self.wire.warn(Reason::Warning, "the view gets the rows of this transaction at COMMIT")?,
        }
        Ok(pending)
    }

    /// DDL other than `TRUNCATE` and renames applies at once, also in a block. Returns the command tag.
    pub(super) async fn run_ddl(&mut self, sql: &str) -> Result<String> {
        if !is_analyze(sql) {
            self.check_writable("DDL")?;
        }
        if Box::pin(self.defer_rename(sql)).await? {
            return Ok("ALTER TABLE".to_owned());
        }
        self.prepare_temporary(sql)?;
        let pending = self.prepare_ddl(sql).await?;
        let now = self.transaction_start();
        let progress = &mut self.transaction.writes.progress;
        progress.open_definitions += 1;
        let outcome = self.backend.run_ddl(sql, &self.settings.current, now).await;
        progress.open_definitions -=
            usize::from(!outcome.as_ref().is_err_and(|e| matches!(e.reason, Reason::SystemError | Reason::QueryCanceled)));
        let outcome = outcome?;
        self.transaction.writes.progress.definitions += usize::from(outcome.has_changed && !self.note_temporary(sql, outcome.on_commit));
        outcome.truncated.iter().for_each(|(table, restarts_identity)| self.transaction.writes.truncate(table, *restarts_identity));
        if pending == PendingRows::RefreshLater {
            self.transaction.refreshes.insert(sql.to_owned(), self.settings.current.clone());
        }
        outcome.notices.iter().try_for_each(|notice| self.wire.notify(notice))?;
        Ok(outcome.tag)
    }
}
