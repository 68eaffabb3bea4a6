//! Queries with PostgreSQL's answers. A quotient may show a different number of digits, and `deviations` has the other differences.

use super::corrections::corrections;
use crate::SqlVersion;
use crate::testing::{analyzed, check, rows, session};
use datafusion::common::ScalarValue;
use datafusion::execution::session_state::SessionStateBuilder;
use datafusion::prelude::SessionContext;

#[tokio::test]
async fn overflow_and_division_by_zero_are_errors() {
    check(&[
        ("select 4000000000 * 4000000000", "error: bigint out of range"),
        ("select x + 1 from (values (9223372036854775807)) t(x)", "error: bigint out of range"),
        ("select -x from (values (-9223372036854775808)) t(x)", "error: bigint out of range"),
        ("select x / -1 from (values (-9223372036854775808)) t(x)", "error: bigint out of range"),
        ("select x % -1 from (values (-9223372036854775808)) t(x)", "0"),
        ("select 100000::int * 100000::int", "error: integer out of range"),
        ("select 1 / x from (values (null), (1)) t(x)", "NULL;1"),
        ("select 1::float8 / 0", "error: division by zero"),
        ("select 1.5 % 0", "error: division by zero"),
        ("select 1e308::float8 * 10", "error: out of range"),
        ("select 1e-300::float8 * 1e-300::float8", "error: out of range"),
        ("select 'inf'::float8 - 'inf'::float8 > 'inf'::float8", "true"),
        ("select case when x = 0 then 0 else 1 / x end from (values (0), (1)) t(x)", "0;1"),
        ("select x from (values (0::float8), (2), (4), (5)) t(x) where x <> 0 and 4 / x > 1", "2.0"),
        ("select count(*) from (values (0), (2), (4)) t(x) where x = 0 or 4 / x > 1", "2"),
    ])
    .await;
}

#[tokio::test]
async fn extremes_of_floats_do_not_depend_on_row_order() {
    let rows = "(values (1, 'NaN'), (1, '2'), (2, '2'), (2, 'NaN'), (3, '-inf'), (4, 'inf'), (5, null)) t(g, x)";
    let grouped = |ty: &str| format!("select min(x::{ty}), max(x::{ty}) from {rows} group by g order by g");
    let expected = "2.0|NaN;2.0|NaN;-inf|-inf;inf|inf;NULL|NULL";
    let filtered = format!("select min(x::float8) filter (where g < 3), max(x::float8) from {rows}");
    check(&[(grouped("float8"), expected), (grouped("real"), expected), (filtered, "2.0|NaN")]).await;
}

#[tokio::test]
async fn decimals_are_exact() {
    check(&[
        ("select 0.1 + 0.2, 19.99 * 3, 1e3, 1.5e-3, 9223372036854775808 - 1", "0.3|59.97|1000|0.0015|9223372036854775807"),
        ("select x % 1, x * 1.0 from (values (2.75)) t(x)", "0.75|2.750"),
        ("select 2.0 / 3, -2.0 / 3", "0.66666666666666666667|-0.66666666666666666667"),
        ("select (x / 3 * 3000000)::float8 from (values (1::numeric(16,2))) t(x)", "1000000.0"),
        ("select round(x::numeric * x::numeric * x::numeric, 3) from (values (100.5::float8)) t(x)", "1015075.125"),
        ("select 1.25::numeric, 7::numeric, ' 1.50'::numeric", "1.25|7|1.50"),
        ("select round(case when x = 1 then 1 else 2.5 end / 2, 2) from (values (1), (2)) t(x)", "0.50;1.25"),
        ("select round(x / 2, 2) from (select 1 as x union all select 2.5) t order by 1", "0.50;1.25"),
        ("select x = '1.55' from (values (1.6)) t(x)", "false"),
        ("with recursive r(x) as (select 1.0 union all select x * 1.25 from r where x < 1.5) select max(x)::float8 from r", "1.5625"),
    ])
    .await;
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
    let plan = analyzed("select f from (values (1::float8), (20::float8)) t(f) where f > 19.99", SqlVersion::V2).await;
    let optimized = session(SqlVersion::V2).optimize(&plan).unwrap().display_indent().to_string();
    assert!(optimized.contains("> Float64(19.99)") && !optimized.contains("Decimal"), "{optimized}");
}

#[tokio::test]
async fn casts_round_and_print() {
    check(&[
        ("select 2.5::float8::int, 3.5::float8::int, 2.5::int, (-2.5)::int, 4.99::decimal(8,2)::int", "2|4|3|-3|5"),
        ("select x::int = 2, x::numeric(4,1) = 1.6 from (values (1.55)) t(x)", "true|true"),
        ("select 1.005::float8::numeric(5,2), '1e2'::numeric(5,1), ' +12 '::int, true::int, 2::boolean", "1.01|100.0|12|1|true"),
        ("select 9223372036854775807::float8::bigint", "error: bigint out of range"),
        ("select 999.995::numeric(5,2)", "error: out of range"),
        ("select '1.0'::int", "error: invalid input syntax for type integer"),
        ("select '1e400'::float8", "error: out of range"),
        ("select 1e300::float8::real", "error: out of range"),
        ("select 2::float8::text, 1e17::float8::text, 0.00001::float8::text, 1e14::float8::text", "2|1e+17|1e-05|100000000000000"),
        ("select 0.1::real::text, 1e6::real::text, ' -infinity'::float8::text, 'nan'::float8::text", "0.1|1e+06|-Infinity|NaN"),
    ])
    .await;
}

#[tokio::test]
async fn math_functions() {
    check(&[
        ("select round(2.5), round(2.5::float8), round(-1.245, 2), round(1.5, 3), round(1250, -2)", "3|2.0|-1.25|1.500|1300"),
        ("select round(1.255, 1 + 1) = 1.26, round(1.5, null)", "true|NULL"),
        ("select trunc(-1.59, 1), ceil(-1.5), ceiling(9.1), floor(-1.5), sign(-0.5), sign(3)", "-1.5|-1|10|-2|-1|1.0"),
        ("select mod(-7, 2), mod(7.5, 2), div(7.5, 2), div(-7, 2), gcd(12, 18)", "-1|1.5|3|-3|6"),
        ("select 2 ^ 10, power(2, -1), log(100), log(10, 1000)::float8, sqrt(4)", "1024.0|0.5|2.0|3.0|2.0"),
        ("select width_bucket(0.3, 0, 1, 10), width_bucket(5, 10, 0, 5), width_bucket(10, 0, 10, 5), width_bucket(-1, 0, 9, 5)", "4|3|6|0"),
        ("select sqrt(-1)", "error: square root of a negative number"),
        ("select ln(0)", "error: logarithm of zero"),
        ("select power(0, -1)", "error: zero raised to a negative power"),
        ("select power(-8, 0.5)", "error: complex result"),
        ("select exp(1000)", "error: overflow"),
        ("select asin(2)", "error: input is out of range"),
    ])
    .await;
}

#[tokio::test]
async fn aggregates() {
    check(&[
        ("select sum(x) from (values (9223372036854775807), (1), (-2)) t(x)", "9223372036854775806"),
        ("select avg(x)::bigint from (values (9223372036854775807), (9223372036854775805)) t(x)", "9223372036854775806"),
        (
            "select avg(x), sum(distinct x), sum(x) filter (where x > 5) from (values (1), (1), (4), (null)) t(x)",
            "2.0000000000000000|5|NULL",
        ),
        (
            "select k, sum(x), avg(x)::float8 from (values (1, 0.10), (1, 0.20), (2, null)) t(k, x) group by k order by k",
            "1|0.30|0.15;2|NULL|NULL",
        ),
        ("select sum(x), count(distinct x) from (values (0.10), (0.10)) t(x)", "0.20|1"),
        ("select stddev(x), var_pop(x), variance(x) from (values (0.1::float8), (0.1), (0.1)) t(x)", "0.0|0.0|0.0"),
        ("select var_samp(x)::float8 from (values (9223372036854775807), (9223372036854775805)) t(x)", "2.0"),
        ("select sum(x) from (values (1e308::float8), (1e308::float8)) t(x)", "error: overflow"),
        ("select avg(x) = interval '15 days 12 hours' from (values (interval '1 month'), (interval '1 day')) t(x)", "true"),
    ])
    .await;
}

#[tokio::test]
async fn partial_states_merge() {
    let session = session(SqlVersion::V2);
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
        for (sql, count) in [(narrow, 1), (wide, 0)] {
            let repairs = crate::resolve::repairs(&crate::testing::session(SqlVersion::V2), &sql).await.unwrap();
            assert_eq!(repairs.iter().filter(|phrase| phrase.contains("division")).count(), count, "{sql}");
        }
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
async fn deviations() {
    check(&[
        ("select sum(x) from (values (9223372036854775807), (1)) t(x)", "error: bigint out of range"),
        ("select sum(distinct x) from (values (9223372036854775807), (1)) t(x)", "error: bigint out of range"),
        ("select sum(x) over (order by x) from (values (9223372036854775807), (1)) t(x)", "error: bigint out of range"),
        ("select 99999999999999999999999999999999999999 + 1", "error: numeric(38,0) out of range"),
        ("select 'NaN'::numeric", "error: cannot be NaN"),
        ("select 1::numeric(5,-1)", "error: is not supported"),
        ("select 1e40::text, try_cast('x' as int), round(1.25::float8, 1)", "1e+40|NULL|1.3"),
    ])
    .await;
}

#[tokio::test]
async fn a_comparison_sees_the_null_of_a_failed_try_cast() {
    check(&[
        ("select x from (values (2), (4000000000)) t(x) where try_cast(x as int) > 1", "2"),
        ("select x from (values (2), (40000)) t(x) where try_cast(x as smallint) not in (3, 4, 5, 6)", "2"),
        ("select x from (values (2), (400)) t(x) where try_cast(x as numeric(3,1)) > 1", "2"),
        ("select x from (values (2.5), (400.5)) t(x) where try_cast(x as numeric(3,1)) > 1", "2.5"),
    ])
    .await;
}

#[tokio::test]
async fn old_plans_report_corrected_constructs() {
    let cases: [(&str, &[&str]); 7] = [
        ("n + 1, f * 1.5, n / 2", &[]),
        ("n / 100.0", &["arithmetic with decimal literals"]),
        ("sum(n) / count(*)", &["division of a sum of bigints"]),
        ("f::bigint", &["rounding in casts to integers"]),
        ("f::text", &["casts of floats to text"]),
        ("avg(n), avg(f)", &["avg of integers and decimals"]),
        ("sum(f) over (order by n rows 1 preceding)", &["float aggregates over sliding frames"]),
    ];
    for (select, expected) in cases {
        let plan = analyzed(&format!("select {select} from (values (1::bigint, 1::float8)) t(n, f)"), SqlVersion::V1).await;
        assert_eq!(corrections(&plan), expected, "{select}");
    }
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
async fn angles_in_degrees_are_exact() {
    check(&[
        ("select sind(30), sind(-90), sind(180), cosd(60), cosd(90), cosd(540)", "0.5|-1.0|0.0|0.5|0.0|-1.0"),
        ("select tand(45), tand(135), tand(180), tand(90), tand(270)", "1.0|-1.0|0.0|inf|-inf"),
        ("select sind('inf'::float8)", "error: input is out of range"),
    ])
    .await;
}
