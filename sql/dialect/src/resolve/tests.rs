//! Queries on three small tables. The expected rows are PostgreSQL's, and it rejects the queries that must fail.

use crate::testing::{analyzed, check, session};

const TABLES: &str = "with a(k, x) as (values (1, 1), (1, 2), (2, null), (3, 3), (null, 4)), \
                      b(k, y) as (values (1, 2), (1, 2), (2, 5), (3, null), (null, 1), (7, 7)), \
                      c(k, z) as (values (1, 'one'), (2, 't w o'), (9, null))";

#[tokio::test]
async fn rewrites_do_not_show_in_column_names() {
    for (query, names) in [
        ("select a.k, b.k, x + 1 from a, b order by x + y", vec!["k", "k", "a.x + Int64(1)"]),
        ("select (select max(x) from a), k, k from a", vec!["max(a.x)", "k", "k_2"]),
        ("select sum(x), count(*) from (select x from a)", vec!["sum(a.x)", "count(*)"]),
        ("select * from generate_series(1, 2), (select count(*) from a) s", vec!["value", "count(*)"]),
    ] {
        let plan = analyzed(&format!("{TABLES} {query}")).await;
        assert_eq!(plan.schema().fields().iter().map(|field| field.name()).collect::<Vec<_>>(), names, "{query}");
    }
}

#[tokio::test]
async fn a_parameter_in_temporal_arithmetic_keeps_its_own_type() {
    use datafusion::common::ScalarValue;
    let state = session();
    for (condition, value) in [
        ("date '2024-01-31' + $1 = date '2024-02-01'", ScalarValue::from(1_i64)),
        ("$1 + date '2024-01-31' = date '2024-02-01'", ScalarValue::from(1_i64)),
        ("date '2024-01-31' - $1 = date '2024-01-30'", ScalarValue::from(1_i64)),
        ("interval '2 days' * $1 = interval '3 days'", ScalarValue::from(1.5_f64)),
        ("timestamp '2024-01-31 00:00:00' + $1 = timestamp '2024-02-01 00:00:00'", ScalarValue::from("1 day")),
    ] {
        let statement = crate::parse::parse(&state, &format!("select 1 as n where {condition}")).unwrap();
        let plan = super::plan(&state, statement, std::slice::from_ref(&value)).await.unwrap().plan;
        let frame = datafusion::prelude::DataFrame::new(state.clone(), plan.with_param_values(vec![value]).unwrap());
        assert_eq!(frame.collect().await.unwrap().iter().map(|batch| batch.num_rows()).sum::<usize>(), 1, "{condition}");
    }
}

#[tokio::test]
async fn grouping_sets_are_limited() {
    let keys = |count: usize| (0..count).map(|n| format!("k + {n}")).collect::<Vec<_>>().join(", ");
    let query = |sets: String| format!("{TABLES} select count(*) from a group by {sets}");
    check(&[
        (query(format!("cube ({})", keys(13))), "error: CUBE is limited to 12 elements"),
        (query(format!("grouping sets (cube ({}))", keys(20))), "error: CUBE is limited to 12 elements"),
        (query(format!("cube ({}), rollup (x)", keys(12))), "error: more than 4096 grouping sets"),
    ])
    .await;
}
