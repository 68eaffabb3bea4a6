//! The rivals of an SSTable: the sections of a scan's SSTables that may have the same row keys, by their key and event time bounds.

use super::cache::{BlockId, Other, OverlapCache};
use crate::format::SstableRef;
use crate::sstable::{IndexEntry, Reader, Section};
use bytes::Bytes;
use std::fmt::Debug;
use std::ops::Deref;
use std::sync::Arc;

/// A reference that keeps a stored SSTable readable.
pub(crate) trait SstableHandle: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static {}

impl<R: Deref<Target = Reader> + Clone + Debug + Send + Sync + 'static> SstableHandle for R {}

/// An SSTable that a scan reads.
#[derive(Clone, Debug)]
pub(crate) enum Handle<R> {
    Stored(R),
    /// A run of a memtable, or a patch.
    InMemory(Arc<Reader>),
}

impl<R: Deref<Target = Reader>> Deref for Handle<R> {
    type Target = Reader;

    fn deref(&self) -> &Reader {
        match self {
            Self::Stored(sstable) => sstable,
            Self::InMemory(sstable) => sstable,
        }
    }
}

impl<R> Handle<R> {
    pub(crate) fn is_in_memory(&self) -> bool {
        matches!(self, Self::InMemory(_))
    }
}

/// The cells or the tombstones of an SSTable.
#[derive(Clone, Debug)]
pub(super) struct Rival<R> {
    pub(super) sstable: Handle<R>,
    pub(super) section: Section,
    /// Whether the SSTable ranks above the one that it is a rival of.
    pub(super) is_newer: bool,
}

impl<R: SstableHandle> Rival<R> {
    pub(super) fn id(&self) -> Other {
        Other::Section(self.sstable.id(), self.section)
    }

    /// Whether it owns the rows that both have.
    pub(super) fn has_newer_cells(&self) -> bool {
        self.is_newer && self.section == Section::Cells
    }

    /// Whether its bounds allow a key from `first` to `last`, inclusive.
    pub(super) fn may_have(&self, first: &[u8], last: &[u8]) -> bool {
        spans(self.sstable.entry(), self.section, first, last)
    }
}

/// An SSTable with its rivals. Its own tombstones are one of them.
#[derive(Debug)]
pub(crate) struct Rivals<R> {
    pub(super) own: Handle<R>,
    pub(super) list: Vec<Rival<R>>,
}

impl<R: SstableHandle> Rivals<R> {
    /// Each SSTable of a scan that has cells or tombstones, with its rivals. Only SSTables with overlapping key bounds are compared.
    pub(crate) fn of_all(sstables: &[Handle<R>]) -> Vec<Self> {
        let mut sorted: Vec<_> = sstables.iter().filter_map(|sstable| Some((key_bounds(sstable.entry())?, sstable))).collect();
        sorted.sort_by_key(|&((first, _), _)| first);
        let mut all: Vec<Self> = sorted.iter().map(|&(_, own)| Self { own: own.clone(), list: Vec::new() }).collect();
        for (at, &((_, last), own)) in sorted.iter().enumerate() {
            all[at].add(own);
            for (later, &((first, _), other)) in sorted.iter().enumerate().skip(at + 1) {
                if first > last {
                    break;
                }
                all[at].add(other);
                all[later].add(own);
            }
        }
        all
    }

    /// Adds the sections of `other` that are rivals.
    fn add(&mut self, other: &Handle<R>) {
        for section in [Section::Cells, Section::Deletes] {
            if is_rival(&self.own, other, section) {
                self.list.push(Rival { sstable: other.clone(), section, is_newer: rank(other) > rank(&self.own) });
            }
        }
    }

    pub(crate) fn sstable(&self) -> &Handle<R> {
        &self.own
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// An upper bound of the keys in a block, from the first key of the next block if that is known.
    pub(crate) fn last_key<'a>(&'a self, next_key: Option<&'a [u8]>) -> Option<&'a [u8]> {
        next_key.or_else(|| self.own.entry().keys.as_ref().map(|(_, last)| &last[..]))
    }

    /// Whether it is known, without I/O, that no older SSTable has cells of a block's rows. The block then bounds the values of all rows
    /// that it returns, except that a tombstone may turn any of them into null.
    pub(crate) fn has_no_older_cells(&self, entry: &IndexEntry, next_key: Option<&[u8]>, cache: &OverlapCache) -> bool {
        let Some(last) = self.last_key(next_key) else { return false };
        let block = BlockId::of_entry(&self.own, entry);
        let mut older = self.list.iter().filter(|rival| !rival.is_newer && rival.section == Section::Cells);
        older.all(|rival| {
            !rival.may_have(&entry.first_key, last) || cache.shared_rows(block, rival.id()).is_some_and(|shared| shared.rows.is_none())
        })
    }
}

/// The first and the last key of its cells and tombstones.
fn key_bounds(entry: &SstableRef) -> Option<(&[u8], &[u8])> {
    let sections = entry.keys.iter().chain(&entry.delete_keys).map(|(first, last)| (&first[..], &last[..]));
    sections.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))
}

/// Any total order gives the right rows. This one usually makes the smaller SSTable the owner, so that there are few patches.
fn rank(sstable: &Reader) -> (u64, u64) {
    (sstable.entry().seqs.1.0, sstable.id())
}

fn is_rival(own: &Reader, other: &Reader, section: Section) -> bool {
    let is_itself = section == Section::Cells && own.id() == other.id();
    let in_span = |(first, last): &(Bytes, Bytes)| spans(other.entry(), section, first, last);
    !is_itself && !share_no_time(own.entry(), other.entry()) && own.entry().keys.as_ref().is_some_and(in_span)
}

/// Whether the part of a section that belongs to the tablet may have a key from `first` to `last`, inclusive.
fn spans(entry: &SstableRef, section: Section, first: &[u8], last: &[u8]) -> bool {
    let keys = match section {
        Section::Cells => &entry.keys,
        Section::Deletes => &entry.delete_keys,
    };
    let in_range = entry.range.start[..] <= *last && entry.range.end.as_ref().is_none_or(|end| *first < end[..]);
    in_range && keys.as_ref().is_some_and(|(from, to)| from[..] <= *last && *first <= to[..])
}

/// SSTables have event times only if all their keys contain one, so those without a common time have no common key.
fn share_no_time(a: &SstableRef, b: &SstableRef) -> bool {
    a.event_times.zip(b.event_times).is_some_and(|(a, b)| a.1 < b.0 || b.1 < a.0)
}
