//! Tests of routing, OIDs and limits. `tests/clients/pg_catalog` compares results with PostgreSQL's.

use crate::error::Result;
use crate::types::INT8;
use crate::{Column, Identity, Parameter, Relation, Session, Snapshot, Value, prepare};
use common::Reason;
use std::sync::Arc;

fn snapshot(tables: impl Iterator<Item = usize>) -> Snapshot {
    let column = |at| Column { name: format!("c{at}"), type_oid: INT8, type_modifier: -1, not_null: at == 0, ..Column::default() };
    let table = |at| Relation {
        schema: "shop".into(),
        name: format!("t{at}"),
        columns: (0..5).map(column).collect(),
        primary_key: vec![0],
        ..Relation::default()
    };
    Snapshot::new(
        Identity { user: "ann".into(), database: "stele".into(), is_superuser: false },
        Vec::new(),
        tables.map(table).map(Arc::new).collect(),
    )
}

fn value(snapshot: &Snapshot, sql: &str) -> Result<Value> {
    let statement = prepare(sql, &[]).expect("a catalog query")?;
    Ok(statement.execute(snapshot, &Session::default(), &[])?.rows[0][0].clone())
}

#[test]
fn other_statements_are_left_to_the_query_engine() {
    for sql in [
        "select 1",
        "select current_user, id from shop.orders",
        "select * from shop.pg_class",
        "select * from pg_imports",
        "select 'from pg_class' from shop.orders where day > date '2026-01-01'",
        "with pg_class as (select 1) select * from pg_class",
        "select current_user, date_trunc('day', now())",
        "select current_user, now()::date",
        "insert into shop.orders values (current_user)",
    ] {
        assert!(prepare(sql, &[]).is_none(), "{sql}");
    }
}

#[test]
fn a_join_of_a_catalog_and_a_table_is_refused() {
    assert_eq!(value(&snapshot(0..1), "select 1 from pg_class, shop.t0").unwrap_err().reason, Reason::FeatureNotSupported);
}

#[test]
fn an_oid_does_not_depend_on_other_tables() {
    let sql = "select ('shop.t7'::regclass::oid, 'shop'::regnamespace::oid)";
    assert_eq!(value(&snapshot(7..8), sql).unwrap(), value(&snapshot((0..100).rev()), sql).unwrap());
}

/// As a cross product, this join would have 10^11 rows and exceed the time limit.
#[test]
fn joins_of_thousands_of_tables_use_indexes() {
    let sql = "select count(*) from pg_attribute a, pg_class i, pg_namespace n, pg_class t, pg_index x \
               where n.nspname = 'shop' and i.relnamespace = n.oid and t.relnamespace = n.oid and x.indrelid = t.oid \
               and x.indexrelid = i.oid and a.attrelid = t.oid and exists (select from pg_constraint where conrelid = t.oid)";
    assert_eq!(value(&snapshot(0..2000), sql).unwrap(), Value::Int(10_000));
}

#[test]
fn oversized_queries_fail_with_an_error() {
    let chained_ctes: String = (1..900).map(|at| format!(", c{at} as (select * from c{})", at - 1)).collect();
    for (expr, code) in [
        (format!("1{}", "+1".repeat(9900)), Reason::ProgramLimitExceeded),
        (format!("1{}", "+1".repeat(50_000)), Reason::ProgramLimitExceeded),
        (format!("{}1{}", "(".repeat(5000), ")".repeat(5000)), Reason::ProgramLimitExceeded),
        (format!("(select 1{})", " union select 1".repeat(900)), Reason::ProgramLimitExceeded),
        (format!("(with c0 as (select 1){chained_ctes} select * from c899)"), Reason::ProgramLimitExceeded),
        (format!("{}1 1{}", "cast(".repeat(40), ")".repeat(40)), Reason::SyntaxError),
        (format!("{}1", "interval ".repeat(4000)), Reason::SyntaxError),
        (format!("null::int{} + true", "[]".repeat(9900)), Reason::DatatypeMismatch),
        (format!("{}a", "a.".repeat(50_000)), Reason::SyntaxError),
        ("repeat('x', 2000000000)".into(), Reason::ProgramLimitExceeded),
        ("generate_series(1, 9000000000)".into(), Reason::ProgramLimitExceeded),
        (
            "(with recursive r(s) as (select 'x' union all select s || s from r) select count(*) from r)".into(),
            Reason::ProgramLimitExceeded,
        ),
        (
            "(with recursive r(s) as (select repeat('x', 99999) union all select s from r) select count(*) from r)".into(),
            Reason::ProgramLimitExceeded,
        ),
    ] {
        let error = value(&snapshot(0..1), &format!("select {expr} from pg_am")).unwrap_err();
        assert_eq!(error.reason, code, "{expr:.60}: {error}");
    }
}

#[test]
fn a_cancelled_query_stops() {
    let session = Session { cancelled: Arc::new(true.into()), ..Session::default() };
    let statement = prepare("select 1 from pg_attribute a, pg_attribute b where a.attnum + b.attnum < 0", &[]).unwrap().unwrap();
    assert_eq!(statement.execute(&snapshot(0..1), &session, &[]).unwrap_err().reason, Reason::QueryCanceled);
}

#[test]
fn every_truncation_of_a_binary_array_is_refused() {
    let statement = prepare("select typname from pg_type where oid = any($1)", &[]).unwrap().unwrap();
    let bytes = Value::array([Some(20), None, Some(25)]).encode(statement.parameter_types()[0], true).unwrap();
    let run = |bytes: &[u8]| statement.execute(&snapshot(0..0), &Session::default(), &[Parameter::Binary(bytes.into())]);
    assert_eq!(run(&bytes).unwrap().rows, [[Value::from("int8")], [Value::from("text")]]);
    (0..bytes.len()).for_each(|length| assert_eq!(run(&bytes[..length]).unwrap_err().reason, Reason::InvalidBinaryRepresentation));
}
