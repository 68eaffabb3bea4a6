//! Health rules for masters, tablet servers and gateways.

use super::facts::{Facts, SILENT_MS, is_responsive};
use super::item::Attention;
use super::item::Severity::{Critical, Info, Warning};
use super::item::Subject::{Gateways, Masters, Servers};
use protocol::links::{Fault, FaultKind};
use protocol::rpc::master::telemetry::{GatewayView, ServerStats};
use protocol::rpc::master::{MasterNode, ServerView};
use std::collections::BTreeSet;

/// A follower lags if it is this many Raft log entries behind.
const MAX_MASTER_LAG: u64 = 1_000;
/// Flushes start at half of the memtable limit, so this share means that they do not keep up.
const FULL_MEMTABLE_SHARE: f64 = 0.9;
/// Write stalls per second from which they are reported. A burst causes a few of them in a healthy cluster.
const MIN_STALL_RATE: f64 = 1.0;
/// The share of requests, and the rate per second, from which server errors are reported.
const ERROR_THRESHOLD: (f64, f64) = (0.01, 0.5);
/// The same for throttling, which also paces a healthy bulk load.
const THROTTLE_THRESHOLD: (f64, f64) = (0.1, 5.0);

/// Adds the problems of processes to `found`.
pub fn check(facts: &Facts, found: &mut Vec<Attention>) {
    sources(facts, found);
    found.extend(facts.faults.iter().flatten().map(partial_failure));
    if let Ok(nodes) = &facts.masters {
        masters(nodes, found);
    }
    if let Ok(all) = &facts.servers {
        servers(all, &facts.lost_servers(), found);
    }
    if let Ok(all) = &facts.gateways {
        gateways(facts, all, found);
        requests(all, found);
    }
    versions(facts, found);
}

fn sources(facts: &Facts, found: &mut Vec<Attention>) {
    if let (Err(error), Err(_), Err(_)) = (&facts.masters, &facts.servers, &facts.procedures) {
        let message = format!("No master leader answers: {error}.");
        let advice = "Check that a majority of the masters is running and can reach each other. Open tablets serve for a limited time.";
        found.push(Attention::new(Critical, Masters, "no_leader", &message, advice));
        return;
    }
    let errors = [
        ("masters", facts.masters.as_ref().err()),
        ("tablet servers", facts.servers.as_ref().err()),
        ("dead tablet servers", facts.dead_servers.as_ref().err()),
        ("links and clocks", facts.faults.as_ref().err()),
        ("gateways", facts.gateways.as_ref().err()),
        ("procedures", facts.procedures.as_ref().err()),
        ("compaction debt", facts.indebted_tables.as_ref().err()),
        ("hot keys", facts.hot_keys.as_ref().err()),
        ("derived tables", facts.derived.as_ref().err()),
    ];
    if let Some(error) = errors.iter().find_map(|(_, error)| *error) {
        let unchecked: Vec<_> = errors.iter().filter(|(_, error)| error.is_some()).map(|(name, _)| *name).collect();
        let message = format!("Some checks were skipped ({}): {error}.", unchecked.join(", "));
        let advice = "If this persists, check the load and the release of the master leader.";
        found.push(Attention::new(Warning, Masters, "incomplete_overview", &message, advice));
    }
}

fn partial_failure(fault: &Fault) -> Attention {
    let advice = match fault.kind {
        FaultKind::BrokenLink => "Check that both run, and check firewalls, network policies, DNS and `advertise` between them.",
        FaultKind::StoreUnreachable => "Check its network path to the object store, its credentials, and the store itself.",
        FaultKind::WrongClock => "Synchronize the clock of its machine, for example with NTP.",
        FaultKind::WalDegraded => "Run at least three tablet servers with `log: replicated`, and check their disks and links.",
        FaultKind::WalUnsealed => {
            "Start the servers on their volumes, or put the object back. If those are lost, accept the loss with `stele admin abandon-wal`."
        }
        FaultKind::SharedZone => "Run masters and tablet servers in three zones, and set `zone` on each.",
    };
    let subject = match fault.process.split(' ').next() {
        Some("master") => Masters,
        Some("gateway") => Gateways,
        _ => Servers,
    };
    let mut message = format!("{} {}.", fault.process, fault.problem);
    message.get_mut(..1).into_iter().for_each(str::make_ascii_uppercase);
    let item = Attention::new(if fault.fails_requests { Critical } else { Warning }, subject, fault.kind.as_str(), &message, advice);
    Attention { server: fault.server.map(|server| server.0), ..item }
}

fn masters(nodes: &[MasterNode], found: &mut Vec<Attention>) {
    let voters = nodes.iter().filter(|node| node.votes).count();
    let responsive = nodes.iter().filter(|node| node.votes && is_responsive(node)).count();
    if responsive * 2 <= voters {
        let message = format!("The masters have no quorum: {responsive} of {voters} voters answer.");
        let advice = "Start the stopped masters. Tables cannot be changed and tablets cannot be assigned without a majority.";
        found.push(Attention::new(Critical, Masters, "no_quorum", &message, advice));
    }
    for node in nodes {
        let name = format!("Master {} at {}", node.node, node.address);
        if !is_responsive(node) {
            let since = node.silent_ms.map(|silent| format!(" for {}", duration(silent))).unwrap_or_default();
            let message = format!("{name} has not answered the leader{since}.");
            let advice = format!("Start it, or check its network. If it is gone for good, run `stele admin remove-master {}`.", node.node);
            found.push(Attention::new(Warning, Masters, "silent_master", &message, &advice));
        } else if node.lag > MAX_MASTER_LAG {
            let message = format!("{name} is {} log entries behind the leader.", node.lag);
            let advice = "A master that has just started catches up by itself. Otherwise check its disk and its network.";
            found.push(Attention::new(if node.votes { Warning } else { Info }, Masters, "lagging_master", &message, advice));
        }
    }
}

fn servers(all: &[ServerView], lost: &[&ServerView], found: &mut Vec<Attention>) {
    if !all.iter().any(|server| server.live) {
        let advice = "Start one with `stele tabletserver`. No table can be read or written until then.";
        found.push(Attention::new(Critical, Servers, "no_server", "No tablet server is running.", advice));
    }
    for server in all.iter().chain(lost.iter().copied()) {
        let name = format!("Tablet server {} at {}", server.id, server.address);
        if !server.live {
            found.push(dead_server(&name, server, all).on_server(server.id));
            continue;
        }
        if let Some(silent) = server.silent_ms.filter(|silent| *silent > SILENT_MS) {
            let message = format!("{name} has not reported for {}.", duration(silent));
            let advice = "Check its process and its network. Another server takes its tablets, if one can.";
            found.push(Attention::new(Warning, Servers, "silent_server", &message, advice).on_server(server.id));
        } else if let Some(stats) = &server.stats {
            found.extend(backpressure(&name, stats).map(|item| item.on_server(server.id)));
        }
        if server.draining {
            let message = match server.tablets {
                0 => format!("{name} is drained, and receives no tablets."),
                tablets => format!("{name} is draining, and still owns {tablets} of its tablets."),
            };
            let advice = format!("Stop it once it is empty, or run `stele admin undrain {}` to use it again.", server.id);
            found.push(Attention::new(Info, Servers, "draining_server", &message, &advice).on_server(server.id));
        }
    }
}

fn dead_server(name: &str, server: &ServerView, all: &[ServerView]) -> Attention {
    let needs_replica = |owner: &ServerView| owner.waiting_tablets > 0 && owner.wal_replicas.iter().flatten().any(|id| *id == server.id);
    let keep_volume = format!(
        "Keep the volume, and start the server on it. Only if the volume is lost, give up its WAL with `stele admin abandon-wal {}`.",
        server.id
    );
    let (severity, message, advice) = if all.iter().any(needs_replica) {
        let message = format!("{name} is dead, and tablets wait for a WAL of which its volume holds a replica.");
        (Critical, message, "Keep the volume, and start the server on it. Any two of the WAL's three replicas recover all writes.")
    } else if server.waiting_tablets > 0 {
        let message = format!("{name} is dead, and its volume holds the only WAL of {} of its tablets.", server.waiting_tablets);
        (Critical, message, keep_volume.as_str())
    } else if server.tablets > 0 {
        let message = format!("{name} is dead, and still owns {} of its tablets.", server.tablets);
        (Critical, message, "Start it again, or check that another server can take its tablets.")
    } else {
        let advice = "Check its log and start it again. If you stopped it on purpose, ignore this warning: it ends after an hour.";
        (Warning, format!("{name} is dead. No tablet depends on it."), advice)
    };
    Attention::new(severity, Servers, "dead_server", &message, advice)
}

fn backpressure(name: &str, stats: &ServerStats) -> Option<Attention> {
    let stall_rate = stats.write_stalls as f64 * 1000.0 / stats.interval_ms.max(1) as f64;
    let memtable_share = stats.memtable_bytes as f64 / stats.memtable_limit_bytes.max(1) as f64;
    if stall_rate >= MIN_STALL_RATE {
        let message = format!("{name} stalls {stall_rate:.0} writes per second, because its WAL, flushes or compactions are behind.");
        let advice = "Check its CPU and the latency of the object store. Add a tablet server, or lower the write rate.";
        Some(Attention::new(Warning, Servers, "write_stalls", &message, advice))
    } else if memtable_share >= FULL_MEMTABLE_SHARE {
        let message = format!("{name} has filled {:.0}% of its memtable limit. Writes stall at the limit.", memtable_share * 100.0);
        let advice = "Check the latency of the object store. Raise `memtable_bytes`, or add a tablet server.";
        Some(Attention::new(Warning, Servers, "full_memtables", &message, advice))
    } else {
        None
    }
}

fn gateways(facts: &Facts, all: &[GatewayView], found: &mut Vec<Attention>) {
    if !facts.is_gateway && !all.iter().any(|gateway| gateway.live) {
        let advice = "Start one with `stele gateway`. Clients need a gateway to read and write.";
        found.push(Attention::new(Critical, Gateways, "no_gateway", "No gateway reports to the master leader.", advice));
    } else if !facts.has_runner && !all.iter().any(|gateway| gateway.live && gateway.runs) && needs_runner(facts) {
        let advice = "Start a gateway with `runs: true`. Until then, only tables with an updater of their own are refreshed.";
        found.push(Attention::new(Warning, Gateways, "no_runner", "No gateway runs derived tables.", advice));
    }
    for gateway in all.iter().filter(|gateway| !gateway.live) {
        let message = format!("Gateway {} at {} has not reported for {}.", gateway.name, gateway.address, duration(gateway.silent_ms));
        found.push(Attention::new(Warning, Gateways, "silent_gateway", &message, "Check its log and its network, and start it again."));
    }
}

/// Whether production has an active derived table without a pod of its own.
fn needs_runner(facts: &Facts) -> bool {
    let mut active = facts.catalog.definitions.values().filter(|definition| definition.environment().is_empty() && !definition.paused);
    active.any(|definition| !matches!(definition.pod(), Ok(Some(_))))
}

fn requests(all: &[GatewayView], found: &mut Vec<Attention>) {
    for gateway in all.iter().filter(|gateway| gateway.live) {
        let percent_above = |rate: f64, (min_share, min_rate): (f64, f64)| {
            let share = rate / gateway.requests.max(rate);
            (rate >= min_rate && share >= min_share).then_some(share * 100.0)
        };
        if let Some(percent) = percent_above(gateway.errors, ERROR_THRESHOLD) {
            let message = format!("Gateway {} fails {percent:.0}% of its requests with status 500 or above.", gateway.name);
            let advice = "Look for unavailable tablets, and read the gateway's log.";
            found.push(Attention::new(Warning, Gateways, "server_errors", &message, advice));
        }
        if let Some(percent) = percent_above(gateway.throttled, THROTTLE_THRESHOLD) {
            let message = format!("Gateway {} rejects {percent:.0}% of its requests with status 429.", gateway.name);
            let advice = "Look for write stalls and hot keys. Add gateways or tablet servers, or lower the load.";
            found.push(Attention::new(Warning, Gateways, "throttling", &message, advice));
        }
    }
}

fn versions(facts: &Facts, found: &mut Vec<Attention>) {
    let servers = facts.servers.iter().flatten().filter(|server| server.live).filter_map(|server| server.stats.as_ref());
    let gateways = facts.gateways.iter().flatten().filter(|gateway| gateway.live);
    let reported = servers.map(|stats| stats.version.as_str()).chain(gateways.map(|gateway| gateway.version.as_str()));
    let releases: BTreeSet<&str> = reported.chain([facts.version]).filter(|version| !version.is_empty()).collect();
    if releases.len() > 1 {
        let message = format!("The processes run different releases: {}.", releases.into_iter().collect::<Vec<_>>().join(", "));
        found.push(Attention::new(
            Warning,
            Servers,
            "mixed_versions",
            &message,
            "Finish the upgrade, so that all processes run one release.",
        ));
    }
}

/// Milliseconds as whole seconds, minutes or hours.
fn duration(ms: u64) -> String {
    match ms / 1000 {
        seconds @ 0..120 => format!("{seconds} s"),
        seconds @ 120..7200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}
