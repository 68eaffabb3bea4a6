//! Expected values are those of PostgreSQL 15, except in the test of other databases' functions.

use crate::testing::{analyzed, check};
use crate::version::SqlVersion;
use common::value::ValueType;

#[tokio::test]
async fn json_casts_validate_and_normalise() {
    check(&[
        (
            r#"select ('{"bb":1.50, "a":1e2, "a":[-0,12345678901234567890.5], "c":"\u00e9"}'::jsonb)"#,
            r#"{"a": [0, 12345678901234567890.5], "c": "é", "bb": 1.50}"#,
        ),
        (r#"select '{"b":  1}'::json, '1.5e-3'::jsonb"#, r#"{"b":  1}|0.0015"#),
        ("select '{a'::json", "error: invalid input syntax for type json"),
        ("select '1e99999'::jsonb", "error: exponent"),
        (r#"select '{"a":1.0,"b":2}'::jsonb = '{"b":2,"a":1}'"#, "true"),
        (r#"select j::text from (values ('[1,2]'::jsonb), (null), ('{"a":1}')) t(j)"#, r#"[1, 2];NULL;{"a": 1}"#),
    ])
    .await;
}

#[tokio::test]
async fn the_concatenation_of_values_that_simplify_to_null_is_empty() {
    let calls = ["concat(n)", "concat(n, null, n)", "concat_ws(',', n, null)", "concat_ws('', n)"];
    let rows = "(select case when false then s end as n from (values ('a')) t(s)) u";
    check(&calls.map(|call| (format!("select {call} = '' from {rows}"), "true"))).await;
    check(&[("select concat_ws(',', case when false then s end) = '' from (values ('a')) t(s)", "true")]).await;
}

#[tokio::test]
async fn json_operators_and_functions() {
    check(&[
        (r#"select '{"a":{"b":[1,"x"]}}'::jsonb -> 'a' -> 'b' ->> 1, '[1,2]'::json -> 5"#, "x|NULL"),
        (r#"select '{"a":{"b":[1,"x"]}}'::jsonb #> '{a,b,-1}', '{"a":[7]}'::json #>> array['a','0']"#, r#""x"|7"#),
        (r#"select '{"a":1,"b":2}'::jsonb @> '{"a":1}', '[[1]]'::jsonb @> '[1]', '1'::jsonb <@ '[1.0]'"#, "true|false|true"),
        (r#"select '{"a":1}'::jsonb ? 'a', '["a"]'::jsonb ?| array['b','a'], '{"a":1}'::jsonb ?& array['a','b']"#, "true|true|false"),
        (
            r#"select '{"a":1}'::jsonb || '{"b":2}', '{"a":1,"b":2}'::jsonb - 'a', '[1]'::jsonb::text || 'x'"#,
            r#"{"a": 1, "b": 2}|{"b": 2}|[1]x"#,
        ),
        (r#"select json_typeof('[1]'::json), jsonb_array_length('[1,[2]]'), json_extract_path_text('{"a":["x"]}', 'a', '0')"#, "array|2|x"),
        ("select jsonb_array_length('{}')", "error: expected a JSON array"),
        (r#"select jsonb_object_keys('{"bb":1,"c":2}')"#, "c;bb"),
    ])
    .await;
}

#[tokio::test]
async fn json_is_built_from_values() {
    check(&[
        (
            "select json_build_object('a', 1, 'b', '[1]'::json, 'c', '[1]', 2, null), jsonb_build_array(true, 'x')",
            r#"{"a" : 1, "b" : [1], "c" : "[1]", "2" : null}|[true, "x"]"#,
        ),
        (
            "select to_json(array[1, null]), to_json(1e20::float8), to_json(timestamp '2024-01-02 03:04:05.5')",
            r#"[1,null]|1e+20|"2024-01-02T03:04:05.5""#,
        ),
        ("select to_json(coalesce(null::json, '[]')), to_json('[]'::json::text)", r#"[]|"[]""#),
        ("select json_build_object(null, 1)", "error: not null"),
        (
            "select json_agg(x order by x desc), jsonb_agg(distinct x) from (values (1), (2), (2), (8), (8), (null)) t(x)",
            "[null, 8, 8, 2, 2, 1]|[1, 2, 8, null]",
        ),
        (
            "select jsonb_object_agg(x, x) filter (where x is not null) from (values (1), (2), (2), (8), (8), (null)) t(x)",
            r#"{"1": 1, "2": 2, "8": 8}"#,
        ),
        ("select json_agg(x) from (values (1), (2), (2), (8), (8), (null)) t(x) where x > 9", "NULL"),
    ])
    .await;
}

#[tokio::test]
async fn json_members_are_rows() {
    check(&[
        (r#"select * from json_each('{"bb":"x","c":null,"c":[1, 2]}')"#, r#"bb|"x";c|null;c|[1, 2]"#),
        (r#"select e.key, e.value from jsonb_each_text('{"bb":"x","c":1,"c":null}') e"#, "c|NULL;bb|x"),
        (r#"select k, value, ordinality from json_each_text('{"a":1,"b":2}') with ordinality e(k)"#, "a|1|1;b|2|2"),
        (r#"select jsonb_object_agg(key, value) from jsonb_each('{"a":[1],"b":"x"}')"#, r#"{"a": [1], "b": "x"}"#),
        ("select count(*) from json_each(null)", "0"),
        ("select * from jsonb_each('[1]')", "error: takes an object"),
        ("select * from json_each('{}', 1)", "error: takes one argument"),
    ])
    .await;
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
async fn whole_rows_become_json() {
    check(&[
        (
            "select row_to_json(t) from (values (1, 'x', '[1]'::json), (2, null, '{}'::json)) t(a, b, c)",
            r#"{"a":1,"b":"x","c":[1]};{"a":2,"b":null,"c":{}}"#,
        ),
        (
            "select jsonb_agg(t order by a) from (values (1, 'x', '[1]'::json), (2, null, '{}'::json)) t(a, b, c)",
            r#"[{"a": 1, "b": "x", "c": [1]}, {"a": 2, "b": null, "c": {}}]"#,
        ),
        ("select to_jsonb(s.*) from (select 1 as bb, 2 as c) s, (select 3 as d) u", r#"{"c": 2, "bb": 1}"#),
        ("select to_json(u) from (values (1), (2)) t(a) left join (values (1)) u(b) on a = b order by a", r#"{"b":1};NULL"#),
        ("select to_json(t) from (values (1, 2)) t(t, u)", "1"),
        ("select row_to_json(row(1, 'a'))", r#"{"f1":1,"f2":"a"}"#),
    ])
    .await;
}

#[tokio::test]
async fn bool_and_and_bool_or_slide() {
    check(&[
        (
            "select bool_and(b) over w, bool_or(b) over w from (values (1, true), (2, false), (3, null), (4, null), (5, true)) t(i, b) window w as (order by i rows 1 preceding) order by i",
            "true|true;false|true;false|false;NULL|NULL;true|true",
        ),
        (
            "select bool_and(b), bool_or(b) from (values (1, true), (1, false), (2, true)) t(i, b) group by i order by i",
            "false|true;true|true",
        ),
    ])
    .await;
}

#[tokio::test]
async fn nulls_bytes_and_subscripts() {
    check(&[
        ("select octet_length, octet_length('é') from (select octet_length('é'::bytea)) t", "2|2"),
        ("select num_nulls(1, null, 'a'), num_nonnulls(1, null, 'a'), get_byte('ab'::bytea, 1)", "1|2|98"),
        ("select get_byte('ab'::bytea, 2)", "error: outside the 2 bytes"),
        ("select generate_subscripts(array['a', 'b'], 1)", "1;2"),
    ])
    .await;
}

#[tokio::test]
async fn uuids_are_validated_and_normalised() {
    check(&[
        ("select '{A0EEBC999C0B4EF8BB6D6BB9BD380A11}'::uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11"),
        ("select 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'::uuid = 'A0EEBC999C0B4EF8BB6D6BB9BD380A11'", "true"),
        ("select 'a0ee'::uuid", "error: invalid input syntax for type uuid"),
    ])
    .await;
}

#[tokio::test]
async fn ordered_set_aggregates() {
    check(&[
        (
            "select percentile_disc(0.4) within group (order by x), percentile_disc(0.4) within group (order by x desc) from (values (1), (2), (2), (8), (8), (null)) t(x)",
            "2|8",
        ),
        ("select percentile_cont(0.3333333333) within group (order by x) from (values (1), (2), (8)) t(x)", "1.6666666665999998"),
        (
            "select mode() within group (order by x), mode() within group (order by x desc) from (values (1), (2), (2), (8), (8), (null)) t(x)",
            "2|8",
        ),
        (
            "select mode() within group (order by x) filter (where x > 9), every(x > 0) from (values (1), (2), (2), (8), (8), (null)) t(x)",
            "NULL|true",
        ),
        (
            "select percentile_disc(2) within group (order by x) from (values (1), (2), (2), (8), (8), (null)) t(x)",
            "error: not between 0 and 1",
        ),
        ("select array_agg(distinct x)::text from (values (1), (2), (2), (8), (8), (null)) t(x)", "{1,2,8,NULL}"),
    ])
    .await;
}

#[tokio::test]
async fn patterns_match_as_in_postgres() {
    check(&[
        ("select 'abc' similar to 'a%', 'abc' similar to 'b', 'a.c' not similar to '_.(c|d)'", "true|false|false"),
        (r"select 'a%' like 'a#%' escape '#', 'ab' like 'a#%' escape '#', 'a\b' like 'a\b' escape ''", "true|false|true"),
        (r"select E'a\nb' ~ 'a.b', 'a b' ~ '\yb', '[' ~ '[[]'", "true|true|true"),
        (r"select regexp_replace('abab', '(a)(b)', '\2\1$1\&', 'g'), regexp_replace('abc', 'b*', 'X', 'g')", "ba$1abba$1ab|XaXXcX"),
        (
            "select regexp_replace('aAa', 'a', 'x', 2, 1, 'i'), regexp_count('aaa', 'a', 2), regexp_substr('a1b22', '[0-9]+', 1, 2)",
            "axa|2|22",
        ),
        (
            "select regexp_match('ab', '(x)?(b)')::text, substring('hello' from 'e(l+)'), regexp_split_to_array('a b', ' *')::text",
            "{NULL,b}|ll|{a,b}",
        ),
        ("select (regexp_matches('a1b2', '[0-9]', 'g'))[1]", "1;2"),
    ])
    .await;
}

#[tokio::test]
async fn text_and_bytes() {
    check(&[
        ("select 'hello'::varchar(2), 'ab '::char(4) || 'c', concat(1, true, null), true || 'a'", "he|abc|1t|truea"),
        ("select format('%s,%3s,%-3s,%I,%L,%1$s%%', 'a', true, 1, 'user', 'it''s')", r#"a,  t,1  ,"user",'it''s',a%"#),
        ("select format('%s')", "error: too few arguments"),
        (r"select '\x6162'::bytea::text, length('é'::bytea), encode('a'::bytea, 'base64')", r"\x6162|2|YQ=="),
    ])
    .await;
}

#[tokio::test]
async fn lists() {
    check(&[
        ("select (array[1, 2, 3])[2:]::text, (array[1, 2, 3])[0:2]::text, array_length(array[]::int[], 1)", "{2,3}|{1,2}|NULL"),
        ("select (array[1, 2, 3])[i] from (values (-1), (0), (3), (4)) t(i)", "NULL;NULL;3;NULL"),
        ("select array_remove(array[1, 2, 1], 1)::text, array_replace(array[1, 1], 1, 2)::text", "{2}|{2,2}"),
        ("select array[1, null] @> array[1, null], array[1, null] && array[2, null], array[1, 2] @> array[2]", "false|false|true"),
        (r#"select '{a, "b c",NULL,""}'::text[]::text, array_to_string(array[true, null], ',', '-')"#, r#"{a,"b c",NULL,""}|t,-"#),
    ])
    .await;
}

#[tokio::test]
async fn functions_of_other_databases() {
    check(&[
        (r#"select json_extract('{"a":[{"b":"x"}]}', '$.a[0].b'), json_value('{"a":[1]}', '$.a')"#, r#""x"|NULL"#),
        ("select json_extract('{}', '$.*')", "error: unsupported JSON path"),
        ("select regexp_extract('a12', '[0-9]+'), regexp_extract('a12', 'a(.)', 1), regexp_full_match('ab', 'a')", "12|1|false"),
        ("select regexp_extract('a12', 'a(.)')", "error: add the argument 1"),
        ("select regexp_matches('a', 'a')", "error: write regexp_match or regexp_like"),
        ("select 1 where regexp_matches('ab', 'b')", "1"),
        ("select (array[1])[-1]", "error: list_extract"),
        (
            "select string_split('a,b', ','), len(list_value(1, 2)), strlen('é'), safe_cast('x' as int64), try_cast('x' as json)",
            "[a, b]|2|2|NULL|NULL",
        ),
        ("select to_hex(md5('a'))", "0cc175b9c0f1b6a831c399e269772661"),
        ("select quantile_disc(x, 1) over (order by x rows 1 preceding) from (values (1), (2), (3)) t(x)", "1;2;3"),
    ])
    .await;
}

#[tokio::test]
async fn results_have_the_types_json_and_uuid() {
    let sql = "select j -> 'a' as a, j ->> 'a' as b, j::text as c, t::uuid as d from (select '{}'::jsonb as j, 'x' as t) s";
    let plan = analyzed(sql, SqlVersion::V2).await;
    let types: Vec<_> = plan.schema().fields().iter().map(|field| ValueType::of_field(field)).collect();
    assert_eq!(types, [ValueType::Json, ValueType::String, ValueType::String, ValueType::Uuid].map(Some));
}

#[tokio::test]
async fn corrected_constructs_are_reported() {
    assert_eq!(super::corrections(&analyzed("select 'a' similar to 'b'", SqlVersion::V1).await), ["SIMILAR TO"]);
    assert!(super::corrections(&analyzed("select 'a' ~ '^[0-9]{5}', upper('a')", SqlVersion::V1).await).is_empty());
}

#[tokio::test]
async fn a_json_scalar_is_its_own_first_and_last_element() {
    check(&[
        (r#"select '1'::jsonb -> 0, '"a"'::jsonb ->> -1, 'null'::jsonb -> 0, '1'::jsonb -> 1"#, "1|a|null|NULL"),
        ("select '{}'::jsonb -> 0, '[]'::jsonb -> 0, '1'::jsonb #> '{0}'", "NULL|NULL|NULL"),
    ])
    .await;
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
async fn list_casts_cast_functions_and_prefix_operators() {
    check(&[
        ("select array[2.5]::int[], array[2.5::float8]::int[], array['abc']::varchar(2)[]", "[3]|[2]|[ab]"),
        ("select trim_array(array[1, 2], 1), concat(array[1], 1), row(1, 2) = any(array[row(1, 2)])", "[1]|{1}1|true"),
        ("select int8(2.5), text(1), 'a'::name, @ -3, ~5", "3|1|a|3|-6"),
        (r"select json_object('{a,1}'), to_json(interval '1 day'), encode('a\000'::bytea, 'escape')", r#"{"a" : "1"}|"1 day"|a\000"#),
    ])
    .await;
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

#[tokio::test]
async fn only_json_numbers_are_cast_to_numbers() {
    check(&[
        ("select '1.5'::jsonb::int, '-2.5'::jsonb::bigint, '1e2'::json::int, '7'::jsonb::int, '1.5'::jsonb::float8", "2|-3|100|7|1.5"),
        ("select 'null'::jsonb::int", "error: cannot cast a JSON null"),
        ("select '[1]'::jsonb::float8", "error: cannot cast a JSON array"),
    ])
    .await;
}
