//! Queries with PostgreSQL's answers. A quotient may show a different number of digits, and `deviations` has the other differences.

use crate::testing::{analyzed, check, rows, session};
use datafusion::common::ScalarValue;
use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::prelude::SessionContext;

#[tokio::test]
async fn extremes_of_floats_do_not_depend_on_row_order() {
    let rows = "(values (1, 'NaN'), (1, '2'), (2, '2'), (2, 'NaN'), (3, '-inf'), (4, 'inf'), (5, null)) t(g, x)";
    let grouped = |ty: &str| format!("select min(x::{ty}), max(x::{ty}) from {rows} group by g order by g");
    let expected = "2.0|NaN;2.0|NaN;-inf|-inf;inf|inf;NULL|NULL";
    let filtered = format!("select min(x::float8) filter (where g < 3), max(x::float8) from {rows}");
    check(&[(grouped("float8"), expected), (grouped("real"), expected), (filtered, "2.0|NaN")]).await;
}

#[tokio::test]
async fn a_decimal_that_meets_a_float_becomes_a_float() {
    let over_floats = |select: &str| format!("with t(f) as (values (1e300::float8), (1e-20::float8), (0.1)) {select}");
    let cases = [
        ("select count(*) from t where f > 0.0", "3"),
        ("select count(*) from t where f between 0.0 and 0.1", "2"),
        ("select count(*) from t where f in (0.0, 0.1)", "1"),
        ("select count(*) from t where f in (select 0.1)", "1"),
        ("select coalesce(f, 0.5)::text, greatest(f, 0.0)::text from t", "1e+300|1e+300;1e-20|1e-20;0.1|0.1"),
        ("select (case when f = 0.1 then 0.5 else f end)::text from t", "1e+300;1e-20;0.5"),
        ("select max(x)::text from (select 0.5 as x union all select f from t) u", "1e+300"),
        ("select count(*) from t join (values (0.1), (0.0)) u(f) using (f)", "1"),
        ("select 0.1::real = 0.1, 0.1::float = 0.1", "false|true"),
    ];
    check(&cases.map(|(select, expected)| (over_floats(select), expected))).await;
}

#[tokio::test]
async fn a_float_column_is_compared_without_a_cast() {
    let plan = analyzed("select f from (values (1::float8), (20::float8)) t(f) where f > 19.99").await;
    let optimized = session().optimize(&plan).unwrap().display_indent().to_string();
    assert!(optimized.contains("> Float64(19.99)") && !optimized.contains("Decimal"), "{optimized}");
}

#[tokio::test]
async fn partial_states_merge() {
    let session = session();
    let config = session.config().clone().with_target_partitions(3).with_batch_size(16);
    let state = SessionStateBuilder::new_from_existing(session).with_config(config).build();
    let sql = "select count(*) from (select sum(n) as s, avg(n) as a, var_pop(n) as v, sum(distinct n % 3) as d, count(n) as c \
               from generate_series(1, 400) t(n) group by n % 2) g \
               where s in (40000, 40200) and a * 200 = s and abs(v - 13333) < 0.001 and d = 3 and c = 200";
    let batches = SessionContext::new_with_state(state).sql(sql).await.unwrap().collect().await.unwrap();
    assert_eq!(ScalarValue::try_from_array(batches[0].column(0), 0).unwrap(), ScalarValue::Int64(Some(2)));
}

#[tokio::test]
async fn only_a_sum_of_bigints_divides_with_a_fraction() {
    let over_rows = |select: &str| format!("with t(b, i) as (values (1::bigint, 1::int), (2::bigint, 2)) {select}");
    let cases = [
        ("select sum(b) / count(*) from t", "1.500000000000000000"),
        ("select (s / 2 / 2)::float8 from (select coalesce(sum(b), 0) as s from t) u", "0.75"),
        ("select (b / sum(b) over ())::numeric(3,2) from t order by 1", "0.33;0.67"),
        ("select sum(i) / count(*), sum(b)::bigint / 2, sum(case when b = 1 then 1 else 0 end) / 2, max(b) / 4 from t", "1|1|0|0"),
    ];
    check(&cases.map(|(select, expected)| (over_rows(select), expected))).await;
}

#[tokio::test]
async fn a_sum_of_results_with_32_bits_in_postgresql_divides_without_a_fraction() {
    let row = "(values ('abc', 3::int, date '2020-01-05', array[1, 2], '[1]'::jsonb)) t(s, i, d, a, j)";
    let quotient = |value: &str| format!("select sum(x) / 1000 = 0 from (select {value} as x from {row}) u");
    let values = "d - date '2020-01-01'; abs(d - '2020-01-01') + 1; i & 1; i | 1; i # 1; i << 1; i >> 1; gcd(i, 6); lcm(i, 6); bit_or(i); \
        array_length(a, 1); array_upper(a, 1); array_ndims(a); array_position(a, 2); cardinality(a); jsonb_array_length(j); \
        regexp_count(s, 'a'); regexp_instr(s, 'b'); num_nulls(s, null); num_nonnulls(s); get_byte(s::bytea, 0); ntile(2) over ()";
    for value in values.split("; ") {
        let (narrow, wide) = (quotient(value), quotient(&format!("({value})::bigint")));
        check(&[(&narrow, "true"), (&wide, "false")]).await;
    }
    check(&[("select sum(g) / 1000 from (select grouping(x) as g from (values (1)) t(x) group by rollup(x)) u", "0")]).await;
}

#[tokio::test]
async fn windows() {
    let sliding = |call: &str, values: &str| {
        format!(
            "select ({call} over (order by i rows between 1 preceding and current row))::text from (values {values}) t(i, x) order by i"
        )
    };
    let ranks = "select rank() over (order by x) - row_number() over (order by x, y), -ntile(2) over (order by x, y) \
                 from (values (1, 1), (1, 2)) t(x, y) order by y";
    check(&[
        (sliding("sum(x)", "(1, 1e17::float8), (2, 1), (3, 1), (4, null), (5, null)"), "1e+17;1e+17;2;1;NULL"),
        (sliding("stddev(x)", "(1, 2::float8), (2, 7), (3, 7)"), "NULL;3.5355339059327378;0"),
        (sliding("sum(x)", "(1, 1), (2, null), (3, 4), (4, 8)"), "1;1;4;12"),
        (ranks.to_owned(), "0|-1;-1|-2"),
    ])
    .await;
    let long_frame = "select sum(case when n = 1 then 1e17 else 1 end::float8) over (order by n rows 49 preceding) \
                      from generate_series(1, 120) t(n) order by n";
    assert!(rows(long_frame).await[50..].iter().all(|row| row[0] == "50.0"));
}

#[tokio::test]
async fn negative_zero_equals_zero() {
    let cases = [
        ("nullif(z, 0), nullif(0, z), nullif(z, 1)", "NULL|NULL|0.0;NULL|NULL|-0.0"),
        ("z in (0, 1, 2, 3, 4), z not in (-(0::float8), 1, 2, 3, 4), 0 in (z, z + 1, z + 2, z + 3)", "true|false|true;true|false|true"),
        ("case z when 0 then 1 when 5 then 3 else 2 end", "1;1"),
        ("count(distinct z)", "1"),
        ("sum(z) over (order by z) = 0, rank() over (order by z), rank() over (order by z desc)", "true|1|1;true|1|1"),
        ("count(distinct z), count(*), array_agg(distinct z), mode() within group (order by z)", "1|2|[0.0]|0.0"),
        ("rank() over (order by z), count(*) over (partition by z)", "1|2;1|2"),
        ("array_position(array[0::float8], z), array_remove(array[0::float8], z)", "1|[];1|[]"),
        ("array[z] = array[0::float8], array[z] @> array[0::float8], array[z] && array[0::float8]", "true|true|true;true|true|true"),
    ];
    check(&cases.map(|(select, rows)| (format!("select {select} from (values (0::float8), (-(0::float8))) t(z)"), rows))).await;
    check(&[("select nullif(-(0::float8), 0), nullif(-(0::real), 0::real), nullif(1::float8, null)", "NULL|NULL|1.0")]).await;
}

#[tokio::test]
async fn a_filter_protects_the_argument_of_a_grouped_aggregate() {
    let aggregates = "max(n / d) filter (where d <> 0), sum(s::bigint) filter (where s <> 'x'), sum(n / d) filter (where s = '4')";
    check(&[(format!("select {aggregates} from (values (1, 10, 2, '4'), (1, 10, 0, 'x')) t(g, n, d, s) group by g"), "5|4|5")]).await;
}
