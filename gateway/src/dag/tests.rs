//! Tests of the graph index, its drawings, table states and the timeline, on catalogs built by hand.

use super::Index;
use super::drawing::{Scope, draw};
use super::graph::Graph;
use super::states::of_graph;
use super::timeline::{MAX_WINDOWS, timeline};
use common::Error;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::time::{DAY_MICROS, Micros};
use common::version::RangeSet;
use derived::time::window::Windows;
use protocol::catalog::{Catalog, Definition, RefreshState, system_tables};
use protocol::rpc::master::telemetry::{DerivedEntry, DerivedSnapshot};
use serde_json::json;
use std::sync::Arc;

fn define(catalog: &mut Catalog, name: &str, inputs: &[&str], paused: bool) {
    catalog.version += 1;
    let id = TableId(catalog.version);
    let template = Table::create(id, TableKind::System, system_tables().remove(0)).unwrap();
    catalog.tables.insert(Arc::new(Table { name: name.into(), kind: TableKind::Derived, ..template }));
    let inputs: Vec<_> = inputs.iter().map(|name| json!({ "name": name })).collect();
    let document = json!({ "inputs": inputs, "tags": [name] }).to_string();
    let definition = Definition { name: name.into(), table: id, document, fingerprint: String::new(), paused, applied_at: Micros(0) };
    catalog.definitions.insert(name.to_owned(), Arc::new(definition));
}

fn chain() -> Catalog {
    let mut catalog = Catalog::default();
    define(&mut catalog, "app.a", &["raw.events"], false);
    define(&mut catalog, "app.b", &["app.a", "app.b"], true);
    define(&mut catalog, "app.c", &["app.b"], false);
    define(&mut catalog, "app__dev.b", &["raw.events"], false);
    catalog
}

fn graph(index: &mut Index, catalog: &Catalog, environment: &str) -> Arc<Graph> {
    index.build(&Arc::new(catalog.clone()), environment).unwrap()
}

fn tables(graph: &Graph, scope: &Scope) -> Vec<String> {
    draw(graph, scope).unwrap().nodes.into_iter().map(|node| node.table).collect()
}

#[test]
fn an_environment_overlays_production() {
    let (mut index, catalog) = (Index::default(), chain());
    assert_eq!(tables(&graph(&mut index, &catalog, ""), &Scope::default()), ["app.a", "app.b", "app.c", "raw.events"]);
    let dev = graph(&mut index, &catalog, "dev");
    assert_eq!(tables(&dev, &Scope::default()), ["app.a", "app__dev.b", "app.c", "raw.events"]);
    assert_eq!(dev.nodes[1].inputs, [3]);
    assert!(index.build(&Arc::new(catalog), "other").unwrap_err().message.contains("'other'"));
}

#[test]
fn a_scope_selects_by_terms_and_by_distance() {
    let graph = graph(&mut Index::default(), &chain(), "");
    let select = |terms: &str| Scope { select: Some(terms.into()), around: None };
    assert_eq!(tables(&graph, &select("+tag:app.a")), ["app.a", "raw.events"]);
    assert!(draw(&graph, &select("app.aa")).unwrap_err().message.contains("matches no table"));
    assert_eq!(tables(&graph, &Scope { select: None, around: Some(("app.a".into(), 1)) }), ["app.a", "app.b", "raw.events"]);
}

#[test]
fn edges_lead_through_views() {
    let mut catalog = Catalog::default();
    let definitions: [(&str, &[&str], &[&str]); 3] = [
        ("app.inner", &["raw.events"], &[]),
        ("app.outer", &["raw.events"], &["app.inner"]),
        ("app.reader", &["raw.events", "raw.users"], &["app.inner", "app.outer"]),
    ];
    for (name, inputs, views) in definitions {
        define(&mut catalog, name, &[], false);
        let inputs: Vec<_> = inputs.iter().map(|name| json!({ "name": name })).collect();
        let document = json!({ "inputs": inputs, "views": views }).to_string();
        let definition = Definition { document, ..Definition::clone(catalog.definition(name).unwrap()) };
        catalog.definitions.insert(name.to_owned(), Arc::new(definition));
    }
    let graph = graph(&mut Index::default(), &catalog, "");
    let inputs = |at: usize| graph.nodes[at].inputs.iter().map(|input| graph.nodes[*input].name.as_str()).collect::<Vec<_>>().join(" ");
    assert_eq!([inputs(0), inputs(1), inputs(2)], ["raw.events", "app.inner", "raw.users app.outer"]);
}

#[test]
fn only_changed_documents_are_parsed_again() {
    let (mut index, mut catalog) = (Index::default(), chain());
    let first = graph(&mut index, &catalog, "");
    catalog.version += 1;
    assert!(index.is_current(&catalog), "a run does not change the graph");
    define(&mut catalog, "app.c", &["app.b"], true);
    assert_eq!(graph(&mut index, &catalog, "").version, first.version, "nor does a pause");
    define(&mut catalog, "app.c", &["app.a"], false);
    let second = graph(&mut index, &catalog, "");
    assert_ne!(second.version, first.version);
    assert!(Arc::ptr_eq(first.nodes[0].summary.as_ref().unwrap(), second.nodes[0].summary.as_ref().unwrap()));
}

#[test]
fn the_catalog_corrects_and_replaces_a_report() {
    let catalog = chain();
    let graph = graph(&mut Index::default(), &catalog, "");
    let states = |report: common::Result<DerivedSnapshot>| -> Vec<String> {
        of_graph(&graph, &catalog, report).tables.into_iter().map(|table| table.state).collect()
    };
    assert_eq!(states(Err(Error::unavailable("no leader"))), ["unknown", "paused", "unknown"]);
    let entry = |table: &str, state: &str| DerivedEntry { table: table.into(), state: state.into(), ..DerivedEntry::default() };
    let tables = vec![entry("app.a", "failed"), entry("app.b", "fresh"), entry("app.c", "paused")];
    assert_eq!(states(Ok(DerivedSnapshot { age_ms: Some(5), tables })), ["failed", "paused", "unknown"]);
}

#[test]
fn a_timeline_is_paged_from_its_newest_window() {
    let day = |n: i64| Micros(n * DAY_MICROS);
    let refresh = RefreshState {
        windows: RangeSet::of(day(0), day(200)),
        complete: RangeSet::of(day(0), day(199)),
        forced: RangeSet::of(day(197), day(199)),
        claimed: RangeSet::of(day(198), day(199)),
        ..RefreshState::default()
    };
    let page =
        |before: Option<Micros>| timeline(&Windows::daily_utc(), &refresh, None, &RangeSet::of(Micros::MIN, day(1)), before, day(500));
    let newest = page(None);
    assert_eq!(newest.windows.len(), MAX_WINDOWS);
    let states: Vec<_> = newest.windows.iter().rev().take(4).map(|window| window.state.as_str()).collect();
    assert_eq!(states, ["partial", "running", "due", "published"]);
    assert_eq!(newest.earlier, Some(day(20).to_rfc3339()));
    let oldest = page(Some(day(20)));
    assert_eq!((oldest.windows.len(), oldest.windows[0].state.as_str(), oldest.earlier.is_none()), (20, "frozen", true));
    assert!(page(Some(Micros::MIN)).windows.is_empty());
}
