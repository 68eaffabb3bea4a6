//! Last-write-wins ordering for cells with an implicit timestamp.
//!
//! A timestamp is implicit if it is the server's time or the event time in the row key. The column may already hold a later
//! cell, for example from a Bigtable client with its own clock. That cell would shadow the new one, so the new cell's timestamp
//! is raised to it before the write is numbered. Of equal timestamps the higher seq wins. Explicit timestamps never change.
//!
//! The usual write reads no SSTable. Its key is probed only in those memtables and SSTables whose timestamp bounds
//! allow a later cell. In a table with event time in its key, these are the SSTables whose highest cell timestamp is above
//! their highest event time: the writer of an SSTable ensures that whenever a cell is later than its row's event time.

use crate::format::SstableRef;
use crate::memtable::{Newest, Versions};
use crate::raw::Scan;
use crate::read::stored;
use crate::tablet::Tablet;
use crate::tablet::state::inner::Inner;
use crate::tablet::state::read_view::{SstHandle, State};
use boxed::boxed;
use bytes::Bytes;
use common::Result;
use common::conditional::CheckAndMutate;
use common::ids::{FamilyId, Seq};
use common::row::{Columns, Mutation, ReadSpec, RowMutation};
use common::time::{Micros, TimeRange};
use futures::future::try_join_all;
use std::collections::HashMap;
use std::time::Duration;

/// Rows that are looked up concurrently.
const CONCURRENT_LOOKUPS: usize = 16;
/// A cell at most this far ahead of the server's time advances the tablet's clock. A fixed timestamp so near could be overtaken
/// by the clock before the write is numbered.
const MAX_CLOCK_ADVANCE: Duration = Duration::from_secs(10);
/// Explicit timestamps of the Bigtable API are multiples of this many microseconds.
const MILLISECOND: i64 = 1_000;

/// The timestamp of the newest cell, by column.
type Latest = HashMap<(FamilyId, Bytes), Micros>;

/// A row of a write that may hold a shadowing cell.
struct Candidate {
    /// Its position in the write.
    index: usize,
    event_time: Option<Micros>,
    /// The lowest implicit timestamp that it writes.
    floor: Micros,
    /// The SSTables to probe; `None` if a memtable already has a later cell.
    sstables: Option<Vec<SstHandle>>,
}

impl Tablet {
    /// Raises the implicit timestamps in `rows`, so that no cell that is visible now shadows them. Call it before [`Self::write`].
    ///
    /// # Errors
    /// As for [`Self::read_row`].
    #[boxed]
    pub async fn supersede(&self, rows: &mut [RowMutation]) -> Result<()> {
        self.supersede_in(rows, has_late_cells).await
    }

    /// [`Self::supersede`] for both branches of a conditional write. It reads its row anyway, so no SSTable is skipped.
    ///
    /// # Errors
    /// As for [`Self::read_row`].
    #[boxed]
    pub async fn supersede_branches(&self, check: &mut CheckAndMutate) -> Result<()> {
        let branch = |mutations: &Vec<Mutation>| RowMutation { key: check.key.clone(), mutations: mutations.clone() };
        let mut branches = [branch(&check.then), branch(&check.otherwise)];
        self.supersede_all(&mut branches).await?;
        [check.then, check.otherwise] = branches.map(|row| row.mutations);
        Ok(())
    }

    /// [`Self::supersede`] without skipping any SSTable, for rows that may depend on their old values.
    pub(crate) async fn supersede_all(&self, rows: &mut [RowMutation]) -> Result<()> {
        self.supersede_in(rows, |_| true).await
    }

    async fn supersede_in(&self, rows: &mut [RowMutation], probed: fn(&SstableRef) -> bool) -> Result<()> {
        if self.inner.is_metrics() {
            return Ok(());
        }
        let now = self.inner.timestamp(&mut self.inner.numbering.lock());
        let state = self.inner.state();
        let sstables: Vec<&SstHandle> = state.sstables.iter().filter(|sst| probed(&sst.0.entry)).collect();
        let in_range = rows.iter().enumerate().filter(|(_, row)| self.range().contains(&row.key));
        let candidates: Vec<_> = in_range.filter_map(|(index, row)| candidate(&state, &sstables, (index, row), now)).collect();
        for chunk in candidates.chunks(CONCURRENT_LOOKUPS) {
            let mut lookups = Vec::with_capacity(chunk.len());
            for candidate in chunk {
                lookups.push(self.later_cells(&rows[candidate.index], candidate));
            }
            for (candidate, latest) in chunk.iter().zip(try_join_all(lookups).await?) {
                self.raise(&mut rows[candidate.index], candidate.event_time, latest, now);
            }
        }
        Ok(())
    }

    /// The visible cells above the candidate's floor.
    async fn later_cells(&self, row: &RowMutation, candidate: &Candidate) -> Result<Latest> {
        let (columns, oldest) = (set_columns(row), Micros(candidate.floor.0.saturating_add(1)));
        if let Some(sstables) = &candidate.sstables {
            let scan = Scan { columns: columns.clone(), oldest, ..Scan::all(Vec::new(), Seq::MAX) };
            if !stored(sstables, &row.key, &scan).await?.cells.iter().any(|cell| cell.timestamp >= oldest) {
                return Ok(Latest::new());
            }
        }
        // A tombstone in any other source may hide what the probe found.
        let spec = ReadSpec { columns, timestamps: TimeRange { start: oldest, end: Micros::MAX }, ..ReadSpec::row(&row.key) };
        let cells = self.read_row(&row.key, &spec, Seq::MAX).await?.map_or_else(Vec::new, |found| found.cells);
        Ok(cells.into_iter().map(|cell| ((cell.family, cell.qualifier), cell.timestamp)).collect())
    }

    fn raise(&self, row: &mut RowMutation, event_time: Option<Micros>, mut latest: Latest, now: Micros) {
        for mutation in &mut row.mutations {
            match mutation {
                Mutation::Set { family, qualifier, timestamp, .. } if is_implicit(*timestamp, event_time) => {
                    let shadow = latest.get(&(*family, qualifier.clone())).filter(|at| **at > timestamp.unwrap_or(now));
                    let Some(raised) = shadow.copied().map(superseding) else { continue };
                    if timestamp.is_none() && raised <= now.after(MAX_CLOCK_ADVANCE) {
                        self.inner.numbering.lock().timestamp(raised);
                    } else {
                        *timestamp = Some(raised);
                    }
                }
                Mutation::DeleteRow => latest.clear(),
                Mutation::DeleteFamily { family } => latest.retain(|(of, _), _| *of != *family),
                Mutation::DeleteColumn { family, qualifier, timestamps } if *timestamps == TimeRange::ALL => {
                    latest.remove(&(*family, qualifier.clone()));
                }
                _ => {}
            }
        }
    }
}

impl Inner {
    /// False if memtables and SSTable bounds prove that no stored cell is later than these rows. Each is a key and the timestamp of its
    /// cells, which is `now` if it has none.
    pub(crate) fn may_be_shadowed<'k>(&self, now: Micros, mut rows: impl Iterator<Item = (&'k [u8], Option<Micros>)>) -> bool {
        let state = self.state();
        let sstables: Vec<&SstHandle> = state.sstables.iter().filter(|sst| has_late_cells(&sst.0.entry)).collect();
        let keys = state.known.table.key_schema();
        rows.any(|(key, timestamp)| {
            let floor = timestamp.unwrap_or(now);
            let has_later = |versions: &Versions| match versions {
                Versions::One(entry) => entry.latest_cell() > floor,
                Versions::Few(entries) => entries.iter().any(|entry| entry.latest_cell() > floor),
                Versions::Many(_) => true,
            };
            state.memtables().any(|memtable| memtable.has_cells_after(floor) && memtable.row(key, has_later) == Some(true))
                || sstables.iter().any(|sst| sst.0.entry.timestamps.1 > floor && keys.event_time(key).is_none_or(|time| sst.may_hold(time)))
        })
    }
}

/// Whether an SSTable may hold a cell that is later than its row's event time, or rows without an event time.
fn has_late_cells(sstable: &SstableRef) -> bool {
    sstable.event_times.is_none_or(|(_, last)| sstable.timestamps.1 > last)
}

fn is_implicit(timestamp: Option<Micros>, event_time: Option<Micros>) -> bool {
    timestamp.is_none() || timestamp == event_time
}

/// The timestamp that supersedes a cell. A version that a Bigtable client may have named is kept; any other is replaced.
fn superseding(timestamp: Micros) -> Micros {
    Micros(timestamp.0 + i64::from(timestamp.0 % MILLISECOND == 0))
}

/// The row as a candidate, unless memtables and SSTable bounds prove that nothing shadows it.
fn candidate(state: &State, sstables: &[&SstHandle], (index, row): (usize, &RowMutation), now: Micros) -> Option<Candidate> {
    let event_time = state.known.table.key_schema().event_time(&row.key);
    let implicit = |mutation: &Mutation| match mutation {
        Mutation::Set { timestamp, .. } if is_implicit(*timestamp, event_time) => Some(timestamp.unwrap_or(now)),
        _ => None,
    };
    let floor = row.mutations.iter().filter_map(implicit).min()?;
    let mut memtables = state.memtables().filter(|memtable| memtable.has_cells_after(floor));
    if memtables.any(|memtable| memtable.row(&row.key, |versions| has_cell_after(versions, row, floor)) == Some(true)) {
        return Some(Candidate { index, event_time, floor, sstables: None });
    }
    let may_shadow = |sst: &&SstHandle| sst.0.entry.timestamps.1 > floor && event_time.is_none_or(|time| sst.may_hold(time));
    let sstables: Vec<_> = sstables.iter().copied().filter(may_shadow).cloned().collect();
    (!sstables.is_empty()).then_some(Candidate { index, event_time, floor, sstables: Some(sstables) })
}

/// Whether a memtable row may have a cell above `floor` in a column that `row` sets.
fn has_cell_after(versions: &Versions, row: &RowMutation, floor: Micros) -> bool {
    match versions {
        Versions::One(entry) => entry.latest_cell() > floor,
        Versions::Few(entries) => entries.iter().any(|entry| entry.latest_cell() > floor),
        Versions::Many(_) => {
            let scan = Scan { columns: set_columns(row), ..Scan::all(Vec::new(), Seq::MAX) };
            let mut cells = Vec::new();
            versions.cells(&scan, Some(&Newest { cells: 1, timestamps: TimeRange::ALL, hides: &|_, _, _, _| false }), &mut cells);
            cells.iter().any(|cell| cell.timestamp > floor)
        }
    }
}

/// A superset of the columns that a row sets.
fn set_columns(row: &RowMutation) -> Columns {
    let column = |mutation: &Mutation| match mutation {
        Mutation::Set { family, qualifier, .. } => Some((*family, Some(qualifier.clone()))),
        _ => None,
    };
    let columns = Columns::Some(row.mutations.iter().filter_map(column).collect());
    columns.coarsened().unwrap_or(columns)
}
