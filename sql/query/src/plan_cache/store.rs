//! The cache's storage: a map that is bounded in entries and in bytes.

use datafusion::common::ScalarValue;
use parking_lot::Mutex;
use quick_cache::{Weighter, unsync::Cache};
use std::any::Any;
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
}

#[derive(Clone)]
struct ByBytes;

impl Weighter<Key, Entry> for ByBytes {
    fn weight(&self, _: &Key, entry: &Entry) -> u64 {
        entry.bytes as u64
    }
}

#[derive(Default)]
struct Entries {
    /// With its limit in bytes.
    by_key: Option<(usize, Cache<Key, Entry, ByBytes>)>,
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
        Arc::clone(&self.0.lock().by_key.as_ref()?.1.get(key)?.value).downcast().ok()
    }

    /// Replaces the entry of `key` by a value of about `bytes`, and evicts others until the cache has at most `max_bytes`.
    pub(super) fn put<T: Any + Send + Sync>(&self, key: Key, value: T, bytes: usize, max_bytes: usize) {
        let bytes = bytes + key.statement.len() + key.values.iter().flatten().map(ScalarValue::size).sum::<usize>();
        let mut entries = self.0.lock();
        entries.by_key.take_if(|(limit, _)| *limit != max_bytes);
        let (_, cache) = entries.by_key.get_or_insert_with(|| (max_bytes, Cache::with_weighter(max_bytes as u64, ByBytes)));
        match bytes <= max_bytes / ENTRY_DIVISOR {
            true => cache.insert(key, Entry { value: Arc::new(value), bytes: bytes.max(max_bytes / MAX_ENTRIES) }),
            false => drop(cache.remove(&key)),
        }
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
    fn unused_entries_are_evicted() {
        let key = |n: usize| Key { purpose: Purpose::Plan, statement: format!("{n:04}").into(), values: Vec::new() };
        let cache = PlanCache::default();
        let kept = |end: usize| (0..end).filter(|n| cache.get::<usize>(&key(*n)).is_some()).collect::<Vec<_>>();
        for n in 0..10 {
            cache.put(key(n), n, 96, 800);
            assert_eq!(cache.get::<usize>(&key(0)).as_deref(), Some(&0));
        }
        assert_eq!(kept(10).len(), 8);
        cache.put(key(9), 9_usize, 97, 800);
        assert!(!kept(10).contains(&9));
        (0..2000).for_each(|n| cache.put(key(n), n, 0, 1 << 30));
        assert_eq!(kept(2000).len(), MAX_ENTRIES);
    }

    #[test]
    fn a_step_of_an_erasure_empties_the_cache() {
        let key = Key { purpose: Purpose::Plan, statement: "select 1".into(), values: vec![Some(ScalarValue::from("ann"))] };
        let cache = PlanCache::default();
        for (progress, is_kept) in [(0, true), (7, false), (7, true), (9, false)] {
            cache.put(key.clone(), 1_usize, 0, 1 << 30);
            cache.follow_erasures(progress);
            assert_eq!(cache.get::<usize>(&key).is_some(), is_kept, "{progress}");
        }
    }
}
