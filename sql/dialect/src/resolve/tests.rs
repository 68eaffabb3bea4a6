//! Queries on three small tables. The expected rows are PostgreSQL's, and it rejects the queries that must fail.

use crate::SqlVersion;
use crate::testing::{analyzed, check, session};

const TABLES: &str = "with a(k, x) as (values (1, 1), (1, 2), (2, null), (3, 3), (null, 4)), \
                      b(k, y) as (values (1, 2), (1, 2), (2, 5), (3, null), (null, 1), (7, 7)), \
                      c(k, z) as (values (1, 'one'), (2, 't w o'), (9, null))";

async fn check_on_tables(cases: &[(&str, &str)]) {
    check(&cases.iter().map(|(sql, expected)| (format!("{TABLES} {sql}"), *expected)).collect::<Vec<_>>()).await;
}

#[tokio::test]
async fn merged_columns_belong_to_their_own_query() {
    check_on_tables(&[
        ("select k from a where k in (select k from b join c using (k)) order by k", "1;1;2"),
        ("select k from a where k not in (select k from b natural join c) order by k", "3"),
        ("select (select max(k) from b left join c using (k)) from a where x = 1", "7"),
        (
            "select k, (select count(*) from (values (1), (7)) v(n) where n = k) from a full join b using (k) where k > 2 order by 1",
            "3|0;7|1",
        ),
        ("select * from a natural full join b where k > 2 order by k", "3|3|NULL;7|NULL|7"),
        (
            "select * from a join (b right join c using (k)) using (k) order by 1, 2, 3",
            "1|1|2|one;1|1|2|one;1|2|2|one;1|2|2|one;2|NULL|5|t w o",
        ),
        (
            "select * from a join b on x = y full join (select 5 as y) d using (y) order by 1, 2, 4",
            "1|1|1|NULL;2|1|2|1;2|1|2|1;5|NULL|NULL|NULL",
        ),
        ("select k / 2 > 1 from a join (select 3.0 as k) d using (k)", "true"),
        ("select * from c natural left join (select 1 as n where false) d order by k", "1|one|NULL;2|t w o|NULL;9|NULL|NULL"),
        ("select k, (select k + 1) from b full join c using (k) group by b.k, c.k order by k", "1|2;2|3;3|4;7|8;9|10;NULL|NULL"),
        ("select j.k, j.n from (a join c using (k)) j(k, n) order by 1, 2", "1|1;1|2;2|NULL"),
        ("select k from a where exists (select 1 from b, c where k = 1)", "error: ambiguous"),
        ("select j.*, a.x from a join c using (k) as j where j.k = 2", "2|NULL"),
        ("select k from (select * from a, b) s", "error: ambiguous"),
        ("select 1 from a join b on true join c using (k)", "error: ambiguous"),
        ("select 1 from a join b using (x)", "error: right side"),
        ("select a.k from (a join b using (k)) j", "error: FROM-clause"),
    ])
    .await;
}

#[tokio::test]
async fn inner_scopes_hide_outer_ones() {
    check_on_tables(&[
        ("select x from a where exists (select 1 from (select k from b where b.y = a.x) a where a.k = 1)", "2"),
        ("select (select max(x) from a where a.k = 1), (select x) from a where k = 3", "2|3"),
        ("select * from (with a as (select k + 1 as k from a) select max(k) from a) s", "4"),
        ("select count from (select count(*) from a) s", "5"),
        ("select p, column3 from (values (1, 2, 3)) v(p, q)", "1|3"),
        ("select generate_series from generate_series(1, 2)", "1;2"),
        ("select e, value from jsonb_array_elements_text('[\"u\"]') e", "u|u"),
        (
            "select * from unnest(array[5, 6]) with ordinality u(n) full join generate_series(6, 7) g on g = n order by 1",
            "5|1|NULL;6|2|6;NULL|NULL|7",
        ),
        ("select * from unnest(array[4], array[5, 6]) with ordinality", "4|5|1;NULL|6|2"),
        ("select n from c, abs(-k) n order by n", "1;2;9"),
        ("select (select a.x from b a limit 1) from a", "error: No field named"),
        ("select 1 from a, (select a.x) s", "error: LATERAL"),
        ("select 1 from a, b join c on a.k = c.k", "error: cannot be referenced"),
        ("select 1 from a right join lateral (select x) s on true", "error: RIGHT or FULL"),
        ("select 1 from a v(p, q, r)", "error: alias names 3"),
    ])
    .await;
}

#[tokio::test]
async fn a_lateral_item_does_not_see_the_tables_beside_its_subquery() {
    check_on_tables(&[
        ("select m from (select 1 as x) t, (select m from (select 2.5 as x) t cross join lateral (select t.x * 2 > 4 as m) l) w", "true"),
        ("select m from (select 'p' as x) t, (select m from (select 2 as x) t cross join lateral (select x + 1 as m) l) w", "3"),
    ])
    .await;
}

#[tokio::test]
async fn the_row_of_an_unmatched_table_is_null() {
    check_on_tables(&[
        ("select count(c.*), count(c), count(a), count(distinct c) from a left join c using (k)", "3|3|5|2"),
        ("select count(n) from a left join (select null::int as v) n on x = 1", "1"),
        ("select count(*) filter (where c.* is null), count(*) filter (where a is not null) from a left join c using (k)", "2|3"),
        ("select a::text, c::text from a left join c using (k) where k > 1 order by k", "(2,)|(2,\"t w o\");(3,3)|NULL"),
        ("select to_json(n) from a left join (select null::int as v) n on x = 1 where k = 1 order by x", "{\"v\":null};NULL"),
        ("select (select row_to_json(a)), (a).x, row(a.*, 0)::text from a where k = 3", "{\"k\":3,\"x\":3}|3|(3,3,0)"),
        ("select count(*) filter (where p = q), count(*) filter (where p < q) from a p, a q", "5|10"),
        (
            "select concat(c), to_json(c), (row(4, 5)).f2 from a left join c using (k) group by c order by 1",
            "|NULL|5;(1,one)|{\"k\":1,\"z\":\"one\"}|5;(2,\"t w o\")|{\"k\":2,\"z\":\"t w o\"}|5",
        ),
        ("select count(*) from a left join c using (k) where c is distinct from null", "3"),
        ("select to_json(s) from (select d from (select '[]'::json as j) d) s", r#"{"d":{"j":[]}}"#),
        ("select coalesce(a, b) from a, b", "error: different column names"),
        ("select r is null, r is not null from (select a as r from a where k = 2) s", "false|false"),
        ("select (k, x) = (select 3, 3), (k, x) = any (select k, y from b) from a where k = 3", "true|NULL"),
    ])
    .await;
}

#[tokio::test]
async fn sort_keys_are_output_columns_first() {
    check_on_tables(&[
        ("select k + count(*) from a group by k order by 1", "3;3;4;NULL"),
        ("select sum(x)::text, sum(x) as n from a group by k order by 1 desc, 2", "NULL|NULL;4|4;3|3;3|3"),
        ("select count(*) from a group by k order by count desc, k", "2;1;1;1"),
        ("select -x as x from a order by x + 1", "-1;-2;-3;-4;NULL"),
        ("select -x as x from a order by a.x", "-1;-2;-3;-4;NULL"),
        ("select a.k, b.k from a join b on x = y order by x + y, 2", "1|NULL;1|1;1|1"),
        ("select unnest(array[k, x]) from a where k = 3 order by x", "3;3"),
        ("select generate_series(30, 1, -1) from a order by x limit 4", "30;29;28;27"),
        ("select distinct on (x, k) x from a order by k, x", "1;2;NULL;3;4"),
        ("select distinct on (z, k) k from c order by z", "1;2;9"),
        ("select distinct on (k % 2) count(*) from b group by k order by k % 2, k desc", "1;1;1"),
        ("select rank() over w from c window w as (order by k) order by rank() over w desc", "3;2;1"),
        ("select sum(x) over (w order by x) from a where k = 1 window w as (partition by k)", "1;3"),
        ("select count(*) over v from c window w as (partition by k), v as (w order by z)", "1;1;1"),
        ("(select k from c) order by z desc", "9;2;1"),
        ("select k, x as k from a order by k", "error: ambiguous"),
        ("select k from a order by 2", "error: not in the select list"),
        ("select distinct k from a order by x", "error: select list"),
        ("select distinct on (k) x from a order by x, k", "error: must match"),
    ])
    .await;
}

#[tokio::test]
async fn aggregates_belong_to_the_query_whose_columns_they_read() {
    check_on_tables(&[
        ("select (select sum(a.x)) from a", "10"),
        ("select k from a group by 1 having exists (select count(*) from b where y = sum(a.x) - 1 group by y) order by count(*)", "3;1"),
        ("select k from a group by k having (k, count(*)) in (select k, count(*) from b group by k) order by k", "1;2;3"),
        ("select 1 from a having true", "1"),
        ("select (select x) from a group by k", "error: GROUP BY"),
        ("select 1 from a where exists (select 1 from b where y = sum(a.x))", "error: not allowed in WHERE"),
        ("select sum(count(*)) from a", "error: cannot contain"),
        ("select 1 from a where rank() over () = 1", "error: not allowed in WHERE"),
    ])
    .await;
}

#[tokio::test]
async fn recursion_follows_its_rules() {
    check_on_tables(&[
        ("select * from (with recursive p as (select n + 1 from q), q(n) as (select 1) select * from p) s", "2"),
        ("select count(*) from (with recursive p as (select 1 union select 2 limit 1) select * from p) s", "1"),
        (
            "select sum(n) from (with recursive p(n) as (with q as (select 3 as m) select 1 union select n + 1 \
             from p, q where n < m) select n from p) s",
            "6",
        ),
        (
            "select * from (with recursive p(n) as (select 1 union select n + 0.5 from p where n < 2) select n from p) s",
            "error: cast the first term",
        ),
        ("select * from (with recursive p(n) as (select n from p union select 1) select n from p) s", "error: first term"),
    ])
    .await;
}

#[tokio::test]
async fn quoted_literals_take_the_type_of_their_context() {
    check_on_tables(&[
        ("select max(case when k = 3 then k else '10' end) from a", "10"),
        ("select max(n) from (select '10' as n union all select k from a union all select null) s", "10"),
        ("select max(n) from (values ('10'), (9)) v(n)", "10"),
        ("select k + '1', greatest(k, '10'), round(1.25, '1'), left('abc', '2') from a where k = '3' and 'yes' limit '1'", "4|10|1.3|ab"),
        (
            "select h in ('\\x01ff', '\\x02'), h between '\\x01' and '\\x02', encode(h || '\\x02', 'hex') from \
             (select '\\x01ff'::bytea as h) s",
            "true|true|01ff02",
        ),
        (
            "select encode('\\x01ff', 'hex'), true in ('true', 'f'), 2 = any ('{1,2}'), '2' in (select k from a), (1, true) = ('1', 't')",
            "01ff|true|true|true|true",
        ),
        ("select (array['a'] || '{b}')::text, array_append(array[1], '2')::text, array[1, '2'] @> '{2}'", "{a,b}|{1,2}|true"),
        ("select case '0f8fad5b-d9cb-469f-a165-70867728950e'::uuid when '0F8FAD5B-D9CB-469F-A165-70867728950E' then 1 end", "1"),
        (
            "select j in ('{\"a\":1}'), nullif(j, '{\"a\":1}'), case j when '{\"a\":1}' then 1 end from (select \
             '{\"a\": 1}'::jsonb as j) s",
            "true|NULL|1",
        ),
        ("select 1.5 = any ('{1.50,2}'), 1.5 > all ('{1.25}'), 1.5 = any ('{}')", "true|true|false"),
        ("select greatest(4.50, '7.255'), nullif(4.50, '4.501') is null", "7.255|false"),
        ("select sum(x::bigint) > '9.5' from a", "true"),
        ("select case when k = 3 then k else '1.5' end from a", "error: 1.5"),
    ])
    .await;
}

#[tokio::test]
async fn lag_and_its_default_have_a_common_type() {
    check_on_tables(&[
        ("select lag(k, 1, 0.5) over (order by k) = 0.5 from c", "true;false;false"),
        ("select lead(k * 0.1, 1, 0.125) over (order by k) = 0.125 from c", "false;false;true"),
        ("select lag(x, 1, k * 10) over (order by k, x) from a", "10;1;2;NULL;3"),
        ("select lag(k, 1, '7') over (order by k) from c", "7;1;2"),
    ])
    .await;
}

#[tokio::test]
async fn json_keeps_its_type() {
    check_on_tables(&[
        ("select json_build_array((select json_agg(k) from c where k = 1))", "[[1]]"),
        ("select json_build_array(j) from (select (select '{}'::json) as j) s", "[{}]"),
        (
            "select json_build_array(j)::text from (select null as j union all select '{}'::json union all select '[]') s order by 1",
            "[[]];[null];[{}]",
        ),
    ])
    .await;
}

/// PostgreSQL rejects these.
#[tokio::test]
async fn extensions_keep_working() {
    check_on_tables(&[
        ("select case when k = 1 then k else 'none' end from c order by k", "1;none;none"),
        ("select k from c where k = 1 union all select 'total' order by 1", "1;total"),
        ("select k + 1 as n, count(*) as m from a group by all having m > 1 order by n + m", "2|2"),
        ("select * exclude (k) replace (x * 2 as x) from a join c using (k) order by all", "2|one;4|one;NULL|t w o"),
        ("select distinct k from c order by -k", "9;2;1"),
        ("select c.k from (select k from c) where k = 9", "9"),
        ("select datediff(day, day, day + 3) from (select date '2026-01-01' as day) d", "3"),
        ("select s.k, (select d.s.z) from (select struct_pack(k, z) as s from c where k = 1) d", "1|one"),
        ("select s.k from (select array[struct_pack(k)] as l from c) d, unnest(l) s order by 1", "1;2;9"),
        ("select * from c left anti join a using (k)", "9|NULL"),
    ])
    .await;
}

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
