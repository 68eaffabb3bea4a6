//! The writer of one target table. A pass of one batch is applied directly. Any other is staged, and merged by its last batch.

use super::marker::Marker;
use super::migration::Migration;
use super::names::Names;
use super::queries::{exists, holds};
use super::statements::Statements;
use crate::connect::{Client, failure};
use crate::input;
use async_trait::async_trait;
use common::value::Value;
use connector_api::export::{Batch, Occupant, Pass, RowChange, Target, TargetConfig};
use connector_api::{Failure, Result};
use tokio_postgres::types::{ToSql, Type};

/// The timeouts free the locks of a frozen writer, and keep readers from queueing behind DDL. A failure closes the connection, which
/// rolls the transaction back.
const BEGIN: &str = "begin isolation level read committed; set local idle_in_transaction_session_timeout = '15s'; \
    set local lock_timeout = '5s'; set local statement_timeout = '1h'; set local extra_float_digits = 3; set local jit = off";
/// The SQLSTATE class of errors whose messages quote values.
const DATA_EXCEPTION: &str = "22";

pub(super) struct Writer {
    client: Client,
    config: TargetConfig,
    names: Names,
    statements: Statements,
    /// The DDL that the next snapshot completes.
    migration: Migration,
}

impl Writer {
    pub async fn connect(config: TargetConfig) -> Result<Self> {
        let client = Client::connect(&config.connection).await?;
        if !holds(&client, "current_setting('server_encoding') in ('UTF8', 'SQL_ASCII')", &[]).await? {
            return Err(Failure::incompatible("the database cannot store all of Unicode: export to one with the encoding UTF8"));
        }
        let names = Names::resolve(&client, &config.name).await?;
        Ok(Self { statements: Statements::new(&names, &config.schema), client, config, names, migration: Migration::default() })
    }

    fn marker(&self) -> Marker<'_> {
        Marker { client: &self.client, names: &self.names, config: &self.config }
    }

    /// Runs a statement whose parameters are the changes.
    async fn send(&self, sql: &str, changes: &[RowChange]) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        let deleted: Vec<_> = changes.iter().map(|change| matches!(change, RowChange::Delete(_))).collect();
        let mut columns = vec![Vec::new(); self.config.schema.columns.len()];
        for RowChange::Upsert { row, .. } | RowChange::Delete(row) in changes {
            for (at, column) in columns.iter_mut().enumerate() {
                column.push(row.get(at).and_then(Option::as_ref).map(input::text).transpose().map_err(Failure::incompatible)?);
            }
        }
        let mut parameters = vec![(&deleted as &(dyn ToSql + Sync), Type::BOOL_ARRAY)];
        parameters.extend(columns.iter().map(|column| (column as &(dyn ToSql + Sync), Type::TEXT_ARRAY)));
        self.client.query_typed(sql, &parameters).await.map(drop).map_err(without_values)
    }

    async fn stage(&mut self, batch: Batch<'_>) -> Result<()> {
        if batch.index == 0 {
            self.client.run(&self.statements.create_stage).await?;
        }
        self.send(&self.statements.stage_batch, batch.changes).await?;
        if !batch.is_last {
            return Ok(());
        }
        let migration = std::mem::take(&mut self.migration);
        let merge = if batch.pass.is_snapshot { &self.statements.merge_snapshot } else { &self.statements.merge_changes };
        let sql = format!("{}; {merge}; {}", migration.before_merge.join("; "), migration.after_merge(&self.names.table).join("; "));
        self.client.batch_execute(&sql).await.map_err(without_values)?;
        if batch.pass.is_snapshot { self.marker().describe(&[]).await } else { Ok(()) }
    }
}

#[async_trait]
impl Target for Writer {
    async fn inspect(&mut self) -> Result<Occupant> {
        self.marker().occupant().await
    }

    async fn acquire(&mut self) -> Result<()> {
        self.client.run(BEGIN).await?;
        self.marker().acquire().await?;
        self.client.run("commit").await
    }

    async fn prepare(&mut self) -> Result<()> {
        self.client.run(BEGIN).await?;
        let managed = self.marker().lock().await?;
        self.migration = Migration::plan(&self.client, &self.names.table, &self.config.schema, &managed).await?;
        if self.migration != Migration::default() {
            self.marker().drop_checkpoint().await?;
            self.client.run(&self.migration.at_once.join("; ")).await?;
        }
        self.marker().describe(&self.migration.obsolete).await?;
        self.client.run("commit").await
    }

    async fn checkpoint(&mut self) -> Result<Option<String>> {
        self.marker().checkpoint().await
    }

    fn refuses(&self, column: usize, value: Option<&Value>) -> Option<String> {
        let is_key = column < self.config.schema.key_len;
        value.map_or(is_key.then_some("a primary key cannot be null"), input::refusal).map(str::to_owned)
    }

    fn refuses_key(&self, key: &[Option<Value>]) -> Option<String> {
        input::key_refusal(key)
    }

    async fn begin(&mut self, _pass: Pass, _checkpoint: &str) -> Result<()> {
        Ok(())
    }

    async fn write(&mut self, batch: Batch<'_>) -> Result<()> {
        self.client.run(BEGIN).await?;
        self.marker().save_checkpoint(batch.checkpoint).await?;
        if batch.index == 0 && batch.is_last && !batch.pass.is_snapshot {
            self.send(&self.statements.apply_batch, batch.changes).await?;
        } else {
            self.stage(batch).await?;
        }
        self.client.run("commit").await
    }

    async fn release(&mut self) -> Result<()> {
        if !exists(&self.client, &self.names.stage).await? {
            return Ok(());
        }
        self.client.run(BEGIN).await?;
        self.marker().drop_checkpoint().await?;
        self.client.run(&format!("drop table {}; commit", self.names.stage)).await
    }
}

fn without_values(error: tokio_postgres::Error) -> Failure {
    match error.code().map(|state| state.code()).filter(|code| code.starts_with(DATA_EXCEPTION)) {
        Some(code) => Failure::transient(format!("PostgreSQL has refused a value with SQLSTATE {code}: see its log")),
        None => failure(error),
    }
}
