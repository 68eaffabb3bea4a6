//! The comparison of one table, in two steps.
//!
//! A *survey* finds the key ranges whose checksums differ. It leaves out the keys that changed between its two reads, but it may still
//! suspect a range wrongly. An *inspection* then compares the rows of these ranges under a watch, and is exact.

use super::checksums::{Checksums, ENTRY_BYTES, is_within};
use super::probe::{Followed, Probe, Repair, Watch};
use super::sides::{Expected, SourceRows, stored_rows};
use super::touched::TouchedKeys;
use crate::source::session::CALL_TIMEOUT;
use crate::worker::within;
use bytes::Bytes;
use common::key::KeyRange;
use connector_api::{Failure, Result, Row, Source};
use futures::TryStreamExt;
use protocol::connectors::verification::TableVerification;
use std::hash::{BuildHasher, RandomState};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long a survey scans the table. Its version stays readable for five minutes, so a larger table takes several surveys.
const SCAN_TIME: Duration = Duration::from_secs(200);
/// The memory for the keys of one inspection. New rows can add as much again.
pub(super) const INSPECTION_BYTES: usize = 32 << 20;
/// The memory for the source's rows that differ.
const MAX_REPAIR_BYTES: usize = 32 << 20;

/// The source's rows that differ, and what is left of the table's.
#[derive(Default)]
struct Differences {
    /// The hash of each stored row that the source has not shown yet.
    unmatched: foldhash::HashMap<Bytes, u64>,
    /// Each with whether the table has its key.
    rows: Vec<(Bytes, Row, bool)>,
    bytes: usize,
}

pub(super) struct Comparison<'a> {
    source: &'a dyn Source,
    probe: &'a Probe,
    index: usize,
    /// Its key is random, so no data can make two rows collide.
    hasher: RandomState,
}

impl<'a> Comparison<'a> {
    pub fn new(source: &'a dyn Source, probe: &'a Probe, index: usize) -> Self {
        Self { source, probe, index, hasher: RandomState::new() }
    }

    fn hash(&self, key: &[u8], row: &Row) -> u64 {
        self.hasher.hash_one((key, row.as_bytes()))
    }

    /// Waits until the stream has applied all that the snapshot has seen.
    async fn catch_up(&self, watch: &Watch<'_>, rows: &SourceRows) -> Result<Followed> {
        let end = rows.end().await?;
        watch.reach(|position| self.source.has_reached(position, &end)).await
    }

    /// Compares the checksums of the keys from `start` on, up to the end that the result has.
    pub async fn survey(&self, start: Bytes, result: &mut TableVerification) -> Result<Checksums> {
        let range = KeyRange::new(start, None);
        let (watch, first) = self.probe.watch(self.index, Arc::new([range.clone()])).await?;
        let rows = SourceRows::begin(self.source, self.index, &first).await?;
        let table = self.catch_up(&watch, &rows).await?;
        let touched = watch.into_touched()?;
        let mut checksums = self.scan(&table, range, &touched).await?;
        let visit = |batch: Vec<Expected>| {
            for expected in batch {
                match expected {
                    Expected::Row(key, _) | Expected::Erased(key) if !checksums.covers(&key) => {}
                    Expected::Row(key, row) if !touched.contains(&key) => {
                        checksums.subtract(&key, self.hash(&key, &row));
                        result.rows += 1;
                    }
                    // Only the last survey counts the rows without a key.
                    Expected::DeadLetter if checksums.end.is_some() => {}
                    _ => result.skipped += 1,
                }
            }
            Ok(())
        };
        rows.read(visit).await?;
        result.ranges += checksums.count();
        Ok(checksums)
    }

    async fn scan(&self, table: &Followed, range: KeyRange, touched: &TouchedKeys) -> Result<Checksums> {
        let (mut checksums, deadline) = (Checksums::new(range.start.clone()), Instant::now() + SCAN_TIME);
        let mut stored = pin!(stored_rows(table, vec![range], Some(table.version.clone())));
        let mut has_begun = false;
        while let Some(batch) = stored.try_next().await? {
            if let Some((key, _)) = batch.first().filter(|_| has_begun && Instant::now() > deadline) {
                checksums.end = Some(Bytes::copy_from_slice(key));
                break;
            }
            batch.iter().filter(|(key, _)| !touched.contains(key)).for_each(|(key, row)| checksums.add(key, self.hash(key, row)));
            has_begun = true;
            tokio::task::yield_now().await;
        }
        Ok(checksums)
    }

    /// Counts the rows that differ in some ranges, and repairs them on request. Returns whether it has found them all.
    pub async fn inspect(&self, ranges: Vec<KeyRange>, repairs: bool, result: &mut TableVerification) -> Result<bool> {
        let (watch, table) = self.probe.watch(self.index, ranges.as_slice().into()).await?;
        let rows = SourceRows::begin(self.source, self.index, &table).await?;
        let mut differences = Differences { unmatched: self.stored_hashes(&table, &ranges).await?, ..Differences::default() };
        rows.read(|batch| watch.touched(|touched| self.match_rows(batch, &ranges, touched, &mut differences))).await?;
        self.catch_up(&watch, &rows).await?;
        drop(rows);
        let Differences { mut unmatched, rows: mut wrong, bytes } = differences;
        watch.touched(|touched| {
            unmatched.retain(|key, _| !touched.contains(key));
            wrong.retain(|(key, ..)| !touched.contains(key));
        })?;
        let (extra, changed) = (unmatched.len(), wrong.iter().filter(|(.., is_stored)| *is_stored).count());
        let missing = wrong.len() - changed;
        if extra + wrong.len() > 0 {
            self.confirm_layout(&table).await?;
            if repairs {
                let puts = wrong.into_iter().map(|(key, row, _)| (key, Some(row)));
                watch.repair(puts.chain(unmatched.into_keys().map(|key| (key, None))).collect::<Vec<Repair>>()).await?;
            }
        }
        result.inspected_ranges += ranges.len() as u64;
        (result.missing, result.extra) = (result.missing + missing as u64, result.extra + extra as u64);
        result.changed += changed as u64;
        Ok(bytes <= MAX_REPAIR_BYTES)
    }

    async fn stored_hashes(&self, table: &Followed, ranges: &[KeyRange]) -> Result<foldhash::HashMap<Bytes, u64>> {
        let (mut stored, mut hashes, mut bytes) = (pin!(stored_rows(table, ranges.to_vec(), None)), foldhash::HashMap::default(), 0);
        while let Some(batch) = stored.try_next().await? {
            bytes += batch.iter().map(|(key, _)| key.len() + ENTRY_BYTES).sum::<usize>();
            if bytes > 2 * INSPECTION_BYTES {
                return Err(Failure::transient("too many rows were added meanwhile: verify it at a quieter time"));
            }
            // A key would keep the buffer of its whole batch alive.
            hashes.extend(batch.iter().map(|(key, row)| (Bytes::copy_from_slice(key), self.hash(key, row))));
        }
        Ok(hashes)
    }

    fn match_rows(&self, batch: Vec<Expected>, ranges: &[KeyRange], touched: &TouchedKeys, differences: &mut Differences) {
        for expected in batch {
            match expected {
                Expected::Row(key, row) if is_within(ranges, &key) => {
                    let stored = differences.unmatched.remove(&key);
                    if stored == Some(self.hash(&key, &row)) || touched.contains(&key) {
                        continue;
                    }
                    let has_room = differences.bytes <= MAX_REPAIR_BYTES;
                    differences.bytes += key.len() + row.as_bytes().len() + ENTRY_BYTES;
                    differences.rows.extend(has_room.then_some((key, row, stored.is_some())));
                }
                Expected::Erased(key) => _ = differences.unmatched.remove(&key),
                Expected::Row(..) | Expected::DeadLetter => {}
            }
        }
    }

    /// DDL can change values before the runtime's poll notices it, and rename a private column.
    async fn confirm_layout(&self, table: &Followed) -> Result<()> {
        let layouts = within(CALL_TIMEOUT, self.source.describe_each()).await?;
        match layouts.into_iter().nth(self.index).transpose()? {
            Some(layout) if table.has_columns_of(&layout) => Ok(()),
            _ => Err(Failure::transient("its columns changed meanwhile: verify it again")),
        }
    }
}
