//! The cache of table definitions. All DDL is in the binary log, so an idle source need not poll the catalog.

use crate::catalog::Table;
use crate::gtid::Gtid;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// How long DDL that is not logged can go unnoticed in a table without writes.
const MAX_AGE: Duration = Duration::from_secs(300);
/// The server logs DDL before its catalog shows it.
const SETTLING_TIME: Duration = Duration::from_secs(5);
/// The cache is not used if the stream has been silent for this long.
const MAX_SILENCE: Duration = Duration::from_secs(2);
const MAX_HARMLESS: usize = 1024;

#[derive(Clone, Default)]
struct Entry {
    /// With the time before it was read.
    table: Option<(Instant, Arc<Table>)>,
    /// Definitions that were read earlier may be outdated.
    valid_from: Option<Instant>,
}

struct State {
    entries: Vec<Entry>,
    followed_at: Option<Instant>,
    /// The last DDL that kept the values of a table. A stream that reads it again no longer knows the definition before it.
    harmless: VecDeque<(usize, Gtid)>,
}

/// One entry for each captured table. The lock is never held across an await.
pub(crate) struct CatalogCache(Mutex<State>);

impl CatalogCache {
    pub fn new(tables: usize) -> Self {
        Self(Mutex::new(State { entries: vec![Entry::default(); tables], followed_at: None, harmless: VecDeque::new() }))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn get(&self, index: usize) -> Option<Arc<Table>> {
        let state = self.state();
        let (entry, is_followed) = (&state.entries[index], state.followed_at.is_some_and(|time| time.elapsed() < MAX_SILENCE));
        let (read_at, table) = entry.table.as_ref()?;
        (is_followed && Some(*read_at) >= entry.valid_from && read_at.elapsed() < MAX_AGE).then(|| table.clone())
    }

    /// The definition that was read last, however old it is.
    pub fn last(&self, index: usize) -> Option<Arc<Table>> {
        self.state().entries[index].table.as_ref().map(|(_, table)| table.clone())
    }

    pub fn put(&self, index: usize, read_at: Instant, table: Arc<Table>) {
        self.state().entries[index].table = Some((read_at, table));
    }

    /// Whether DDL keeps the values of a table. `judge` is asked unless an earlier stream has found that it does.
    pub fn is_harmless(&self, index: usize, gtid: &Gtid, judge: impl FnOnce() -> bool) -> bool {
        let (mut state, entry) = (self.state(), (index, gtid.clone()));
        if state.harmless.contains(&entry) {
            return true;
        }
        let is_harmless = judge();
        if is_harmless {
            state.harmless.truncate(MAX_HARMLESS - 1);
            state.harmless.push_front(entry);
        }
        is_harmless
    }

    pub fn invalidate(&self, tables: impl IntoIterator<Item = usize>) {
        let (mut state, settled) = (self.state(), Instant::now() + SETTLING_TIME);
        tables.into_iter().for_each(|index| state.entries[index].valid_from = Some(settled));
    }
}

/// A stream that reads the log. The cache is used only while it does.
pub(crate) struct Follower<'a>(pub &'a CatalogCache);

impl Follower<'_> {
    pub fn renew(&self) {
        self.0.state().followed_at = Some(Instant::now());
    }
}

impl Drop for Follower<'_> {
    fn drop(&mut self) {
        self.0.state().followed_at = None;
    }
}
