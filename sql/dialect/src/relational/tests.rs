//! Queries on two small tables with nulls. The expected rows are PostgreSQL's.

use crate::testing::{analyzed, check};

const TABLES: &str = "with a(k, x) as (values (1, 1), (1, 2), (2, null), (3, 3), (null, 4)), \
                      b(k, y) as (values (1, 2), (1, 2), (2, 5), (3, null), (null, 1), (7, 7))";

async fn check_on_tables(cases: &[(&str, &str)]) {
    check(&cases.iter().map(|(sql, expected)| (format!("{TABLES} {sql}"), *expected)).collect::<Vec<_>>()).await;
}

#[tokio::test]
async fn calls_and_keys_may_differ_only_in_parentheses() {
    let cases = [
        ("sum(b - (k - 1)), sum(b - k - 1)", "", "12|10"),
        ("sum(b / (k * 2)) over (), sum(b / k * 2) over ()", "", "6|24"),
        ("count(*) filter (where not (k = 1 and b = 2)), count(*) filter (where (not k = 1) and b = 2)", "", "1|0"),
        ("rank() over (order by b - (k - 1)), rank() over (order by b - k - 1)", "", "1|1"),
        ("max(b) over (partition by b / (k * 2)), max(b) over (partition by b / k * 2)", "", "12|12"),
        ("array_agg(k order by b - (k - 1)), array_agg(k order by b - k - 1)", "", "[1]|[1]"),
        ("mode() within group (order by b), mode() within group (order by b::numeric(3, 1))", "", "12|12.0"),
        ("b - (k - 1), b - k - 1", "group by 1, 2", "12|10"),
        ("(b - k - 1) * 2", "group by b - (k - 1), t.b - k - 1", "20"),
        ("sum(k) / 2, sum(k::bigint), sum(nullif(k, b::bigint)) / 2", "", "0|1|0"),
    ];
    check(&cases.map(|(list, groups, expected)| (format!("select {list} from (values (1, 12)) t(k, b) {groups}"), expected))).await;
}

#[tokio::test]
async fn window_calls_may_become_equal() {
    let rows = "(values (1, true, 2), (2, false, 3)) t(k, p, x) window w as (partition by k) order by k";
    let cases = [
        ("bool_or(p) over w, bool_or(p or p) over w", "true|true;false|false"),
        ("max(x) over w, max(case when true then x end) over w", "2|2;3|3"),
        ("ntile(2) over w, ntile(1 + 1) over w", "1|1;1|1"),
    ];
    check(&cases.map(|(calls, expected)| (format!("select {calls} from {rows}"), expected))).await;
}

#[tokio::test]
async fn a_window_may_partition_by_columns_that_a_filter_makes_equal() {
    let list = "select coalesce(count(k), 2), count(y) from b where b.k = a.x except all select y, a.k from b where a.x >= k";
    check_on_tables(&[
        (&format!("select x from a where (k, x) not in ({list}) order by x"), "1;2;3;4;NULL"),
        (&format!("select x from a where (k, x - 1) in ({list}) order by x"), "2"),
    ])
    .await;
}

#[tokio::test]
async fn long_chains_of_set_operations_run_or_are_rejected() {
    let chain = |operator: &str, length: usize| format!("select count(*) from ({}) t", vec!["select 1"; length].join(operator));
    check(&[(chain(" union all ", 500), "500"), (chain(" intersect all ", 4), "1"), (chain(" except all ", 60), "error: more than 50")])
        .await;
}

#[tokio::test]
async fn deep_nesting_does_not_take_exponential_time() {
    let nest = |outer: &str, depth: usize| (0..depth).fold("x".to_owned(), |inner, _| outer.replace('@', &inner));
    check_on_tables(&[
        (&format!("select {} from a order by x", nest("coalesce(@ + 1, k)", 11)), "12;13;14;15;12"),
        (&format!("select {} from a order by x", nest("ifnull(@, k)", 11)), "1;2;3;4;2"),
        (&format!("select {} from a where x = 1", nest("@ + 1", 200)), "201"),
        (&format!("select {} from a", nest("(select @)", 13)), "error: more than 12 levels"),
    ])
    .await;
}

#[tokio::test]
async fn common_subqueries_keep_their_plan() {
    for query in [
        "select x from a where exists (select 1 from b where b.k = a.k and b.y <> a.x)",
        "select x from a where k in (select k from b) and x not in (select y from b)",
        "select x from a where x < (select max(y) from b where b.k = a.k)",
    ] {
        let sql = format!("{TABLES} {query}");
        assert!(analyzed(&sql).await.to_string().contains("Subquery:"), "{query}");
    }
}
