//! The outcome of a two-phase commit is one row of `system.commits`. Its first writer decides.

use crate::Cluster;
use crate::call::RETRY_TIMEOUT;
use bytes::Bytes;
use common::conditional::{CellTest, CheckAndMutate, Predicate, ValueTest};
use common::row::{Mutation, ReadSpec, Row, RowMutation};
use common::schema::Table;
use common::transaction::TransactionId;
use common::value::Value;
use common::{Error, Result};
use futures::TryStreamExt;
use protocol::catalog::{COMMITS_ENABLED, COMMITS_TABLE};
use protocol::rpc::master::Command;
use protocol::rpc::tablet::Conditional;
use protocol::runtime::RuntimeEnv;
use std::sync::Arc;

/// The final state of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// All tablets must apply its staged rows.
    Committed,
    /// All tablets must drop them.
    Aborted,
}

impl Outcome {
    fn cell(self) -> Bytes {
        Bytes::from_static(if self == Self::Committed { b"committed" } else { b"aborted" })
    }

    fn opposite(self) -> Self {
        if self == Self::Committed { Self::Aborted } else { Self::Committed }
    }
}

fn key(table: &Table, id: TransactionId) -> Result<Bytes> {
    table.key_schema().encode(&[Some(Value::Int64(id.0 as i64))])
}

impl Cluster {
    /// A client that follows only `system.commits`.
    ///
    /// # Errors
    /// As [`Self::connect`].
    pub async fn connect_for_outcomes(masters: &[String], env: &RuntimeEnv) -> Result<Arc<Self>> {
        Self::follow(masters, env, None, Some(COMMITS_TABLE.to_owned())).await
    }

    /// Whether any transaction may have committed in two phases.
    #[must_use]
    pub fn has_two_phase_commits(&self) -> bool {
        self.catalog().table(COMMITS_TABLE).is_some()
    }

    /// Has the masters create `system.commits`.
    ///
    /// # Errors
    /// `Unavailable`.
    pub async fn enable_commits(&self) -> Result<()> {
        if self.catalog().record(COMMITS_ENABLED).is_none() {
            self.submit(Command::EnableCommits).await?;
        }
        self.commits_table().await.map(drop)
    }

    async fn commits_table(&self) -> Result<Arc<Table>> {
        let mut view = self.view.clone();
        drop(tokio::time::timeout(RETRY_TIMEOUT, view.wait_for(|view| view.catalog().table(COMMITS_TABLE).is_some())).await);
        self.table(COMMITS_TABLE).map_err(|_| Error::unavailable(format!("the masters have not created {COMMITS_TABLE} yet: retry")))
    }

    /// Records an outcome, unless the transaction has one. Returns the one that holds.
    ///
    /// # Errors
    /// Those of a conditional write.
    pub async fn decide(&self, id: TransactionId, wanted: Outcome) -> Result<Outcome> {
        let table = self.commits_table().await?;
        let column = table.column("outcome").ok_or_else(|| Error::internal(format!("{COMMITS_TABLE} has no column for the outcome")))?;
        let (family, qualifier) = (column.family, column.stored());
        let write = CheckAndMutate {
            key: key(&table, id)?,
            predicate: Predicate::Cell(CellTest::newest(family, qualifier.clone(), ValueTest::equals(wanted.opposite().cell()))),
            then: Vec::new(),
            otherwise: vec![Mutation::Set { family, qualifier, timestamp: None, value: wanted.cell() }],
        };
        Ok(if self.write_conditionally(&table, &Conditional::Check(write)).await?.matched { wanted.opposite() } else { wanted })
    }

    /// `None` if the transaction is undecided, or all its tablets have applied its outcome.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn outcome(self: &Arc<Self>, id: TransactionId) -> Result<Option<Outcome>> {
        let table = self.commits_table().await?;
        let rows: Vec<Row> = self.read(&table, ReadSpec::row(&key(&table, id)?), None).try_concat().await?;
        let is_stored = |outcome: &Outcome| rows.iter().flat_map(|row| &row.cells).any(|cell| cell.value == outcome.cell());
        Ok([Outcome::Committed, Outcome::Aborted].into_iter().find(is_stored))
    }

    /// Deletes the outcome of a transaction that all its tablets have applied.
    pub(super) async fn forget_outcome(&self, id: TransactionId) -> Result<()> {
        let table = self.commits_table().await?;
        self.write_internal(&table, vec![RowMutation { key: key(&table, id)?, mutations: vec![Mutation::DeleteRow] }]).await.map(drop)
    }
}
