//! The probe: what the stream and a verification share.
//!
//! A *watch* on a table begins at a checkpoint, and from then on records the keys that the stream writes. Any other key has had the same
//! row at the source ever since. So its row can be compared, and repaired, whenever it was read during the watch.

use super::checksums::is_within;
use super::touched::TouchedKeys;
use crate::source::mapper::Mapper;
use crate::source::session::Session;
use crate::source::target::Target;
use bytes::Bytes;
use common::key::KeyRange;
use common::version::VersionMap;
use connector_api::{Failure, Layout, Position, Result, Row};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// A table at a published checkpoint.
#[derive(Clone)]
pub(super) struct Followed {
    pub target: Target,
    /// It maps rows in the layout that the source describes.
    pub mapper: Arc<Mapper>,
    pub position: Position,
    pub version: VersionMap,
    generation: u64,
}

impl Followed {
    /// `None` while the table is copied, or catches up.
    fn of(session: &Session<'_>, index: usize) -> Result<Option<Self>> {
        let table = &session.ledger.tables[index];
        if table.is_stopped {
            let reason =
                table.behind.as_ref().and_then(|behind| behind.error.as_ref()).map_or("see its status", |(_, reason)| reason.as_str());
            return Err(Failure::incompatible(format!("it is stopped: {reason}")));
        }
        let is_published = table.state.copy.is_none() && table.versions.published == table.versions.checkpoint;
        let found = session.ledger.position.clone().zip(table.versions.checkpoint.clone()).filter(|_| is_published);
        Ok(found.map(|(position, version)| {
            let mapper = Arc::new(session.mappers[index].with_columns(session.layouts[index].clone()));
            Self { target: table.target.clone(), mapper, position, version, generation: table.generation }
        }))
    }

    /// Whether rows in this layout have the same columns. Revisions do not count.
    pub fn has_columns_of(&self, layout: &Layout) -> bool {
        let (own, other) = (self.mapper.layout.columns.iter(), layout.columns.iter());
        own.map(|column| (&column.name, column.ty, &column.id)).eq(other.map(|column| (&column.name, column.ty, &column.id)))
    }
}

/// The row that a key must have. `None` deletes it.
pub(super) type Repair = (Bytes, Option<Row>);

struct Watched {
    table: usize,
    ranges: Arc<[KeyRange]>,
    touched: TouchedKeys,
    /// The last checkpoint. The watch has begun once there is one.
    last: Option<Followed>,
    failure: Option<Failure>,
    repairs: Option<Vec<Repair>>,
    /// Whether repairs were requested that no checkpoint has published yet.
    is_repairing: bool,
}

#[derive(Default)]
struct State {
    watched: Option<Watched>,
    copy_request: Option<usize>,
}

/// The lock is never held across an await.
#[derive(Default)]
pub(in crate::source) struct Probe(Mutex<State>);

impl Probe {
    /// The stream calls this before it writes keys.
    pub fn touch<'k>(&self, table: usize, keys: impl Iterator<Item = &'k Bytes>) {
        let mut state = self.0.lock();
        let Some(watched) = state.active(table) else { return };
        if let Err(why) = keys.filter(|key| is_within(&watched.ranges, key)).try_for_each(|key| watched.touched.insert(key)) {
            watched.fail(why);
        }
    }

    /// The stream calls this before it truncates a table.
    pub fn truncate(&self, table: usize) {
        if let Some(watched) = self.0.lock().active(table) {
            watched.fail("it was truncated meanwhile: verify it again");
        }
    }

    /// The stream calls this between its last write and a checkpoint. Returns a table, and the number of its rows that were written.
    pub async fn repair(&self, session: &Session<'_>) -> Result<Option<(usize, u64)>> {
        let Some((table, repairs)) = self.take_repairs(session) else { return Ok(None) };
        let (mut batch, count) = (session.ledger.tables[table].target.batch(), repairs.len() as u64);
        for (key, row) in repairs {
            match row {
                Some(row) => batch.put(&key, &row, false),
                None => batch.delete(key),
            }
        }
        batch.send().await?;
        Ok(Some((table, count)))
    }

    fn take_repairs(&self, session: &Session<'_>) -> Option<(usize, Vec<Repair>)> {
        let mut state = self.0.lock();
        let watched = state.watched.as_mut().filter(|watched| watched.repairs.is_some())?;
        watched.standing(session)?;
        let mut repairs = watched.repairs.take()?;
        repairs.retain(|(key, _)| !watched.touched.contains(key));
        Some((watched.table, repairs))
    }

    /// The stream calls this after each checkpoint, when it has written nothing beyond it. Returns a table that it must copy again.
    pub fn checkpoint(&self, session: &Session<'_>) -> Option<usize> {
        let mut state = self.0.lock();
        if state.copy_request.is_some() {
            return state.copy_request.take();
        }
        let watched = state.watched.as_mut()?;
        watched.last = Some(watched.standing(session)?);
        watched.is_repairing = watched.repairs.is_some();
        None
    }

    pub(super) fn request_copy(&self, table: usize) {
        self.0.lock().copy_request = Some(table);
    }

    /// Begins a watch on some ranges at the table's next published checkpoint. There is one watch at a time.
    pub(super) async fn watch(&self, table: usize, ranges: Arc<[KeyRange]>) -> Result<(Watch<'_>, Followed)> {
        let watched =
            Watched { table, ranges, touched: TouchedKeys::default(), last: None, failure: None, repairs: None, is_repairing: false };
        self.0.lock().watched = Some(watched);
        let watch = Watch(self);
        let first = watch.reach(|_| true).await?;
        Ok((watch, first))
    }
}

impl State {
    fn active(&mut self, table: usize) -> Option<&mut Watched> {
        self.watched.as_mut().filter(|watched| watched.table == table && watched.last.is_some() && watched.failure.is_none())
    }
}

impl Watched {
    /// The table, if it is published and the watch is still valid.
    fn standing(&mut self, session: &Session<'_>) -> Option<Followed> {
        match (Followed::of(session, self.table), &self.last) {
            (Err(failure), _) => self.failure = Some(failure),
            (Ok(Some(now)), Some(last)) if now.generation != last.generation || !last.has_columns_of(&now.mapper.layout) => {
                self.fail("it was altered or copied meanwhile: verify it again");
            }
            (Ok(now), _) => return now.filter(|_| self.failure.is_none()),
        }
        None
    }

    fn fail(&mut self, why: &str) {
        (self.failure, self.touched) = (Some(Failure::transient(why)), TouchedKeys::default());
    }
}

/// Dropping it ends the watch.
pub(super) struct Watch<'a>(&'a Probe);

impl Watch<'_> {
    fn with<T>(&self, action: impl FnOnce(&mut Watched) -> T) -> Result<T> {
        let mut state = self.0.0.lock();
        let watched = state.watched.as_mut().ok_or_else(|| Failure::transient("the watch has ended"))?;
        watched.failure.clone().map_or_else(|| Ok(action(watched)), Err)
    }

    async fn wait_for<T>(&self, found: impl Fn(&mut Watched) -> Option<T>) -> Result<T> {
        loop {
            if let Some(found) = self.with(&found)? {
                return Ok(found);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for a checkpoint whose position meets a condition.
    pub async fn reach(&self, condition: impl Fn(&str) -> bool) -> Result<Followed> {
        self.wait_for(|watched| watched.last.clone().filter(|last| condition(&last.position))).await
    }

    /// Reads the keys that the stream has written so far.
    pub fn touched<T>(&self, read: impl FnOnce(&TouchedKeys) -> T) -> Result<T> {
        self.with(|watched| read(&watched.touched))
    }

    pub fn into_touched(self) -> Result<TouchedKeys> {
        self.with(|watched| std::mem::take(&mut watched.touched))
    }

    /// Has the stream write the repairs of untouched keys, and waits until they are published.
    pub async fn repair(&self, repairs: Vec<Repair>) -> Result<()> {
        self.with(|watched| (watched.repairs, watched.is_repairing) = (Some(repairs), true))?;
        self.wait_for(|watched| (!watched.is_repairing).then_some(())).await
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.0.0.lock().watched = None;
    }
}
