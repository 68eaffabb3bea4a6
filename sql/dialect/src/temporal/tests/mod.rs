//! Expected values are PostgreSQL 15's, except for errors and for the functions of other databases.

use crate::SqlVersion;
use crate::testing::{analyzed, check};

/// Checks expressions by their text.
async fn texts(cases: &[(&str, &str)]) {
    check(&cases.iter().map(|(expr, expected)| (format!("select ({expr})::text"), *expected)).collect::<Vec<_>>()).await;
}

#[tokio::test]
async fn text_is_read_and_printed() {
    texts(&[
        ("timestamp '9999-12-31'", "9999-12-31 00:00:00"),
        ("timestamp '0001-01-01 00:00:00.120'", "0001-01-01 00:00:00.12"),
        ("timestamp '2016-12-31 23:00+01'", "2016-12-31 23:00:00"),
        ("timestamptz '2016-12-31 23:00+01'", "2016-12-31 22:00:00+00"),
        ("timestamptz '2016-07-31T23:00:01.5 Europe/Berlin'", "2016-07-31 21:00:01.5+00"),
        ("timestamptz '2016-12-31 23:00 UTC'", "2016-12-31 23:00:00+00"),
        ("'Jan 5, 2020 1:02 pm'::timestamp", "2020-01-05 13:02:00"),
        ("'20200105'::date", "2020-01-05"),
        ("'2020-01-01 00:00:00.5'::timestamp(0)", "2020-01-01 00:00:01"),
        ("'10:00:00.25'::time", "10:00:00.25"),
        ("coalesce(null::timestamp, '9999-12-31')", "9999-12-31 00:00:00"),
        ("coalesce(null::timestamp, date '9999-12-31')", "9999-12-31 00:00:00"),
        ("case when false then date '0001-01-01' else timestamp '9999-12-31 01:00' end", "9999-12-31 01:00:00"),
        ("date '9999-12-31' > timestamp '0001-01-01'", "true"),
        ("timestamp '2016-12-31 22:00:00' between '2016-12-31 21:00' and date '9999-01-01'", "true"),
        ("interval '1.5 months'", "1 mon 15 days"),
        ("interval '-1-2 3 4:05:06.5'", "-1 years -2 mons +3 days 04:05:06.5"),
        ("interval '1 day 2 hours ago'", "-1 days -02:00:00"),
        ("-interval '1 day 2 hours'", "-1 days -02:00:00"),
        ("interval 'P1.5Y2M3WT1.5H'", "1 year 8 mons 21 days 01:30:00"),
        ("interval '1:30' minute to second", "00:01:30"),
        ("interval '1.5' day", "1 day"),
        ("interval '-1 day +2:00'", "-1 days +02:00:00"),
    ])
    .await;
}

#[tokio::test]
async fn arithmetic_has_the_types_of_postgresql() {
    texts(&[
        ("date '2024-01-01' + interval '36 hours'", "2024-01-02 12:00:00"),
        ("date '2024-01-31' + interval '1 month'", "2024-02-29 00:00:00"),
        ("date '0001-01-01' + 3000000", "8214-09-22"),
        ("date '2024-03-01' - date '2024-02-01'", "29"),
        ("timestamp '2026-01-01' - timestamp '2026-01-03 04:38'", "-2 days -04:38:00"),
        ("timestamp '9999-12-31' - date '0001-01-01'", "3652058 days"),
        ("timestamp '2026-01-01' + '1 day'", "2026-01-02 00:00:00"),
        ("interval '1 mon 1 day 1s' * 1.5", "1 mon 16 days 12:00:01.5"),
        ("interval '1 mon' / 7", "4 days 06:51:25.6896"),
        ("time '23:00' + interval '2 hours'", "01:00:00"),
        ("time '01:00' - time '02:00'", "-01:00:00"),
        ("date '2020-01-01' + time '01:00'", "2020-01-01 01:00:00"),
        ("interval '25 hours' > interval '1 day'", "true"),
        ("interval '1 mon' in (interval '30 days', interval '1 day')", "true"),
        ("interval '1 day' = '24 hours'", "true"),
        ("greatest(interval '1 day', null, interval '25 hours')", "25:00:00"),
        ("nullif(interval '1 day', interval '24 hours')", "NULL"),
        ("age(timestamp '2024-03-31', timestamp '2024-01-30 12:00')", "2 mons 12:00:00"),
        ("age(timestamp '2023-01-31', timestamp '2024-03-01')", "-1 years -1 mons -1 days"),
        ("justify_interval(interval '1 mon -1 hour')", "29 days 23:00:00"),
        ("justify_hours(interval '50 hours')", "2 days 02:00:00"),
        ("justify_days(interval '65 days')", "2 mons 5 days"),
        ("(date '2020-01-01', interval '1 day') overlaps (date '2020-01-02', date '2020-01-03')", "false"),
        ("(date '2020-01-05', date '2020-01-01') overlaps (date '2020-01-02', null::date)", "true"),
    ])
    .await;
}

#[tokio::test]
async fn fields_are_extracted_truncated_and_combined() {
    texts(&[
        ("extract(epoch from timestamp '2026-01-01 00:00:02.5' - timestamp '2026-01-01')", "2.500000"),
        ("extract(hour from timestamp '2026-01-03 04:38' - timestamp '2026-01-01')", "4"),
        ("extract(second from time '00:00:02.5')", "2.500000"),
        ("extract(epoch from interval '13 months 1 day')", "34236000.000000"),
        ("extract(epoch from date '9999-12-31')", "253402214400"),
        ("extract(isoyear from date '2021-01-01')", "2020"),
        ("extract(century from date '2000-12-31')", "20"),
        ("extract(year from date '2025-01-01') / 10 = 202.5", "true"),
        ("date_part('year', date '2025-01-01') / 10 = 202.5", "true"),
        ("date_trunc('century', timestamp '2000-05-05')", "1901-01-01 00:00:00"),
        ("date_trunc('week', date '9999-12-31')", "9999-12-27 00:00:00+00"),
        ("date_trunc('quarter', interval '17 months 3 days')", "1 year 3 mons"),
        ("date_bin('15 min', timestamp '1960-01-01 00:07', timestamp '2001-01-01')", "1960-01-01 00:00:00"),
        ("make_timestamp(2026, 1, 2, 3, 4, 5.5)", "2026-01-02 03:04:05.5"),
        ("make_timestamptz(2026, 1, 2, 3, 4, 5, '+02')", "2026-01-02 01:04:05+00"),
        ("make_date(9999, 12, 31)", "9999-12-31"),
        ("make_time(1, 2, 3.5)", "01:02:03.5"),
        ("make_interval(1, days => 2, secs => 1.5)", "1 year 2 days 00:00:01.5"),
        ("to_timestamp(253402300799)", "9999-12-31 23:59:59+00"),
        ("to_timestamp(1.5)", "1970-01-01 00:00:01.5+00"),
    ])
    .await;
}

#[tokio::test]
async fn zones_convert_in_both_directions() {
    texts(&[
        ("timestamp '2026-11-01 01:30' at time zone 'America/New_York'", "2026-11-01 06:30:00+00"),
        ("timestamp '2026-03-08 02:30' at time zone 'america/new_york'", "2026-03-08 07:30:00+00"),
        ("timestamptz '2200-07-01' at time zone 'Europe/Berlin'", "2200-07-01 02:00:00"),
        ("timestamptz '2020-07-01' at time zone 'CET'", "2020-07-01 01:00:00"),
        ("timestamptz '2020-07-01' at time zone '+02:00'", "2020-06-30 22:00:00"),
        ("timestamp '2020-07-01' at time zone 'UTC' at time zone 'Asia/Tokyo'", "2020-07-01 09:00:00"),
        ("timezone(interval '2 hours', timestamp '2020-01-01')", "2019-12-31 22:00:00+00"),
        ("date_trunc('hour', timestamptz '2026-11-01 05:20', 'America/New_York')", "2026-11-01 05:00:00+00"),
        ("date_trunc('day', timestamptz '2026-11-01 06:20', 'America/New_York')", "2026-11-01 04:00:00+00"),
    ])
    .await;
}

#[tokio::test]
async fn patterns_format_and_parse() {
    texts(&[
        (
            "to_char(timestamp '2024-03-05 15:04:05.678', 'Month,MON,dy,FMDDth,Q,IW,J,RM,D,DDD,HH12 a.m.,MS,\"at\" YY')",
            "March    ,MAR,tue,5th,1,10,2460375,III ,3,065,03 p.m.,678,at 24",
        ),
        ("to_char(interval '1 day 36 hours', 'DD HH24:MI')", "01 36:00"),
        ("to_date('5 march 69', 'DD Month YY')", "2069-03-05"),
        ("to_date('20240305', 'YYYYMMDD')", "2024-03-05"),
        ("to_date('2024 10 2', 'IYYY IW ID')", "2024-03-05"),
        ("to_timestamp('2024-3-5 1:02:03.4 PM -05', 'YYYY-MM-DD HH:MI:SS.MS AM TZH')", "2024-03-05 18:02:03.4+00"),
    ])
    .await;
}

#[tokio::test]
async fn columns_are_ordered_grouped_and_filtered() {
    check(&[
        (
            "select min(x)::text, max(x)::text, sum(x)::text, avg(x)::text, count(distinct x) from (values (interval '1 day'), (interval '25 hours'), (interval '24 hours'), (null), (interval '2 hours')) t(x)",
            "02:00:00|25:00:00|1 day 51:00:00|18:45:00|3",
        ),
        (
            "select count(*) from (values (interval '1 day'), (interval '25 hours'), (interval '24 hours'), (null), (interval '2 hours')) t(x) group by x order by x",
            "1;2;1;1",
        ),
        (
            "select count(*) from (select distinct x from (values (interval '1 day'), (interval '25 hours'), (interval '24 hours'), (null), (interval '2 hours')) t(x)) d",
            "4",
        ),
        (
            "select i from (values (1, interval '1 day'), (2, interval '25 hours'), (3, interval '2 hours'), (4, interval '3 hours')) t(i, x) order by x",
            "3;4;1;2",
        ),
        (
            "select rank() over (order by x) from (values (1, interval '1 day'), (2, interval '25 hours'), (3, interval '2 hours'), (4, interval '3 hours')) t(i, x) order by i",
            "3;4;1;2",
        ),
        (
            "select min(x)::text, max(x)::text from (values (interval '1 month'), (interval '720 hours'), (interval '30 days')) t(x)",
            "720:00:00|1 mon",
        ),
        (
            "select (max(x) over (order by i rows 1 preceding))::text from (values (1, interval '1 day'), (2, interval '25 hours'), (3, interval '2 hours'), (4, interval '3 hours')) t(i, x) order by i",
            "1 day;25:00:00;25:00:00;03:00:00",
        ),
        (
            "select i from (values (1, interval '1 day'), (2, interval '25 hours'), (3, interval '2 hours'), (4, interval '3 hours')) t(i, x) join (values (interval '24 hours')) u(x) using (x)",
            "1",
        ),
        (
            "select (d + n * interval '1 day')::text, (n::text || ' days')::interval::text from (values (date '2024-01-01', 3), (null, null)) t(d, n)",
            "2024-01-04 00:00:00|3 days;NULL|NULL",
        ),
        (
            "select count(*) from (values (date '2025-12-31'), (date '2026-01-01'), (date '2026-01-02')) t(d) where d >= timestamp '2025-12-31 12:00'",
            "2",
        ),
        (
            "select count(*) from (values (date '2025-12-31'), (date '2026-01-01'), (date '2026-01-02')) t(d) where d = timestamp '2026-01-01 12:00'",
            "0",
        ),
        (
            "select count(*) from (values (date '2025-12-31'), (date '2026-01-01'), (date '2026-01-02')) t(d) where extract(year from d) = 2026",
            "2",
        ),
        (
            "select count(*) from (values (date '2025-12-31'), (date '2026-01-01'), (date '2026-01-02')) t(d) where 2026 > date_part('year', d)",
            "1",
        ),
        (
            "select x::text from (select date '0001-01-01' as x union all select timestamp '9999-12-31 01:00') t order by 1",
            "0001-01-01 00:00:00;9999-12-31 01:00:00",
        ),
        ("select (x at time zone 'Asia/Tokyo')::text from (select timestamp '2020-01-01' as x) t", "2019-12-31 15:00:00+00"),
        (
            "select g::date::text from generate_series(date '9999-01-31', date '9999-03-31', interval '1 month') s(g)",
            "9999-01-31;9999-02-28;9999-03-28",
        ),
    ])
    .await;
}

#[tokio::test]
async fn functions_of_other_databases_work() {
    texts(&[
        ("datediff('hour', timestamp '0001-01-01 00:59', timestamp '0001-01-01 02:00')", "2"),
        ("date_diff(date '2026-01-04', date '2026-01-03', WEEK)", "1"),
        ("date_diff('week', date '2026-01-03', date '2026-01-04')", "0"),
        ("timestamp_diff(timestamp '2026-01-01 02:00', timestamp '2026-01-01 00:59', HOUR)", "1"),
        ("dateadd(quarter, -1, date '2026-05-31')", "2026-02-28 00:00:00"),
        ("date_add(date '2026-01-01', interval (1 + 1) day)", "2026-01-03 00:00:00"),
        ("date_trunc(date '2026-05-31', MONTH)", "2026-05-01"),
        ("timestamp_trunc(timestamp '2026-01-01 23:00', DAY, '+02:00')", "2026-01-01 22:00:00+00"),
        ("time_bucket(interval '1 week', date '2026-01-01')", "2025-12-29"),
        ("strptime('2026-01 10', '%Y-%m %H')", "2026-01-01 10:00:00"),
        ("parse_date('%d.%m.%Y', '05.03.2026')", "2026-03-05"),
        ("format_timestamp('%F %H:%M:%E3S', timestamp '2026-01-01 00:00:01.5')", "2026-01-01 00:00:01.500"),
        ("dayname(date '2026-01-01')", "Thursday"),
        ("second(timestamp '2026-01-01 00:00:01.9')", "1"),
        ("epoch_ms(epoch_ms(1500))", "1500"),
        ("unix_seconds(timestamp_millis(-1))", "-1"),
        ("to_days(3)", "3 days"),
        ("cast('2026-01-01' as datetime)", "2026-01-01 00:00:00"),
        ("try_cast('9999-12-31' as timestamp)", "9999-12-31 00:00:00"),
        ("try_cast('2026-02-30' as date)", "NULL"),
        ("try_cast('soon' as interval)", "NULL"),
    ])
    .await;
}

#[tokio::test]
async fn bad_input_is_an_error() {
    texts(&[
        ("timestamp '2026-02-30'", "error: invalid timestamp"),
        ("timestamp 'infinity'", "error: not supported"),
        ("interval '1 fortnight'", "error: invalid interval"),
        ("interval '1 day' / 0", "error: division by zero"),
        ("interval '1 day' * 1e12", "error: interval out of range"),
        ("date '2026-01-01' + 2000000000", "error: out of range"),
        ("date '9999-12-31' + 1", "error: between 1 and 9999"),
        ("date '0001-01-01' - 1", "error: between 1 and 9999"),
        ("make_date(10000, 1, 1)", "error: between 1 and 9999"),
        ("(date '9999-12-30' + 1) - (date '0001-01-02' - 1)", "3652058"),
        ("timestamp '2026-01-01' + 1", "error: operator does not exist"),
        ("1::timestamp", "error: to_timestamp(seconds)"),
        ("now() at time zone 'Mars/Olympus'", "error: is unknown"),
        ("make_date(2026, 2, 30)", "error: out of range"),
        ("extract(dow from interval '1 day')", "error: not supported"),
        ("to_date('2026-13', 'YYYY-MM')", "error: out of range"),
        ("date_bin(interval '0 days', now())", "error: greater than zero"),
        ("make_interval(eons => 1)", "error: unexpected argument"),
    ])
    .await;
}

#[tokio::test]
async fn corrections_name_only_what_changes() {
    for (expr, expected) in [("d + interval '1 hour'", vec!["a date plus an interval is a timestamp"]), ("d + 1", Vec::new())] {
        let plan = analyzed(&format!("select {expr} from (values (date '2026-01-01')) t(d)"), SqlVersion::V1).await;
        assert_eq!(super::corrections(&plan), expected, "{expr}");
    }
}
