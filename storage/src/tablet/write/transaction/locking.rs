//! Waits for locks, and the transactions whose outcome a tablet needs.

use crate::tablet::Tablet;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::lock_table::{AppliedCommit, Checked, Locks, Participant};
use common::key::KeyRange;
use common::schema::Table;
use common::time::Timing;
use common::transaction::{Action, Holder, Request, TransactionId, aborted_by_tablet};
use common::{Error, Result};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedMutexGuard, RwLockReadGuard};
use tokio::time::{Instant, sleep_until, timeout_at};

/// How long a request of a transaction waits for a lock. Its coordinator then looks for a deadlock, and asks again.
const TRANSACTION_WAIT: Duration = Duration::from_millis(500);
/// How many transaction leases a plain write waits for a lock. It outlasts the locks of a gateway that has died.
const WRITE_WAIT_LEASES: u32 = 2;
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The longest pause of new commits that a reader can ask for.
const MAX_PAUSE: Duration = Duration::from_secs(1);

/// A transaction that has staged rows, and whose outcome the tablet has not applied.
#[derive(Clone, Copy, Debug)]
pub struct Undecided {
    /// Its id.
    pub id: TransactionId,
    /// Whether it must be aborted unless it has committed: its lease has ended, or its rows were checked against outdated rules.
    pub is_overdue: bool,
}

impl Checked {
    fn is_outdated(&self, table: &Table, erasure_fence: u64) -> bool {
        let (old, new) = (&self.table.spec, &table.spec);
        self.catalog_version < erasure_fence || new.read_only || (&old.constraints, old.append_only) != (&new.constraints, new.append_only)
    }
}

impl Tablet {
    /// The transactions that may have committed rows in `ranges`, which a read of the newest rows must not miss.
    #[must_use]
    pub fn undecided(&self, ranges: &[KeyRange]) -> Vec<Undecided> {
        let inner = &self.inner;
        if inner.locks.lock().open.is_empty() {
            return Vec::new();
        }
        let (table, fence, now) = (inner.table(), inner.numbering.lock().load_fence, inner.opened.elapsed());
        let undecided = |(id, open): (&TransactionId, &Participant)| {
            let checked = open.staged.as_ref().filter(|_| ranges.iter().any(|range| open.locks.may_meet(range)))?;
            Some(Undecided { id: *id, is_overdue: open.has_expired(now) || checked.is_outdated(&table, fence) })
        };
        inner.locks.lock().open.iter().filter_map(undecided).collect()
    }

    /// Frees the locks of silent transactions that have staged nothing.
    pub fn expire_locks(&self) {
        self.inner.locks.lock().expire(self.inner.opened.elapsed());
        self.inner.visible.wake();
    }

    /// Waits until a transaction holds no locks here.
    ///
    /// # Errors
    /// `NotMine` or `Fenced` once the tablet has ended.
    pub async fn transaction_ended(&self, id: TransactionId) -> Result<()> {
        self.inner.unlocked(id).await
    }

    /// The two-phase commits of the last `window`, and how far back that list is complete. New ones wait for `pause`.
    #[must_use]
    pub fn recent_commits(&self, window: Duration, pause: Duration) -> (Vec<AppliedCommit>, Duration) {
        let (mut locks, now) = (self.inner.locks.lock(), self.inner.opened.elapsed());
        locks.paused_until = locks.paused_until.max(now + pause.min(MAX_PAUSE));
        locks.recent_commits(window, now)
    }
}

impl Inner {
    /// Waits until no lock is in the way of a plain write. That stays so while the guard is held.
    pub(crate) async fn pass_locks(&self, conflicts: &(dyn Fn(&Locks) -> bool + Sync)) -> Result<RwLockReadGuard<'_, ()>> {
        let mut deadline = None;
        loop {
            let gate = self.lock_gate.read().await;
            let Some(holder) = self.locks.lock().holder(None, conflicts) else { return Ok(gate) };
            drop(gate);
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + Timing::current().transaction_lease * WRITE_WAIT_LEASES);
            let locked = |_| Error::exhausted(format!("a SQL transaction has locked rows of '{}'", self.table().name), RETRY_AFTER);
            Box::pin(timeout_at(deadline, self.unlocked(holder.id))).await.map_err(locked)??;
        }
    }

    async fn unlocked(&self, id: TransactionId) -> Result<()> {
        self.wait_until(|| !self.locks.lock().open.contains_key(&id)).await
    }

    /// Waits for the earlier requests of a transaction. `None` if it has ended.
    pub(super) async fn take_turn(&self, id: TransactionId) -> Option<OwnedMutexGuard<()>> {
        let turn = self.locks.lock().join(id, self.opened.elapsed())?.turn.clone();
        let turn = turn.lock_owned().await;
        self.locks.lock().open.contains_key(&id).then_some(turn)
    }

    /// Takes all locks of a request or none. Returns for each row whether the transaction had its lock before.
    pub(super) async fn lock(&self, request: &Request) -> Result<Result<Vec<bool>, Holder>> {
        let keys: Vec<&[u8]> = request.rows.iter().map(|write| &write.row.key[..]).collect();
        let (is_exclusive, deadline) = (matches!(request.action, Action::Truncate(_)), Instant::now() + TRANSACTION_WAIT);
        let conflicts = |locks: &Locks| (is_exclusive && locks.may_meet(&self.range)) || keys.iter().any(|key| locks.covers(key));
        loop {
            let holder = {
                let _gate = self.lock_gate.write().await;
                let mut table = self.locks.lock();
                let Some(holder) = table.holder(Some(request.id), &conflicts) else {
                    let own = &mut table.open.get_mut(&request.id).ok_or_else(aborted_by_tablet)?.locks;
                    own.is_exclusive |= is_exclusive;
                    return Ok(Ok(own.add(&keys)));
                };
                holder
            };
            match timeout_at(deadline, self.unlocked(holder.id)).await {
                Ok(unlocked) => unlocked?,
                Err(_) => return Ok(Err(holder)),
            }
        }
    }

    /// From here on, only its outcome ends a transaction.
    pub(super) async fn begin_staging(&self, id: TransactionId, table: Arc<Table>, catalog_version: u64) -> Result<()> {
        let resumes = self.opened + self.locks.lock().paused_until;
        if resumes > Instant::now() {
            sleep_until(resumes).await;
        }
        let checked = || Checked { table: table.clone(), catalog_version };
        self.locks.lock().open.get_mut(&id).ok_or_else(aborted_by_tablet)?.staged.get_or_insert_with(checked);
        // Whoever changes the rules later finds the transaction undecided.
        if checked().is_outdated(&self.table(), self.numbering.lock().load_fence) { Err(aborted_by_tablet()) } else { Ok(()) }
    }

    pub(crate) fn unlock(&self, id: TransactionId) {
        self.locks.lock().end(id);
        self.visible.wake();
    }
}
