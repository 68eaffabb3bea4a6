//! Seq caps: turns a manifest into that of an earlier version, without rewriting an SSTable.

use super::manifest::{Manifest, SstableRef};
use common::ids::Seq;
use common::key::KeyRange;
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, Result};

impl SstableRef {
    /// The highest seq that counts in the row with this key.
    pub(crate) fn cap_at(&self, key: &[u8]) -> Seq {
        let entry = self.caps.as_ref().and_then(|caps| caps.entries().iter().find(|(range, _)| range.contains(key)));
        entry.map_or(Seq::MAX, |(_, cap)| *cap)
    }

    /// Its caps, or none that hides anything.
    pub(crate) fn caps_or_none(&self) -> VersionMap {
        self.caps.clone().unwrap_or_else(|| VersionMap::from_ranges(vec![(self.range.clone(), Seq::MAX)]))
    }

    /// The SSTable as of `version`, which covers its range. `None` if all of it is later.
    fn capped(&self, version: &VersionMap) -> Option<Self> {
        if self.seqs.1 <= version.lowest(&self.range) {
            return Some(self.clone());
        }
        let caps = self.caps_or_none().min(version);
        let highest = caps.entries().iter().map(|(_, cap)| *cap).max()?;
        let limit = |(low, high): (Seq, Seq)| (low <= highest).then_some((low, high.min(highest)));
        Some(Self { seqs: limit(self.seqs)?, delete_seqs: self.delete_seqs.and_then(limit), caps: Some(caps), ..self.clone() })
    }
}

impl Manifest {
    /// The earliest time for which [`Self::version_at`] has an answer.
    #[must_use]
    pub fn history_start(&self) -> Micros {
        self.history_or_latest().start()
    }

    /// The seqs of its keys at `time`. The caller ensures that the tablet was flushed after that time.
    ///
    /// # Errors
    /// `SnapshotTooOld` before [`Self::history_start`].
    pub fn version_at(&self, time: Micros) -> Result<VersionMap> {
        let history = self.history_or_latest();
        history.version_at(time).ok_or_else(|| {
            Error::snapshot_too_old(format!("the history of tablet {} begins at {}, after {time}", self.tablet, history.start()))
        })
    }

    /// The tablet as of `version`, in which `Seq::MAX` stands for all that is flushed. New seqs continue from the highest cap.
    ///
    /// # Errors
    /// `SnapshotTooOld` if that version was compacted away. `FailedPrecondition` if it is not flushed, or lacks some keys.
    pub fn capped(&self, version: &VersionMap) -> Result<Self> {
        if !version.covers(&self.range) {
            return Err(Error::refused(format!("the version does not cover all keys of tablet {}", self.tablet)));
        }
        let version = version.within(&self.range);
        for (range, seq) in version.entries() {
            self.check_readable(range, *seq)?;
        }
        let version = version.min(&VersionMap::whole(self.flushed));
        let flushed = version.entries().iter().map(|(_, seq)| *seq).max().unwrap_or(self.flushed);
        let floor = self.floor.min(flushed);
        Ok(Self {
            flushed,
            floor,
            points: self.points.iter().copied().filter(|point| *point < floor).collect(),
            applied: self.applied.min(flushed),
            applied_runs: self.applied_runs.iter().copied().filter(|(_, applied)| *applied <= flushed).collect(),
            staged: Vec::new(),
            change_log: None,
            sstables: self.sstables.iter().filter_map(|sstable| sstable.capped(&version)).collect(),
            history: self.history.as_ref().map(|history| history.up_to(&version, self.highest_timestamp, flushed)),
            ..self.clone()
        })
    }

    fn check_readable(&self, range: &KeyRange, seq: Seq) -> Result<()> {
        let tablet = self.tablet;
        if seq > self.flushed && seq != Seq::MAX {
            return Err(Error::refused(format!("tablet {tablet} has flushed seq {}, but not {seq}: flush it first", self.flushed)));
        }
        let in_history = || self.history.as_ref().is_some_and(|history| history.retains(seq, |span| span.intersect(range).is_some()));
        if seq >= self.floor || self.points.contains(&seq) || in_history() {
            return Ok(());
        }
        Err(Error::snapshot_too_old(format!("tablet {tablet} no longer has seq {seq}: its floor is {}", self.floor)))
    }
}
