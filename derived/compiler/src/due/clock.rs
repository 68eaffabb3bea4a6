//! Time as a cause of runs: when the clock or the expiry of input rows makes a table without windows due, and for which times it runs.

use crate::artifact::Artifact;
use crate::definition::OnChange;
use common::ids::{Seq, TableId};
use common::schema::Table;
use common::time::Micros;
use protocol::catalog::{Catalog, RefreshState, TimeCursors, age_rules, expiry_tick};

/// The start of the keys of the records that ask a table to reach a time.
pub const REQUEST_PREFIX: &str = "refresh-requests/";

/// The key of a table's request. Its value is the time.
#[must_use]
pub fn request_key(table: TableId) -> String {
    format!("{REQUEST_PREFIX}{}", table.0)
}

/// The dependence of one table on time.
#[derive(Clone, Copy, Debug)]
pub struct TableClock<'a> {
    artifact: &'a Artifact,
    catalog: &'a Catalog,
    published: Option<&'a RefreshState>,
}

impl<'a> TableClock<'a> {
    /// That of a deployed definition.
    #[must_use]
    pub fn of(artifact: &'a Artifact, catalog: &'a Catalog) -> Self {
        let published = catalog.table(&artifact.name).and_then(|table| catalog.published(table.id));
        Self { artifact, catalog, published: published.filter(|published| published.version != Seq::ZERO) }
    }

    fn times(&self) -> Option<TimeCursors> {
        self.published?.times()
    }

    /// The inputs whose expiry the table follows. Samples are left out, because their roll-ups decide when they expire.
    fn expiring(&self) -> impl Iterator<Item = &'a Table> {
        let (artifact, catalog) = (self.artifact, self.catalog);
        let followed = artifact.inputs.iter().filter(move |input| artifact.follows_expiry() && input.on_change == OnChange::Exact);
        let tables = followed.filter_map(move |input| catalog.table(&input.name)).map(AsRef::as_ref);
        tables.filter(|table: &&Table| table.max_age().is_some() && !table.is_metrics())
    }

    /// The hash of the maximum ages that apply to its inputs.
    #[must_use]
    pub fn age_rules(&self) -> u64 {
        age_rules(self.expiring())
    }

    /// Whether rows have appeared or disappeared through a new retention, which no change scan shows.
    #[must_use]
    pub fn has_new_rules(&self) -> bool {
        !self.is_undecided() && self.times().unwrap_or_default().age_rules != self.age_rules()
    }

    /// Whether the table may hold results of expired rows from release 0.3.0. It keeps them until its definition sets `expired`.
    #[must_use]
    pub fn is_undecided(&self) -> bool {
        self.published.is_some()
            && self.times().is_none()
            && self.artifact.expired.is_none()
            && !self.artifact.uses_run_time
            && self.expiring().next().is_some()
    }

    /// The time that `REFRESH` or an erasure has asked for.
    #[must_use]
    pub fn requested(&self) -> Option<Micros> {
        self.catalog.record(&request_key(self.published?.table))?.parse().ok()
    }

    /// Whether its rows may have results of rows that had expired by `time`, which a run would remove.
    #[must_use]
    pub fn has_rows_expired_by(&self, time: Micros) -> bool {
        self.expiring().next().is_some() && self.times().is_some_and(|times| times.aged_at < Some(time))
    }

    /// Whether a run for `time` could give other rows, without any write.
    #[must_use]
    pub fn is_behind(&self, time: Micros) -> bool {
        self.has_rows_expired_by(time) || self.is_clock_behind(time)
    }

    fn is_clock_behind(&self, time: Micros) -> bool {
        let is_ticking = self.artifact.timing.schedule.is_some() || self.times().is_none_or(|times| times.next_tick != Some(Micros::MAX));
        self.artifact.uses_run_time && is_ticking && self.published.is_some_and(|published| !published.complete.covers(Micros::MIN, time))
    }

    /// Whether the clock makes it due.
    pub(super) fn has_ticked(&self, now: Micros) -> bool {
        let (times, timing) = (self.times().unwrap_or_default(), &self.artifact.timing);
        if timing.schedule.is_some() {
            return timing.last_tick(now).is_some_and(|tick| self.is_clock_behind(tick));
        }
        let tick = times.next_tick.max(times.clock_rests_until).or_else(|| timing.last_tick(now));
        tick.into_iter().chain(self.requested()).any(|tick| tick <= now && self.is_clock_behind(tick))
    }

    /// Whether expiry makes it due.
    pub(super) fn has_expired(&self, now: Micros) -> bool {
        let at = self.artifact.timing.schedule.as_ref().map_or(Some(now), |schedule| schedule.last(now));
        let tick = self.expiring().filter_map(|table| expiry_tick(table, at?)).chain(self.requested().filter(|time| *time <= now)).max();
        let knows_rules = self.times().is_some() || self.artifact.expired.is_some();
        (knows_rules && self.has_new_rules()) || tick.is_some_and(|tick| self.has_rows_expired_by(tick))
    }

    /// The value of `now()` in its next run.
    pub(super) fn run_time(&self, now: Micros) -> Option<Micros> {
        let (times, timing) = (self.times().unwrap_or_default(), &self.artifact.timing);
        let rests = times.clock_rests_until > Some(now) && self.requested() <= times.clock;
        match () {
            () if !self.artifact.uses_run_time => None,
            () if timing.schedule.is_some() => timing.last_tick(now),
            () if rests && self.published.is_some_and(|published| published.delta.as_ref().is_some_and(|delta| delta.stamp != 0)) => {
                times.clock
            }
            () => times.clock.max(Some(now)),
        }
    }

    /// The time at which its next delta judges the ages of rows. It moves rarely, because each move searches for the expired rows.
    #[must_use]
    pub fn aged_at(&self, now: Micros) -> Option<Micros> {
        let tick = self.expiring().filter_map(|table| expiry_tick(table, now)).max()?;
        // An index lacks the rows that had expired by its own time.
        let indexes = self.expiring().flat_map(|table| self.catalog.indexes_of(table.id)).filter_map(|index| index.aged_at);
        indexes.chain([tick]).chain(self.requested().map(|time| time.min(now))).max().max(self.times().and_then(|times| times.aged_at))
    }
}
