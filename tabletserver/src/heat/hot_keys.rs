//! Heavy-hitter detection: finds the keys that occur in a sample more often than chance explains.
//!
//! The null hypothesis is uniform traffic, under which the count of a key has a Poisson distribution. Its mean is estimated from the
//! repeats among the colder keys. The samples of three intervals are pooled, because one interval is too short at low rates.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, VecDeque};
use std::hash::{DefaultHasher, Hasher};

/// The number of intervals whose samples are pooled.
const WINDOW_INTERVALS: usize = 3;
/// The number of most frequent keys that are tested.
const MAX_CANDIDATES: usize = 32;
/// A hot key occurs at least this often.
const MIN_COUNT: usize = 3;
/// A hot key has at least 1/n of the sample.
const MIN_SHARE_DIVISOR: usize = 400;
/// A hot key occurs at least this many times as often as the colder keys.
const MIN_RATIO: f64 = 4.0;
/// The accepted number of keys that reach a count by chance.
const MAX_FALSE_POSITIVES: f64 = 0.001;
/// The same for a count of [`MIN_COUNT`]. At 50 rows/s, a key with 1% of the traffic may reach no more.
const MAX_FALSE_POSITIVES_AT_MIN_COUNT: f64 = 0.05;
/// A key with 1/n of the sample is hot even among equals, if it occurs [`DOMINANT_COUNT`] times.
const DOMINANT_SHARE_DIVISOR: usize = 10;
const DOMINANT_COUNT: usize = 32;

/// The hashes of the sampled keys of the last intervals, oldest first.
#[derive(Debug, Default)]
pub struct KeyWindow(VecDeque<Vec<u64>>);

impl KeyWindow {
    /// Adds the sampled keys of an interval. Returns those that are hot, hottest first.
    pub fn advance<'k>(&mut self, keys: &[&'k [u8]]) -> Vec<&'k [u8]> {
        let hashes: Vec<u64> = keys.iter().copied().map(hash_key).collect();
        let mut counts = HashMap::<u64, usize>::new();
        for hash in self.0.iter().flatten().chain(&hashes) {
            *counts.entry(*hash).or_default() += 1;
        }
        let mut hot = BTreeSet::<(Reverse<usize>, &[u8])>::new();
        if let Some(lowest) = lowest_hot_count(counts.values().copied().collect()) {
            let counted = keys.iter().zip(&hashes).map(|(key, hash)| (Reverse(counts[hash]), *key));
            hot.extend(counted.filter(|(count, _)| count.0 >= lowest));
        }
        self.0.push_back(hashes);
        if self.0.len() == WINDOW_INTERVALS {
            self.0.pop_front();
        }
        hot.into_iter().map(|(_, key)| key).collect()
    }
}

fn hash_key(key: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    hasher.finish()
}

/// The lowest count at which a key is hot. Each candidate is compared with colder keys only, so hot keys do not mask each other.
fn lowest_hot_count(mut counts: Vec<usize>) -> Option<usize> {
    counts.sort_unstable_by_key(|count| Reverse(*count));
    let total: usize = counts.iter().sum();
    let (mut colder_rows, mut colder_repeats) = (total, counts.iter().map(|count| count * (count - 1)).sum::<usize>());
    let mut lowest = None;
    for count in counts.into_iter().take(MAX_CANDIDATES).take_while(|count| *count >= MIN_COUNT && count * MIN_SHARE_DIVISOR >= total) {
        colder_rows -= count;
        colder_repeats -= count * (count - 1);
        let dominant = count >= DOMINANT_COUNT && count * DOMINANT_SHARE_DIVISOR >= total;
        // The coldest of several keys has nothing to stand out from.
        let comparable = colder_rows > 0 || count == total;
        if dominant || (comparable && stands_out(count, colder_rows.max(1), colder_repeats)) {
            lowest = Some(count);
        }
    }
    lowest
}

/// Whether `count` is implausible among keys that have `rows` rows, of which `repeats` ordered pairs have equal keys.
fn stands_out(count: usize, rows: usize, repeats: usize) -> bool {
    // One more pair keeps the estimate above zero.
    let (mean, observed) = ((repeats + 2) as f64 / rows as f64, count as f64);
    if observed < MIN_RATIO * mean {
        return false;
    }
    let ln_factorial: f64 = (2..=count).map(|n| (n as f64).ln()).sum();
    // A geometric series bounds the tail of the distribution.
    let tail = (observed * mean.ln() - mean - ln_factorial).exp() / (1.0 - mean / (observed + 1.0));
    let keys = rows as f64 / mean;
    keys * tail < if count == MIN_COUNT { MAX_FALSE_POSITIVES_AT_MIN_COUNT } else { MAX_FALSE_POSITIVES }
}
