//! Gateways, the status of derived tables, and the list of tables.

use super::{Node, OTHER, TABLE};
use crate::state::Tablet;
use crate::telemetry::derived_status::{DerivedStatus, MAX_DERIVED_BYTES};
use crate::telemetry::gateways::{MAX_GATEWAYS, MAX_QUERY_BYTES};
use crate::telemetry::{TabletUsage, list_tables};
use common::ErrorKind;
use common::ids::{ProcedureId, TabletId};
use common::key::KeyRange;
use common::schema::TableKind;
use protocol::rpc::master::telemetry::{
    DerivedEntry, DerivedUpdate, GatewayOrders, GatewayReport, Latency, RequestStats, RunningQuery, TableOrder, TableQuery, TelemetryReply,
};
use std::time::Duration;

fn gateway(id: &str, name: &str) -> GatewayReport {
    GatewayReport { id: id.into(), name: name.into(), ..GatewayReport::default() }
}

fn send(node: &Node, report: &GatewayReport) -> GatewayOrders {
    node.telemetry.report_gateway(report.clone(), node.context()).unwrap()
}

/// The ids of all gateways. Those that are not live are in parentheses.
fn listed(node: &Node) -> Vec<String> {
    node.telemetry.gateways(node.context()).into_iter().map(|view| if view.live { view.id } else { format!("({})", view.id) }).collect()
}

fn update(base: u64, version: u64, tables: &[(&str, Option<&str>)], complete: bool) -> Option<DerivedUpdate> {
    let mut put = Vec::new();
    for (table, status) in tables {
        put.push(DerivedEntry {
            table: (*table).to_owned(),
            state: "idle".into(),
            lag_ms: Some(version),
            status: status.map(str::to_owned),
        });
    }
    Some(DerivedUpdate { base, version, put, complete })
}

#[test]
fn gateways_fall_silent_leave_are_replaced_and_are_forgotten() {
    let mut node = Node::new();
    for (id, name) in [("a1", "a"), ("b1", "b"), ("c1", "c")] {
        send(&node, &gateway(id, name));
    }
    send(&node, &GatewayReport { leaving: true, ..gateway("c1", "c") });
    send(&node, &gateway("c1", "c"));
    node.millis += 2_000;
    send(&node, &gateway("a2", "a"));
    assert_eq!(listed(&node), ["a1", "a2", "b1"]);
    node.millis += 9_000;
    send(&node, &gateway("a2", "a"));
    assert_eq!(listed(&node), ["a2", "(b1)"]);
    node.millis += 595_000;
    assert_eq!(listed(&node), ["(a2)"]);
    node.term += 1;
    assert!(listed(&node).is_empty());
}

#[test]
fn rates_cover_the_last_ten_seconds() {
    let mut node = Node::new();
    for count in [[1_000_u64; 10], [30; 10]].concat() {
        node.millis += 1_000;
        let requests = RequestStats { interval_ms: 1_000, writes: Latency(vec![count]), throttled: 2, ..RequestStats::default() };
        send(&node, &GatewayReport { requests, ..gateway("a", "a") });
    }
    let view = node.telemetry.gateways(node.context()).remove(0);
    assert_eq!((view.requests, view.throttled, view.read_latency.is_some(), view.write_latency.is_some()), (30.0, 2.0, false, true));
}

#[test]
fn a_cancellation_is_repeated_until_the_query_has_ended() {
    let (mut node, idle) = (Node::new(), gateway("a", "a"));
    let busy = GatewayReport { queries: vec![RunningQuery { id: "a-1".into(), ..RunningQuery::default() }], ..idle.clone() };
    assert!(send(&node, &busy).cancel.is_empty());
    assert_eq!(node.telemetry.cancel_query("a-2", node.context()).unwrap_err().kind, ErrorKind::NotFound);
    node.telemetry.cancel_query("a-1", node.context()).unwrap();
    assert!(send(&node, &gateway("b", "b")).cancel.is_empty());
    assert_eq!(send(&node, &busy).cancel, ["a-1"]);
    assert_eq!(send(&node, &busy).cancel, ["a-1"]);
    send(&node, &idle);
    assert!(send(&node, &busy).cancel.is_empty());
    node.millis += 11_000;
    assert!(node.telemetry.cancel_query("a-1", node.context()).is_err(), "a silent gateway has no queries");
}

#[test]
fn the_registry_is_bounded() {
    let mut node = Node::new();
    let queries = vec![RunningQuery { sql: "€".repeat(4_000), ..RunningQuery::default() }; 4];
    for number in 0..MAX_GATEWAYS {
        send(&node, &GatewayReport { queries: queries.clone(), ..gateway(&number.to_string(), "") });
    }
    node.telemetry.advance(node.context());
    assert!((MAX_QUERY_BYTES / 2..MAX_QUERY_BYTES + (1 << 20)).contains(&node.telemetry.bytes()));
    assert!(node.telemetry.report_gateway(gateway("new", "new"), node.context()).is_err());
    node.millis += 11_000;
    assert!(node.telemetry.report_gateway(gateway("", "new"), node.context()).is_err());
    send(&node, &gateway("new", "new"));
    assert_eq!(listed(&node).len(), MAX_GATEWAYS);
}

#[test]
fn one_live_gateway_with_a_runner_reports_derived_tables() {
    let mut node = Node::new();
    let [first, second] = ["a", "b"].map(|id| GatewayReport { runs: true, ..gateway(id, id) });
    assert_eq!(send(&node, &gateway("c", "c")).derived_version, None);
    assert_eq!((send(&node, &first).derived_version, send(&node, &second).derived_version), (Some(0), None));
    assert_eq!(node.telemetry.derived(None, node.context()).age_ms, None);
    assert_eq!(send(&node, &GatewayReport { derived: update(0, 7, &[], true), ..first.clone() }).derived_version, Some(7));
    node.millis += 6_000;
    assert_eq!((send(&node, &second).derived_version, send(&node, &first).derived_version), (Some(0), None));
    node.millis += 3_600_000;
    assert_eq!(node.telemetry.derived(None, node.context()).age_ms, Some(3_606_000));
}

#[test]
fn the_copy_of_derived_tables_follows_versions_and_definitions() {
    let (mut copy, now) = (DerivedStatus::default(), Duration::ZERO);
    let names = |copy: &DerivedStatus| copy.snapshot(None, now).tables.into_iter().map(|entry| entry.table).collect::<Vec<_>>();
    let defined = |table: &str| table != "undefined";
    assert_eq!(copy.apply("a", update(0, 1, &[("x", Some("{}")), ("y", None), ("undefined", None)], true), defined, now), 1);
    assert_eq!(copy.apply("a", update(5, 6, &[("z", None)], true), defined, now), 1);
    assert_eq!(copy.apply("a", update(1, 2, &[("x", None)], true), defined, now), 2);
    let x = copy.snapshot(Some("x"), now).tables.remove(0);
    assert_eq!((x.lag_ms, x.status.as_deref()), (Some(2), Some("{}")));
    assert_eq!(copy.snapshot(None, now).tables[0].status, None);
    copy.apply("b", update(0, 1, &[("z", None)], false), defined, now);
    assert_eq!(names(&copy), ["x", "y", "z"]);
    copy.apply("b", update(1, 2, &[("x", None)], true), defined, now);
    assert_eq!(names(&copy), ["x", "z"]);
    copy.prune(1, |table| table == "z");
    assert_eq!(names(&copy), ["z"]);
}

#[test]
fn a_full_copy_of_derived_tables_keeps_their_states() {
    let (mut copy, large) = (DerivedStatus::default(), "x".repeat(1 << 20));
    for version in 0..40 {
        copy.apply(
            "a",
            update(version, version + 1, &[(version.to_string().as_str(), Some(large.as_str()))], true),
            |_| true,
            Duration::ZERO,
        );
    }
    assert!(copy.bytes() <= MAX_DERIVED_BYTES);
    assert_eq!(copy.snapshot(None, Duration::ZERO).tables.len(), 40);
}

#[test]
fn tables_are_summed_filtered_ordered_and_paged() {
    let mut state = Node::new().state;
    for (id, table, open, procedure) in [(1, OTHER, true, None), (2, TABLE, false, None), (3, TABLE, false, Some(ProcedureId(1)))] {
        state.tablets.insert(TabletId(id), Tablet { open, procedure, ..Tablet::new(table, KeyRange::ALL) });
    }
    let list = |query: TableQuery| {
        let reply = list_tables(&state, &query, |id, _| TabletUsage { bytes: id.0, ..TabletUsage::default() });
        let TelemetryReply::Tables { total, tables } = reply else { panic!() };
        (total, tables.iter().map(|t| (t.table, t.tablets, t.unavailable_tablets, t.bytes)).collect::<Vec<_>>())
    };
    let (all, users, events) = (TableQuery { limit: 10, ..TableQuery::default() }, (TABLE, 2, 1, 5), (OTHER, 1, 0, 1));
    assert_eq!(list(all.clone()), (2, vec![events, users]));
    assert_eq!(list(TableQuery { order: TableOrder::Bytes, ..all.clone() }), (2, vec![users, events]));
    assert_eq!(list(TableQuery { offset: 1, ..all.clone() }), (2, vec![users]));
    assert_eq!(list(TableQuery { limit: 1, ..all.clone() }), (2, vec![events]));
    assert_eq!(list(TableQuery { search: "USER".into(), ..all.clone() }), (1, vec![users]));
    assert_eq!(list(TableQuery { table: Some(OTHER), ..all.clone() }), (1, vec![events]));
    assert_eq!(list(TableQuery { kind: Some(TableKind::Derived), ..all }), (0, vec![]));
}
