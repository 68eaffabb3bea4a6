//! Dialect tests: SQL written for PostgreSQL, DuckDB, Snowflake and BigQuery must give the same results as in those systems.

use super::{from_datafusion, plan, session_with};
use common::Result;
use datafusion::arrow::array::{ArrayRef, Int64Array, ListArray, RecordBatch, StringArray, TimestampMicrosecondArray};
use datafusion::arrow::datatypes::Int32Type;
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::datasource::MemTable;
use datafusion::prelude::SessionContext;
use std::sync::Arc;

/// `raw.t`: three rows with a number, a text, a time, a list and a document.
fn session() -> SessionContext {
    let lists = [Some(vec![Some(1), Some(2)]), Some(vec![]), None];
    let times = ["2026-01-31T10:30:00Z", "2026-02-01T00:00:00Z", "2026-03-15T23:59:59Z"];
    let columns: Vec<(&str, ArrayRef)> = vec![
        ("n", Arc::new(Int64Array::from(vec![1, 2, 3]))),
        ("s", Arc::new(StringArray::from(vec![Some("a,b"), Some("c"), None]))),
        ("at", Arc::new(TimestampMicrosecondArray::from_iter_values(times.map(|t| common::time::Micros::parse(t).unwrap().0)))),
        ("l", Arc::new(ListArray::from_iter_primitive::<Int32Type, _, _>(lists))),
        ("doc", Arc::new(StringArray::from(vec![r#"{"x": ["p", "q"]}"#, "{}", r#"{"x": []}"#]))),
    ];
    let rows = RecordBatch::try_from_iter_with_nullable(columns.into_iter().map(|(name, column)| (name, column, name != "n"))).unwrap();
    let table = MemTable::try_new(rows.schema(), vec![vec![rows]]).unwrap();
    session_with(vec![("raw.t".to_owned(), Arc::new(table))]).unwrap()
}

/// Names of columns, and all values of all rows, joined.
async fn answer(session: &SessionContext, sql: &str) -> Result<(String, String)> {
    let frame = session.execute_logical_plan(plan(&session.state(), sql).await?).await.map_err(|e| from_datafusion(&e))?;
    let names = frame.schema().fields().iter().map(|f| f.name().clone()).collect::<Vec<_>>().join(",");
    let (options, mut rows) = (FormatOptions::new().with_null("NULL"), Vec::new());
    for batch in frame.collect().await.map_err(|e| from_datafusion(&e))? {
        let columns: Vec<_> = batch.columns().iter().map(|c| ArrayFormatter::try_new(c, &options).unwrap()).collect();
        rows.extend((0..batch.num_rows()).map(|r| columns.iter().map(|c| c.value(r).to_string()).collect::<Vec<_>>().join("|")));
    }
    Ok((names, rows.join(" ")))
}

async fn check(cases: &[(&str, &str)]) {
    let session = session();
    let mut wrong = Vec::new();
    for (sql, want) in cases {
        match answer(&session, sql).await {
            Ok((_, rows)) if rows == *want => {}
            other => wrong.push(format!("{sql}\n  gives {other:?}\n  instead of {want}")),
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test]
async fn functions_of_other_warehouses_are_known() {
    check(&[
        ("select datediff('day', date '2026-01-31', date '2026-03-01'), date_diff('month', date '2026-01-31', date '2026-03-01')", "29|2"),
        ("select datediff(day, at, timestamp '2026-03-16 00:00:00') from raw.t order by n", "44 43 1"),
        ("select datediff('hour', timestamp '2026-01-01 00:59:59', timestamp '2026-01-01 02:00:00')", "2"),
        ("select datediff('week', date '2026-01-04', date '2026-01-05'), datediff('year', date '2025-12-31', date '2026-01-01')", "1|1"),
        ("select datediff('quarter', date '2025-12-31', date '2026-04-01'), datediff('minutes', at, at + interval '90 s') from raw.t where n = 1", "2|1"),
        ("select cast(dateadd('month', 1, date '2026-01-31') as date), cast(dateadd(day, -1, date '2026-01-01') as date)", "2026-02-28|2025-12-31"),
        ("select cast(dateadd(day, n, date '2026-01-01') as date), cast(dateadd(quarter, -n, date '2026-01-01') as date) from raw.t where n = 2", "2026-01-03|2025-07-01"),
        ("select cast(date_add(date '2026-01-31', interval '1 day') as date), last_day(date '2024-02-03')", "2026-02-01|2024-02-29"),
        ("select year(at), quarter(at), month(at), day(at), hour(at), minute(at) from raw.t where n = 3", "2026|1|3|15|23|59"),
        ("select date(at) as d, count(*) from raw.t group by date(at) order by d limit 1", "2026-01-31|1"),
        ("select iff(n > 1, 'more', 'one'), if(n = 3, n, null) from raw.t order by n", "one|NULL more|NULL more|3"),
        ("select count_if(n > 1), countif(s is null), logical_or(n > 2), logical_and(n > 2) from raw.t", "2|1|true|false"),
        ("select max_by(s, n), min_by(n, at), arg_max(n, s), arg_min(s, n) from raw.t", "NULL|1|2|a,b"),
        ("select (2 * 3 ** 2)::int, epoch_ms(interval '1 day 2 ms'), count(*), trim(from ' a') from (from raw.t where n = 1) q", "18|86400002|1|a"),
        ("select listagg(s, ';') within group (order by n desc), string_agg(s, ';' order by n) from raw.t", "c;a,b|a,b;c"),
        ("select safe_divide(n, 2), safe_divide(n, 0), split(s, ','), len(s) from raw.t where n = 1", "0.5|NULL|[a, b]|3"),
        ("select approx_count_distinct(n), sum(zeroifnull(n)) from raw.t", "3|6"),
        ("select startswith(s, 'a'), endswith(s, 'a'), charindex('b', s), regexp_contains(s, '^a') from raw.t where n = 1", "true|false|3|true"),
    ])
    .await;
}

#[tokio::test]
async fn times_have_the_patterns_of_postgres() {
    check(&[
        ("select to_char(at, 'YYYY-MM-DD HH24:MI:SS'), to_char(at, '%Y/%m') from raw.t where n = 3", "2026-03-15 23:59:59|2026/03"),
        ("select to_char(date '2026-03-05', 'FMDD Mon YYYY'), to_date('05.03.2026', 'DD.MM.YYYY')", "5 Mar 2026|2026-03-05"),
    ])
    .await;
    check(&[("select to_char(at, 'YYYY-Q') from raw.t where n = 3", "2026-1")]).await;
}

#[tokio::test]
async fn lists_are_rows_beside_their_table() {
    check(&[
        ("select n, e from raw.t, unnest(l) as u(e) order by n, e", "1|1 1|2"),
        ("select n, u from raw.t cross join unnest(l) as u order by n, u", "1|1 1|2"),
        ("select n, e from raw.t left join unnest(l) as u(e) on true order by n, e", "1|1 1|2 2|NULL 3|NULL"),
        ("select n, e from raw.t t join unnest(t.l) as u(e) on e > t.n order by 1, 2", "1|2"),
        ("select n, e, i from raw.t, unnest(l) with ordinality as u(e, i) order by n, i", "1|1|1 1|2|2"),
        ("select n, e from raw.t, unnest(string_to_array(s, ',')) as u(e) order by n, e", "1|a 1|b 2|c"),
        ("select n, value from raw.t, json_array_elements_text(doc->'x') order by n, value", "1|p 1|q"),
        ("select n, count(*) from raw.t, generate_series(1, n) as g(i) group by n order by n", "1|1 2|2 3|3"),
        ("select * from generate_series(1, 3) as g(i)", "1 2 3"),
        ("select e from unnest([3, 4]) as u(e)", "3 4"),
    ])
    .await;
}

#[tokio::test]
async fn lateral_queries_of_single_rows_are_longer_rows() {
    check(&[
        ("select n, b, c from raw.t cross join lateral (select n + 1 as b, upper(s) as c) x order by n", "1|2|A,B 2|3|C 3|4|NULL"),
        ("select n, b from raw.t, lateral (select n * 2 as b where n > 1) x order by n", "2|4 3|6"),
        ("select n, b from raw.t left join lateral (select n * 2 as b) x on true order by n", "1|2 2|4 3|6"),
    ])
    .await;
}

#[tokio::test]
async fn subqueries_are_values_too() {
    check(&[
        ("select n, exists (select 1 from raw.t u where u.n = t.n + 1) from raw.t t order by n", "1|true 2|true 3|false"),
        ("select n, case when exists (select 1 from raw.t u where u.n > t.n) then 'a' else 'b' end from raw.t t order by n", "1|a 2|a 3|b"),
        ("select n, case when n in (select n from raw.t where n > 1) then 1 else 0 end as x from raw.t order by n", "1|0 2|1 3|1"),
        ("select n, n in (select n from raw.t where n > 1) as x from raw.t order by n", "1|false 2|true 3|true"),
        (
            "select n, not exists (select 1 from raw.t u where u.n > t.n) as last, n + 1 as m from raw.t t order by n",
            "1|false|2 2|false|3 3|true|4",
        ),
    ])
    .await;
}

#[tokio::test]
async fn columns_are_left_out_and_replaced() {
    let session = session();
    for (sql, names, rows) in [
        ("select * exclude (s, l, at, doc) from raw.t where n = 1", "n", "1"),
        ("select * except (s, l, at, doc) from raw.t where n = 1", "n", "1"),
        ("select * exclude (l, at, doc) replace (n + 1 as n) from raw.t where n = 1", "n,s", "2|a,b"),
        ("select n as \"N\" from raw.t qualify row_number() over (order by n desc) = 1", "N", "3"),
    ] {
        assert_eq!(answer(&session, sql).await, Ok((names.to_owned(), rows.to_owned())), "{sql}");
    }
}

#[tokio::test]
async fn what_would_not_mean_what_it_says_is_refused_with_what_to_write() {
    let session = session();
    for (sql, hint) in [
        ("select n from raw.t tablesample bernoulli (10)", "choose by a hash"),
        ("select get_json_object(doc, '$.x') from raw.t", "doc->>'name'"),
        ("select datediff('fortnight', at, at) from raw.t", "write one of second"),
        ("select sum(n) over (w order by s) from raw.t window w as (order by n)", "write the window out"),
        ("select 1; select 2", "one SELECT"),
        ("select n frm raw.t", "Line: 1"),
    ] {
        let refused = answer(&session, sql).await.map(|(_, rows)| rows).unwrap_err();
        assert!(refused.message.contains(hint), "{sql}: {refused}");
    }
}

#[tokio::test]
async fn trim_number_templates_and_json_members() {
    check(&[
        ("select trim(both from ' a '), trim(leading from ' a '), trim(trailing from ' a '), trim(from ' a ')", "a|a | a|a"),
        ("select to_char(n * 1000, 'FM9,999'), to_number('1.5', '9.9') from raw.t where n = 1", "1,000|1.5"),
        ("select n, key, value from raw.t, jsonb_each_text(doc::jsonb) order by n", r#"1|x|["p", "q"] 3|x|[]"#),
        ("select n, e.key from raw.t left join lateral json_each(doc) e on true order by n", "1|x 2|NULL 3|x"),
        (r#"select '{"a":1}'::jsonb #- '{a}', row_to_json(s) from (select n from raw.t where n = 1) s"#, r#"{}|{"n":1}"#),
    ])
    .await;
}

#[tokio::test]
async fn json_and_ordered_set_functions_replace_rejections() {
    check(&[
        (
            "select json_extract_string(doc, '$.x[1]'), doc ? 'x', doc ?| array['x', 'y'], doc ?& '{x,y}' from raw.t where n = 1",
            "q|true|true|false",
        ),
        ("select mode() within group (order by n desc), regexp_extract(min(s), '(a),', 1) from raw.t", "3|a"),
        ("select jsonb_agg(e order by e desc) from raw.t, jsonb_array_elements(doc->'x') as e", r#"["q", "p"]"#),
        ("select value from raw.t, jsonb_array_elements_text(doc->'x') order by 1", "p q"),
        ("select struct_pack(a := n, b := s) from raw.t where n = 2", "{a: 2, b: c}"),
    ])
    .await;
}

#[tokio::test]
async fn operators_have_the_precedence_of_postgresql() {
    check(&[
        ("select n from raw.t where s is distinct from 'c' and n > 1", "3"),
        ("select count(*) from raw.t a join raw.t b on a.s is not distinct from b.s and a.n = b.n", "3"),
        ("select n from raw.t where n between symmetric 3 and 2 and s isnull", "3"),
    ])
    .await;
}

#[tokio::test]
async fn times_of_tables_are_instants_and_their_differences_have_lengths() {
    let since = "at - timestamp '2026-01-01 00:00:00'";
    check(&[
        (
            "select (at at time zone 'Europe/Berlin')::date, extract(hour from at at time zone 'Europe/Berlin') from raw.t where n = 3",
            "2026-03-16|0",
        ),
        ("select (at at time zone 'UTC' at time zone 'America/New_York')::date from raw.t where n = 2", "2026-01-31"),
        (
            "select (date_trunc('day', at at time zone 'Europe/Berlin') at time zone 'Europe/Berlin')::timestamp from raw.t where n = 3",
            "2026-03-15T23:00:00",
        ),
        ("select (timestamp '2026-07-01 00:00:00' at time zone 'Europe/Berlin')::timestamp", "2026-06-30T22:00:00"),
        ("select (at::date::timestamp at time zone 'Europe/Berlin')::timestamp from raw.t where n = 2", "2026-01-31T23:00:00"),
        (
            &format!("select {since} > interval '31 days', '1 month 1 day'::interval = {since} from raw.t order by n"),
            "false|false false|true true|false",
        ),
        (&format!("select n from raw.t where {since} between interval '31 days' and interval '2 months'"), "2"),
        (&format!("select n from raw.t where {since} not between interval '31 days' and interval '2 months' order by n"), "1 3"),
    ])
    .await;
}
