use super::{DEVIATIONS, deviations};
use common::value::{ValueType, arrow_field};
use datafusion::arrow::datatypes::{DataType, Field, Schema, TimeUnit};
use datafusion::common::config::Dialect;
use datafusion::common::exec_err;
use datafusion::datasource::empty::EmptyTable;
use datafusion::error::Result;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{ColumnarValue, Volatility, create_udf};
use datafusion::prelude::SessionContext;
use datafusion::sql::parser::Statement;
use std::collections::BTreeSet;
use std::sync::Arc;

const PAGE: &str = include_str!("../../../../docs/reference/sql-deviations.md");
/// Replaces `from t` in the cases, so that every column is traced through a subquery.
const FROM: &str = "from (select n, f, price, fine, s, ts, s::jsonb as j from deviation_input) t";

/// A rule, a query that breaks only this rule, and a similar query that breaks none.
const CASES: &[(&str, &str, &str)] = &[
    (
        "subquery-order",
        "select array_agg(a.n) from (select n from t order by n) a, (select 1) b",
        "select array_agg(a.n) from (select n from t order by n) a",
    ),
    ("integer-shift", "select 1 << 31", "select 1 << 30, n << 40 from t"),
    ("integer-hex", "select to_hex(n::int) from t", "select to_hex(n), to_hex(255) from t"),
    ("decimal-text", "select coalesce(price, 1.5)::text from t", "select price::text, round(price / 3, 2)::text as q from t"),
    ("decimal-text", "select 'x' || q from (select avg(price) as q from t) a", "select 'x' || q from (select sum(price) as q from t) a"),
    ("decimal-text", "select (sum(n) / 3)::text from t", "select (max(n) / 3)::text from t"),
    ("decimal-text", "select to_number(s, '9.99')::text from t", "select to_number(s, '9.99'), round(to_number(s, '9.9'), 1)::text from t"),
    ("decimal-text", "select row_to_json(a) from (select avg(price) from t) a", "select row_to_json(a) from (select sum(price) from t) a"),
    ("small-quotient", "select price / 1e30 from t", "select price / 100.0, price / n from t"),
    ("rounded-product", "select fine * fine from t", "select price * price, round(fine * fine, 2), price / n * 100.0 from t"),
    ("numeric-cast", "select f::numeric from t", "select round(f::numeric, 2), n::numeric, s::numeric(12, 2) from t"),
    (
        "recursive-decimal",
        "with recursive r(x) as (select 1.0 union all select x + 0.25 from r where x < 1.5) select x from r",
        "with recursive r(x) as (select 1 union all select x + 1 from r where x < 5) select x from r",
    ),
    ("double-result", "select sqrt(price) from t", "select sqrt(f), power(n, 2) from t"),
    ("double-result", "select stddev(n) from t", "select stddev(f) from t"),
    ("real-sum", "select sum(f::real) from t", "select sum(f) from t"),
    ("timestamp-text", "select max(ts)::text from t", "select ts::timestamp::text as a, ts::date::text as b from t"),
    ("timestamp-text", "select to_json(ts) from t", "select to_json(ts::timestamp) from t"),
    (
        "time-zone-direction",
        "select ts at time zone 'UTC' at time zone 'Asia/Tokyo' from t",
        "select ts at time zone 'Asia/Tokyo' as a, ts::timestamp at time zone 'UTC' at time zone 'Asia/Tokyo' as b from t",
    ),
    ("time-zone-pattern", "select to_char(ts::timestamp, 'HH24 TZ') from t", "select to_char(ts, 'HH24 TZ') from t"),
    ("c-format", "select to_char(ts, '%Y') from t", "select to_char(ts, 'YYYY'), strftime(ts, '%Y') from t"),
    ("interval-sum", "select sum(ts - ts)::text from t", "select extract(epoch from sum(ts - ts)) from t"),
    ("char-padding", "select s::char(3) from t", "select s::varchar(3) from t"),
    ("regex-alternation", "select regexp_replace(s, 'a|ab', '') from t", "select regexp_replace(s, 'cat|dog', ''), s ~ 'a|ab' from t"),
    ("regexp-extract", "select regexp_extract(s, 'a+') from t", "select regexp_substr(s, 'a+') from t"),
    ("json-comparison", "select count(*) from t group by j", "select count(*) from t group by j ->> 'a'"),
    ("json-comparison", "select distinct j from t", "select n from t where j = '{}'"),
    ("lost-type", "select to_json(r) from (select row(j) as r from t) q", "select jsonb_agg(j), to_json(array_agg(j)) from t"),
    ("lenient-json", "select json_array_length(s) from t", "select jsonb_array_length(j) from t"),
    ("json-value", "select json_value(j, '$.a') from t", "select json_extract_scalar(j, '$.a') from t"),
    ("fractional-division", "select sum(x) / 2 from generate_series(1, 5) x", "select sum(x::int) / 2 from generate_series(1, 5) x"),
    ("array-dimensions", "select array[array[n]] from t", "select array[n] from t"),
    ("timestamp-array", "select array[ts::timestamp] from t", "select array[ts] from t"),
    ("list-comparison", "select distinct array[ts - ts] from t", "select distinct array[n] from t"),
    ("bytes-text", "select concat(decode(s, 'hex'), s) from t", "select concat(n, s) from t"),
    ("json-scalar", "select s::json -> 0 from t", "select j -> 0 from t"),
    ("statement-time", "select statement_timestamp()", "select now()"),
    ("regex-alternation", "select regexp_replace('ab', s, '') from t", "select 'ab' ~ s from t"),
    ("c-format", "select to_char(ts, s) from t", "select to_timestamp(f) from t"),
    ("json-spacing", "select json_agg(n) from t", "select jsonb_agg(n) from t"),
    ("grouping-alias", "select n as a, n as b from t group by rollup (n)", "select n as a, n as b from t group by n"),
    (
        "join-row",
        "select count(w) from ((select 1 as x) a cross join (select 2 as y) b) w",
        "select count(w.x) from ((select 1 as x) a cross join (select 2 as y) b) w",
    ),
    (
        "surplus-columns",
        r#"select (select c0 from (select 1, 2) as "$assigned1" (c0))"#,
        r#"select (select c0 from (select 1, 2) as "$assigned2" (c0, c1))"#,
    ),
    ("jsonb-text", "select doc::text from deviation_input", "select doc::jsonb::text as a, doc ->> 'a' as b from deviation_input"),
    ("jsonb-text", "select (doc -> 'a')::text from deviation_input", "select (doc::jsonb -> 'a')::text from deviation_input"),
    ("mixed-types", "select case when n > 0 then n else 'none' end from t", "select case when n > 0 then n else '0' end from t"),
    ("mixed-types", "select case when n > 0 then n else s end from t", "select case when n > 0 then ts else '2026-01-01' end from t"),
    ("mixed-types", "select n from t union all select s from t", "select j::text from t union all select s from t"),
    ("literal-append", "select array[s] || 'c' from t", "select array[s] || '{c}' as a, array_append(array[s], 'd') as b, s || 'c' from t"),
    ("text-as-json", "select s -> 'a' from t", "select s::jsonb -> 'a' -> 'b' from t"),
    ("json-boolean", "select (j -> 'a')::boolean from t", "select (j ->> 'a')::boolean from t"),
    ("like-escape", r"select s like 'a\' from t", r"select s like 'a\\' as a, s like 'a\' escape '!' as b from t"),
    ("like-escape", "select 'a' like '%' || s from t", "select 'a' like '%' || s || '%' as a, 'a' like lower(concat(s, '%')) as b from t"),
    ("like-escape", r"select s like 'a\' || '' from t", r"select s like 'a\' || '%' from t"),
    ("null-character", "select chr(0)", "select chr(10) from t"),
    ("null-character", "select chr(65 + n::int) from t", "select chr(65::int) from t"),
];

const ORDINARY: [&str; 3] = [
    "select n + 1, price * 1.19, lower(s), s || n, s like 'a%', date_trunc('day', ts) from t where s = 'a' order by ts",
    "select s, sum(n), sum(price), avg(price), avg(f), sum(n) / count(*), count(distinct n) from t group by s",
    "select row_number() over (partition by s order by ts), coalesce(price, 0), j -> 'a' from t where n in (1, 2)",
];

/// A session with the table of [`FROM`], and a stand-in for the query engine's `json_array_length`.
fn session() -> SessionState {
    let context = SessionContext::new_with_state(crate::testing::session());
    let columns = [
        ("n", DataType::Int64),
        ("f", DataType::Float64),
        ("price", DataType::Decimal128(12, 2)),
        ("fine", DataType::Decimal128(38, 10)),
        ("s", DataType::Utf8),
        ("ts", DataType::Timestamp(TimeUnit::Microsecond, None)),
    ];
    let mut fields = columns.map(|(name, ty)| Field::new(name, ty, true)).to_vec();
    fields.push(arrow_field("doc", ValueType::Json, true));
    let schema = Schema::new(fields);
    context.register_table("deviation_input", Arc::new(EmptyTable::new(Arc::new(schema)))).unwrap();
    let never = Arc::new(|_: &[ColumnarValue]| exec_err!("types only"));
    context.register_udf(create_udf("json_array_length", vec![DataType::Utf8], DataType::Int64, Volatility::Immutable, never));
    context.state()
}

async fn rules(session: &SessionState, sql: &str) -> Result<Vec<&'static str>> {
    let Statement::Statement(written) = session.sql_to_statement(&sql.replace("from t", FROM), &Dialect::PostgreSQL)? else {
        panic!("{sql} is not a query")
    };
    let planned = crate::resolve::plan(session, Statement::Statement(written.clone()), &[]).await?.plan;
    let analyzed = session.analyzer().execute_and_check(planned.clone(), session.config_options(), |_, _| {})?;
    Ok(deviations(&written, &planned, &analyzed).iter().map(|deviation| deviation.rule).collect())
}

#[tokio::test]
async fn each_rule_warns_of_its_construct_only() {
    let session = session();
    let mut cases: Vec<(&str, Vec<&str>)> = ORDINARY.iter().map(|sql| (*sql, Vec::new())).collect();
    for &(rule, positive, negative) in CASES {
        cases.extend([(positive, vec![rule]), (negative, Vec::new())]);
    }
    let mut failures = Vec::new();
    for (sql, expected) in cases {
        let found = rules(&session, sql).await;
        if !found.as_ref().is_ok_and(|found| *found == expected) {
            failures.push(format!("{sql}\n  expected: {expected:?}\n  found:    {found:?}"));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn names() -> BTreeSet<&'static str> {
    DEVIATIONS.iter().map(|deviation| deviation.rule).collect()
}

#[test]
fn each_rule_has_a_case_and_a_name_of_its_own() {
    assert_eq!(CASES.iter().map(|(rule, ..)| *rule).collect::<BTreeSet<_>>(), names());
    assert_eq!(names().len(), DEVIATIONS.len());
}

#[test]
fn the_reference_page_names_exactly_the_rules() {
    let last_cells = PAGE.lines().filter_map(|line| Some(line.strip_suffix(" |")?.rsplit_once(" | ")?.1));
    let named = last_cells.filter(|cell| !["Reported by", "error"].contains(cell)).map(|cell| cell.trim_matches('`'));
    assert_eq!(named.collect::<BTreeSet<_>>(), names());
}
