//! Expected values are those of PostgreSQL 15, except in the test of other databases' functions.

use crate::testing::{analyzed, check};
use common::value::ValueType;

#[tokio::test]
async fn the_concatenation_of_values_that_simplify_to_null_is_empty() {
    let calls = ["concat(n)", "concat(n, null, n)", "concat_ws(',', n, null)", "concat_ws('', n)"];
    let rows = "(select case when false then s end as n from (values ('a')) t(s)) u";
    check(&calls.map(|call| (format!("select {call} = '' from {rows}"), "true"))).await;
    check(&[("select concat_ws(',', case when false then s end) = '' from (values ('a')) t(s)", "true")]).await;
}

#[tokio::test]
async fn json_is_edited_at_a_path() {
    check(&[
        (
            r#"select jsonb_set('{"a":[1,2]}', '{a,-1}', '"x"'), jsonb_set('{"a":1}', array['b'], to_jsonb(2))"#,
            r#"{"a": [1, "x"]}|{"a": 1, "b": 2}"#,
        ),
        (
            r#"select jsonb_set('{"a":1}', '{b}', '2', false), jsonb_set('{"a":1}', '{b,c}', '2'), jsonb_set('{}', '{a}', null)"#,
            r#"{"a": 1}|{"a": 1}|NULL"#,
        ),
        ("select jsonb_set('[1]', '{9}', '2'), jsonb_set('[1]', '{-9}', '2'), jsonb_set('[1]', '{}', '2')", "[1, 2]|[2, 1]|[1]"),
        (
            "select jsonb_insert('[1,2]', '{1}', '9'), jsonb_insert('[1,2]', '{1}', '9', true), jsonb_insert('{}', '{a}', '9')",
            r#"[1, 9, 2]|[1, 2, 9]|{"a": 9}"#,
        ),
        (r#"select '{"a":[1,2]}'::jsonb #- '{a,0}', '{"a":1,"b":2,"c":3}'::jsonb - array['a','c']"#, r#"{"a": [2]}|{"b": 2}"#),
        (
            r#"select json_strip_nulls('{"b": null, "z": [null, {"c": null}], "a": 1}'), jsonb_strip_nulls('{"a":null,"b":1}')"#,
            r#"{"z":[null,{}],"a":1}|{"b": 1}"#,
        ),
        (
            r#"select jsonb_pretty('{"a":[1,{}],"b":"x"}')"#,
            "{\n    \"a\": [\n        1,\n        {\n        }\n    ],\n    \"b\": \"x\"\n}",
        ),
        ("select jsonb_set('1', '{a}', '2')", "error: JSON scalar"),
        ("select jsonb_set('[1]', '{a}', '2')", "error: not an integer"),
        ("select jsonb_set('{}', '{null}', '2')", "error: path is null"),
        (r#"select jsonb_insert('{"a":1}', '{a}', '2')"#, "error: cannot replace"),
    ])
    .await;
}

#[tokio::test]
async fn results_have_the_types_json_and_uuid() {
    let sql = "select j -> 'a' as a, j ->> 'a' as b, j::text as c, t::uuid as d from (select '{}'::jsonb as j, 'x' as t) s";
    let plan = analyzed(sql).await;
    let types: Vec<_> = plan.schema().fields().iter().map(|field| ValueType::of_field(field)).collect();
    assert_eq!(types, [ValueType::Json, ValueType::String, ValueType::String, ValueType::Uuid].map(Some));
}

#[tokio::test]
async fn distinct_values_keep_their_order_beside_an_opposite_sort() {
    let from = "from (values ('b'), ('a'), ('c'), ('a')) t(x)";
    check(&[
        (format!("select array_agg(x order by x desc), array_agg(distinct x) {from}"), "[c, b, a, a]|[a, b, c]"),
        (format!("select string_agg(x, '' order by x desc), string_agg(distinct x, '') {from}"), "cbaa|abc"),
        (format!("select array_agg(distinct x order by x desc), array_agg(distinct x) {from} group by length(x)"), "[c, b, a]|[a, b, c]"),
    ])
    .await;
}

#[tokio::test]
async fn lengths_can_be_negative() {
    let rows = "from (values ('éb', -1), ('éb', 1), ('éb', 5), ('', 2), (null, 2), ('a', null)) t(s, n)";
    check(&[
        (format!("select lpad(s, n, s), rpad(s, n, 'xy') {rows}"), "|;é|é;ébééb|ébxyx;|xy;NULL|NULL;NULL|NULL"),
        (format!("select lpad(s, -1, s), repeat(s, n) {rows} where n < 2"), "|;|éb"),
        ("select lpad('a', 3), rpad('a', 2), lpad('a', 3, null), lpad(7, 3, '0')".to_owned(), "  a|a |NULL|007"),
        ("select array_repeat(1, -1), array_fill(7, array[2]), generate_array(5, 1, -2)".to_owned(), "[]|[7, 7]|[5, 3, 1]"),
        ("select array_resize(array[1], -1)".to_owned(), "error: is negative"),
        ("select array_fill(1, array[-1])".to_owned(), "error: null or negative"),
        ("select array_fill(1, array[2, 2])".to_owned(), "error: one dimension"),
    ])
    .await;
}

#[tokio::test]
async fn huge_results_fail_before_they_are_allocated() {
    let calls = [
        "lpad('a', n)",
        "rpad('a', n, 'xy')",
        "repeat('a', n)",
        "array_repeat(1, n)",
        "list_repeat(repeat('a', 100000), n / 10000)",
        "array_resize(array[1], n)",
        "range(n)",
        "generate_series(1, n)",
        "generate_series(n, -n, -2)",
    ];
    let sql = |call: &str, n: i64| (format!("select {call} from (values ({n})) t(n)"), "error: more than 1 GiB");
    check(&calls.iter().flat_map(|call| [sql(call, 2_000_000_000), sql(call, i64::MAX)]).collect::<Vec<_>>()).await;
}

#[tokio::test]
async fn a_sketch_has_a_limited_size() {
    let cases = [
        ("approx_percentile_cont(0.5, 100000)", "1.0"),
        ("approx_percentile_cont(0.5, 9223372036854775807)", "error: at most 100000 centroids"),
        ("approx_percentile_cont(0.5, abs(-100001))", "error: at most 100000 centroids"),
        ("approx_percentile_cont_with_weight(x, 0.5, 100001)", "error: at most 100000 centroids"),
    ];
    check(&cases.map(|(call, rows)| (format!("select {call} within group (order by x) from (values (1::float8)) t(x)"), rows))).await;
}

#[tokio::test]
async fn json_and_uuids_keep_their_type_through_functions_and_lists() {
    let table = "with recursive t as (select '[1]'::jsonb as j, '0000000000000000000000000000000a'::uuid as u)";
    let cases = [
        ("select json_build_array(nullif(j, '2'), nullif(j, '[ 1.0 ]'), array[j], (array[j])[1]) from t", "[[1], null, [[1]], [1]]"),
        ("select to_json(array_agg(j)), max(u) = '0000000000000000000000000000000A' from t", "[[1]]|true"),
        ("select json_build_array(first_value(j) over (), array_agg(j) over ()) from t", "[[1], [[1]]]"),
        ("select to_json(unnest(array[j])), to_json(array[j]::text[]) from t", r#"[1]|["[1]"]"#),
        ("select (select to_json(a[1]) from t) from (select array_agg(j) as a from t) q", "[1]"),
        ("select to_json(a) from (values (array['1'::jsonb])) v(a)", "[1]"),
        ("select to_json(a) from (select array[j] as a from t union all select array[j] from t) q", "[[1]];[[1]]"),
        (
            ", r(n, p) as (select 1, array[j] from t union all select 2, p || j from r, t where n = 1) select to_json(p) from r",
            "[[1]];[[1],[1]]",
        ),
        ("select to_json('{1e1,NULL}'::jsonb[]), u = any('{0000000000000000000000000000000A}'::uuid[]) from t", "[10,null]|true"),
        ("select '{x}'::uuid[]", "error: invalid input syntax for type uuid"),
    ];
    check(&cases.map(|(query, rows)| (format!("{table} {query}"), rows))).await;
}

#[tokio::test]
async fn aggregates_take_hypothetical_rows_several_fractions_and_varying_separators() {
    let cases = [
        ("rank(3) within group (order by x), dense_rank(3) within group (order by x), rank(2) within group (order by x desc)", "4|3|2"),
        ("percent_rank(2) within group (order by x), cume_dist(2) within group (order by x)", "0.25|0.8"),
        ("rank(1, 2) within group (order by x)", "error: one value for each"),
        ("percentile_disc(array[0, 1]) within group (order by x)", "[1, 2]"),
        ("string_agg('a', x::text order by x)", "a2a2aa"),
    ];
    check(&cases.map(|(calls, rows)| (format!("select {calls} from (values (1), (2), (2), (null)) t(x)"), rows))).await;
}

#[tokio::test]
async fn searches_compare_json_by_value() {
    let query = |list: &str| format!(r#"select {list} from (select '{{"l":[1,2],"n":1.0}}'::json as j) t"#);
    check(&[
        (query("j -> 'l' = any(array['[1,2]'::jsonb]), j -> 'l' <> all(array['[1,2]'::jsonb, null])"), "true|false"),
        (query("j -> 'l' = any(array['[1]'::jsonb, null])"), "NULL"),
        (query("case j -> 'l' when '[1,2]'::jsonb then 1 end, case j -> 'n' when '2' then 2 when '1' then 1 end"), "1|1"),
        (query("j -> 'n' in ('1', '2'), j -> 'l' not in ('[1,2]'::jsonb, '3'::jsonb), j -> 'n' in ('x', 'y')"), "true|false|false"),
    ])
    .await;
}
