//! Time as a cause of runs: when the clock or the expiry of input rows makes a table without windows due, and for which times it runs.

use super::AtCut;
use crate::artifact::Artifact;
use crate::definition::OnChange;
use common::ids::{Seq, TableId};
use common::schema::Table;
use common::time::Micros;
use protocol::catalog::table_state::request_key;
use protocol::catalog::{Catalog, RefreshState, TimeCursors, age_rules, expiry_tick};
use std::time::Duration;

/// The clock alone makes a table due at most this often.
const MIN_TICK: Duration = Duration::from_secs(1);

/// A result can change up to this long before its next tick, which is rounded up.
const TICK_ROUNDING: Duration = Duration::from_secs(900);

/// The dependence of one table on time.
#[derive(Clone, Copy, Debug)]
pub struct TableClock<'a> {
    artifact: &'a Artifact,
    catalog: &'a Catalog,
    published: Option<&'a RefreshState>,
    cut: Option<&'a AtCut>,
}

impl<'a> TableClock<'a> {
    /// That of a deployed definition.
    #[must_use]
    pub fn of(artifact: &'a Artifact, catalog: &'a Catalog) -> Self {
        let published = catalog.table(&artifact.name).and_then(|table| catalog.published(table.id));
        Self { artifact, catalog, published: published.filter(|published| published.version != Seq::ZERO), cut: None }
    }

    /// With the times of a cut in place of the present.
    #[must_use]
    pub fn at(self, cut: Option<&'a AtCut>) -> Self {
        Self { cut, ..self }
    }

    /// Whether it takes `now()` from its cuts. A schedule has its own times, and a clock that is only copied selects no rows.
    #[must_use]
    pub fn follows_clock(&self) -> bool {
        let is_copied = self.times().is_some_and(|times| times.next_tick == Some(Micros::MAX));
        self.artifact.uses_run_time && self.artifact.follows_expiry() && self.artifact.timing.schedule.is_none() && !is_copied
    }

    /// The inputs whose ages it takes from its cuts.
    #[must_use]
    pub fn followed_ages(&self) -> Vec<TableId> {
        self.expiring().filter(|_| self.artifact.timing.schedule.is_none() && !self.is_undecided()).map(|table| table.id).collect()
    }

    /// Whether the last move of its clock was so expensive that the next one should wait.
    #[must_use]
    pub fn rests(&self, now: Micros) -> bool {
        self.times().is_some_and(|times| times.clock_rests_until > Some(now) && self.requested() <= times.clock)
    }

    fn shares_clock(&self) -> bool {
        self.cut.is_some_and(|cut| cut.shares_clock)
    }

    fn clock(&self, now: Micros) -> Micros {
        self.cut.and_then(|cut| cut.clock).unwrap_or(now)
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

    /// Whether the table has no time cursors, and so may hold results of expired rows. It keeps them until its definition sets `expired`.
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
    #[must_use]
    pub fn has_ticked(&self, now: Micros) -> bool {
        let (times, timing, now) = (self.times().unwrap_or_default(), &self.artifact.timing, self.clock(now));
        if timing.schedule.is_some() {
            return timing.last_tick(now).is_some_and(|tick| self.is_clock_behind(tick));
        }
        let tick = match times.next_tick {
            next if self.shares_clock() => (next <= Some(now.after(TICK_ROUNDING))).then_some(now),
            None => timing.last_tick(now),
            next => next.max(times.clock_rests_until).max(times.clock.map(|clock| clock.after(MIN_TICK))),
        };
        tick.into_iter().chain(self.requested()).any(|tick| tick <= now && self.is_clock_behind(tick))
    }

    /// Whether expiry makes it due.
    pub(super) fn has_expired(&self, now: Micros) -> bool {
        let at = self.artifact.timing.schedule.as_ref().map_or(Some(now), |schedule| schedule.last(now));
        let tick = self.expiring().filter_map(|table| expiry_tick(table, at?)).chain(self.requested().filter(|time| *time <= now)).max();
        let tick = self.cut.and_then(|cut| cut.aged_at).or(tick);
        let knows_rules = self.times().is_some() || self.artifact.expired.is_some();
        (knows_rules && self.has_new_rules()) || tick.is_some_and(|tick| self.has_rows_expired_by(tick))
    }

    /// The value of `now()` in its next run.
    pub(super) fn run_time(&self, now: Micros) -> Option<Micros> {
        let (times, timing, now) = (self.times().unwrap_or_default(), &self.artifact.timing, self.clock(now));
        let rests = self.rests(now) && !self.shares_clock();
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
        let wanted = self.cut.and_then(|cut| cut.aged_at).or(self.requested().map(|time| time.min(now)).max(Some(tick)));
        wanted.max(self.min_aged_at())
    }

    /// The earliest time at which it can judge ages. Its rows and the indexes lack what had expired by their own times.
    #[must_use]
    pub fn min_aged_at(&self) -> Option<Micros> {
        let indexes = self.expiring().flat_map(|table| self.catalog.indexes_of(table.id)).filter_map(|index| index.aged_at);
        indexes.max().max(self.times().and_then(|times| times.aged_at))
    }
}
