//! Queries on three small tables. The expected rows are PostgreSQL's, and it rejects the queries that must fail.

use crate::SqlVersion;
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
        let plan = analyzed(&format!("{TABLES} {query}"), SqlVersion::V2).await;
        assert_eq!(plan.schema().fields().iter().map(|field| field.name()).collect::<Vec<_>>(), names, "{query}");
    }
}

#[tokio::test]
async fn only_the_constructs_that_were_wrong_need_a_repair() {
    let state = session(SqlVersion::V2);
    for (wrong, right) in [
        ("select count(*) over (order by 0.5 range 0.25 preceding)", "select count(*) over (order by 0.5 range 0.2 preceding)"),
        (
            "select count(*) over (order by date '2024-01-01' range '36 hours' preceding)",
            "select count(*) over (order by date '2024-01-01' range interval '6' day preceding)",
        ),
        ("select k from a where k in (select k from b join c using (k))", "select k from a join b using (k)"),
        ("select count(c.*) from a left join c using (k)", "select count(a.*) from a left join c using (k)"),
        ("select case when x = 1 then k else '10' end from a", "select coalesce(k, '10') from a where x = '1'"),
        ("select * from a natural join b order by 2 limit 1", "select * from a natural join b"),
        ("select lag(k, 1, 0.5) over (order by k) from c", "select lag(k, 1, 0) over (order by k) from c"),
        ("select e from a, (select e from b a, unnest(array[1]) e) w", "select e from a, (select e from b, unnest(array[1]) e) w"),
        ("select json_build_array((select json_agg(k) from c))", "select json_build_array((select max(k) from c))"),
        ("select to_jsonb(k) in ('1', '2') from c", "select to_jsonb(k) = '1' from c"),
        ("select array_agg(k) over (order by k) from c", "select sum(k) over (order by k) from c"),
    ] {
        assert_eq!(super::repairs(&state, &format!("{TABLES} {wrong}")).await.unwrap().len(), 1, "{wrong}");
        assert!(super::repairs(&state, &format!("{TABLES} {right}")).await.unwrap().is_empty(), "{right}");
    }
}

#[tokio::test]
async fn a_parameter_in_temporal_arithmetic_keeps_its_own_type() {
    use datafusion::common::ScalarValue;
    let state = session(SqlVersion::V2);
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
