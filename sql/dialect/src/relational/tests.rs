//! Queries on two small tables with nulls. The expected rows are PostgreSQL's.

use crate::SqlVersion;
use crate::testing::{analyzed, check};

const TABLES: &str = "with a(k, x) as (values (1, 1), (1, 2), (2, null), (3, 3), (null, 4)), \
                      b(k, y) as (values (1, 2), (1, 2), (2, 5), (3, null), (null, 1), (7, 7))";

async fn check_on_tables(cases: &[(&str, &str)]) {
    check(&cases.iter().map(|(sql, expected)| (format!("{TABLES} {sql}"), *expected)).collect::<Vec<_>>()).await;
}

#[tokio::test]
async fn in_subqueries_follow_three_valued_logic() {
    check_on_tables(&[
        ("select x from a where x not in (select y from b) or x = 3 order by x", "3"),
        ("select x from a where x not in (select y from b where y is not null) order by x", "3;4"),
        ("select x from a where x not in (select y from b where b.k = a.k) order by x", "1;4"),
        ("select x from a where not (x in (select y from b) and k = 1) order by x", "3;NULL"),
        ("select x in (select y from b) from a order by x", "true;true;NULL;NULL;NULL"),
        ("select x not in (select y from b where y > 100) from a order by x", "true;true;true;true;true"),
        ("select x in (select y from b where b.k = a.k) from a order by x", "false;true;NULL;false;NULL"),
        ("select x > all (select y from b where y < 3) from a order by x", "false;false;true;true;NULL"),
        ("select x <= any (select y from b where b.k = a.k) from a order by x", "true;true;NULL;false;NULL"),
        ("select x <> all (select y from b) from a order by x", "false;false;NULL;NULL;NULL"),
        (
            "select exists (select 1 from b where b.y = a.x), exists (select 1 from b where y > 9) from a order by x",
            "true|false;true|false;false|false;false|false;false|false",
        ),
        ("select sum(case when x in (select y from b) then 1 else 0 end) from a", "2"),
    ])
    .await;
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
async fn a_sort_above_a_union_keeps_all_its_keys() {
    check_on_tables(&[
        ("select 2 as part, x from a union all select 1, y + 10 from b order by part, x limit 1", "1|11"),
        ("select 1 as part, x + 10 as x from a union all select 2, y from b order by part, x limit 2", "1|11;1|12"),
        (
            "select 3 as part, bool_or(x > 9) over (order by x) as p from a union all select 2, y > 0 from b order by part, p limit 1",
            "2|true",
        ),
        ("select x as id, x from a union all select k, 10 from b order by x, 1 desc offset 7", "2|10;1|10;1|10;NULL|NULL"),
    ])
    .await;
}

#[tokio::test]
async fn correlated_subqueries_of_any_shape_are_joined() {
    check_on_tables(&[
        ("select (select count(*) from b where b.k = a.k) from a order by x", "2;2;1;0;1"),
        ("select (select count(*) from b where b.y < a.x) from a order by x", "0;1;3;3;0"),
        ("select (select count(*) from b where b.k = a.k or a.k is null) from a order by x", "2;2;1;6;1"),
        ("select (select max(y + a.x) from b) from a order by x", "8;9;10;11;NULL"),
        ("select (select y from b where b.y > a.x order by k desc, y limit 1) from a order by x", "7;7;7;7;NULL"),
        ("select (select y from b where b.y >= a.x order by y limit 1 offset 1) from a order by x", "2;2;7;7;NULL"),
        ("select (select k from b where b.y = a.x + 4) from a order by x", "2;NULL;7;NULL;NULL"),
        ("select (select count(*) from b where b.k = a.k having count(*) < 2) from a order by x", "NULL;NULL;1;0;1"),
        ("select x from a where exists (select count(*) from b where b.k = a.k + 10) order by x", "1;2;3;4;NULL"),
        (
            "select x from a where exists (select 1 from b where exists (select 1 from b c where c.k = a.k and c.y = b.y)) order by x",
            "1;2;NULL",
        ),
        ("select x from a where x in (select y from b where b.k = a.k union all select 4) order by x", "2;4"),
        ("select x from a order by (select max(y) from b where b.k = a.k), x", "1;2;NULL;3;4"),
        ("select sum((select max(y) from b where b.k = a.k)) from a", "9"),
        (
            "select a.x, b.y from a join b on a.k = b.k and b.y = (select min(c.y) from b c where c.k = a.k) order by 1, 2",
            "1|2;1|2;2|2;2|2;NULL|5",
        ),
        (
            "select a.x, b.y from a left join b on b.y = (select max(c.y) from b c where c.k = a.k) order by 1, 2",
            "1|2;1|2;2|2;2|2;3|NULL;4|NULL;NULL|5",
        ),
        (
            "select x, y from a left join lateral (select y from b where b.y > a.x order by y limit 2) l on true order by 1, 2",
            "1|2;1|2;2|5;2|7;3|5;3|7;4|5;4|7;NULL|NULL",
        ),
        ("select (select y from b where b.k = a.k) from a", "error: more than one row"),
        ("select count(*), count(y) from a left join b on exists (select 1 from b c where c.k = a.k and c.y = b.y)", "7|5"),
    ])
    .await;
}

#[tokio::test]
async fn constructs_that_would_give_other_rows_are_refused() {
    check_on_tables(&[
        (", r as (select random() as v from a) select count(v) from r", "5"),
        (", r as (select random() as v), s as (select v from r) select v from s union select v from s", "error: read it once"),
        ("select rank(k) within group (order by x) from a group by rollup (k)", "error: only constants"),
    ])
    .await;
}

#[tokio::test]
async fn rows_compare_field_by_field() {
    check_on_tables(&[
        (
            "select (k, x) = (2, 2), (k, x) <> (1, 2), (k, x) < (2, 3), (k, x) >= (1, 2) from a order by x",
            "false|true|true|false;false|false|true|true;false|true|false|true;false|true|NULL|NULL;NULL|true|NULL|true",
        ),
        (
            "select (k, x) in ((1, 2), (2, 2)), (k, x) is not null, (k, x) is distinct from (2, null) from a order by x",
            "false|true|true;true|true|true;false|true|true;false|false|true;NULL|false|false",
        ),
        ("select x from a where (k, x) in (select k, y from b) order by x", "2"),
        ("select (k, x) not in (select k, y from b) from a order by x", "NULL;false;NULL;NULL;NULL"),
        ("select (k, x) = (1, 2, 3) from a", "error: rows of 2 and 3 fields"),
    ])
    .await;
}

#[tokio::test]
async fn in_lists_keep_their_nulls() {
    check_on_tables(&[
        ("select x in (1, 2, 5, 6) and x in (7, 8, 9, 10) from a order by x", "false;false;false;false;NULL"),
        ("select x from a where x not in (1, 2, 5, 6) or x not in (7, 8, 9, 10) order by x", "1;2;3;4"),
        ("select x from a where x in (1, 2, 3, 4) and x not in (1, null, 8, 9) order by x", ""),
        ("select x from a where x in (k, 7, 8, 9) and x in (1, 3, 5, 6) order by x", "1;3"),
    ])
    .await;
}

#[tokio::test]
async fn a_case_in_a_list_is_evaluated_for_each_row() {
    check_on_tables(&[
        ("select x + 0 in (7, case when k > 2 then k when k > 0 then 1 end) from a order by x", "true;false;true;NULL;NULL"),
        ("select x from a where x in (7, 8, 9, case k when 3 then k when 1 then 1 end) order by x", "1;3"),
        ("select x from a where x not in (7, 8, 9, abs(case when k > 2 then k when k > 0 then 1 end))", "2"),
        ("select x from (select x, case when k > 2 then k when k > 0 then 1 end as v from a) q where x in (7, 8, 9, v) order by x", "1;3"),
        ("select x from a where x in (7, 8, 9, coalesce(k, x, 5)) order by x", "1;3;4"),
        ("select x from a where x in (7, 8, 9, case when random() > 2 then 1 when random() < 2 then 3 end)", "3"),
    ])
    .await;
}

#[tokio::test]
async fn joins_merge_using_columns_and_keep_null_keys_apart() {
    check_on_tables(&[
        ("select k from a join b using (k) join a c using (k) join b d using (k) where k > 1 order by k", "2;3"),
        ("select * from a full join b using (k) where k > 2 order by k", "3|3|NULL;7|NULL|7"),
        ("select k, count(*) from a right join b using (k) group by k order by k", "1|4;2|1;3|1;7|1;NULL|1"),
        ("select * from b left join a using (k) where y = 7", "7|7|NULL"),
        ("select * from (select 5 as v, 3 as k) c join a using (k)", "3|5|3"),
        ("select count(*) from a join b on a.k = b.k join b c on a.k is not distinct from c.k", "10"),
        ("select count(*) from a join b on a.k is not distinct from b.k where a.x + b.k = b.y + a.k", "2"),
        ("select 1 from a join b a using (k)", "error: specified more than once"),
    ])
    .await;
}

#[tokio::test]
async fn clauses_of_postgresql_are_accepted() {
    check_on_tables(&[
        ("select k, x, count(*) from a where k = 1 group by rollup ((k, x)) order by 1, 2", "1|1|1;1|2|1;NULL|NULL|2"),
        ("select count(*) from a where k = 3 group by cube ((k, x), x)", "1;1;1;1"),
        ("select count(*) from a group by ()", "5"),
        ("select k, k, x + 1, x + 1, k as x from a where k = 3", "3|3|4|4|3"),
        ("select k, * from a where k = 3", "3|3|3"),
        ("select (select count(*) from a), (select count(*) from b)", "5|6"),
        ("select x from a order by x offset 1 row fetch first 2 rows only", "2;3"),
        ("select x from a order by x fetch first row only", "1"),
        ("select distinct on (1) k, x from a order by k, x desc", "1|2;2|NULL;3|3;NULL|4"),
        ("select k from a except all select 1 order by 1", "1;2;3;NULL"),
        ("select k from a intersect all select k from b order by 1", "1;1;2;3;NULL"),
        ("select k from b except all select k from a except all select 2 order by 1", "7"),
        ("select x from a order by x fetch first 10 percent rows with ties", "error: cume_dist()"),
    ])
    .await;
}

#[tokio::test]
async fn casts_of_one_value_are_not_merged() {
    check_on_tables(&[
        ("select x::int, x::float8, x::numeric(4,1), x::real from (values (1.55)) t(x)", "2|1.55|1.6|1.55"),
        ("select x::numeric(4,1) * 2, x::numeric(4,0) * 2 from (values (1.55)) t(x)", "3.2|4"),
        ("select s::int + 1, s::numeric(4,1) + 1 from (values ('2')) t(s)", "3|3.0"),
        ("select try_cast(s as timestamp) as p, s::timestamp as q from (values ('soon')) t(s)", "error: soon"),
    ])
    .await;
}

#[tokio::test]
async fn expressions_that_differ_only_in_casts_have_their_own_columns() {
    check_on_tables(&[
        ("select round(2.5), round(2.5::float8)::int, (k + 1) * 2, k + 1 * 2 from a where k = 3", "3|2|8|5"),
        ("select date '2024-01-01' < '2024-01-01 12:00'::timestamp, timestamp '2024-01-01' < '2024-01-01 12:00'::timestamp", "true|true"),
        ("select sum(x::int), sum(x), sum(x::numeric(4,1)) from (values (1.55), (1.55)) t(x)", "4|3.10|3.2"),
        ("select sum((k + 1) * 2) as p, sum(k + 1 * 2) as q from a", "22|15"),
        ("select sum(x) from (values (1.55), (1.55)) t(x) having sum(t.x::int) = 4", "3.10"),
        ("select sum(x::int) over () + sum(x) over () from (values (1.55)) t(x)", "3.55"),
        (
            "select x::int as p, x::numeric(4,1) as q, count(*) from (values (1.55), (1.56), (1.7)) t(x) group by 1, 2 order by 2",
            "2|1.6|2;2|1.7|1",
        ),
        ("select x::int as p, x from (values (1.55), (1.55)) t(x) group by p, x", "2|1.55"),
        ("select x::int, k from (values (1.55, 1), (2.4, 0)) t(x, k) order by x, k", "2|0;2|1"),
        ("select x::int, k from (values (1.55, 1), (2.4, 0)) t(x, k) order by t.x, k", "2|1;2|0"),
        ("select count(*) from (values (1.55), (3.0)) t(x) join a on t.x::int = a.k", "2"),
        ("select count(*) from (values (1.55), (3.0)) t(x) join a on t.x::int + 0 = a.k and t.x + 0 = a.x", "1"),
        ("select v = any (select interval '24 hours') from (values (interval '1 day')) t(v)", "true"),
        (
            "select (k, v) not in (select b.k, interval '24 hours' from b where b.k = t.k) from (values (1, interval '1 day')) t(k, v)",
            "false",
        ),
    ])
    .await;
}

#[tokio::test]
async fn sort_keys_may_have_correlated_subqueries() {
    check_on_tables(&[
        ("select x as k from a order by (select max(y) from b where b.k = a.k) desc, x limit 3", "3;4;NULL"),
        ("select x from a order by exists (select 1 from b where b.y = a.k), x", "3;4;1;2;NULL"),
        ("select count(*) from a group by k order by (select max(y) from b where b.k = a.k), 1", "2;1;1;1"),
        (
            "select (select y from b where b.y > a.x order by (select count(*) from a c where c.k = b.k), y limit 1) from a order by x",
            "7;7;7;7;NULL",
        ),
        ("select distinct x from a order by (select max(y) from b where b.k = a.k)", "error: must appear in the select list"),
    ])
    .await;
}

#[tokio::test]
async fn in_below_or_may_list_a_computed_column() {
    check_on_tables(&[
        ("select x from a where x in (select distinct k + 1 from b) or k = 2 order by x", "2;3;4;NULL"),
        ("select x from a where x in (select k + 1 from b group by k + 1) or k = 2 order by x", "2;3;4;NULL"),
        ("select x from a where x in (select k + 1 from b intersect select k + 2 from b) or k = 2 order by x", "3;4;NULL"),
        ("select x from a where x in (select distinct k + 1 as n from b order by n limit 1) or k = 3 order by x", "2;3"),
        ("select x from a where x in (select k + 1 as n from b order by n offset 3) or k = 3 order by x", "3;4"),
    ])
    .await;
}

#[tokio::test]
async fn windows_and_aggregates_may_sort_by_nested_expressions() {
    check_on_tables(&[
        ("select count(*) over (order by abs(x) > 2) from a order by x", "2;2;4;4;5"),
        ("select count(*) over (partition by coalesce(k, x) > 1) from a order by x", "2;2;3;3;3"),
        ("select rank() over (partition by k order by coalesce(x, abs(abs(k))) desc) from a order by x", "2;1;1;1;1"),
        ("select count(*) over (order by (select max(y) from b where b.k = a.k) > 2) from a order by x", "2;2;5;5;3"),
        ("select array_agg(x order by abs(x) > 2 desc, x) from a", "[NULL, 3, 4, 1, 2]"),
    ])
    .await;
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
async fn a_row_before_in_may_hold_a_computed_group_key() {
    check_on_tables(&[
        ("select k + 1 from a group by k + 1 having (k + 1, 5) in (select k, y from b)", "2"),
        ("select k + 1, (k + 1, 5) in (select k, y from b) from a group by 1 order by 1", "2|true;3|NULL;4|false;NULL|NULL"),
        ("select k from a full join b using (k) group by k having (k, k) in (select k, y from b)", "7"),
    ])
    .await;
}

#[tokio::test]
async fn a_filtered_aggregate_does_not_take_the_result_of_an_inner_one() {
    check_on_tables(&[
        ("select count(*) filter (where n > 9) from (select count(*) as n from a) t", "0"),
        ("select count(distinct n), count(n), sum(n) filter (where n = 1) from (select count(*) as n from a where false) t", "1|1|NULL"),
    ])
    .await;
}

#[tokio::test]
async fn rollup_and_cube_may_repeat_a_key() {
    check_on_tables(&[
        ("select k, count(*) from a where k < 3 group by rollup (k, a.k) order by 1, 2", "1|2;1|2;2|1;2|1;NULL|3"),
        ("select count(*) from a where k = 1 group by cube (k, k)", "2;2;2;2"),
    ])
    .await;
}

#[tokio::test]
async fn a_subquery_may_select_a_cast_of_its_correlated_column() {
    check_on_tables(&[
        ("select x from a where x::text in (select b.k::text from b where b.k = a.k) order by x", "1;3"),
        ("select x from a where exists (select b.y::text from b where b.y = a.x) order by x", "1;2"),
    ])
    .await;
}

#[tokio::test]
async fn unsupported_comparisons_of_a_row_with_a_subquery_name_an_alternative() {
    check_on_tables(&[
        ("select (k, 1) < all (select k, y from b) from a", "error: write EXISTS"),
        ("select (k, 1) <> any (select k, y from b) from a", "error: write EXISTS"),
        ("select (row_number() over (order by x), 1) in (select k, y from b) from a", "error: compute it in a subquery in FROM"),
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
async fn common_subqueries_keep_their_plan_and_are_not_reported() {
    for query in [
        "select x from a where exists (select 1 from b where b.k = a.k and b.y <> a.x)",
        "select x from a where k in (select k from b) and x not in (select y from b)",
        "select x from a where x < (select max(y) from b where b.k = a.k)",
    ] {
        let sql = format!("{TABLES} {query}");
        assert!(analyzed(&sql, SqlVersion::V2).await.to_string().contains("Subquery:"), "{query}");
        assert_eq!(super::corrections(&analyzed(&sql, SqlVersion::V1).await), Vec::<&str>::new(), "{query}");
    }
}

#[tokio::test]
async fn corrected_constructs_are_reported() {
    for (query, phrase) in [
        ("select x from a where x not in (select y from b) or x = 3", "IN and NOT IN subqueries with nulls"),
        ("select x from a where exists (select count(*) from b where b.k = a.k)", "correlated subqueries with aggregates or limits"),
        ("select k from a full join b using (k)", "the USING column of an outer join"),
        ("select (k, x) = (1, 2) from a", "row comparisons with nulls"),
        ("select x in (1, 2) and x in (3, 4) from a", "several IN lists on one value"),
    ] {
        let found = super::corrections(&analyzed(&format!("{TABLES} {query}"), SqlVersion::V1).await);
        assert!(found.contains(&phrase), "{query}: {found:?}");
    }
}
