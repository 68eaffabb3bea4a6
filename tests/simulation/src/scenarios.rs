//! Scenarios of partial failures: plans with long cuts, and the availability that each must show while its cuts last.

use crate::plan::{Commits, Fault, Kind, Plan, Promise, Victim, host};
use crate::wal_scenarios;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::time::Duration;

/// Changes a plan without faults into one of a scenario.
type Scenario = fn(&mut Plan, u64, &mut StdRng);

/// All scenarios, by name.
pub const SCENARIOS: [(&str, Scenario); 17] = [
    ("replicated", wal_scenarios::replicated),
    ("damaged-replica", wal_scenarios::damaged_replica),
    ("lagging-replica", wal_scenarios::lagging_replica),
    ("interrupted-seal", wal_scenarios::interrupted_seal),
    ("link", link),
    ("pair", pair),
    ("leader-port", leader_port),
    ("five-masters", five_masters),
    ("no-store", no_store),
    ("no-masters", no_masters),
    ("no-masters-moving", no_masters_moving),
    ("zombie", zombie),
    ("restore", restore),
    ("replicated-restore", replicated_restore),
    ("endless-lease", endless_lease),
    ("commits", commits),
    ("torn-commits", torn_commits),
];
/// Seeds up to this number cut each link of the scenario `link` once.
pub const LINKS: u64 = 66;

const CUT_AT: Duration = Duration::from_secs(2);
/// Service is back this long after a cut.
const RECOVERY: Duration = Duration::from_secs(15);
/// The time in which clients must then succeed.
const PROOF: Duration = Duration::from_secs(4);
/// How long a seal that relies on restarted servers waits for the remaining replica of a WAL.
const CROSS_CHECK: Duration = Duration::from_secs(8);
const FREQUENT: Option<Duration> = Some(Duration::from_millis(300));

/// The plan of a scenario for a seed. `None` for an unknown name.
#[must_use]
pub fn plan(name: &str, seed: u64) -> Option<Plan> {
    let (_, scenario) = SCENARIOS.iter().find(|(known, _)| *known == name)?;
    let random = &mut StdRng::seed_from_u64(seed);
    let mut plan = Plan {
        masters: 3,
        servers: 3,
        gateways: 2,
        clients: 0,
        automatic: false,
        time: CUT_AT + RECOVERY + PROOF,
        procedure_every: random.random_bool(0.3).then_some(Duration::from_secs(2)),
        wrong_clocks: random.random_bool(0.5),
        faults: Vec::new(),
        ..Plan::of(seed)
    };
    scenario(&mut plan, seed, random);
    Some(plan)
}

/// Transactions under random faults, with frequent moves, splits and merges. A coordinator dies in each run.
fn commits(plan: &mut Plan, seed: u64, random: &mut StdRng) {
    (plan.commits, plan.time) = (Some(Commits::Atomic), Duration::from_secs(12));
    plan.procedure_every = if seed.is_multiple_of(2) { FREQUENT } else { plan.procedure_every };
    let crash = Fault { victim: Victim::Host(host("gateway", 1)), kind: Kind::Crash, ..plan.fault(random) };
    plan.faults = (0..4).map(|_| plan.fault(random)).chain([crash]).collect();
    plan.faults.sort_by_key(|fault| fault.at);
}

fn torn_commits(plan: &mut Plan, _: u64, _: &mut StdRng) {
    (plan.commits, plan.time) = (Some(Commits::ByTable), Duration::from_secs(4));
}

fn hosts(role: &'static str, count: usize) -> impl Iterator<Item = String> {
    (1..=count).map(move |n| host(role, n))
}

/// Each direction of each link that carries traffic.
fn links(plan: &Plan) -> Vec<(String, Kind)> {
    let role = |host: &str| host.split('-').next().map(str::to_owned);
    let mut all = Vec::new();
    for from in plan.hosts() {
        for to in plan.hosts().into_iter().filter(|to| *to != from) {
            let are_masters = from.starts_with("master") && to.starts_with("master");
            all.extend((are_masters || role(&from) != role(&to)).then(|| (from.clone(), Kind::CutTo(to.clone()))));
            all.extend(are_masters.then(|| (from.clone(), Kind::PortBlocked(to))));
        }
        if !from.starts_with("gateway") {
            all.extend([Kind::CutToStore, Kind::CutFromStore].map(|kind| (from.clone(), kind)));
        }
    }
    all
}

impl Plan {
    /// Adds a fault that lasts until the end of the run.
    fn suffer(&mut self, (victim, kind): (String, Kind)) {
        self.faults.push(Fault { at: CUT_AT, until: self.time, victim: Victim::Host(victim), kind });
    }

    fn recovers(&mut self, gateways: usize) {
        self.promises.push(Promise::Serves(self.time - PROOF..self.time, gateways));
    }

    fn cut_from_masters(&mut self, victim: &str) {
        for master in hosts("master", self.masters) {
            self.suffer((victim.into(), Kind::CutTo(master.clone())));
            self.suffer((master, Kind::CutTo(victim.into())));
        }
    }
}

fn link(plan: &mut Plan, seed: u64, _: &mut StdRng) {
    plan.suffer(links(plan).swap_remove((seed % LINKS) as usize));
    plan.recovers(2);
}

/// The repair of one cut may have to wait for that of the other. A gateway that misses two servers may become unready instead.
fn pair(plan: &mut Plan, _: u64, random: &mut StdRng) {
    plan.time += RECOVERY / 2;
    links(plan).sample(random, 2).for_each(|link| plan.suffer(link.clone()));
    plan.recovers(1);
}

/// A server crashes too, so that service returns only under a new leader.
fn leader_port(plan: &mut Plan, _: u64, _: &mut StdRng) {
    for other in plan.hosts() {
        plan.faults.push(Fault { at: CUT_AT, until: plan.time, victim: Victim::Leader, kind: Kind::PortBlocked(other) });
    }
    plan.suffer((host("server", 1), Kind::Crash));
    plan.recovers(2);
}

/// The leader, which is the founder, keeps one follower of four.
fn five_masters(plan: &mut Plan, _: u64, _: &mut StdRng) {
    plan.masters = 5;
    plan.suffer((host("master", 2), Kind::Crash));
    (3..=4).for_each(|n| plan.suffer((host("master", 1), Kind::CutTo(host("master", n)))));
    plan.suffer((host("server", 1), Kind::Crash));
    plan.recovers(2);
}

/// When all lack the same thing, nothing moves.
fn no_store(plan: &mut Plan, _: u64, _: &mut StdRng) {
    hosts("server", plan.servers).for_each(|server| plan.suffer((server, Kind::CutToStore)));
    plan.time += 3 * PROOF;
    plan.recovers(2);
    plan.promises.push(Promise::NoRestart);
}

fn no_masters(plan: &mut Plan, seed: u64, random: &mut StdRng) {
    no_masters_moving(plan, seed, random);
    plan.procedure_every = None;
    plan.promises.push(Promise::NoFailure);
}

/// A tablet that a move or a split has closed waits for the masters, so requests may fail.
fn no_masters_moving(plan: &mut Plan, seed: u64, _: &mut StdRng) {
    (plan.procedure_every, plan.time) = (FREQUENT, CUT_AT + RECOVERY);
    if seed.is_multiple_of(2) {
        hosts("master", plan.masters).for_each(|master| plan.suffer((master, Kind::Crash)));
    } else {
        hosts("server", plan.servers).chain(hosts("gateway", plan.gateways)).for_each(|victim| plan.cut_from_masters(&victim));
    }
    plan.time += 3 * PROOF;
    plan.recovers(2);
    plan.promises.push(Promise::NoRestart);
}

/// A server and a gateway go on without the masters, while the rest of the cluster takes that server's tablets over.
fn zombie(plan: &mut Plan, seed: u64, random: &mut StdRng) {
    zombie_until(CUT_AT + 3 * PROOF, plan, seed, random);
}

fn zombie_until(end: Duration, plan: &mut Plan, seed: u64, random: &mut StdRng) {
    (plan.clients, plan.time) = (1, end);
    plan.procedure_every = FREQUENT.filter(|_| random.random_bool(0.6));
    plan.reader = seed.is_multiple_of(2).then(|| host("gateway", 1));
    plan.cut_from_masters(&host("server", 1));
    plan.cut_from_masters(&host("gateway", 1));
    plan.recovers(1);
}

/// As [`zombie`], and a restored master takes the tablets over.
fn restore(plan: &mut Plan, seed: u64, random: &mut StdRng) {
    restore_until(CUT_AT + 3 * PROOF, plan, seed, random);
}

/// The restore restarts the other two replicas of the zombie's WAL, so the seal first waits for the zombie.
fn replicated_restore(plan: &mut Plan, seed: u64, random: &mut StdRng) {
    plan.replicated = true;
    restore_until(CUT_AT + 3 * PROOF + CROSS_CHECK, plan, seed, random);
}

fn restore_until(end: Duration, plan: &mut Plan, seed: u64, random: &mut StdRng) {
    plan.masters = 1;
    zombie_until(end, plan, seed, random);
    plan.faults.push(Fault { at: CUT_AT, until: CUT_AT + PROOF, victim: Victim::Host(host("master", 1)), kind: Kind::LostDisk });
}

/// A control that must fail: the zombie trusts its lease, so it reads without a proof of ownership.
fn endless_lease(plan: &mut Plan, _: u64, random: &mut StdRng) {
    zombie(plan, 0, random);
    plan.procedure_every = None;
    plan.suffer((host("server", 1), Kind::StoppedClock));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_seeds_of_the_link_scenario_cover_all_links() {
        assert_eq!(links(&plan("link", 0).unwrap()).len() as u64, LINKS);
    }
}
