//! A tablet's part in SQL transactions. `docs/design/dml.md` has the protocol.
//!
//! A request takes its locks in `locking`, and checks its rows in `checks`. It then writes them, or stages them in `steps`.

mod checks;
mod locking;
mod steps;

pub use locking::Undecided;

use crate::tablet::state::request_dedup::answered;
use crate::tablet::{RequestId, Tablet};
use boxed::boxed;
use checks::Verdict;
use common::transaction::{Action, Condition, Reply, Request, TransactionId, aborted_by_tablet};
use common::{Error, Result};
use std::time::Duration;

/// The wait of a gateway that has not yet heard of an erasure.
const CATALOG_DELAY: Duration = Duration::from_millis(100);

/// The id under which a one-phase commit is deduplicated.
fn request_id(id: TransactionId) -> RequestId {
    u128::from(id.0).to_le_bytes()
}

impl Tablet {
    /// Refuses rows that have passed the erasure ledger of a catalog version below the [fence](Self::fence_loads).
    ///
    /// # Errors
    /// `ResourceExhausted`, so that the writer checks them again.
    pub fn check_ledger(&self, checked_version: u64) -> Result<()> {
        if checked_version < self.inner.numbering.lock().load_fence {
            let message =
                "the rows were checked before an erasure began or a constraint was added: retry, or use a gateway that reaches the masters";
            return Err(Error::exhausted(message, CATALOG_DELAY));
        }
        Ok(())
    }

    /// Carries out a request of a transaction, to its end even if the caller goes away.
    ///
    /// # Errors
    /// As for [`Self::write`], but the error of one row fails all of them.
    #[boxed]
    pub async fn transact(&self, request: Request) -> Result<Reply> {
        let inner = &self.inner;
        inner.check_open()?;
        inner.check_kind(false)?;
        inner.check_not_metrics("transactions")?;
        if let Action::Renew { is_blocked } = request.action {
            if let Some(open) = inner.locks.lock().open.get_mut(&request.id) {
                (open.renewed, open.is_blocked) = (inner.opened.elapsed(), is_blocked);
            }
            return Ok(Reply::Done(None));
        }
        let tablet = self.clone();
        let task = tokio::spawn(async move { tablet.run_in_turn(request).await });
        task.await.map_err(|e| Error::unavailable(format!("a write ended early: {e}")))?
    }

    async fn run_in_turn(&self, request: Request) -> Result<Reply> {
        let (inner, id) = (&self.inner, request.id);
        let turn = inner.take_turn(id).await;
        if let Some(answer) = inner.repeated((request.action == Action::Commit).then(|| request_id(id))) {
            inner.unlock(id);
            return answered(answer).await.map(|_| Reply::Done(Some(inner.visible())));
        }
        match request.action {
            Action::Apply | Action::Abort => {
                inner.finish(id, request.action == Action::Apply).await?;
                Ok(Reply::Done(Some(inner.visible())))
            }
            _ if turn.is_none() => Err(aborted_by_tablet()),
            _ if !request.rows.is_sorted_by(|a, b| a.row.key < b.row.key) => Err(Error::invalid("the rows are not in key order")),
            _ if !request.rows.iter().all(|write| inner.range.contains(&write.row.key)) => Ok(Reply::Misrouted),
            Action::Stage(step) | Action::Truncate(step) if inner.queue.lock().staged.has_run(id.run(step)) => Ok(Reply::Done(None)),
            Action::Read => inner.read_own(id, &request.rows).await.map(Reply::Rows),
            _ => self.lock_and_write(request).await,
        }
    }

    async fn lock_and_write(&self, request: Request) -> Result<Reply> {
        let inner = &self.inner;
        let were_locked = match inner.lock(&request).await? {
            Ok(were_locked) => were_locked,
            Err(holder) => return Ok(Reply::Blocked(holder)),
        };
        let (Request { id, action, rows, checked_version }, table) = (request, inner.table());
        self.check_ledger(checked_version)?;
        // The next holder of a row that is only locked would not notice this commit before it is visible.
        let unlocks_early = rows.iter().all(|write| !write.row.mutations.is_empty());
        let has_updates = rows.iter().any(|write| matches!(write.condition, Condition::Unchanged(_)));
        let mut rows = match inner.check_writes(id, &table, rows, &were_locked).await? {
            Verdict::Conflicts(keys) => return Ok(Reply::Conflicts(keys)),
            Verdict::Valid(rows) => rows,
        };
        if has_updates { self.supersede_all(&mut rows).await } else { self.supersede(&mut rows).await }?;
        match action {
            Action::Commit if rows.is_empty() => inner.unlock(id),
            Action::Commit => {
                // The fence may have risen while the rows were read.
                self.check_ledger(checked_version)?;
                inner.write_locked(&rows, unlocks_early.then_some(id), request_id(id)).await?;
                inner.unlock(id);
            }
            Action::Stage(step) if !rows.is_empty() => {
                inner.begin_staging(id, table, checked_version).await?;
                inner.stage_rows(id.run(step), rows).await?;
            }
            Action::Truncate(step) => {
                inner.begin_staging(id, table, checked_version).await?;
                inner.stage_truncation(id.run(step)).await?;
            }
            _ => {}
        }
        Ok(Reply::Done((action == Action::Commit).then(|| inner.visible())))
    }
}
