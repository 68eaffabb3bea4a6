//! Scenarios of the replicated WAL. None loses or damages more than one volume, so no acknowledged write may be lost.

use crate::plan::{Fault, Kind, Plan, Victim, ZONES, host, zone_of};
use rand::RngExt;
use rand::rngs::StdRng;
use std::time::Duration;

/// Adds faults of disks, links between replicas, clocks and zones to the usual random faults.
pub fn replicated(plan: &mut Plan, seed: u64, random: &mut StdRng) {
    *plan = Plan { replicated: true, servers: random.random_range(3..=4), ..Plan::of(seed) };
    let servers = plan.servers;
    let server = |random: &mut StdRng| host("server", random.random_range(1..=servers));
    for round in 0..random.random_range(1..=5) {
        let at = random.random_range(Duration::ZERO..plan.time);
        let (until, zone) = (at + Duration::from_millis(random.random_range(50..6_000)), random.random_range(0..ZONES));
        let (victims, kind) = match random.random_range(0..9) {
            0..3 if round == 0 => (vec![server(random)], Kind::LostVolume),
            3..6 if round == 0 => (vec![server(random)], Kind::CorruptVolume),
            0 => (vec![server(random)], Kind::FullDisk),
            1 => (vec![server(random)], Kind::StalledDisk),
            2 => (vec![server(random)], Kind::ClockJump),
            3 => (vec![server(random)], Kind::PortBlocked(server(random))),
            4 => (vec![server(random)], Kind::CutTo(server(random))),
            5 => (vec![server(random)], Kind::Storeless),
            6 => (plan.hosts(), Kind::Crash),
            _ => (plan.hosts().into_iter().filter(|host| zone_of(host) == zone).collect(), Kind::Crash),
        };
        plan.faults.extend(victims.into_iter().map(|victim| Fault { at, until, victim: Victim::Host(victim), kind: kind.clone() }));
    }
    plan.faults.sort_by_key(|fault| fault.at);
}

/// A server loses its volume while the disk of one peer is stalled, or with an odd seed both. The peers then lose power.
pub fn lagging_replica(plan: &mut Plan, seed: u64, random: &mut StdRng) {
    (plan.replicated, plan.masters, plan.clients, plan.procedure_every, plan.memtable_bytes) = (true, 1, 2, None, 1 << 20);
    let at = Duration::from_millis(random.random_range(0..1_000));
    // Before the stalled replicas leave the set.
    let crash = at + Duration::from_millis(1_500);
    plan.time = crash + Duration::from_millis(500);
    let fault = |at, n, kind| Fault { at, until: plan.time, victim: Victim::Host(host("server", n)), kind };
    let stalled = (2..=2 + seed as usize % 2).map(|n| fault(at, n, Kind::StalledDisk));
    plan.faults = stalled.chain([fault(crash, 1, Kind::LostVolume), fault(crash, 2, Kind::Crash), fault(crash, 3, Kind::Crash)]).collect();
}

/// All servers lose power while the third one lags or has left the sets. The second one's replicas are damaged. The seed chooses the
/// order of the restarts.
pub fn damaged_replica(plan: &mut Plan, seed: u64, random: &mut StdRng) {
    (plan.replicated, plan.masters, plan.clients, plan.procedure_every, plan.memtable_bytes) = (true, 1, 2, None, 1 << 20);
    let crash = Duration::from_millis(random.random_range(1_000..4_000));
    let order = [[2, 3, 1], [3, 2, 1], [2, 1, 3], [3, 1, 2], [1, 2, 3], [1, 3, 2]][seed as usize % 6];
    let fault = |at, until, n, kind| Fault { at, until, victim: Victim::Host(host("server", n)), kind };
    plan.faults = vec![fault(Duration::ZERO, crash, 3, Kind::StalledDisk)];
    // A seal waits some seconds for the last replica. The first server must return later, or its replica would hide the damage.
    for (n, seconds) in order.into_iter().zip([1, 4, if order[2] == 1 { 17 } else { 8 }]) {
        plan.time = crash + Duration::from_secs(seconds);
        plan.faults.push(fault(crash, plan.time, n, if n == 2 { Kind::CorruptVolume } else { Kind::Crash }));
    }
}

/// The master dies at some point of the seal that follows the loss of a server.
pub fn interrupted_seal(plan: &mut Plan, _: u64, random: &mut StdRng) {
    (plan.replicated, plan.masters, plan.clients, plan.time) = (true, 1, 1, Duration::from_secs(11));
    let lost = Duration::from_secs(6);
    let at = lost + Duration::from_millis(random.random_range(2_700..3_500));
    plan.faults.push(Fault { at: lost, until: plan.time, victim: Victim::Host(host("server", 1)), kind: Kind::LostVolume });
    let kind = if random.random() { Kind::Crash } else { Kind::LostDisk };
    plan.faults.push(Fault { at, until: plan.time, victim: Victim::Host(host("master", 1)), kind });
}
