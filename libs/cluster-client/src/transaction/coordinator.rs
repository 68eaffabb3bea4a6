//! The coordinator of one transaction: a commit in one phase on one tablet, and in two phases on several.

use super::delivery::{DELIVERY_TIMEOUT, Participants, Piece};
use super::outcome::Outcome;
use crate::Cluster;
use crate::call::is_transient;
use boxed::boxed;
use bytes::Bytes;
use common::backoff::Backoff;
use common::ids::TableId;
use common::row::Row;
use common::schema::Table;
use common::transaction::{Action, Condition, LEASE, Reply, RowWrite, aborted_by_tablet};
use common::{Error, Reason, Result};
use futures::future::try_join_all;
use std::sync::Arc;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

/// The most that a commit in one phase writes. Larger ones become SSTables.
const MAX_ONE_PHASE_BYTES: usize = 8 << 20;
/// The weight of a request, unless a single row is larger.
const MAX_REQUEST_BYTES: usize = 48 << 20;
/// Renewals within one lease.
const RENEWALS: u32 = 5;

/// The writes of a transaction to one table.
#[derive(Debug)]
pub struct TableWrites {
    /// The schema with which they were encoded.
    pub table: Arc<Table>,
    /// Whether all earlier rows are deleted first.
    pub truncates: bool,
    /// Their keys are distinct and ascending.
    pub rows: Vec<RowWrite>,
}

/// The result of writes.
#[derive(Debug)]
pub enum Written {
    /// All rows are staged, or committed.
    Done,
    /// The condition of this row does not hold. The transaction must be dropped.
    Conflict(TableId, Bytes),
}

/// A transaction's locks and staged rows. Dropping it rolls them back, unless the commit has begun to decide.
#[derive(Debug)]
pub struct Coordinator {
    participants: Arc<Participants>,
    /// The task that decides takes it over.
    renewals: Option<AbortOnDropHandle<()>>,
    has_staged: bool,
}

impl Coordinator {
    /// Begins a transaction. That needs no request.
    #[must_use]
    pub fn new(cluster: Arc<Cluster>) -> Self {
        let participants = Arc::new(Participants::new(cluster));
        Self { renewals: Some(AbortOnDropHandle::new(tokio::spawn(renew(participants.clone())))), participants, has_staged: false }
    }

    /// The rows of these keys, with the staged writes.
    ///
    /// # Errors
    /// Those of a read.
    pub async fn read(&self, table: &Arc<Table>, keys: &[Bytes]) -> Result<Vec<Row>> {
        let mut rows: Vec<_> = keys.iter().map(|key| RowWrite::check(key.clone(), Condition::Always)).collect();
        rows.sort_unstable_by(|a, b| a.row.key.cmp(&b.row.key));
        rows.dedup();
        let replies = self.participants.send(table, Piece::new(Action::Read, rows)).await?;
        Ok(replies.into_iter().flat_map(|reply| if let Reply::Rows(rows) = reply { rows } else { Vec::new() }).collect())
    }

    /// Locks rows, and returns the keys whose conditions do not hold. Such locks can be lost, so the commit checks the rows again.
    ///
    /// # Errors
    /// A deadlock, and those of a read.
    pub async fn lock(&self, table: &Arc<Table>, rows: Vec<RowWrite>) -> Result<Vec<Bytes>> {
        self.send_rows(table, rows, &|| Ok(Action::Lock)).await
    }

    /// Stages writes, which no other transaction sees before the commit.
    ///
    /// # Errors
    /// Those of a write. The transaction must then be dropped.
    pub async fn stage(&mut self, writes: Vec<TableWrites>) -> Result<Written> {
        self.participants.cluster.enable_commits().await?;
        self.has_staged = true;
        // Staging is concurrent, so two commits could each get one of two locks.
        let locks_first = is_small(&writes);
        for TableWrites { table, truncates, rows } in &writes {
            if *truncates {
                self.participants.send(table, Piece::new(Action::Truncate(self.participants.next_step()?), Vec::new())).await?;
            } else if locks_first {
                self.lock(table, rows.iter().map(|write| RowWrite::check(write.row.key.clone(), Condition::Always)).collect()).await?;
            }
        }
        let staged: Vec<_> = writes.into_iter().map(|writes| self.stage_rows(writes)).collect();
        Ok(try_join_all(staged).await?.into_iter().flatten().next().unwrap_or(Written::Done))
    }

    /// Returns the first conflict.
    async fn stage_rows(&self, TableWrites { table, rows, .. }: TableWrites) -> Result<Option<Written>> {
        let conflicts = self.send_rows(&table, rows, &|| self.participants.next_step().map(Action::Stage)).await?;
        Ok(conflicts.into_iter().next().map(|key| Written::Conflict(table.id, key)))
    }

    async fn send_rows(
        &self,
        table: &Arc<Table>,
        mut rows: Vec<RowWrite>,
        action: &(dyn Fn() -> Result<Action> + Sync),
    ) -> Result<Vec<Bytes>> {
        let mut conflicts = Vec::new();
        while !rows.is_empty() {
            let rest = rows.split_off(fitting_one_request(&rows));
            for reply in self.participants.send(table, Piece::new(action()?, std::mem::replace(&mut rows, rest))).await? {
                match reply {
                    Reply::Done(_) => {}
                    Reply::Conflicts(keys) => conflicts.extend(keys),
                    _ => return Err(Error::internal(format!("a tablet of '{}' has another range than the catalog gives it", table.name))),
                }
            }
        }
        Ok(conflicts)
    }

    /// Commits the staged writes and these. `in_doubt` is set while the transaction may commit although the caller goes away.
    ///
    /// # Errors
    /// Those of a write, after which nothing is written unless `in_doubt` is set.
    #[boxed]
    pub async fn commit(&mut self, mut writes: Vec<TableWrites>, in_doubt: &mut bool) -> Result<Written> {
        if !self.has_staged
            && is_small(&writes)
            && let [only] = &mut writes[..]
            && !only.truncates
        {
            match self.commit_in_one_phase(only, in_doubt).await {
                Ok(Reply::Done(_)) => return Ok(Written::Done),
                Ok(Reply::Conflicts(keys)) => return Ok(Written::Conflict(only.table.id, keys.into_iter().next().unwrap_or_default())),
                Ok(_) => {}
                Err(e) => return Err(e),
            }
        }
        match self.stage(writes).await? {
            Written::Done => *in_doubt = true,
            other => return Ok(other),
        }
        let deciding = tokio::spawn(decide_and_apply(self.participants.clone(), self.renewals.take()));
        let outcome = deciding.await.map_err(|e| Error::unavailable(format!("the commit ended early: {e}")))??;
        *in_doubt = false;
        if outcome == Outcome::Committed { Ok(Written::Done) } else { Err(aborted_by_tablet()) }
    }

    /// After a split, the tablet of the first row knows whether an earlier attempt has succeeded.
    async fn commit_in_one_phase(&self, TableWrites { table, rows, .. }: &mut TableWrites, in_doubt: &mut bool) -> Result<Reply> {
        let mut piece = Piece::new(Action::Commit, std::mem::take(rows));
        let reply = loop {
            let Some((first, last)) = piece.rows.first().zip(piece.rows.last()) else { break Ok(Reply::Done(None)) };
            let tablet = match self.participants.cluster.view().tablet_at(table, &first.row.key) {
                Ok(tablet) if tablet.range.contains(&last.row.key) || piece.is_uncertain => tablet.clone(),
                found => break found.map(|_| Reply::Misrouted),
            };
            *in_doubt = true;
            if let Some(reply) = self.participants.deliver(table, &tablet, &mut piece).await.transpose() {
                break reply;
            }
        };
        (*rows, *in_doubt) = (piece.rows, piece.is_uncertain && reply.is_err());
        reply
    }
}

impl Drop for Coordinator {
    fn drop(&mut self) {
        if let (Some(_), Ok(runtime)) = (&self.renewals, tokio::runtime::Handle::try_current()) {
            let participants = self.participants.clone();
            // A tablet that misses this waits for the end of the lease.
            runtime.spawn(async move { participants.broadcast(Action::Abort).await });
        }
    }
}

fn is_small(writes: &[TableWrites]) -> bool {
    writes.iter().flat_map(|writes| &writes.rows).map(RowWrite::weight).sum::<usize>() <= MAX_ONE_PHASE_BYTES
}

fn fitting_one_request(rows: &[RowWrite]) -> usize {
    let mut bytes = 0;
    let fits = |write: &&RowWrite| {
        bytes += write.weight();
        bytes <= MAX_REQUEST_BYTES
    };
    rows.iter().take_while(fits).count().max(1)
}

async fn renew(participants: Arc<Participants>) {
    loop {
        tokio::time::sleep(LEASE / RENEWALS).await;
        // The next renewal makes up for a lost one.
        let _ = timeout(LEASE / RENEWALS, participants.broadcast(Action::Renew { is_blocked: participants.is_blocked() })).await;
    }
}

/// The second phase. A tablet that misses it reads the outcome before it serves the rows.
async fn decide_and_apply(participants: Arc<Participants>, _renewals: Option<AbortOnDropHandle<()>>) -> Result<Outcome> {
    let (cluster, id, mut backoff) = (participants.cluster.clone(), participants.id, Backoff::with_timeout(DELIVERY_TIMEOUT));
    let outcome = loop {
        match cluster.decide(id, Outcome::Committed).await {
            Err(e) if is_transient(&e) && cluster.wait(&mut backoff, &e).await => {}
            decided => break decided.map_err(|e| e.with_reason(Reason::StatementCompletionUnknown))?,
        }
    };
    match participants.broadcast(if outcome == Outcome::Committed { Action::Apply } else { Action::Abort }).await {
        Ok(()) => drop(tokio::spawn(async move { cluster.forget_outcome(id).await })),
        Err(error) => tracing::warn!(transaction = id.0, ?outcome, %error, "a tablet has not got the outcome of a transaction"),
    }
    Ok(outcome)
}
