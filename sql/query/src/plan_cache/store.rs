//! The cache's storage: a bounded map with least-recently-used eviction.

use datafusion::common::ScalarValue;
use parking_lot::Mutex;
use std::any::Any;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

/// The most entries of a process.
const MAX_ENTRIES: usize = 1024;
/// One entry may take 1/n of the cache's bytes.
const ENTRY_DIVISOR: usize = 8;

/// What an entry holds for its statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Purpose {
    Plan,
    /// Which parameters a generic plan leaves open.
    OpenParameters,
    Description,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) purpose: Purpose,
    /// The SQL text, the session's settings and the types of the parameters.
    pub(super) statement: Arc<str>,
    /// `None` for a parameter that may have any value.
    pub(super) values: Vec<Option<ScalarValue>>,
}

struct Entry {
    value: Arc<dyn Any + Send + Sync>,
    bytes: usize,
    used: u64,
}

#[derive(Default)]
struct Entries {
    by_key: HashMap<Key, Entry>,
    /// Of all entries.
    bytes: usize,
    /// Counts reads and writes.
    clock: u64,
    /// The progress of erasures since which all entries were added.
    erasure_progress: u64,
}

/// The cached plans of one process. The lock is held only to find or replace entries.
#[derive(Default)]
pub(crate) struct PlanCache(Mutex<Entries>);

impl PlanCache {
    /// Discards all entries if an erasure has taken a step, because statements and their arguments may name its subjects.
    pub(crate) fn follow_erasures(&self, progress: u64) {
        let mut entries = self.0.lock();
        if entries.erasure_progress != progress {
            *entries = Entries { erasure_progress: progress, ..Entries::default() };
        }
    }

    pub(super) fn get<T: Any + Send + Sync>(&self, key: &Key) -> Option<Arc<T>> {
        let mut entries = self.0.lock();
        entries.clock += 1;
        let now = entries.clock;
        let entry = entries.by_key.get_mut(key)?;
        entry.used = now;
        Arc::clone(&entry.value).downcast().ok()
    }

    /// Replaces the entry of `key` by a value of about `bytes`, and evicts others until the cache has at most `max_bytes`.
    pub(super) fn put<T: Any + Send + Sync>(&self, key: Key, value: T, bytes: usize, max_bytes: usize) {
        let bytes = bytes + key.statement.len() + key.values.iter().flatten().map(ScalarValue::size).sum::<usize>();
        let mut entries = self.0.lock();
        entries.remove(&key);
        if bytes <= max_bytes / ENTRY_DIVISOR {
            (entries.clock, entries.bytes) = (entries.clock + 1, entries.bytes + bytes);
            let entry = Entry { value: Arc::new(value), bytes, used: entries.clock };
            entries.by_key.insert(key, entry);
        }
        while entries.bytes > max_bytes || entries.by_key.len() > MAX_ENTRIES {
            let Some(oldest) = entries.by_key.iter().min_by_key(|(_, entry)| entry.used).map(|(key, _)| key.clone()) else { break };
            entries.remove(&oldest);
        }
    }
}

impl Entries {
    fn remove(&mut self, key: &Key) {
        self.bytes -= self.by_key.remove(key).map_or(0, |entry| entry.bytes);
    }
}

/// Statements may contain personal data, so this omits them.
impl fmt::Debug for PlanCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PlanCache").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_entries_are_evicted() {
        let key = |n: usize| Key { purpose: Purpose::Plan, statement: format!("{n:04}").into(), values: Vec::new() };
        let cache = PlanCache::default();
        let kept = |end: usize| (0..end).filter(|n| cache.get::<usize>(&key(*n)).is_some()).collect::<Vec<_>>();
        for n in 0..10 {
            cache.put(key(n), n, 96, 800);
            assert_eq!(cache.get::<usize>(&key(0)).as_deref(), Some(&0));
        }
        assert_eq!(kept(10), [0, 3, 4, 5, 6, 7, 8, 9]);
        cache.put(key(9), 9_usize, 97, 800);
        assert_eq!(kept(10), [0, 3, 4, 5, 6, 7, 8]);
        (0..2000).for_each(|n| cache.put(key(n), n, 0, usize::MAX));
        assert_eq!(kept(2000).len(), MAX_ENTRIES);
    }

    #[test]
    fn a_step_of_an_erasure_empties_the_cache() {
        let key = Key { purpose: Purpose::Plan, statement: "select 1".into(), values: vec![Some(ScalarValue::from("ann"))] };
        let cache = PlanCache::default();
        for (progress, is_kept) in [(0, true), (7, false), (7, true), (9, false)] {
            cache.put(key.clone(), 1_usize, 0, usize::MAX);
            cache.follow_erasures(progress);
            assert_eq!(cache.get::<usize>(&key).is_some(), is_kept, "{progress}");
        }
    }
}
