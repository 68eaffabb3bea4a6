//! New tablets over the SSTables of others.

use super::{NO_WAL, Procedures, Referrer};
use crate::compaction::SnapshotList;
use crate::format::{Manifest, NO_SEGMENT, SstableName, SstableRef, StagedRef};
use crate::manifest::ManifestStore;
use common::ids::{Epoch, Seq, TableId, TabletId};
use common::key::KeyRange;
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, Result};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::fmt;

/// What a clone is made of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A tablet as it is, as far as it is flushed.
    Tablet(TabletId),
    /// A named snapshot.
    Snapshot {
        /// Its name.
        name: String,
        /// The tablet that it is of.
        tablet: TabletId,
    },
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tablet(tablet) => write!(f, "tablet {tablet}"),
            Self::Snapshot { name, tablet } => write!(f, "snapshot '{name}' of tablet {tablet}"),
        }
    }
}

/// A tablet to make.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTablet {
    /// Its id, never used before.
    pub tablet: TabletId,
    /// Its table.
    pub table: TableId,
    /// Its rows.
    pub range: KeyRange,
}

impl Procedures {
    /// Makes a tablet that begins as the source, within its own range. Its seqs go on from the source's; rows of runs
    /// that are not published stay behind. A clone made before is left as it is.
    ///
    /// # Errors
    /// `FailedPrecondition` if the range is not inside the source's, if another tablet has that id, or without object
    /// pins; `NotFound` if there is no such source; `Unavailable`: it can be repeated.
    pub async fn clone_tablet(&self, source: &Source, new: &NewTablet) -> Result<()> {
        self.clone_tablet_as_of(source, new, None).await
    }

    /// As [`Self::clone_tablet`], with the state at `time` if there is one.
    ///
    /// # Errors
    /// As there, and as for [`Manifest::version_at`].
    pub async fn clone_tablet_as_of(&self, source: &Source, new: &NewTablet, time: Option<Micros>) -> Result<()> {
        let referrer = Referrer::Tablet(new.tablet);
        let found = self.pinned(&referrer, source).await?;
        if !found.range.covers(&new.range) || new.range.is_empty() {
            return Err(Error::refused(format!("range {:?} does not lie in that of {source}, {:?}", new.range, found.range)));
        }
        let found = match time {
            // All tablets of a derived table must have one version, so they keep the present one.
            Some(time) if found.applied.0 > 0 => {
                Manifest { flushed: found.flushed, applied: found.applied, ..found.capped(&found.version_at(time)?)? }
            }
            Some(time) => found.capped(&found.version_at(time)?)?,
            None => found,
        };
        self.begin(child(&found, new)).await
    }

    /// Makes a tablet that begins as a manifest of another cluster, or of another time, within its own range. Its SSTables must
    /// be there already, under the names and with the sizes that `renamed` gives them; those with another home are held for it.
    /// One made before is left as it is.
    ///
    /// # Errors
    /// `FailedPrecondition` if the range is not inside the manifest's, or if another tablet has that id; `Unavailable`: it can be
    /// repeated.
    pub async fn adopt_tablet(
        &self,
        source: &Manifest,
        new: &NewTablet,
        renamed: impl Fn(&SstableRef) -> (SstableName, u64),
    ) -> Result<()> {
        if !source.range.covers(&new.range) || new.range.is_empty() {
            return Err(Error::refused(format!("range {:?} does not lie in {:?}", new.range, source.range)));
        }
        let mut manifest = child(source, new);
        for sstable in &mut manifest.sstables {
            (sstable.name, sstable.size) = renamed(sstable);
        }
        let own = manifest.sstables.iter().filter(|s| s.name.home == new.tablet).map(|s| s.name.number);
        manifest.next_sstable = own.max().map_or(1, |last| last + 1);
        // No log of this cluster has anything of it.
        (manifest.owner, manifest.log) = (NO_WAL, NO_WAL);
        self.narrow(&Referrer::Tablet(new.tablet), &manifest).await?;
        self.begin(manifest).await
    }

    /// Makes tablets of the parts of a closed one; `epoch`, higher than all before, ends the parent's last owner. The
    /// parent's manifest stays as it was, until [`Self::end_tablet`]. What runs have staged goes with the parts.
    ///
    /// # Errors
    /// `FailedPrecondition` if the parts are not exactly the parent, if it was not closed with everything flushed,
    /// or without object pins; `Fenced` if it has a newer owner; `Unavailable`: it can be
    /// repeated with a higher epoch.
    pub async fn split_tablet(&self, parent: TabletId, epoch: Epoch, parts: &[NewTablet]) -> Result<()> {
        self.fence(parent, epoch).await?;
        // The parent's rows are unavailable until the parts open, so their round trips overlap.
        let made = join_all(parts.iter().map(|part| self.begin_part(parent, part, parts))).await;
        made.into_iter().collect()
    }

    /// Puts the first manifest of one of the `parts` of a split.
    async fn begin_part(&self, parent: TabletId, part: &NewTablet, parts: &[NewTablet]) -> Result<()> {
        let found = self.pinned(&Referrer::Tablet(part.tablet), &Source::Tablet(parent)).await?;
        check_parts(&found, parts)?;
        let (staged, change_log) = (staged_within(&found, &part.range), found.change_log.clone());
        self.begin(Manifest { requests_from: found.remembering(), staged, change_log, ..child(&found, part) }).await
    }

    /// Makes one tablet of two closed neighbours, given in key order, each with the epoch that ends its last owner. It
    /// goes on from the higher seq. What is readable of both stays readable: of single points, those that both keep.
    ///
    /// # Errors
    /// As for [`Self::split_tablet`]; also `FailedPrecondition` if the two are not neighbours of one table, if derived
    /// tablets have applied different versions, or if both name parts of one SSTable with a gap between them or with different seqs.
    pub async fn merge_tablets(&self, parents: [(TabletId, Epoch); 2], into: &NewTablet) -> Result<()> {
        let mut found = Vec::new();
        for (parent, epoch) in parents {
            self.fence(parent, epoch).await?;
            found.push(self.pinned(&Referrer::Tablet(into.tablet), &Source::Tablet(parent)).await?);
        }
        self.begin(joined(&found[0], &found[1], into)?).await
    }

    /// Takes a closed tablet over, so that its manifest stays as it is.
    async fn fence(&self, tablet: TabletId, epoch: Epoch) -> Result<()> {
        let (number, found) = self.newest(tablet).await?;
        if found.log_from != NO_SEGMENT {
            return Err(Error::refused(format!("tablet {tablet} is not closed: its log holds rows that are not flushed; close it first")));
        }
        if found.epoch > epoch {
            return Err(Error::fenced(format!("tablet {tablet}: epoch {epoch} is not above {}", found.epoch)));
        }
        if found.epoch == epoch {
            // An earlier attempt of this procedure.
            return Ok(());
        }
        ManifestStore::take(self.store.clone(), number, Manifest { epoch, ..found }).await.map(|_| ())
    }

    /// Steps 3 and 4.
    async fn begin(&self, manifest: Manifest) -> Result<()> {
        let (tablet, store) = (manifest.tablet, self.store.clone());
        let current = match ManifestStore::newest(store.clone(), tablet).await? {
            None => ManifestStore::take(store, 0, manifest).await?.current().clone(),
            Some((_, there)) if there.range == manifest.range && there.table == manifest.table => there,
            Some((_, there)) => {
                let text = format!("tablet {tablet} exists already, of table {} and range {:?}", there.table, there.range);
                return Err(Error::refused(text));
            }
        };
        self.narrow(&Referrer::Tablet(tablet), &current).await
    }
}

/// The first manifest of a tablet made of a part of another. Nobody has owned it: its epoch is 0. Requests to the other one
/// are none to it.
fn child(of: &Manifest, new: &NewTablet) -> Manifest {
    let flushed = VersionMap::from_ranges(vec![(new.range.clone(), of.flushed)]);
    Manifest {
        history: of.history.as_ref().map(|history| history.up_to(&flushed, of.highest_timestamp, of.flushed)),
        table: new.table,
        tablet: new.tablet,
        range: new.range.clone(),
        epoch: Epoch(0),
        log_epoch: Epoch(0),
        log_from: NO_SEGMENT,
        requests_from: Vec::new(),
        staged: Vec::new(),
        change_log: None,
        next_sstable: 1,
        sstables: of.sstables.iter().filter_map(|s| s.within(&new.range)).collect(),
        ..of.clone()
    }
}

fn check_parts(parent: &Manifest, parts: &[NewTablet]) -> Result<()> {
    let mut next = Some(parent.range.start.clone());
    for part in parts {
        if next.as_ref() != Some(&part.range.start) || part.range.is_empty() || part.table != parent.table {
            return Err(Error::refused(format!("the parts do not make up tablet {}: {:?} does not fit", parent.tablet, part.range)));
        }
        next = part.range.end.clone();
    }
    if next != parent.range.end {
        return Err(Error::refused(format!("the parts do not make up tablet {}: they do not end where it ends", parent.tablet)));
    }
    Ok(())
}

fn joined(left: &Manifest, right: &Manifest, into: &NewTablet) -> Result<Manifest> {
    let range = KeyRange { start: left.range.start.clone(), end: right.range.end.clone() };
    let neighbours = left.range.end.as_ref() == Some(&right.range.start) && left.table == right.table;
    if !neighbours || into.range != range || into.table != left.table {
        let text = format!("tablets {} and {} do not make up range {:?} of table {}", left.tablet, right.tablet, into.range, into.table);
        return Err(Error::refused(text));
    }
    if left.applied != right.applied && left.applied.max(right.applied) > Seq::ZERO {
        let text = format!("tablets {} and {} have applied versions {} and {}", left.tablet, right.tablet, left.applied, right.applied);
        return Err(Error::refused(format!("{text}: apply what is missing first")));
    }
    check_shared_seqs(left, right)?;
    let points = |m: &Manifest| SnapshotList::new(m.points.clone(), m.floor);
    let readable = points(left).meet(&points(right));
    let has_change_log = left.change_log.is_some() || right.change_log.is_some();
    let (has_history, flushed) = (left.history.is_some() || right.history.is_some(), left.flushed.max(right.flushed));
    Ok(Manifest {
        history: has_history.then(|| left.history_or_latest().join(right.history_or_latest(), flushed)),
        change_log: has_change_log.then(|| left.change_log_or_empty().join(right.change_log_or_empty())),
        flushed,
        floor: readable.floor(),
        points: readable.kept().to_vec(),
        highest_timestamp: left.highest_timestamp.max(right.highest_timestamp),
        schema_version: left.schema_version.max(right.schema_version),
        sstables: join_references(&left.sstables, &right.sstables)?,
        staged: join_staged(&left.staged, &right.staged)?,
        requests_from: [left.remembering(), right.remembering()].concat(),
        ..child(left, into)
    })
}

/// A tablet has one entry for an SSTable, and so one seq for it. But the parts of a split each give a staged one a seq of their own,
/// when they apply its transaction.
fn check_shared_seqs(left: &Manifest, right: &Manifest) -> Result<()> {
    let seqs = |of: &Manifest| -> BTreeMap<SstableName, Option<Seq>> {
        of.sstables.iter().chain(of.staged.iter().flat_map(|run| &run.sstables)).map(|s| (s.name, s.given)).collect()
    };
    let (lower, upper) = (seqs(left), seqs(right));
    match lower.iter().find(|(name, seq)| upper.get(name).is_some_and(|other| other != *seq)) {
        Some((name, _)) => Err(Error::refused(format!("the tablets give SSTable {name:?} different seqs: compact both of them first"))),
        None => Ok(()),
    }
}

/// What runs have staged in a part of a tablet.
fn staged_within(of: &Manifest, range: &KeyRange) -> Vec<StagedRef> {
    let clipped = |run: &StagedRef| StagedRef { sstables: run.sstables.iter().filter_map(|s| s.within(range)).collect(), ..*run };
    of.staged.iter().map(clipped).filter(|run| !run.sstables.is_empty()).collect()
}

/// What runs have staged in two neighbours.
fn join_staged(left: &[StagedRef], right: &[StagedRef]) -> Result<Vec<StagedRef>> {
    let mut all = left.to_vec();
    for staged in right {
        match all.iter_mut().find(|there| there.run == staged.run) {
            Some(there) => there.sstables = join_references(&there.sstables, &staged.sstables)?,
            None => all.push(staged.clone()),
        }
    }
    Ok(all)
}

/// The SSTables of both; two parts of one that meet become one.
fn join_references(left: &[SstableRef], right: &[SstableRef]) -> Result<Vec<SstableRef>> {
    let mut all = left.to_vec();
    for part in right {
        match all.iter_mut().find(|s| s.name == part.name) {
            None => all.push(part.clone()),
            Some(there) if there.range.end.as_ref() == Some(&part.range.start) => {
                if there.caps.is_some() || part.caps.is_some() {
                    there.caps = Some(VersionMap::from_ranges([there.caps_or_none().entries(), part.caps_or_none().entries()].concat()));
                    there.seqs = there.seqs.max(part.seqs);
                    there.delete_seqs = there.delete_seqs.max(part.delete_seqs);
                }
                there.range.end = part.range.end.clone();
                there.range_deletes = part.span_of_both(there);
            }
            Some(_) => {
                let text = format!("the tablets reference parts of SSTable {:?} that do not meet", part.name);
                return Err(Error::refused(format!("{text}: compact one of them first")));
            }
        }
    }
    Ok(all)
}
