//! Lag from the source: since when each table lacks changes, including those that are held up in its ancestors.
//!
//! A table's own clock starts when work becomes due, and again at each publish unless some of its windows have failed. Its lag is the
//! older of that clock and the lags of the ancestors that it waits for. Clocks are kept in the [table states](TableStates).

use super::table_states::TableStates;
use common::ids::TableId;
use common::time::Micros;
use derived::Artifact;
use derived::due::{Decider, Decision};
use protocol::catalog::{Catalog, Definition, RunRecord};
use protocol::environment::{self, is_user_defined};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

/// A shorter lag of a table that makes progress is not stored, so that healthy tables cause no writes.
const MIN_STORED_LAG: Duration = Duration::from_secs(5);
/// An ancestor that is only slow counts as holding a table up after this time, or after the table's `freshness`.
const SLOW_ANCESTOR_LAG: Duration = Duration::from_secs(10);
/// The ancestors that a table's status and state name.
const MAX_HOLDERS: usize = 8;

/// The lag of a table that is behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lag {
    /// Since when the table lacks changes without making progress on them.
    pub since: Micros,
    /// The table has all changes from before this time. It is never after `since`.
    pub followed: Micros,
    /// Some changes do not get through by themselves, here or in an ancestor.
    pub is_stuck: bool,
    /// Due work waits for `min_interval` or `repair_interval`.
    pub rests: bool,
    /// The lag has reached the table's `freshness`.
    pub is_stale: bool,
    /// The ancestors that hold changes up.
    pub held_by: Vec<String>,
    /// The table, this one or an ancestor, whose clock gives `since`.
    origin: String,
    /// When this runner first saw the table behind.
    first_seen: Micros,
}

/// The state from which lags are computed.
pub struct LagInputs<'a> {
    /// Wall clock, before the inputs were polled.
    pub now: Micros,
    /// Whether every input has been polled since the runner started. Until then, a table may only seem to be current.
    pub is_observed: bool,
    /// Definitions and published versions.
    pub catalog: &'a Catalog,
    /// Compiled definitions by name.
    pub artifacts: &'a BTreeMap<String, Arc<Artifact>>,
    /// Of all tables.
    pub decisions: &'a Decider,
    /// The last published run of each table, by its name.
    pub last: &'a HashMap<String, RunRecord>,
    /// The time up to which a table has all changes, on the wall clock.
    pub followed: &'a dyn Fn(&str) -> Option<Micros>,
}

/// The lags of all tables that are behind.
#[derive(Debug, Default)]
pub struct Lags {
    tables: Arc<HashMap<String, Lag>>,
    /// The clocks that are not stored.
    recent: HashMap<TableId, Micros>,
    /// The time of the last update. A change that it did not see came later.
    updated: Option<Micros>,
}

impl Lags {
    /// By table name.
    #[must_use]
    pub fn tables(&self) -> &Arc<HashMap<String, Lag>> {
        &self.tables
    }

    /// Notes that a run of another runner has ended. The catalog does not show one that changed no row.
    pub fn run_ended(&mut self, table: TableId) {
        self.recent.remove(&table);
    }

    /// Advances all clocks. Returns the tables whose staleness or holders changed.
    pub fn update(&mut self, at: &LagInputs<'_>, states: &mut TableStates) -> Vec<String> {
        let previous = self.updated.replace(at.now).unwrap_or(at.now);
        let (mut tables, mut recent) = (HashMap::new(), HashMap::new());
        for decision in at.decisions.ancestors_first(|d| has_work(d) || !d.awaited.is_empty() || !d.held_by.is_empty()) {
            let Some(definition) = at.catalog.definition(&decision.table) else { continue };
            let first_seen = previous.max(definition.applied_at).min(at.now);
            let clock = states.get(definition.table).behind_since.or_else(|| self.recent.get(&definition.table).copied());
            let first_seen_before = self.tables.get(&decision.table).map(|lag| lag.first_seen);
            let own = own_lag(at, definition, decision, clock.unwrap_or(first_seen), first_seen_before.unwrap_or(first_seen));
            let Some(lag) = with_ancestors(at, decision, own, &tables) else { continue };
            let is_stored = lag.is_stuck || lag.is_stale || lag.since.after(MIN_STORED_LAG) <= at.now;
            if !is_stored {
                recent.insert(definition.table, lag.since);
            }
            states.update(definition.table, |state| {
                (state.behind_since, state.held_by) = (is_stored.then_some(lag.since), lag.held_by.clone())
            });
            tables.insert(decision.table.clone(), lag);
        }
        for table in states.tables(|state| at.is_observed && state.behind_since.is_some()) {
            // Without a decision, nothing is known of the table.
            if at
                .catalog
                .table_by_id(table)
                .is_some_and(|t| !tables.contains_key(&t.name) && at.decisions.of(&t.name).is_some_and(|d| !d.awaits_cut))
            {
                states.update(table, |state| (state.behind_since, state.held_by) = (None, Vec::new()));
            }
        }
        let names = self.tables.keys().chain(tables.keys().filter(|name| !self.tables.contains_key(*name)));
        let changed = names.filter(|name| shown(self.tables.get(*name)) != shown(tables.get(*name))).cloned().collect();
        (self.tables, self.recent) = (Arc::new(tables), recent);
        changed
    }
}

/// What a table's status has of its lag, beside the time.
fn shown(lag: Option<&Lag>) -> (bool, &[String]) {
    (lag.is_some_and(|lag| lag.is_stale), lag.map(|lag| lag.held_by.as_slice()).unwrap_or_default())
}

fn has_work(decision: &Decision) -> bool {
    !decision.due.is_empty() || !decision.blocked.is_empty()
}

/// The lag of a table by its own clock.
fn own_lag(at: &LagInputs<'_>, definition: &Definition, decision: &Decision, clock: Micros, first_seen: Micros) -> Lag {
    let is_stuck = !decision.failed.is_empty() || (!decision.rests && !decision.due.subtract(&decision.soon).is_empty());
    let published = at.catalog.published(definition.table).map(|published| published.published_at);
    let progress =
        published.max(at.last.get(&definition.name).map(|run| run.ended_at)).filter(|_| decision.failed.is_empty() && has_work(decision));
    let since = clock.max(progress.unwrap_or(Micros::MIN));
    let followed = since.min((at.followed)(&definition.name).unwrap_or(first_seen));
    Lag {
        since,
        followed,
        is_stuck,
        rests: decision.rests,
        is_stale: false,
        held_by: Vec::new(),
        origin: definition.name.clone(),
        first_seen,
    }
}

/// Adds the lags of the ancestors that a table waits for. `None` if neither it nor they lack anything.
fn with_ancestors(at: &LagInputs<'_>, decision: &Decision, mut lag: Lag, known: &HashMap<String, Lag>) -> Option<Lag> {
    let artifact = at.artifacts.get(&decision.table)?;
    let awaited = artifact.inputs.iter().filter(|_| !decision.awaited.is_empty()).filter_map(|input| known.get(&input.name));
    let holders = decision.held_by.iter().filter_map(|name| known.get(name));
    let upstream: Vec<&Lag> = holders.chain(awaited.filter(|input| !input.is_stuck)).collect();
    let oldest = upstream.iter().copied().min_by_key(|ancestor| ancestor.since);
    if !has_work(decision) && decision.held_by.is_empty() {
        // The changes may never reach the table, so it has no clock of its own.
        (lag.since, lag.followed) = oldest.map(|ancestor| (ancestor.since, ancestor.followed))?;
    }
    let freshness = artifact.timing.freshness;
    lag.held_by = decision.held_by.iter().take(MAX_HOLDERS).cloned().collect();
    if let Some(oldest) = oldest {
        let is_slow = oldest.since.after(freshness.unwrap_or(SLOW_ANCESTOR_LAG).min(SLOW_ANCESTOR_LAG)) <= at.now;
        if is_slow && lag.held_by.is_empty() && !is_user_defined(environment::of(&decision.table)) {
            lag.held_by.push(oldest.origin.clone());
        }
        if oldest.since <= lag.since || !has_work(decision) {
            (lag.since, lag.origin) = (oldest.since, oldest.origin.clone());
        }
    }
    lag.followed = upstream.iter().map(|ancestor| ancestor.followed).fold(lag.followed.min(lag.since), Ord::min);
    lag.is_stuck |= !decision.held_by.is_empty();
    lag.is_stale = freshness.is_some_and(|freshness| lag.since.after(freshness) <= at.now);
    Some(lag)
}
