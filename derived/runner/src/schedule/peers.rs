//! Peers: the tables that a scheduler decides on but another process runs.
//!
//! An updater's peers run the ancestors of its table. A gateway's peers run the tables that have their own pod. Their failures are in the
//! table states. Reports tell only whether an updater is alive, and what it ran last.

use crate::detect::input_tracker::{InputTracker, Tick};
use crate::report::exchange::{Outgoing, Received};
use crate::report::pod::{self, PodStatus};
use common::ids::TableId;
use derived::due::{Decider, Failure};
use protocol::catalog::{Catalog, Definition, RunRecord};
use protocol::rpc::master::TableReport;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// The tables that one runner runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// All tables.
    All,
    /// All tables without `runner: pod`.
    WithoutPods,
    /// One table, until its due work is done.
    Once(String),
    /// One table, continuously.
    Watch(String),
}

impl Scope {
    /// The only table that an updater runs. `None` for a gateway.
    #[must_use]
    pub fn table(&self) -> Option<&str> {
        match self {
            Self::All | Self::WithoutPods => None,
            Self::Once(table) | Self::Watch(table) => Some(table),
        }
    }

    /// Whether the runner exchanges reports with its peers.
    #[must_use]
    pub fn exchanges_reports(&self) -> bool {
        !matches!(self, Self::Once(_))
    }
}

/// What one scheduler knows of its peers' tables.
#[derive(Debug)]
pub struct Peers {
    scope: Scope,
    /// The names of the tables that peers run.
    tables: BTreeSet<String>,
    received: Arc<Received>,
    /// The failures of pods that do not compute their tables.
    outages: BTreeMap<TableId, Failure>,
}

impl Peers {
    /// The peers of a runner with this scope. Their tables are known after the first [`Self::update`].
    #[must_use]
    pub fn new(scope: Scope) -> Self {
        Self { scope, tables: BTreeSet::new(), received: Arc::default(), outages: BTreeMap::new() }
    }

    /// The scope of this runner.
    #[must_use]
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// The names of the tables that peers run.
    #[must_use]
    pub fn tables(&self) -> &BTreeSet<String> {
        &self.tables
    }

    /// Takes in a tick and the latest reports. Returns the tables whose decision or status may change as a result.
    pub fn update(
        &mut self,
        tick: &Tick,
        tracker: &InputTracker,
        decider: &Decider,
        received: Arc<Received>,
        last: &mut HashMap<String, RunRecord>,
    ) -> BTreeSet<String> {
        if tick.touched.is_none() && self.scope != Scope::All {
            self.assign(&tick.catalog, tracker);
        }
        let before = std::mem::replace(&mut self.received, received);
        let is_new = !Arc::ptr_eq(&before, &self.received);
        let (mut changed, mut outages) = (BTreeSet::new(), BTreeMap::new());
        for definition in self.tables.iter().filter_map(|name| tick.catalog.definition(name)) {
            let name = &definition.name;
            let outage = has_pod(tracker, name).then(|| self.find_outage(definition, &tick.catalog, decider)).flatten();
            let has_run = is_new && self.adopt_last_run(definition, last);
            let has_other_pod = is_new && PodStatus::of(name, &before) != PodStatus::of(name, &self.received);
            if has_run || has_other_pod || outage.as_ref() != self.outage(definition.table) {
                changed.insert(name.clone());
            }
            outages.extend(outage.map(|outage| (definition.table, outage)));
        }
        self.outages = outages;
        changed
    }

    /// Divides the definitions between this runner and its peers.
    fn assign(&mut self, catalog: &Catalog, tracker: &InputTracker) {
        let is_of_peer = |name: &&String| self.scope.table().map_or_else(|| has_pod(tracker, name), |own| own != name.as_str());
        self.tables = catalog.definitions.keys().filter(is_of_peer).cloned().collect();
    }

    fn find_outage(&self, definition: &Definition, catalog: &Catalog, decider: &Decider) -> Option<Failure> {
        let is_needed = !definition.paused && decider.of(&definition.name).is_some_and(|decision| !decision.due.is_empty());
        let published = catalog.published(definition.table).filter(|_| is_needed)?;
        pod::outage(&definition.name, definition.applied_at.max(published.published_at), &self.received)
    }

    /// Copies the reported last run of a peer's table into `last`. Returns whether it is new.
    fn adopt_last_run(&self, definition: &Definition, last: &mut HashMap<String, RunRecord>) -> bool {
        let reports = self.received.reports.get(&definition.name).into_iter().flatten();
        let reports = reports.filter(|report| report.table == definition.table && report.fingerprint == definition.fingerprint);
        let newest = reports.filter_map(|report| report.last_run.as_ref()).max_by_key(|run| run.run);
        let Some(run) = newest.filter(|run| last.get(&definition.name).is_none_or(|known| known.run < run.run)) else { return false };
        last.insert(definition.name.clone(), run.clone());
        true
    }

    /// The failure of a table with due work whose pod does not compute it.
    #[must_use]
    pub fn outage(&self, table: TableId) -> Option<&Failure> {
        self.outages.get(&table)
    }

    /// The gateway to which the leader has assigned a busy table.
    #[must_use]
    pub fn owner(&self, name: &str) -> Option<&String> {
        self.received.owners.get(name)
    }

    /// The pod of a table, as a gateway shows it. `None` if the table does not have `runner: pod`.
    #[must_use]
    pub fn pod(&self, name: &str, tracker: &InputTracker) -> Option<PodStatus> {
        match self.scope {
            Scope::All => has_pod(tracker, name).then(PodStatus::in_gateway),
            Scope::WithoutPods => self.tables.contains(name).then(|| PodStatus::of(name, &self.received)),
            Scope::Once(_) | Scope::Watch(_) => None,
        }
    }

    /// The next exchange of reports, or `None` if this runner has no peers.
    #[must_use]
    pub fn outgoing(&self, catalog: &Catalog, last: &HashMap<String, RunRecord>, loads: Option<BTreeMap<String, u64>>) -> Option<Outgoing> {
        let report = |definition: &Definition| TableReport {
            name: definition.name.clone(),
            table: definition.table,
            fingerprint: definition.fingerprint.clone(),
            last_run: last.get(&definition.name).map(|run| RunRecord { stages: Vec::new(), ..run.clone() }),
            ..TableReport::default()
        };
        let reports = Vec::from_iter(self.scope.table().and_then(|own| catalog.definition(own)).map(report));
        let loads = loads.filter(|_| self.scope.table().is_none() && !catalog.definitions.is_empty());
        (!reports.is_empty() || !self.tables.is_empty() || loads.is_some()).then(|| Outgoing {
            reports,
            loads,
            wanted: self.tables.iter().cloned().collect(),
        })
    }
}

fn has_pod(tracker: &InputTracker, name: &str) -> bool {
    tracker.compiled(name).is_some_and(|compiled| compiled.artifact.timing.pod.is_some())
}
