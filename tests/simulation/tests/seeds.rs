//! Deterministic simulation tests. Each seed runs in its own process.
//!
//! `STELE_SIM_SEED` repeats one seed, and `STELE_SIM_LOG=info` adds its log. `STELE_SIM_SEEDS` sets the number of seeds and
//! `STELE_SIM_FROM` the first one. `STELE_TEST_LONG=1` selects the long form.

#![allow(clippy::unwrap_used, reason = "a test panics where something fails")]

use std::collections::BTreeMap;
use std::process::{Command, Output};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

fn short_or_long(short: u64, long: u64) -> u64 {
    if std::env::var("STELE_TEST_LONG").is_ok_and(|value| value == "1") { long } else { short }
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|text| text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a whole number")))
}

/// The seeds that the variables choose, or else those of the short form, or the first `long` ones.
fn seeds(short: std::ops::Range<u64>, long: u64) -> std::ops::Range<u64> {
    let from = variable("STELE_SIM_FROM").unwrap_or(0);
    variable("STELE_SIM_SEEDS").map_or(short_or_long(short.start, from)..short_or_long(short.end, from + long), |count| from..from + count)
}

fn run(seed: u64, options: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_simulation")).arg(seed.to_string()).args(options).output().unwrap()
}

fn text(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

/// Runs seeds on all processors; what failed, by seed, and the longest time that one took.
fn run_all(seeds: std::ops::Range<u64>, options: &[&str]) -> (BTreeMap<u64, String>, Duration) {
    let (next, failed, longest) = (AtomicU64::new(seeds.start), Mutex::new(BTreeMap::new()), Mutex::new(Duration::ZERO));
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, std::num::NonZero::get) {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= seeds.end {
                        return;
                    }
                    let begun = Instant::now();
                    let output = run(seed, options);
                    let mut longest = longest.lock().unwrap();
                    *longest = longest.max(begun.elapsed());
                    if !output.status.success() {
                        failed.lock().unwrap().insert(seed, text(&output));
                    }
                }
            });
        }
    });
    (failed.into_inner().unwrap(), longest.into_inner().unwrap())
}

#[test]
fn nothing_is_lost_whatever_the_seed() {
    let seeds = match variable("STELE_SIM_SEED") {
        Some(seed) => seed..seed + 1,
        None => seeds(0..4, 200),
    };
    let begun = Instant::now();
    let (failed, longest) = run_all(seeds.clone(), &[]);
    println!("{} seeds in {:?}, the longest in {longest:?}", seeds.end - seeds.start, begun.elapsed());
    for (seed, text) in &failed {
        println!("STELE_SIM_SEED={seed} gives this again:\n{text}");
    }
    assert!(failed.is_empty(), "seeds that failed: {:?}", failed.keys());
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let first = variable("STELE_SIM_SEED").unwrap_or(1_000_000);
    let mut runs = Vec::new();
    let count = if variable("STELE_SIM_SEED").is_some() { 1 } else { short_or_long(1, 8) };
    for seed in first..first + count {
        let (once, again) = (run(seed, &[]), run(seed, &[]));
        assert_eq!(text(&once), text(&again), "seed {seed}");
        let verdict = String::from_utf8_lossy(&once.stdout).into_owned();
        assert!(verdict.starts_with(&format!("seed {seed} right hash ")), "{}", text(&once));
        runs.push(verdict);
    }
    runs.dedup_by_key(|verdict| verdict.split("hash ").nth(1).map(|rest| rest[..16].to_owned()));
    assert_eq!(runs.len() as u64, count, "other seeds give other runs");
}

/// The checks must be able to fail. Not every seed loses a write, so the test stops at the first that does.
#[test]
fn a_store_that_forgets_is_found_out() {
    let mut outputs = Vec::new();
    for seed in 0..20 {
        let output = run(seed, &["--forgetful"]);
        if !output.status.success() && text(&output).contains("was acknowledged") {
            return;
        }
        outputs.push(text(&output));
    }
    panic!("no seed reported a lost write: {outputs:?}");
}

/// Runs the [`seeds`] of a scenario.
fn check_scenario(name: &str, short: std::ops::Range<u64>, long: u64) {
    let (failed, _) = run_all(seeds(short, long), &["--scenario", name]);
    assert!(failed.is_empty(), "`simulation SEED --scenario {name}` gives these again: {failed:#?}");
}

#[test]
fn service_returns_while_links_are_cut() {
    // The short form cuts a server from a gateway, and from the store.
    check_scenario("link", 37..39, simulation::scenarios::LINKS);
    check_scenario("pair", 0..0, 40);
}

#[test]
fn a_leader_that_cannot_lead_is_replaced() {
    check_scenario("leader-port", 0..1, 6);
    check_scenario("five-masters", 0..1, 6);
}

#[test]
fn no_server_restarts_when_all_lack_the_same() {
    check_scenario("no-masters", 1..2, 6);
    check_scenario("no-masters-moving", 0..0, 10);
    check_scenario("no-store", 0..0, 4);
}

#[test]
fn a_server_without_masters_serves_nothing_stale_after_a_takeover() {
    check_scenario("zombie", 0..1, 20);
    check_scenario("restore", 0..1, 20);
}

#[test]
fn a_read_without_a_proof_of_ownership_is_found_out() {
    let output = run(0, &["--scenario", "endless-lease"]);
    assert!(text(&output).contains("can have taken effect"), "{}", text(&output));
}

#[test]
fn a_replicated_wal_loses_nothing() {
    check_scenario("replicated", 0..1, 200);
    check_scenario("lagging-replica", 0..1, 50);
    check_scenario("damaged-replica", 0..1, 120);
    check_scenario("interrupted-seal", 0..0, 200);
}

#[test]
fn an_append_to_a_replicated_wal_proves_ownership() {
    for (name, short) in [("zombie", 1), ("replicated-restore", 0), ("no-masters", 0)] {
        let (failed, _) = run_all(seeds(0..short, 20), &["--scenario", name, "--replicated"]);
        assert!(failed.is_empty(), "`simulation SEED --scenario {name} --replicated` gives these again: {failed:#?}");
    }
}

#[test]
fn each_broken_quorum_rule_is_found_out() {
    for (rule, first) in [("ack-after-one-sync", 1), ("seal-one-replica", 0), ("take-lower-report", 0)] {
        let loses = |seed| text(&run(seed, &["--scenario", "lagging-replica", "--break", rule])).contains("was acknowledged");
        assert!((first..20).step_by(2).any(loses), "no seed reported a lost write with --break {rule}");
    }
}

#[test]
fn trust_in_a_damaged_replica_is_found_out() {
    let loses =
        |seed| text(&run(seed, &["--scenario", "damaged-replica", "--break", "trust-damaged-replica"])).contains("was acknowledged");
    assert!((0..60).step_by(6).any(loses), "no seed reported a lost write");
}

#[test]
fn a_commit_applies_all_or_nothing() {
    check_scenario("commits", 0..1, 200);
}

#[test]
fn a_torn_commit_is_found_out() {
    assert!((0..5).any(|seed| text(&run(seed, &["--scenario", "torn-commits"])).contains("but a snapshot has it in")));
}
