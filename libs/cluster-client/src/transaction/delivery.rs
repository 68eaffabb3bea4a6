//! Takes the requests of one transaction to the tablets, through lock waits, moves, splits and merges.
//!
//! Tablets share a step only if they were disjoint when it was sent. A tablet that has a step therefore has all rows of a repeated
//! request, unless it comes from a merge.

use crate::Cluster;
use crate::call::{BULK_TIMEOUT, RETRY_TIMEOUT, is_transient};
use crate::erasure::ErasedRows;
use crate::router::MAX_CONCURRENT_WRITES;
use boxed::boxed;
use common::backoff::Backoff;
use common::ids::{TableId, TabletId};
use common::key::KeyRange;
use common::schema::Table;
use common::transaction::{Action, Condition, Holder, Reply, Request, RowWrite, Step, TransactionId, rolled_back};
use common::{Error, ErrorKind, Reason, Result};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use protocol::catalog::Tablet;
use protocol::rpc::tablet::{Target, TransactRequest, decode_reply};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::time::Instant;

/// How long a request is retried while its tablet is unreachable or overloaded.
pub(super) const DELIVERY_TIMEOUT: Duration = RETRY_TIMEOUT.saturating_mul(3);
/// How long a request waits for the locks of other transactions.
const LOCK_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a transaction waits for one that is blocked itself, before it takes that for a deadlock.
const DEADLOCK_TIMEOUT: Duration = Duration::from_secs(2);
/// The tablets that get a request without rows at once.
const MAX_CONCURRENT_NOTICES: usize = 256;
/// A request with more rows may write SSTables.
const MAX_QUICK_ROWS: usize = 1024;

/// The tablets of a transaction.
#[derive(Debug)]
pub(super) struct Participants {
    pub cluster: Arc<Cluster>,
    pub id: TransactionId,
    next_step: AtomicU32,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// The key ranges that have got a request, by the tablet that had them then.
    ranges: BTreeMap<(TableId, TabletId), (Arc<Table>, KeyRange)>,
    /// When a tablet last answered that it has to wait.
    blocked_at: Option<Instant>,
    holds_locks: bool,
}

/// Rows in a key range, or the whole range.
pub(super) struct Piece {
    pub range: KeyRange,
    pub action: Action,
    pub rows: Vec<RowWrite>,
    /// Whether an earlier attempt may have arrived.
    pub is_uncertain: bool,
}

impl Piece {
    pub fn new(action: Action, rows: Vec<RowWrite>) -> Self {
        Self { range: KeyRange::ALL, action, rows, is_uncertain: false }
    }

    /// The parts for these tablets, which cover its range.
    fn split(mut self, tablets: Vec<Tablet>) -> Vec<(Tablet, Self)> {
        let (has_rows, mut parts) = (!self.rows.is_empty(), Vec::new());
        for tablet in tablets.into_iter().rev() {
            let rows = self.rows.split_off(self.rows.partition_point(|write| write.row.key < tablet.range.start));
            if !has_rows || !rows.is_empty() {
                let range = tablet.range.clone();
                parts.push((tablet, Self { range, action: self.action, rows, is_uncertain: self.is_uncertain }));
            }
        }
        parts.reverse();
        parts
    }
}

impl Participants {
    pub fn new(cluster: Arc<Cluster>) -> Self {
        Self { cluster, id: TransactionId::from_random(rand::random()), next_step: AtomicU32::new(0), state: Mutex::default() }
    }

    pub fn next_step(&self) -> Result<Step> {
        Step::try_from(self.next_step.fetch_add(1, Ordering::Relaxed))
            .map_err(|_| Reason::ProgramLimitExceeded.error(format!("a transaction can stage rows {} times: commit more often", Step::MAX)))
    }

    pub fn is_blocked(&self) -> bool {
        self.state.lock().blocked_at.is_some_and(|at| at.elapsed() < DEADLOCK_TIMEOUT / 2)
    }

    /// Sends a request without rows to all tablets. One that fails does not hold up the others.
    pub async fn broadcast(&self, action: Action) -> Result<()> {
        let ranges: Vec<_> = self.state.lock().ranges.values().cloned().collect();
        let sends: Vec<_> = ranges
            .iter()
            .map(|(table, range)| self.send(table, Piece { range: range.clone(), ..Piece::new(action, Vec::new()) }))
            .collect();
        let results: Vec<_> = stream::iter(sends).buffer_unordered(MAX_CONCURRENT_NOTICES).collect().boxed().await;
        results.into_iter().try_for_each(|result| result.map(drop))
    }

    /// Sends a piece to the tablets that have its rows. Locks are taken in key order, which avoids deadlocks.
    #[boxed]
    pub async fn send(&self, table: &Arc<Table>, piece: Piece) -> Result<Vec<Reply>> {
        let tablets = self.cluster.tablets_in(table, std::slice::from_ref(&piece.range))?;
        let stages = matches!(piece.action, Action::Stage(_) | Action::Truncate(_));
        if stages && piece.is_uncertain && !tablets.iter().all(|tablet| piece.range.covers(&tablet.range)) {
            return Err(rolled_back("tablets were merged while one of them did not answer"));
        }
        let at_once = if matches!(piece.action, Action::Lock | Action::Truncate(_)) { 1 } else { MAX_CONCURRENT_WRITES };
        let sends: Vec<_> = piece.split(tablets).into_iter().map(|(tablet, part)| self.send_part(table, tablet, part).boxed()).collect();
        stream::iter(sends).buffered(at_once).try_concat().boxed().await
    }

    async fn send_part(&self, table: &Arc<Table>, tablet: Tablet, mut piece: Piece) -> Result<Vec<Reply>> {
        if let Some(reply) = self.deliver(table, &tablet, &mut piece).await? {
            return Ok(vec![reply]);
        }
        if let (Action::Stage(step) | Action::Truncate(step), false) = (&mut piece.action, piece.is_uncertain) {
            *step = self.next_step()?;
        }
        self.send(table, piece).await
    }

    /// Sends a piece until a tablet carries it out. `None` if that tablet was split or merged.
    pub async fn deliver(&self, table: &Arc<Table>, tablet: &Tablet, piece: &mut Piece) -> Result<Option<Reply>> {
        if !matches!(piece.action, Action::Renew { .. } | Action::Apply | Action::Abort) {
            self.state.lock().ranges.insert((table.id, tablet.id), (table.clone(), tablet.range.clone()));
        }
        let (began, mut suspected, mut backoff) = (Instant::now(), None, None);
        loop {
            match self.attempt(table, tablet, piece).await {
                Ok(Reply::Blocked(holder)) => self.check_wait(table, holder, began, &mut suspected)?,
                Ok(reply) => return Ok(Some(self.note(tablet, piece.action, reply))),
                Err(error) => {
                    piece.is_uncertain |= matches!(error.kind, ErrorKind::Unavailable | ErrorKind::DeadlineExceeded | ErrorKind::Internal);
                    let backoff = backoff.get_or_insert_with(|| Backoff::with_timeout(DELIVERY_TIMEOUT));
                    if !(is_transient(&error) || error.kind == ErrorKind::DeadlineExceeded) || !self.cluster.wait(backoff, &error).await {
                        return Err(error);
                    }
                    if !self.cluster.view().tablets(table)?.iter().any(|now| now.id == tablet.id) {
                        return Ok(None);
                    }
                }
            }
        }
    }

    async fn attempt(&self, table: &Table, tablet: &Tablet, piece: &mut Piece) -> Result<Reply> {
        let (catalog, (mut client, route)) = (self.cluster.catalog(), self.cluster.client(tablet.table, tablet.id)?);
        // The request vouches for this version of the catalog, and a new constraint fences the earlier ones.
        let has_more = |now: &Arc<Table>| now.spec.sql_constraints().any(|rule| !table.spec.table_constraints.contains(rule));
        if matches!(piece.action, Action::Commit | Action::Stage(_)) && catalog.table_by_id(table.id).is_some_and(has_more) {
            let why = format!("table '{}' has a new constraint", table.name);
            let is_in_doubt = piece.is_uncertain && piece.action == Action::Commit;
            return Err(if is_in_doubt { Error::refused(why).with_reason(Reason::StatementCompletionUnknown) } else { rolled_back(&why) });
        }
        if let Some(mut erased) = ErasedRows::of(&catalog, tablet.table) {
            let mut rows = piece.rows.iter().filter(|write| !write.row.mutations.is_empty());
            let exists = |write: &RowWrite| matches!(write.condition, Condition::Unchanged(_));
            rows.try_for_each(|write| erased.check_change(&write.row.key, &write.row.mutations, exists(write)))?;
            // A tombstone would store the subject again.
            piece.rows.iter_mut().filter(|write| erased.contains_key(&write.row.key)).for_each(|write| write.row.mutations.clear());
        }
        let request =
            Request { id: self.id, action: piece.action, rows: std::mem::take(&mut piece.rows), checked_version: catalog.version };
        let message = TransactRequest::new(Target::new(tablet.table, tablet.id), &request);
        piece.rows = request.rows;
        let timeout = if piece.rows.len() > MAX_QUICK_ROWS { BULK_TIMEOUT } else { DELIVERY_TIMEOUT };
        decode_reply(self.cluster.answered_within(timeout, route, client.transact(message?)).await?.get_ref())
    }

    fn note(&self, tablet: &Tablet, action: Action, reply: Reply) -> Reply {
        if let (Action::Commit | Action::Apply, Reply::Done(seq)) = (action, &reply) {
            self.cluster.note_write(tablet.id, seq.map(|seq| seq.0));
            self.state.lock().ranges.remove(&(tablet.table, tablet.id));
        }
        self.state.lock().holds_locks |= matches!(action, Action::Lock | Action::Stage(_) | Action::Truncate(_));
        reply
    }

    /// In a cycle all transactions are blocked, and one of them waits for a lower id. That one gives up.
    fn check_wait(&self, table: &Table, holder: Holder, began: Instant, suspected: &mut Option<Instant>) -> Result<()> {
        let mut state = self.state.lock();
        state.blocked_at = Some(Instant::now());
        *suspected = (state.holds_locks && holder.is_blocked && holder.id < self.id).then(|| suspected.unwrap_or_else(Instant::now));
        if suspected.is_some_and(|since| since.elapsed() > DEADLOCK_TIMEOUT) {
            let message = format!("deadlock detected on rows of '{}': run the transaction again", table.name);
            return Err(Error::refused(message).with_reason(Reason::DeadlockDetected));
        }
        if began.elapsed() > LOCK_TIMEOUT {
            return Err(rolled_back(&format!("another transaction has locked rows of '{}' for {} s", table.name, LOCK_TIMEOUT.as_secs())));
        }
        Ok(())
    }
}
