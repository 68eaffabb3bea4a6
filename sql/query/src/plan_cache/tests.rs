//! Which parameters stay open, and what their values become. The integration tests cover the cache on stored tables.

use super::generic::{misplaced_variables, placeholders, push_into_scans, with_values, with_variables};
use super::{Parameter, PlanCache, Resolved, compared_parameters, estimated_bytes};
use crate::session::plan_read;
use crate::session_with;
use common::Error;
use datafusion::arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use datafusion::catalog::{MemTable, TableProvider};
use datafusion::common::ScalarValue;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{LogicalPlanBuilder, lit};
use sql_dialect::parse::parse;
use std::collections::BTreeSet;
use std::future::ready;
use std::sync::Arc;

const TIMESTAMP: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);

fn session() -> SessionState {
    let columns = [("n", DataType::Int64), ("s", DataType::Utf8), ("d", DataType::Date32), ("ts", TIMESTAMP), ("x", DataType::Float64)];
    let schema = Arc::new(Schema::new(columns.map(|(name, ty)| Field::new(name, ty, true)).to_vec()));
    let table: Arc<dyn TableProvider> = Arc::new(MemTable::try_new(schema, vec![Vec::new()]).unwrap());
    session_with(vec![("t.a".to_owned(), table)]).unwrap().state()
}

#[test]
fn only_parameters_that_are_always_compared_with_columns_can_stay_open() {
    let session = session();
    for (sql, expected) in [
        ("select 1 from t.a where n = $1 and not ($2 < a.n or s in ($3, 'x')) and d between $4 and $5", vec![0, 1, 2, 3, 4]),
        ("select 1 from t.a where n > $1 limit $2", vec![0]),
        ("select $1 from t.a where n = $1 and n <> $2", vec![1]),
        ("select n = $1 from t.a where n + 1 = $2 and s like $3", vec![]),
        ("select 1 from t.a where n in (select n from t.a where s = $1)", vec![0]),
    ] {
        assert_eq!(compared_parameters(&parse(&session, sql).unwrap()).into_iter().collect::<Vec<_>>(), expected, "{sql}");
    }
}

#[test]
fn only_plain_dates_and_times_in_utc_are_converted() {
    let converted = |text: &str, ty: &DataType| Parameter::from(&ScalarValue::from(text)).value_as(ty);
    assert_eq!(converted("1970-01-03", &DataType::Date32), Some(ScalarValue::Date32(Some(2))));
    for (text, micros) in [
        ("1970-01-02", 86_400_000_000_i64),
        ("1970-01-01 00:00:01", 1_000_000),
        ("1970-01-01T00:00:00.25Z", 250_000),
        ("1969-12-31 23:59:59.999999+00", -1),
    ] {
        assert_eq!(converted(text, &TIMESTAMP), Some(ScalarValue::TimestampMicrosecond(Some(micros), None)), "{text}");
    }
    for text in ["", "1970-1-3", "1970-02-30", "0000-01-01", "epoch", "1970-01-01 BC", "1970-01-01é"] {
        assert_eq!((converted(text, &DataType::Date32), converted(text, &TIMESTAMP)), (None, None), "{text}");
    }
    for clock in ["12:00", "12:00:00+02", "12:00:00.", "12:00:00.1234567", "23:59:60", "24:00:00"] {
        assert_eq!(converted(&format!("1970-01-01 {clock}"), &TIMESTAMP), None, "{clock}");
    }
}

#[tokio::test]
async fn a_generic_plan_takes_new_values_and_names_the_parameters_that_do_not_fit() {
    let session = session();
    let arguments = |n: i64, text: &str| vec![ScalarValue::from(n), ScalarValue::from(text)];
    let parameters = |values: &[ScalarValue]| values.iter().map(Parameter::from).collect::<Vec<_>>();
    let (first, second) = (arguments(1, "2026-01-01"), arguments(77, "2026-02-03"));
    for (condition, is_utc, unfit) in [
        ("$1 < n and s = $2", true, vec![]),
        ("n in ($1, 5) and d >= $2", true, vec![]),
        ("n between 0 and $1 and ts < $2", true, vec![]),
        ("n = $1 and ts < $2", false, vec![1]),
        ("x = $1 and s = $2", true, vec![0]),
    ] {
        let statement = parse(&session, &format!("select n from t.a where {condition}")).unwrap();
        let resolved = plan_read(&session, statement, &first).await.unwrap().plan;
        let generic = with_variables(resolved, &parameters(&first), &[true, true], is_utc).unwrap();
        assert_eq!(placeholders(&generic).unwrap().into_iter().collect::<Vec<_>>(), unfit, "{condition}");
        if unfit.is_empty() {
            let optimized = session.optimize(&generic).unwrap();
            assert!(misplaced_variables(&optimized).unwrap().is_empty(), "{optimized}");
            let bound = with_values(optimized, &parameters(&second)).unwrap().to_string();
            assert!(bound.contains("Int64(77)") && !bound.contains('$') && !bound.contains("2026-01-01"), "{bound}");
        }
    }
}

#[tokio::test]
async fn a_volatile_condition_stays_behind_its_guard() {
    let session = session();
    let plan = session.optimize(&crate::plan(&session, "select n from t.a where x <> 0 and random() / x < 1").await.unwrap()).unwrap();
    assert_eq!(push_into_scans(plan.clone()).unwrap(), plan);
}

#[test]
fn a_large_constant_counts_with_its_size() {
    let plan = LogicalPlanBuilder::empty(true).project([lit("x".repeat(100_000)).alias("text")]).unwrap().build().unwrap();
    assert!(estimated_bytes(&plan) > 100_000);
}

#[tokio::test]
async fn generic_plans_are_given_up_only_for_a_statement_that_resolves_with_its_arguments() {
    let (session, cache) = (session(), PlanCache::default());
    let statement = |n: i64| cache.statement(&session, "text", "", vec![Parameter::from(&ScalarValue::from(n))], true);
    let resolved = || {
        let plan = LogicalPlanBuilder::empty(true).build().unwrap();
        Resolved { plan, labels: (), values: Vec::new(), tables: Some(Vec::new()), compared: BTreeSet::from([0]) }
    };
    statement(0).add(resolved()).await.unwrap();
    let mut attempts = Vec::new();
    for (n, resolves) in [(1, false), (2, true), (3, true)] {
        let cached = statement(n);
        let fail = |_: Vec<bool>| {
            attempts.push(n);
            ready(Err::<Resolved<()>, _>(Error::invalid("it does not resolve")))
        };
        assert!(cached.find(fail).await.is_none());
        if resolves {
            cached.add(resolved()).await.unwrap();
        }
    }
    assert_eq!(attempts, [1, 2]);
}
