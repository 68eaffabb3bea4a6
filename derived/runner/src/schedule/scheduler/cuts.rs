//! The steps of a tick that keep the cuts going: the proposal, and how far each table has come.

use super::Scheduler;
use crate::detect::input_tracker::Tick;
use crate::execute::concurrency::fill_cores;
use crate::schedule::pacing::{MAX_ROUND, Pacer};
use crate::schedule::peers::Scope;
use crate::schedule::proposals::Findings;
use common::ids::TableId;
use common::time::Micros;
use common::version::VersionMap;
use derived::due::Decision;
use protocol::catalog::cuts::CutId;
use protocol::catalog::cuts::{Contents, OPEN, Proposal, Track};
use protocol::rpc::master::Command;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// How long the loop waits for the masters to take a proposal.
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// How often a table is called outdated between two full decisions. Two runners that disagree would do it without a pause.
const MAX_OUTDATED: u8 = 5;

/// What the loop keeps of its proposals.
#[derive(Debug, Default)]
pub(super) struct Proposed {
    /// The tables of the last proposal. They are looked at again, because it may have been lost.
    tables: Vec<TableId>,
    /// Those that are leaving their cut, and must not start another run for it.
    pub(super) reached: BTreeSet<TableId>,
    outdated: HashMap<TableId, u8>,
    /// Monotonic: the time up to which each table that is behind was last exact.
    exact: HashMap<TableId, Duration>,
    pacer: Pacer,
    /// The newest cut, and the polled versions, that the pacer knows of.
    paced: (CutId, Vec<(TableId, VersionMap)>),
    /// Whether the pacer has delayed a move of clocks.
    owes_times: bool,
    /// The tables that start no run yet, because of target lags.
    pub(super) resting: BTreeSet<TableId>,
}

impl Scheduler {
    /// A one-time updater does without cuts, because nothing would bring its ancestors to one. It waits for their due windows.
    fn uses_cuts(&self) -> bool {
        !matches!(self.peers.scope(), Scope::Once(_))
    }

    /// Tells the tracker which tables this runner sees, and whether it uses cuts.
    pub(super) fn follow_scope(&mut self) {
        self.tracker.is_partial = self.peers.scope().table().is_some();
        self.tracker.use_cuts(self.uses_cuts());
    }

    /// The proposal for the tables that were `decided` on.
    pub(super) fn proposal(&mut self, tick: &Tick, decided: &[String], all: bool) -> Proposal {
        let name_of = |table: &TableId| tick.catalog.table_by_id(*table).map(|table| &table.name);
        let findings =
            Findings { tick, tracker: &self.tracker, decisions: &self.decider, is_running: &|name| self.running.contains_key(name) };
        if !self.uses_cuts() {
            return Proposal::default();
        }
        let mut proposal = findings.proposal(
            &decided.iter().chain(self.proposed.tables.iter().filter_map(name_of)).cloned().collect(),
            all || self.proposed.owes_times,
        );
        let Proposed { tables, reached, outdated, .. } = &mut self.proposed;
        *reached = proposal.reached.iter().map(|reached| reached.table).collect();
        *tables = proposal.declared.iter().map(|(table, _)| table).chain(&proposal.outdated).chain(&*reached).copied().collect();
        if proposal.declared.is_empty() && proposal.outdated.is_empty() {
            self.tracker.polls.confirm();
        }
        if all {
            outdated.clear();
        }
        proposal.outdated.retain(|table| outdated.get(table) < Some(&MAX_OUTDATED));
        proposal.outdated.iter().for_each(|table| *outdated.entry(*table).or_default() += 1);
        for name in proposal.reached.iter().filter_map(|reached| name_of(&reached.table)) {
            self.tracker.artifacts().get(name).cloned().into_iter().for_each(|artifact| self.note_due_of(tick, &artifact));
        }
        self.pace(tick, &mut proposal);
        proposal
    }

    /// Takes the new versions and times out of a proposal if their round must wait.
    fn pace(&mut self, tick: &Tick, proposal: &mut Proposal) {
        let (catalog, now) = (&tick.catalog, self.executor.cluster.clock().monotonic());
        let Proposed { pacer, paced, owes_times, resting, .. } = &mut self.proposed;
        *resting = catalog.cuts.resting(tick.now, &|table| catalog.published(table).is_some_and(|state| !state.forced.is_empty()));
        if std::mem::replace(&mut paced.0, catalog.cuts.newest()) != paced.0 {
            pacer.note_round(now, catalog.cuts.nodes.values().filter(|node| node.pending.is_some()).count());
        }
        if !proposal.versions.is_empty() && proposal.versions != paced.1 {
            pacer.note_writes(now);
            paced.1.clone_from(&proposal.versions);
        }
        self.shared.is_streaming.store(pacer.is_streaming(now), Ordering::Relaxed);
        let awaits_poll = |table: TableId| self.tracker.targets.all().get(&table).is_some_and(|target| target.is_newest);
        let is_routine = proposal.declared.is_empty() && proposal.outdated.is_empty() && !self.tracker.targets.waiting().any(awaits_poll);
        let is_due = !(proposal.versions.is_empty() && proposal.times.is_empty());
        let waits = pacer.delays(now, is_routine && is_due, self.shared.seen.receiver_count() > 0);
        *owes_times = waits && !proposal.times.is_empty();
        if waits {
            (proposal.versions, proposal.times) = Default::default();
        }
    }

    /// Finds the tables that follow a stream by deltas, and tells the pacer of their runs.
    pub(super) fn note_stream(&mut self, tick: &Tick) {
        let (catalog, now, pacer) = (&tick.catalog, self.executor.cluster.clock().monotonic(), &mut self.proposed.pacer);
        let is_behind = |table: &TableId| catalog.cuts.node(*table).is_some_and(|node| node.pending.is_some());
        let is_finished = !self.tracker.streaming.iter().any(|table| is_behind(table) && !self.proposed.resting.contains(table));
        if pacer.has_streamed(now) {
            let busy = self.recent_runs.tables().filter_map(|name| catalog.published(catalog.table(name)?.id));
            let busy = busy.filter(|state| state.delta.as_ref().is_some_and(|delta| delta.stamp != 0)).map(|state| state.table);
            self.tracker.streaming.retain(is_behind);
            self.tracker.streaming.extend(busy);
        } else if is_finished && self.tracker.polls.news().is_empty() {
            self.tracker.streaming.clear();
        }
        let is_routine = |since: Micros| tick.now < since.after(MAX_ROUND);
        let runs = self.running.values().filter(|(table, run)| self.tracker.streaming.contains(table) && is_routine(run.since));
        pacer.note_runs(now, is_finished, fill_cores(runs.count()));
    }

    /// Sends a proposal. The next tick sees its result.
    pub(super) async fn propose(&mut self, proposal: Proposal) {
        let cluster = self.executor.cluster.clone();
        if proposal.is_empty() || !cluster.can_run() {
            return;
        }
        let submitted = tokio::time::timeout(PROPOSAL_TIMEOUT, cluster.submit(Command::Cuts(Box::new(proposal)))).await;
        if let Err(error) = submitted.unwrap_or_else(|_| Err(common::Error::deadline("the masters did not answer"))) {
            tracing::debug!(%error, "cannot propose a cut");
        }
    }

    /// Finds the time up to which each table that is behind has all changes, apart from those that a stuck ancestor holds up.
    pub(super) fn note_progress(&mut self, tick: &Tick) {
        let (mut followed, mut exact) = (HashMap::new(), HashMap::new());
        let has_work = |decision: &Decision| !(decision.due.is_empty() && decision.blocked.is_empty() && decision.awaited.is_empty());
        let is_behind = |decision: &&Decision| decision.is_behind || has_work(decision);
        let running = self.running.keys().filter_map(|name| self.decider.of(name)).filter(|decision| !is_behind(decision));
        for decision in self.decider.decisions().filter(is_behind).chain(running) {
            let Some(table) = tick.catalog.definition(&decision.table).map(|definition| definition.table) else { continue };
            let last = |counts: &dyn Fn(&Contents) -> bool| {
                let span = tick.catalog.cuts.history(Track::Rows(table), OPEN).find(|span| counts(&span.contents))?;
                self.tracker.polls.confirmed(span.until - 1).filter(|_| decision.blocked.is_empty())
            };
            let was_exact = last(&Contents::is_exact).max(self.proposed.exact.get(&table).copied());
            let held =
                last(&|contents| contents.unsettled.is_empty() && contents.stalled.keys().all(|name| decision.held_by.contains(name)));
            exact.extend(was_exact.map(|time| (table, time)));
            followed.extend(was_exact.max(held).map(|time| (decision.table.clone(), time)));
        }
        (self.seen.followed, self.proposed.exact) = (Arc::new(followed), exact);
    }
}
