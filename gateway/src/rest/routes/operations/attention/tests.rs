//! Tests of the health rules.

use super::facts::ClosedTablet;
use super::item::Severity::{self, Critical, Info, Warning};
use super::{Facts, evaluate};
use common::Error;
use common::ids::{Epoch, ServerId, TableId, TabletId};
use common::metrics::resources::{DiskSpace, Resources};
use common::objects::{Damage, DamagedObject};
use common::schema::{Table, TableKind};
use common::time::Micros;
use protocol::catalog::{Alert, AlertKind, Catalog, Definition};
use protocol::rpc::master::telemetry::{
    DamagedTablet, DerivedEntry, DerivedSnapshot, GatewayView, HexKey, HotKeyView, ServerStats, TableSummary,
};
use protocol::rpc::master::{MasterNode, ProcedureView, ServerView};
use serde_json::json;
use std::sync::Arc;

const EVENTS: TableId = TableId(1);
const DAILY: TableId = TableId(2);
const NOW: Micros = Micros(10_000_000_000);

fn master(node: u64) -> MasterNode {
    let node = json!({"node": node, "address": "m:1", "votes": true, "leads": node == 1, "matched": 9, "term": 2, "silent_ms": 100});
    serde_json::from_value(node).unwrap()
}

fn server(id: u64) -> ServerView {
    let stats = json!({"version": "1.0", "interval_ms": 5000, "memtable_bytes": 60, "memtable_limit_bytes": 100, "write_stalls": 1});
    let server = json!({"id": id, "incarnation": 1, "live": true, "address": format!("s{id}:1"), "draining": false, "tablets": 2,
        "bytes": 0, "load": {"reads": 0, "writes": 0}, "silent_ms": 400, "stats": stats});
    serde_json::from_value(server).unwrap()
}

fn dead(id: u64) -> ServerView {
    ServerView { live: false, tablets: 0, ..server(id) }
}

fn procedure(why: &str, error: Option<&str>, minutes_ago: i64) -> ProcedureView {
    let procedure = json!({"id": 9, "what": "split tablet 7", "why": why, "step": "failed", "error": error, "begun_at": 0,
        "ended_at": NOW.0 - minutes_ago * 60_000_000, "made": []});
    serde_json::from_value(procedure).unwrap()
}

fn closed(state: &str, epoch: u64) -> ClosedTablet {
    ClosedTablet {
        id: TabletId(7),
        table: EVENTS,
        epoch: Epoch(epoch),
        state: state.into(),
        failure: None,
        in_procedure: false,
        waits_for_server: None,
    }
}

fn define(facts: &mut Facts, name: &str, state: &str, paused: bool) {
    let definition =
        Definition { name: name.into(), table: DAILY, document: String::new(), fingerprint: String::new(), paused, applied_at: NOW };
    Arc::make_mut(&mut facts.catalog).definitions.insert(name.into(), Arc::new(definition));
    facts.derived.as_mut().unwrap().tables.push(DerivedEntry { table: name.into(), state: state.into(), ..DerivedEntry::default() });
}

fn raise(facts: &mut Facts, table: TableId, trouble: AlertKind) {
    let alert = Alert { table, trouble, error: "the cause".into(), ..Alert::default() };
    Arc::make_mut(&mut facts.catalog).alerts.insert((table, trouble), Arc::new(alert));
}

/// A busy and healthy cluster, as a master sees it.
fn healthy() -> Facts {
    let table = |id: TableId, kind: TableKind, name: &str| {
        Arc::new(Table::create(id, kind, serde_json::from_value(json!({"name": name, "key": [{"user": "string"}]})).unwrap()).unwrap())
    };
    let tables = vec![table(EVENTS, TableKind::Raw, "app.events"), table(DAILY, TableKind::Derived, "app.daily")];
    let idle = GatewayView { name: "g1".into(), version: "1.0".into(), live: true, runs: true, ..GatewayView::default() };
    let mut facts = Facts {
        now: NOW,
        catalog: Arc::new(Catalog { tables: tables.into(), ..Catalog::default() }),
        version: "1.0",
        is_gateway: false,
        has_runner: false,
        masters: Ok((1..=3).map(master).collect()),
        servers: Ok(vec![server(1), server(2)]),
        dead_servers: Ok(Vec::new()),
        faults: Ok(Vec::new()),
        gateways: Ok(vec![GatewayView { requests: 500.0, errors: 0.6, throttled: 6.0, ..idle }]),
        procedures: Ok(Vec::new()),
        indebted_tables: Ok(vec![TableSummary { bytes: 100 << 30, compaction_debt_bytes: 9 << 30, ..TableSummary::default() }]),
        hot_keys: Ok(Vec::new()),
        derived: Ok(DerivedSnapshot::default()),
        closed_tablets: Vec::new(),
    };
    define(&mut facts, "app.daily", "running", false);
    facts
}

/// Checks the problems of a healthy cluster after `change`. Each is given by its severity, its kind and a part of its message.
#[track_caller]
fn expect(change: impl FnOnce(&mut Facts), expected: &[(Severity, &str, &str)]) {
    let mut facts = healthy();
    change(&mut facts);
    let found = evaluate(&facts);
    assert_eq!(found.len(), expected.len(), "{found:#?}");
    for (item, (severity, kind, words)) in found.iter().zip(expected) {
        assert!(item.severity == *severity && item.kind == *kind && item.message.contains(*words) && !item.advice.is_empty(), "{item:#?}");
    }
}

#[test]
fn a_healthy_cluster_needs_no_attention() {
    expect(|_| {}, &[]);
}

#[test]
fn a_missing_leader_is_one_problem_and_a_missing_source_another() {
    let down = || Error::unavailable("timed out");
    let no_leader = |f: &mut Facts| (f.masters, f.servers, f.procedures, f.gateways) = (Err(down()), Err(down()), Err(down()), Err(down()));
    expect(no_leader, &[(Critical, "no_leader", "timed out")]);
    expect(|f| f.gateways = Err(down()), &[(Warning, "incomplete_overview", "(gateways): timed out")]);
}

#[test]
fn silent_and_lagging_masters_are_named() {
    let silent = |node| MasterNode { silent_ms: Some(8_000), ..master(node) };
    expect(|f| f.masters = Ok(vec![master(1), master(2), silent(3)]), &[(Warning, "silent_master", "Master 3")]);
    expect(|f| f.masters = Ok(vec![master(1), silent(2)]), &[(Critical, "no_quorum", "1 of 2"), (Warning, "silent_master", "8 s")]);
    expect(|f| f.masters = Ok(vec![master(1), MasterNode { lag: 5_000, ..master(2) }]), &[(Warning, "lagging_master", "5000")]);
}

#[test]
fn a_dead_server_is_critical_while_tablets_need_it() {
    expect(|f| f.dead_servers = Ok(vec![dead(3)]), &[(Warning, "dead_server", "server 3 at s3:1")]);
    let waited_for = vec![ServerView { waiting_tablets: 4, ..dead(1) }];
    expect(|f| f.servers = Ok(waited_for), &[(Critical, "no_server", "No tablet server"), (Critical, "dead_server", "only WAL of 4")]);
    let (drained, replaced) = (ServerView { draining: true, ..dead(3) }, ServerView { address: "s1:1".into(), ..dead(4) });
    expect(|f| f.dead_servers = Ok(vec![drained, replaced, dead(2)]), &[]);
}

#[test]
fn live_servers_are_checked_for_silence_drains_backpressure_and_releases() {
    let only = |server: ServerView| move |f: &mut Facts| f.servers = Ok(vec![server]);
    let with = |stats: ServerStats| only(ServerView { stats: Some(stats), ..server(1) });
    let stats = || server(1).stats.unwrap();
    expect(only(ServerView { silent_ms: Some(4_000), ..server(1) }), &[(Warning, "silent_server", "4 s")]);
    expect(only(ServerView { draining: true, ..server(1) }), &[(Info, "draining_server", "still owns 2")]);
    expect(with(ServerStats { write_stalls: 50, ..stats() }), &[(Warning, "write_stalls", "10 writes per second")]);
    expect(with(ServerStats { memtable_bytes: 95, ..stats() }), &[(Warning, "full_memtables", "95%")]);
    expect(with(ServerStats { version: "1.1".into(), ..stats() }), &[(Warning, "mixed_versions", "1.0, 1.1")]);
}

#[test]
fn gateways_are_checked_for_silence_runners_and_failing_requests() {
    let gateway = |change: fn(&mut GatewayView)| move |f: &mut Facts| change(&mut f.gateways.as_mut().unwrap()[0]);
    expect(gateway(|g| g.live = false), &[(Critical, "no_gateway", "No gateway"), (Warning, "silent_gateway", "g1")]);
    expect(gateway(|g| g.runs = false), &[(Warning, "no_runner", "derived tables")]);
    expect(gateway(|g| g.errors = 50.0), &[(Warning, "server_errors", "10%")]);
    expect(gateway(|g| g.throttled = 250.0), &[(Warning, "throttling", "50%")]);
    // A gateway knows that it is running before its first report.
    expect(|f| (f.gateways, f.is_gateway, f.has_runner) = (Ok(Vec::new()), true, true), &[]);
}

#[test]
fn unavailable_tablets_are_reported_by_table_with_the_worst_reason() {
    let tablets = |closed: Vec<ClosedTablet>| move |f: &mut Facts| f.closed_tablets = closed;
    let kind = "unavailable_tablets";
    let both = "2 tablets of app.events are unavailable. For example, tablet 7 cannot be opened: bad manifest";
    expect(
        tablets(vec![closed("opening", 2), ClosedTablet { failure: Some("bad manifest".into()), ..closed("failed", 2) }]),
        &[(Critical, kind, both)],
    );
    expect(tablets(vec![closed("waiting", 2)]), &[(Critical, kind, "has no server")]);
    expect(tablets(vec![ClosedTablet { waits_for_server: Some(ServerId(3)), ..closed("waiting", 2) }]), &[(Critical, kind, "server 3")]);
    expect(tablets(vec![closed("opening", 2)]), &[(Warning, kind, "still opening")]);
    expect(tablets(vec![closed("opening", 1)]), &[(Info, kind, "is new")]);
    expect(tablets(vec![ClosedTablet { in_procedure: true, ..closed("waiting", 2) }]), &[]);
}

#[test]
fn large_compaction_debt_is_a_warning() {
    expect(|f| f.indebted_tables.as_mut().unwrap()[0].compaction_debt_bytes = 30 << 30, &[(Warning, "compaction_debt", "30 GiB")]);
}

#[test]
fn only_recent_failures_of_requested_procedures_count() {
    let failed = |why: &str, minutes_ago: i64| procedure(why, Some("disk full"), minutes_ago);
    for why in ["operator", "schedule"] {
        expect(|f| f.procedures = Ok(vec![failed(why, 5)]), &[(Warning, "failed_procedure", "9 (split tablet 7) failed: disk full")]);
    }
    for harmless in [failed("operator", 61), failed("balance", 5), procedure("operator", Some("cancelled"), 5)] {
        expect(|f| f.procedures = Ok(vec![harmless]), &[]);
    }
    expect(|f| f.procedures = Ok(vec![failed("operator", 5), procedure("operator", None, 1)]), &[]);
}

#[test]
fn derived_tables_of_production_are_checked() {
    expect(|f| define(f, "app.daily", "failed", false), &[(Warning, "failed_derived_table", "app.daily")]);
    expect(|f| define(f, "app.daily", "broken", false), &[(Warning, "broken_derived_table", "app.daily")]);
    expect(|f| define(f, "app.daily", "fresh", true), &[(Info, "paused_derived_table", "app.daily")]);
    expect(|f| define(f, &protocol::environment::name_in("dev", "app.daily"), "failed", false), &[]);
    expect(|f| raise(f, DAILY, AlertKind::Failed), &[(Warning, "failed_derived_table", "the cause")]);
    expect(|f| raise(f, DAILY, AlertKind::Stale), &[(Warning, "stale_derived_table", "the cause")]);
    expect(|f| raise(f, EVENTS, AlertKind::Stale), &[(Warning, "stale_source", "app.events")]);
}

#[test]
fn a_key_is_hot_only_if_it_dominates_a_busy_table() {
    let key = HexKey(bytes::Bytes::from_static(b"ann\0\x01"));
    let hot = |writes: f64, share: f64| HotKeyView { table: EVENTS, key: key.clone(), writes, share, ..HotKeyView::default() };
    expect(|f| f.hot_keys = Ok(vec![hot(900.0, 0.8), hot(900.0, 0.8)]), &[(Info, "hot_key", "user=ann takes 80%")]);
    expect(|f| f.hot_keys = Ok(vec![hot(9_000.0, 0.3), hot(10.0, 1.0)]), &[]);
}

#[test]
fn the_list_is_bounded_and_starts_with_the_most_severe() {
    let mut expected = vec![(Critical, "unavailable_tablets", "app.events")];
    expected.extend([(Warning, "dead_server", "is dead"); 5]);
    expected.push((Warning, "dead_server", "And 95 more"));
    expect(|f| (f.dead_servers, f.closed_tablets) = (Ok((10..110).map(dead).collect()), vec![closed("waiting", 2)]), &expected);
}

#[test]
fn damage_is_critical_and_an_unreadable_derived_table_is_not_fresh() {
    let first = DamagedObject { sstable: None, damage: Damage::Missing };
    let mut facts = healthy();
    let damaged = vec![DamagedTablet { table: DAILY, tablet: TabletId(7), objects: 2, first }];
    facts.servers = Ok(vec![ServerView { damaged, ..server(1) }]);
    let found = evaluate(&facts);
    assert_eq!((found[0].severity, found[0].kind.as_str(), found[0].table.as_deref()), (Critical, "damaged_table", Some("app.daily")));
    assert!(found[0].message.contains("tablets/7/manifest") && found[0].advice.contains("--repair"));
    assert_eq!(facts.derived_states()[0].1, "damaged");
    facts.closed_tablets = vec![ClosedTablet { table: DAILY, ..closed("waiting", 2) }];
    assert_eq!(facts.derived_states()[0].1, "unavailable");
    let replaced = Table { name: "app__undo3.daily".into(), ..Table::clone(facts.catalog.table_by_id(DAILY).unwrap()) };
    (facts.catalog, facts.closed_tablets) =
        (Arc::new(Catalog { tables: vec![Arc::new(replaced)].into(), ..Catalog::default() }), Vec::new());
    assert!(evaluate(&facts).iter().all(|found| found.severity != Critical), "a repair ends the alarm");
}

#[test]
fn a_volume_is_low_only_if_both_its_share_and_its_bytes_are() {
    let severities = |free_mib: u64, total_gib: u64| {
        let data_disk = Some(DiskSpace { free_bytes: free_mib << 20, total_bytes: total_gib << 30 });
        let resources = Some(Resources { data_disk, store_disk: data_disk, ..Resources::default() });
        let mut facts = healthy();
        facts.masters = Ok(vec![MasterNode { resources, ..master(1) }]);
        facts.servers = Ok(vec![ServerView { stats: Some(ServerStats { resources, ..ServerStats::default() }), ..server(1) }]);
        evaluate(&facts).iter().filter(|item| item.kind == "low_disk").map(|item| item.severity).collect::<Vec<_>>()
    };
    assert!(severities(1100, 10).is_empty() && severities(5000, 1000).is_empty());
    assert_eq!(severities(900, 10), [Warning; 2]);
    assert_eq!(severities(10, 10), [Critical; 2]);
}

#[test]
fn a_partial_failure_names_its_process_and_is_critical_while_requests_fail() {
    use protocol::links::{Fault, FaultKind};
    let clock = FaultKind::WrongClock.of("master 1 at m:1", "has a wrong clock");
    let link = Fault { fails_requests: true, ..FaultKind::BrokenLink.of("tablet server 2 at t:1", "cannot be reached by gateway g1") };
    expect(
        |facts| facts.faults = Ok(vec![clock, link]),
        &[
            (Severity::Critical, "broken_link", "Tablet server 2 at t:1 cannot be reached by gateway g1."),
            (Severity::Warning, "wrong_clock", "Master 1"),
        ],
    );
}
