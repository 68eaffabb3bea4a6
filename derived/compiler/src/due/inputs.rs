//! What one table may expect of its inputs.

use super::{AtCut, Facts, Loads, TableState, stretch};
use crate::artifact::{Artifact, Input, OutputWindow};
use crate::definition::Expired;
use crate::definition::{Need, OnChange};
use common::ids::TableId;
use common::schema::Table;
use common::time::{Micros, TimeRange};
use common::version::RangeSet;
use protocol::catalog::{Catalog, RefreshState};
use protocol::connectors::captured;
use protocol::environment::{self, is_user_defined};
use std::collections::BTreeMap;

/// The inputs of one table at one snapshot.
pub(super) struct Inputs<'a> {
    pub facts: &'a Facts<'a>,
    pub artifact: &'a Artifact,
    /// Of other tables.
    pub states: &'a BTreeMap<String, TableState>,
    /// The table's cut.
    pub cut: Option<&'a AtCut>,
    /// Of its inputs at that cut.
    pub at_cut: BTreeMap<String, TableState>,
    /// Of this table, if it reads itself.
    pub own: Option<TableState>,
}

impl Inputs<'_> {
    /// Where a derived input stands.
    fn state(&self, name: &str) -> Option<&TableState> {
        if name == self.artifact.name { self.own.as_ref() } else { self.at_cut.get(name).or_else(|| self.states.get(name)) }
    }

    /// Nothing before this is computed: as declared, or the first window that some input row reaches, and none of which rows are
    /// dropped by their age, or that lies before a sample. An [open start](Artifact::has_open_start) includes all published windows.
    pub fn start(&self, window: &OutputWindow) -> Option<Micros> {
        let declared = window.start.map(|s| window.windows.floor(s));
        // Lifetime totals also run without rows. Only their runs show later that they have kept up with the retention.
        let present = (self.artifact.expired == Some(Expired::Keep)).then(|| window.windows.floor(self.now()));
        let start = declared.or_else(|| self.artifact.inputs.iter().filter_map(|i| self.first_window(window, i)).min()).or(present)?;
        let earlier = self.artifact.earlier.as_ref().and_then(|earlier| earlier.windows.ranges().first().map(|r| r.0));
        let start = earlier.into_iter().chain(self.first_published(window)).fold(start, Micros::min);
        Some(self.wanted_from(start))
    }

    /// The first published window of a table with an open start.
    fn first_published(&self, window: &OutputWindow) -> Option<Micros> {
        let catalog = self.facts.catalog;
        let published = catalog.published(catalog.table(&self.artifact.name)?.id).filter(|_| self.artifact.has_open_start())?;
        let first = published.windows.ranges().first()?.0;
        (first != Micros::MIN).then(|| window.windows.floor(first))
    }

    /// Where the table begins for its readers. That may lie before its `start`: it keeps windows whose input rows have gone since.
    pub fn begin(&self, window: &OutputWindow, start: Option<Micros>, published: &RangeSet) -> Option<Micros> {
        // One that had no windows once has published all times.
        let first = published.ranges().first().map(|range| range.0).filter(|at| window.start.is_none() && *at != Micros::MIN);
        start.into_iter().chain(first).min().map(|begin| self.wanted_from(begin))
    }

    /// A time, or the first after it that is neither dropped by its age nor left out of a sample.
    fn wanted_from(&self, at: Micros) -> Micros {
        at.max(self.artifact.lowest_start(self.facts.now))
    }

    fn first_window(&self, window: &OutputWindow, input: &Input) -> Option<Micros> {
        let time = input.time.as_ref()?;
        let earliest = match self.state(&input.name).and_then(|s| s.begin) {
            Some(begin) => time.value(begin),
            None => *self.facts.earliest.get(&self.facts.catalog.table(&input.name)?.id)?,
        };
        let reached = input.reach.dirty(&window.windows, &RangeSet::of(earliest, Micros(earliest.0.saturating_add(1))));
        let first = reached.ranges().first().map(|r| r.0).filter(|s| *s != Micros::MIN);
        Some(first.unwrap_or_else(|| window.windows.floor(earliest)))
    }

    /// Windows of this table that a set of an input's windows reaches.
    fn reached(&self, input: &Input, windows: &RangeSet) -> RangeSet {
        self.artifact.dirty(input, &input.changes(windows))
    }

    /// Windows that an ancestor's due windows reach, by the name of the input they come through.
    pub fn unsettled(&self) -> impl Iterator<Item = (&str, RangeSet)> {
        self.artifact.inputs.iter().filter_map(|input| {
            let state = self.state(&input.name)?;
            Some((input.name.as_str(), self.reached(input, &state.unsettled)))
        })
    }

    /// Windows that do not run before an ancestor has, by the name of the input through which it comes.
    pub fn waiting(&self, published: &RefreshState) -> Vec<(&str, RangeSet)> {
        let waiting = |input: &Input, state: &TableState| self.kept_waiting(input, &state.unsettled, published);
        self.artifact.inputs.iter().filter_map(|input| Some((input.name.as_str(), waiting(input, self.state(&input.name)?)))).collect()
    }

    /// The windows that wait for these of an input. If its changes are ignored, those do that are computed from the ground up: what they
    /// read now, they keep.
    fn kept_waiting(&self, input: &Input, windows: &RangeSet, published: &RefreshState) -> RangeSet {
        let reading = self.artifact.reading(input, &input.changes(windows));
        match input.on_change {
            OnChange::Ignore => reading.subtract(&published.windows.subtract(&published.forced)),
            OnChange::Exact => reading,
        }
    }

    /// Windows that what is [expected](TableState::expected) of ancestors reaches.
    pub fn expected(&self) -> RangeSet {
        let follows = |input: &&Input| self.facts.catalog.table(&input.name).is_none_or(|table| self.artifact.fixed(table.id).is_none());
        let inputs = self.artifact.inputs.iter().filter(follows);
        let reached = inputs.filter_map(|input| Some(self.reached(input, &self.state(&input.name)?.expected)));
        reached.fold(RangeSet::empty(), |all, windows| all.union(&windows))
    }

    /// Windows that stale rows of ancestors reach, by the ancestor.
    pub fn mixed(&self) -> BTreeMap<String, RangeSet> {
        let broken = self.artifact.inputs.iter().filter(|input| input.derived && self.state(&input.name).is_none());
        let broken = broken.filter(|input| input.on_change == OnChange::Exact).map(|input| (input.name.clone(), RangeSet::all()));
        broken.chain(self.by_ancestor(|state| &state.mixed)).collect()
    }

    /// Windows that backfills of ancestors hold, by the ancestor.
    pub fn held(&self) -> BTreeMap<String, RangeSet> {
        self.by_ancestor(|state| &state.held)
    }

    /// Windows that lack changes of the sources, by the ancestor that holds the changes up. A development environment takes
    /// production's tables as they are.
    pub fn outdated(&self) -> BTreeMap<String, RangeSet> {
        let own = environment::of(&self.artifact.name);
        let counts = |input: &&Input| !is_user_defined(own) || environment::of(&input.name) == own;
        let mut out: BTreeMap<String, RangeSet> = BTreeMap::new();
        for input in self.artifact.inputs.iter().filter(counts) {
            let broken = BTreeMap::from_iter(input.derived.then(|| (input.name.clone(), RangeSet::all())));
            for (ancestor, windows) in self.state(&input.name).map_or(&broken, |state| &state.outdated) {
                // No change makes a view due, but it shows what its inputs lack.
                let reached =
                    if self.artifact.spec.is_view() { self.artifact.reading(input, windows) } else { self.reached(input, windows) };
                if !reached.is_empty() {
                    let all = out.entry(ancestor.clone()).or_default();
                    *all = all.union(&reached);
                }
            }
        }
        out
    }

    fn by_ancestor(&self, of: impl Fn(&TableState) -> &BTreeMap<String, RangeSet>) -> BTreeMap<String, RangeSet> {
        let mut out: BTreeMap<String, RangeSet> = BTreeMap::new();
        for input in &self.artifact.inputs {
            let Some(state) = self.state(&input.name) else { continue };
            for (ancestor, windows) in of(state) {
                let reached = self.reached(input, windows);
                if !reached.is_empty() {
                    let all = out.entry(ancestor.clone()).or_default();
                    *all = all.union(&reached);
                }
            }
        }
        out
    }

    /// What keeps any run of this table from starting.
    pub fn missing(&self) -> Option<String> {
        if let Some(table) = self.artifact.awaited_reference(self.facts.catalog, self.facts.artifacts) {
            return Some(format!("{table}, which a test references, has no version yet"));
        }
        self.artifact.inputs.iter().find_map(|input| match self.state(&input.name) {
            Some(state) if !state.published && input.need != Need::Complete => Some(format!("{} has no version yet", input.name)),
            None if input.derived => Some(format!("{0} cannot run: see `stele derived status {0}`", input.name)),
            None if self.facts.catalog.table(&input.name).is_none() => Some(format!("table {} does not exist", input.name)),
            None if captured::awaits_snapshot(self.facts.catalog, &input.name) => Some(format!("{} awaits its snapshot", input.name)),
            _ => None,
        })
    }

    /// A raw input with an open bulk ingest, for which windows wait.
    pub fn ingesting(&self) -> Option<&str> {
        let open = |input: &&Input| {
            let table = self.facts.catalog.table(&input.name);
            input.on_change != OnChange::Ignore && table.is_some_and(|t| self.is_ingesting(t.id))
        };
        self.artifact.inputs.iter().find(open).map(|i| i.name.as_str())
    }

    /// Windows that are never computed again; see [`super::Decision::frozen`].
    pub fn frozen(&self, published: &RangeSet) -> RangeSet {
        let unmade = match &self.artifact.earlier {
            Some(earlier) => earlier.windows.subtract(published),
            // Lifetime totals start with all rows that remain, including those of a window that has begun to expire.
            None if self.artifact.expired == Some(Expired::Keep) => RangeSet::all().subtract(published),
            None => RangeSet::empty(),
        };
        super::frozen(self.artifact, self.facts.catalog, self.facts.now).union(&self.artifact.kept(published)).subtract(&unmade)
    }

    /// The input that does not yet cover what window `[start, end)` reads of it.
    pub fn incomplete(&self, window: &OutputWindow, start: Micros, end: Micros) -> Option<&str> {
        let needed = self.artifact.inputs.iter().filter(|i| i.need == Need::Complete);
        needed.filter(|i| !self.covers(window, i, start, end)).map(|i| i.name.as_str()).next()
    }

    /// Whether an input ends before what window `[start, end)` needs of it: so it does for all later windows, of
    /// which there may be years.
    pub fn end_before(&self, window: &OutputWindow, start: Micros, end: Micros) -> bool {
        let needed = self.artifact.inputs.iter().filter(|i| i.need == Need::Complete);
        needed.filter_map(|i| Some(self.reads(window, i, start, end).end > self.end(i)?)).any(|ends| ends)
    }

    /// The end of the windows, from this one on and before `limit`, for which [`Self::incomplete`] and [`Self::end_before`] say the same
    /// as for it. Later windows read later times.
    pub fn alike(&self, window: &OutputWindow, (start, end): (Micros, Micros), limit: Micros) -> Micros {
        let needed = self.artifact.inputs.iter().filter(|i| i.need == Need::Complete);
        needed.fold(limit, |limit, input| {
            let reads = |s, e| self.reads(window, input, s, e);
            let while_holds = |limit, holds: &dyn Fn(TimeRange) -> bool| {
                let (windows, first) = (&window.windows, reads(start, end));
                if limit <= end || !holds(first) { end } else { stretch::while_holds(windows, end, limit, |s, e| holds(reads(s, e))) }
            };
            let last = self.end(input).unwrap_or(Micros::MAX);
            let limit = if reads(start, end).end > last { limit } else { while_holds(limit, &|r| r.end <= last) };
            let complete = match (self.state(&input.name), &input.time) {
                (Some(state), Some(time)) if time.windows.is_some() => &state.complete,
                // There is nothing in between.
                _ => return limit,
            };
            let first = reads(start, end);
            if first.is_empty() {
                return end;
            }
            match complete.ranges().iter().find(|r| r.0 <= first.start && first.end <= r.1) {
                Some(&(_, to)) => while_holds(limit, &|r| r.end <= to),
                None => {
                    let next = complete.ranges().iter().map(|r| r.0).find(|from| *from > first.start).unwrap_or(Micros::MAX);
                    while_holds(limit, &|r| r.start < next)
                }
            }
        })
    }

    /// The end of what is complete of an input; `None`: it is not complete by time.
    fn end(&self, input: &Input) -> Option<Micros> {
        match self.state(&input.name) {
            Some(state) => input.time.as_ref()?.windows.as_ref().map(|_| state.complete.ranges().last().map_or(Micros::MIN, |r| r.1)),
            None => Some(self.raw_watermark(&input.name).unwrap_or(Micros::MIN)),
        }
    }

    /// See [`super::Decision::read_until`].
    pub fn read_until(&self) -> BTreeMap<String, Micros> {
        let wanted = self.artifact.inputs.iter().filter(|i| i.need == Need::LastComplete);
        wanted.filter_map(|i| Some((i.name.clone(), self.complete_until(i)?))).collect()
    }

    /// The windows for which not all that they read of an input is complete, if only that is read of it: they stay dirty, and
    /// are computed anew once it is.
    pub fn unread(&self, input: TableId) -> RangeSet {
        let mut found = self.artifact.inputs.iter().filter(|i| i.need == Need::LastComplete);
        let found = found.find(|i| self.facts.catalog.table(&i.name).is_some_and(|t| t.id == input));
        let until = found.and_then(|i| Some((i, self.complete_until(i)?)));
        until.map_or_else(RangeSet::empty, |(i, until)| self.artifact.unread(i, until))
    }

    /// The event time before which all of an input is complete; `None`: it is not complete by time.
    fn complete_until(&self, input: &Input) -> Option<Micros> {
        let time = input.time.as_ref()?;
        let instant = match self.state(&input.name) {
            Some(state) => {
                time.windows.as_ref()?;
                state.complete.ranges().first().filter(|r| r.0 == Micros::MIN).map_or(Micros::MIN, |r| r.1)
            }
            None => self.pinned_watermark(self.facts.catalog.table(&input.name)?),
        };
        Some(time.value(instant))
    }

    /// What window `[start, end)` needs of an input: event times, or instants if the input is cut in windows.
    fn reads(&self, window: &OutputWindow, input: &Input, start: Micros, end: Micros) -> TimeRange {
        let reads = input.reach.reads(&window.windows, start, end);
        // Of an input without an upper bound only what lies before the window's end can ever be complete.
        let until = if input.reach.has_end() { reads.end } else { input.time.as_ref().map_or(end, |t| t.value(end)) };
        let reads = TimeRange { start: reads.start, end: until };
        input.time.as_ref().map_or(reads, |t| t.instants(reads))
    }

    fn covers(&self, window: &OutputWindow, input: &Input, start: Micros, end: Micros) -> bool {
        let reads = self.reads(window, input, start, end);
        match (self.state(&input.name), &input.time) {
            (Some(state), Some(time)) if time.windows.is_some() => state.complete.covers(reads.start, reads.end),
            (Some(state), _) => state.published,
            (None, _) => self.raw_watermark(&input.name).is_some_and(|w| reads.end <= w),
        }
    }

    /// The present, or the time of the table's cut if a later one exists. New windows would otherwise keep it from reaching that cut.
    pub fn now(&self) -> Micros {
        self.cut.and_then(|cut| cut.loads.as_ref()).map_or(self.facts.now, |loads| loads.time.min(self.facts.now))
    }

    /// The latest time at which the rows of the table's cut can have been written. A poll also finds rows that arrive while it runs.
    pub fn written_until(&self) -> Micros {
        self.cut.and_then(|cut| cut.made_at).map_or(self.now(), |made_at| made_at.max(self.now()))
    }

    fn loads(&self) -> &Loads {
        self.cut.and_then(|cut| cut.loads.as_deref()).unwrap_or(self.facts.loads)
    }

    fn is_ingesting(&self, table: TableId) -> bool {
        self.facts.catalog.ingesting.contains(&table) || self.loads().ingesting.contains(&table)
    }

    /// The [`watermark`] at the version that runs read.
    fn pinned_watermark(&self, table: &Table) -> Micros {
        watermark(self.facts.catalog, table, self.facts.now).min(self.loads().watermarks.get(&table.id).copied().unwrap_or(Micros::MAX))
    }

    /// The same by name; none while a bulk ingest is open.
    fn raw_watermark(&self, name: &str) -> Option<Micros> {
        self.facts.catalog.table(name).filter(|table| !self.is_ingesting(table.id)).map(|table| self.pinned_watermark(table))
    }
}

/// The time before which a raw table is complete: its lateness behind its source's commit time, else what its loader has set,
/// else its lateness behind the clock.
#[must_use]
pub fn watermark(catalog: &Catalog, table: &Table, now: Micros) -> Micros {
    if let Some(committed) = captured::watermark(catalog, &table.name) {
        return committed.before(table.lateness());
    }
    loader_watermark(catalog, table, now)
}

/// The [`watermark`] of a table that no source writes.
#[must_use]
pub fn loader_watermark(catalog: &Catalog, table: &Table, now: Micros) -> Micros {
    catalog.watermarks.get(&table.id).copied().unwrap_or_else(|| now.before(table.lateness()))
}
