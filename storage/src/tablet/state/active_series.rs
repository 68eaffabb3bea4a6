//! Active series: the hashes of the series that a tablet has had writes for in this hour and the one before.

use hashbrown::HashTable;
use std::time::Duration;

/// A series stays active for at least this long after its last write, and for less than twice as long.
pub(crate) const ACTIVE_PERIOD: Duration = Duration::from_secs(3600);

/// Flag of an entry: the series was written in this period.
const CURRENT: u64 = 1;
/// Flag of an entry: the series was written or found since the last recount began.
const CONFIRMED: u64 = 2;
/// An entry is a series hash whose lowest bits are replaced by flags.
const FLAGS: u64 = CURRENT | CONFIRMED;

/// The series of one tablet that count towards its table's limit.
#[derive(Debug, Default)]
pub(crate) struct ActiveSeries {
    entries: HashTable<u64>,
    period: u64,
    /// Whether the stored series have been counted since the tablet opened. Until then, known series would look new.
    is_counted: bool,
    /// Whether samples were deleted since the last recount began.
    pub(crate) has_deletes: bool,
    /// When the running recount began.
    pub(crate) recount_since: Option<Duration>,
    /// The active series of the table's other tablets, as the last writer knew them.
    pub(crate) elsewhere: u64,
}

fn table_hash(entry: &u64) -> u64 {
    (entry | FLAGS).rotate_right(16)
}

impl ActiveSeries {
    /// The number of series that are active at the monotonic time `now`.
    pub(crate) fn count(&mut self, now: Duration) -> u64 {
        let period = now.as_secs() / ACTIVE_PERIOD.as_secs();
        if period > self.period {
            let is_next = period == self.period + 1;
            self.entries.retain(|entry| is_next && std::mem::replace(entry, *entry & !CURRENT) & CURRENT != 0);
            self.entries.shrink_to_fit(table_hash);
            self.period = period;
        }
        self.entries.len() as u64
    }

    /// Marks a series as active. False if it is new and the table already has `limit` series.
    #[inline]
    pub(crate) fn admit(&mut self, hash: u64, limit: u64) -> bool {
        let has_room = !self.is_counted || (self.entries.len() as u64).saturating_add(self.elsewhere) < limit;
        self.mark(hash, FLAGS, has_room)
    }

    #[inline]
    fn mark(&mut self, hash: u64, flags: u64, may_insert: bool) -> bool {
        match self.entries.find_mut(table_hash(&hash), |entry| entry | FLAGS == hash | FLAGS) {
            Some(entry) => *entry |= flags,
            None if may_insert => _ = self.entries.insert_unique(table_hash(&hash), hash | FLAGS, table_hash),
            None => return false,
        }
        true
    }

    /// Begins a recount if the tablet has just opened, or if deletes may have made room for `incoming` series that would not fit.
    pub(crate) fn begin_recount(&mut self, now: Duration, incoming: usize, limit: u64) -> bool {
        let is_near_limit = (self.count(now) + incoming as u64).saturating_add(self.elsewhere) >= limit;
        let begins = self.recount_since.is_none() && (!self.is_counted || (self.has_deletes && is_near_limit));
        if begins {
            (self.recount_since, self.has_deletes) = (Some(now), false);
            self.entries.iter_mut().for_each(|entry| *entry &= !CONFIRMED);
        }
        begins
    }

    /// Notes a stored series that the recount has found.
    pub(crate) fn confirm(&mut self, hash: u64) {
        self.mark(hash, CONFIRMED, !self.is_counted);
    }

    /// Ends the recount. A complete one removes the series that were neither found nor written meanwhile.
    pub(crate) fn end_recount(&mut self, is_complete: bool) {
        self.entries.retain(|entry| !is_complete || *entry & CONFIRMED != 0);
        self.is_counted |= is_complete;
        self.has_deletes |= !is_complete;
        self.recount_since = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_series_make_room_after_two_periods() {
        let mut series = ActiveSeries::default();
        series.end_recount(true);
        assert_eq!([4, 8, 12, 4].map(|hash| series.admit(hash, 2)), [true, true, false, true]);
        assert_eq!(series.count(ACTIVE_PERIOD), 2);
        assert_eq!([12, 8].map(|hash| series.admit(hash, 2)), [false, true]);
        assert_eq!(series.count(ACTIVE_PERIOD * 2), 1);
        assert_eq!([12, 4].map(|hash| series.admit(hash, 2)), [true, false]);
        assert_eq!(series.count(ACTIVE_PERIOD * 4), 0);
    }
}
