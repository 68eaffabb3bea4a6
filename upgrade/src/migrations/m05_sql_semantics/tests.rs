use super::{allow_list, artifact, freshness_writes, pending};
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::value::ValueType;
use derived::deploy::plan::{Change, Entry, PlanOptions, plan};
use derived::project::{Compiled, Compiler, Deployed};
use derived::{Artifact, Project};
use protocol::catalog::{Catalog, Definition};
use std::sync::Arc;

const EVENTS: &str = "name: raw.events\nkey: [user_id: string, at: timestamp]\ntime_column: at\nfreshness: 1h\n\
                      columns: {kind: string, cents: int64, score: float64, doc: json}\n";
const COUNTS: &str = "sql: select user_id, count(*) as n from raw.events where cents > 0 group by 1";

fn compile(keys: &str, catalog: &Catalog) -> Compiled {
    let files = [("sources/events.yaml", EVENTS.to_owned()), ("derived/x.yaml", format!("name: a.x\n{keys}\n"))];
    let mut compiler = Compiler::new(&query::session_without_tables).unwrap();
    compiler.set_deployed(Deployed::of(catalog, ""));
    let compiled = compiler.compile(&Project::from_files(files.map(|(path, text)| (path.to_owned(), text)).into()), &[]);
    assert_eq!(compiled.problems().next(), None);
    compiled
}

fn store(catalog: &mut Catalog, artifact: &Artifact) {
    let (name, table, document) = (artifact.name.clone(), TableId(2), artifact.to_document().unwrap());
    catalog.tables.insert(Table::create(table, TableKind::Derived, artifact.spec.clone()).unwrap().into());
    let definition = Definition { name, table, document, fingerprint: artifact.fingerprint.clone(), paused: false, applied_at: Micros(0) };
    catalog.definitions.insert(definition.name.clone(), Arc::new(definition));
}

/// A catalog in which `a.x` is deployed with this revision and SQL version, and changed by `edit`.
fn deployed(keys: &str, (revision, sql_version): (u32, u8), edit: impl FnOnce(&mut Artifact)) -> Catalog {
    let (compiled, mut catalog) = (compile(keys, &Catalog::default()), Catalog::default());
    catalog.tables.insert(Table::create(TableId(1), TableKind::Raw, compiled.sources[0].spec.clone()).unwrap().into());
    let new = compiled.artifacts().next().unwrap().clone();
    let mut old = Artifact { format: 5, revision, sql_version, structure: None, fingerprint: "displayed".into(), ..new };
    edit(&mut old);
    store(&mut catalog, &old);
    catalog
}

/// The migrated `a.x`, and its entry in the plan of the unchanged project.
fn migrate(keys: &str, mut catalog: Catalog) -> (Artifact, Entry) {
    let migrated = artifact::migrated(&catalog, pending(&catalog).next().unwrap()).unwrap();
    store(&mut catalog, &migrated);
    assert!(pending(&catalog).next().is_none() && migrated.fingerprint == "displayed");
    (migrated, plan(&compile(keys, &catalog), &catalog, PlanOptions::default()).unwrap().entries.remove(0))
}

#[test]
fn a_definition_with_the_same_result_goes_on_and_plans_no_change() {
    let view = "kind: view\nsql: select user_id, cents / 3 as n from raw.events";
    let history = "strategy: {scd2: {key: [user_id], check: [n]}}\nsql: select user_id, count(*) as n from raw.events group by 1";
    for (keys, semantics) in [(COUNTS, (0, 1)), (COUNTS, (0, 2)), (COUNTS, (1, 1)), (COUNTS, (1, 2)), (view, (1, 1)), (history, (0, 2))] {
        let (migrated, entry) = migrate(keys, deployed(keys, semantics, |old| old.conditions.clear()));
        assert_eq!((migrated.is_outdated(), entry.change, entry.repair), (false, Change::Unchanged, None), "{keys} {semantics:?}");
    }
}

#[test]
fn a_definition_whose_result_can_differ_waits_for_an_apply() {
    let rounded = "sql: select user_id, score::bigint as n from raw.events";
    let overlapping = "strategy: {scd2: {key: [user_id], updated_at: at}}\nsql: select user_id, at from raw.events";
    type Edit = fn(&mut Artifact);
    let cases: [(&str, Edit, &str); 5] = [
        (rounded, |_| {}, "it has `score::BIGINT`"),
        (overlapping, |_| {}, "can overlap"),
        (COUNTS, |old| old.columns[1].ty = ValueType::Float64, "column 'n' changes from float64 to int64"),
        (COUNTS, |old| old.inputs[0].columns = Some(vec!["user_id".into()]), "not followed the column raw.events.cents"),
        (COUNTS, |old| old.sql = "select kind from raw.events a, raw.events b".into(), "no longer compiles"),
    ];
    for (keys, edit, says) in cases {
        let (migrated, entry) = migrate(keys, deployed(keys, (0, 1), edit));
        let notice = entry.repair.unwrap();
        assert!(notice.contains(says) && notice.contains("`stele derived apply`"), "{notice}");
        assert_eq!((migrated.sql_version, entry.change), (1, Change::Changed), "{says}");
        assert!(migrated.columns[0].from.iter().any(|source| source.column == "doc"), "its lineage is unverified");
    }
}

#[test]
fn a_present_definition_never_waits() {
    let (migrated, entry) = migrate(COUNTS, deployed(COUNTS, (1, 2), |old| old.yaml = "name: [".into()));
    assert_eq!((migrated.is_outdated(), entry.change), (false, Change::Changed));
    assert!(pending(&deployed(COUNTS, (1, 2), |old| old.structure = Some("hash".into()))).next().is_none());
}

#[test]
fn the_freshness_of_a_source_moves_out_of_its_readers() {
    let counts = [0, 1].map(|revision| freshness_writes(&deployed(COUNTS, (revision, 2), |_| {})).unwrap().len());
    assert_eq!(counts, [1, 0]);
}

#[test]
fn only_sql_whose_meaning_never_changed_is_allowed() {
    let events = [Table::clone(deployed(COUNTS, (0, 1), |_| {}).table("raw.events").unwrap())];
    let check = |sql: &str, has_fractions| allow_list::check(&sql.replace("$e", "raw.events"), &events, has_fractions);
    for sql in [
        "select *, doc->>'a' as a, score as s from $e where kind in ('a', 'b') and not (cents between -1 and 5) and doc is null",
        "select at::date as day, coalesce(sum(cents), 0) as c, count(distinct kind) as k from $e where at >= '2026-01-01' group by day",
        "select a.kind, count(*) filter (where b.cents > 0) as n from $e a left join $e b on a.kind = b.kind group by 1",
        "select q.*, cast('1970-01-01 00:00:00' as timestamp) as a, cast(null as timestamp) as b from (select kind from $e) q",
        "with v as (select cents * 2 as c from $e where at < $window_end) select case when c > 1 then 'a' else 'b' end as size from v",
    ] {
        assert_eq!(check(sql, false), Ok(()), "{sql}");
    }
    for sql in ["select sum(score) as s from $e", "select cents * 0.01 as s from $e", "select kind from $e where score > 1"] {
        assert!(check(sql, false).is_err() && check(sql, true).is_ok(), "{sql}");
    }
    for sql in [
        "select sum(cents) / count(*) as n from $e",
        "select avg(cents) as n from $e",
        "select cents - 1 - cents as n from $e",
        "select at - at as n from $e",
        "select at::text as n from $e",
        "select doc->>0 as n from $e",
        "select count(e) as n from $e e",
        "select kind from $e where cents = '5' ",
        "select kind from $e where at > '2026-01-01 00:00+02'",
        "select kind from $e where kind ~ 'a.b'",
        "select kind from $e where kind in ('a') and kind in ('b')",
        "select kind from $e where kind not in (select kind from $e)",
        "select kind from $e order by at limit 1",
        "select kind from $e union select user_id from $e",
        "select doc from $e group by 1",
        "select distinct * from $e",
        "select kind from $e a full join $e b using (kind)",
        "select a.kind from $e a left join $e b on a.kind = b.kind where b.cents > 0",
        "select n from (select kind, count(*) as n from $e group by 1) k group by 1",
        "select sum(cents) over () as n from $e",
    ] {
        assert!(check(sql, true).is_err(), "{sql}");
    }
}
