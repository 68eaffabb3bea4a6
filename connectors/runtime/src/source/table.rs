//! One captured table: its versions, and what the source remembers of its columns and its copy.
//!
//! A table is *followed* while it has a checkpoint and is not stopped. Any other is left out of the stream, and readers keep its
//! published version.

use super::evolution::KnownColumns;
use super::target::Target;
use common::ErrorKind;
use connector_api::{Position, Result};
use protocol::catalog::RecordWrite;
use protocol::connectors::captured::{Behind, Owner, Versions};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What a source remembers of one table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct TableState {
    /// The source table that was copied.
    pub remote: String,
    /// Its [`identity`](connector_api::Source::identity). A stored state may lack it.
    pub identity: Option<String>,
    /// The last resnapshot request that was accepted.
    pub request: u64,
    pub columns: KnownColumns,
    /// The [`Table::retypings`](common::schema::Table::retypings) of the copy.
    pub retypings: u32,
    /// The driver's record of what was copied.
    pub origin: Option<String>,
    /// Columns whose values the stream has skipped, because the source did not describe them then.
    pub skipped: BTreeSet<String>,
    /// Whether the rules of a private column have changed since the last resnapshot request, in a source that has only a log.
    pub may_keep_private: bool,
    /// A private column that the log has renamed since `columns` were compared.
    pub renamed_private: Option<String>,
    /// The positions that a followed table is ahead by, until the stream has passed them.
    pub copy: Option<CopyState>,
    /// The copy of a table that has no checkpoint yet.
    pub pending: Option<PendingCopy>,
    /// Whether a table without a checkpoint still has its published rows, but for erased ones.
    pub is_intact: bool,
}

impl TableState {
    pub fn has_private_column(&self) -> bool {
        self.columns.values().any(|column| column.is_private)
    }
}

/// A table has all changes before `start`, and none after `end`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct CopyState {
    pub start: Position,
    /// Always empty. The gateways of cluster version 4 require the field.
    pub chunks: Vec<String>,
    pub end: Option<Position>,
}

impl CopyState {
    pub fn between(start: Position, end: Position) -> Self {
        Self { start, chunks: Vec::new(), end: Some(end) }
    }

    /// Whether the copied rows may be newer than the events that follow.
    pub fn is_fuzzy(&self) -> bool {
        self.end.as_ref() != Some(&self.start)
    }
}

/// A copy that runs beside the stream.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct PendingCopy {
    /// The stream's position when it began. The database keeps its log from there.
    pub resume: Position,
    pub start: Position,
    /// The chunks that are not durable yet. Without them, an interrupted copy starts over.
    pub chunks: Option<Vec<String>>,
    /// Set once all chunks are durable.
    pub end: Option<Position>,
}

impl PendingCopy {
    pub fn at(position: &Position) -> Self {
        Self { resume: position.clone(), start: position.clone(), chunks: None, end: None }
    }

    pub fn is_resumable(&self) -> bool {
        self.chunks.is_some() || self.end.is_some()
    }
}

pub(super) struct CapturedTable {
    pub target: Target,
    pub versions: Versions,
    pub state: TableState,
    pub behind: Option<Behind>,
    pub is_stopped: bool,
    /// Grows with each [`Self::discard`], which ends a running copy.
    pub generation: u64,
    /// All three as of the last commit.
    saved: (Versions, TableState, Option<Behind>),
}

impl CapturedTable {
    pub fn load(target: Target, state: TableState) -> Self {
        let (catalog, name) = (target.cluster.catalog(), &target.table.name);
        let (versions, behind) = (Versions::of(&catalog, name), Behind::of(&catalog, name));
        let saved = (versions.clone(), state.clone(), behind.clone());
        // An apply deletes the versions of a table that leaves the source.
        let state = if catalog.record(&Versions::key(name)).is_some() { state } else { TableState::default() };
        Self { target, versions, state, behind, is_stopped: false, generation: 0, saved }
    }

    pub fn name(&self) -> &str {
        &self.target.table.name
    }

    pub fn is_followed(&self) -> bool {
        self.versions.checkpoint.is_some() && !self.is_stopped
    }

    pub fn is_discarded(&self) -> bool {
        self.versions.checkpoint.is_none() && self.state.pending.is_none()
    }

    /// Whether its copy is complete, so that it can join the stream.
    pub fn is_copied(&self) -> bool {
        !self.is_stopped && self.state.pending.as_ref().is_some_and(|copy| copy.end.is_some())
    }

    /// Whether readers may see all that was written to it, which is true of the deletes of an erasure.
    fn is_settled(&self) -> bool {
        self.state.is_intact || (self.versions.checkpoint.is_some() && self.versions.checkpoint == self.versions.published)
    }

    /// Makes a later snapshot copy the table, which must have no writes after its checkpoint.
    pub fn discard(&mut self) {
        self.state.is_intact = self.is_settled();
        (self.versions.checkpoint, self.state.copy, self.state.pending, self.state.origin) = (None, None, None, None);
        self.generation += 1;
    }

    /// Leaves the stream at `position` as a complete copy, which joins again without reading the table.
    pub fn suspend(&mut self, position: &Position) {
        let Some(copy) = self.versions.checkpoint.as_ref().map(|_| self.state.copy.take()) else { return };
        let CopyState { start, end, .. } = copy.unwrap_or_else(|| CopyState::between(position.clone(), position.clone()));
        (self.state.is_intact, self.versions.checkpoint) = (self.is_settled(), None);
        self.state.pending = Some(PendingCopy { start, end, ..PendingCopy::at(position) });
    }

    /// Takes the table's present version as its checkpoint.
    pub async fn mark(&mut self) -> Result<()> {
        self.versions.checkpoint = Some(self.target.version().await?);
        Ok(())
    }

    /// Publishes the deletes of erasures in a table that the stream does not write. Returns whether there were any.
    pub async fn refresh(&mut self) -> Result<bool> {
        if !self.is_settled() {
            return Ok(false);
        }
        let version = Some(self.target.version().await?);
        if self.versions.checkpoint.is_some() {
            self.versions.checkpoint.clone_from(&version);
        }
        Ok(std::mem::replace(&mut self.versions.published, version) != self.versions.published)
    }

    /// Undoes the writes after the checkpoint. None may be in flight.
    pub async fn roll_back(&mut self) -> Result<()> {
        let Some(checkpoint) = &self.versions.checkpoint else { return self.refresh().await.map(drop) };
        match self.target.roll_back(checkpoint).await {
            Err(error) if error.kind == ErrorKind::ChangesLost => {
                tracing::warn!(table = self.name(), %error, "cannot roll a captured table back; it will be copied again");
                self.discard();
                self.state.is_intact = false;
                return Ok(());
            }
            outcome => outcome?,
        }
        if self.is_settled() { self.refresh().await.map(drop) } else { self.mark().await }
    }

    /// Adds the writes of all that has changed since the last call. The state has the record `state_key`.
    pub fn save(&mut self, source: &str, state_key: impl FnOnce(&str) -> String, writes: &mut Vec<RecordWrite>) -> Result<()> {
        let Self { target, versions, state, behind, saved, .. } = self;
        let (name, has_new_state) = (&target.table.name, saved.1 != *state);
        if !has_new_state && saved.0 == *versions && saved.2 == *behind {
            return Ok(());
        }
        // No record has this version, so the write passes only if the owner is unchanged.
        let owner = Owner { source: source.to_owned(), epoch: target.epoch };
        writes.push(RecordWrite::put(Owner::key(name), &owner)?.if_version(u64::MAX));
        writes.push(RecordWrite::put(Versions::key(name), versions)?);
        saved.0.clone_from(versions);
        if has_new_state {
            writes.push(RecordWrite::put(state_key(name), state)?);
            saved.1.clone_from(state);
        }
        if saved.2 != *behind {
            let key = Behind::key(name);
            writes.push(behind.as_ref().map_or_else(|| Ok(RecordWrite::delete(&key)), |behind| RecordWrite::put(&key, behind))?);
            saved.2.clone_from(behind);
        }
        Ok(())
    }
}
