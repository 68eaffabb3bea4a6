//! A hash table of ids with linear probing. Unlike a general table, it lets a group of lookups overlap their cache misses.

use foldhash::quality::RandomState;
use std::hash::{BuildHasher, Hash};
use std::hint::black_box;

/// Stands for a missing id.
pub(super) const NO_ID: u32 = u32::MAX;
/// The number of lookups whose memory is loaded together.
pub(super) const GROUP: usize = 32;

/// Loads values into the CPU cache. Safe Rust has no prefetch instruction, but independent loads in a short loop run in parallel.
#[inline]
pub(super) fn preload(values: impl Iterator<Item = u32>) {
    black_box(values.fold(0, |all, value| all ^ value));
}

pub(super) struct IdTable {
    /// (hash, id). The length is a power of two.
    slots: Vec<(u32, u32)>,
    len: usize,
    hasher: RandomState,
}

impl Default for IdTable {
    fn default() -> Self {
        Self { slots: vec![(0, NO_ID); 8], len: 0, hasher: RandomState::default() }
    }
}

impl IdTable {
    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&self.slots[..])
    }

    pub(super) fn hash(&self, key: impl Hash) -> u32 {
        self.hasher.hash_one(key) as u32
    }

    #[inline]
    fn probe(&self, hash: u32, is_key: impl Fn(u32) -> bool) -> usize {
        let mask = self.slots.len() - 1;
        let mut at = hash as usize & mask;
        loop {
            let (stored, id) = self.slots[at];
            if id == NO_ID || stored == hash && is_key(id) {
                return at;
            }
            at = (at + 1) & mask;
        }
    }

    #[inline]
    pub(super) fn find(&self, hash: u32, is_key: impl Fn(u32) -> bool) -> Option<u32> {
        Some(self.slots[self.probe(hash, is_key)].1).filter(|id| *id != NO_ID)
    }

    /// The hash of each of up to [`GROUP`] keys, and the first id with that hash or [`NO_ID`].
    pub(super) fn guess(&self, keys: impl ExactSizeIterator<Item = impl Hash>) -> ([u32; GROUP], [u32; GROUP]) {
        let (count, mut hashes, mut ids) = (keys.len(), [0; GROUP], [NO_ID; GROUP]);
        hashes.iter_mut().zip(keys).for_each(|(hash, key)| *hash = self.hash(key));
        preload(hashes.iter().map(|hash| self.slots[*hash as usize & (self.slots.len() - 1)].1));
        ids.iter_mut().zip(&hashes[..count]).for_each(|(id, hash)| *id = self.slots[self.probe(*hash, |_| true)].1);
        (hashes, ids)
    }

    /// Adds the id of a key that is not in the table.
    pub(super) fn insert(&mut self, hash: u32, id: u32) {
        self.len += 1;
        if self.len * 8 > self.slots.len() * 5 {
            let larger = vec![(0, NO_ID); self.slots.len() * 2];
            let old = std::mem::replace(&mut self.slots, larger);
            old.into_iter().filter(|slot| slot.1 != NO_ID).for_each(|slot| self.place(slot));
        }
        self.place((hash, id));
    }

    fn place(&mut self, slot: (u32, u32)) {
        let at = self.probe(slot.0, |_| false);
        self.slots[at] = slot;
    }
}
