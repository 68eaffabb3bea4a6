//! Tests of frames. `tests/sql/test_frames.py` compares generated ones with PostgreSQL.

use crate::grammar::parse_statements;
use crate::testing::check;

const ROWS: &str = "(values (1, 1), (2, 1), (3, 2), (4, 4), (5, null)) t(v, k)";

/// The statement as it is printed when its tables are renamed, which must keep its meaning.
fn printed(sql: &str) -> String {
    parse_statements(sql).unwrap()[0].to_string()
}

async fn check_sums<const N: usize>(cases: [(&str, &str); N]) {
    check(&cases.map(|(window, sums)| (printed(&format!("select sum(v) over ({window}) from {ROWS} order by v")), sums))).await;
}

#[tokio::test]
async fn frames_exclude_rows_and_take_any_offset() {
    check_sums([
        ("order by k range current row exclude current row", "2;1;NULL;NULL;NULL"),
        ("order by k range unbounded preceding exclude group", "NULL;NULL;3;6;10"),
        ("order by k groups between 1 preceding and 1 following exclude ties", "4;5;10;12;9"),
        ("order by v rows (3 - 2) preceding exclude no others", "1;3;5;7;9"),
        ("order by v rows between 1 preceding and 2 preceding", "NULL;NULL;NULL;NULL;NULL"),
        ("order by k * 0.1 range 0.19 preceding", "3;3;6;4;5"),
        ("order by k * interval '12 hours' range '1 day'::interval preceding", "3;3;6;7;5"),
        ("order by date '2024-01-01' + k range between '2 days' preceding and '1 hour' preceding", "NULL;NULL;3;3;5"),
        ("order by time '01:00' + k * interval '1 hour'", "3;3;6;10;15"),
    ])
    .await;
}

#[tokio::test]
async fn a_range_holds_the_null_and_infinite_peers_of_later_batches() {
    let cases = ["null::bigint", "nullif(n, n)", "'Infinity'::float8 + n"].map(|key| {
        let rows = format!("(select {key} as k from generate_series(1, 9000) g(n)) t");
        (format!("select distinct count(*) over (order by k range between 2 preceding and 1 preceding) from {rows}"), "9000")
    });
    check(&cases).await;
}

#[tokio::test]
async fn invalid_frames_are_errors() {
    check_sums([
        ("order by v rows -1 preceding", "error: negative"),
        ("order by v rows null preceding", "error: is null"),
        ("order by v rows k preceding", "error: differs from row to row"),
        ("order by v range '1 day' preceding", "error: write a number"),
        ("order by date '2024-01-01' + k range 7 preceding", "error: write an interval"),
        ("order by k, v range (1 + 1) preceding", "error: exactly one ORDER BY"),
        ("order by v rows between current row and 1 preceding", "error: starts after its end"),
    ])
    .await;
}

#[tokio::test]
async fn a_large_frame_is_aggregated_from_partial_states() {
    let others = "sum(n) over (rows between unbounded preceding and unbounded following exclude current row)";
    let sql = format!("select distinct n + others from (select n, {others} as others from generate_series(1, 3000) g(n)) t");
    check(&[(printed(&sql), "4501500")]).await;
}

#[tokio::test]
async fn fetch_with_ties_keeps_the_peers_of_the_last_row() {
    let cases = [
        ("order by k fetch first row with ties", "1;1"),
        ("order by 1 desc fetch first (1 + 2) rows with ties offset 1", "4;2;1;1"),
        ("order by k offset 1 fetch first 0 rows with ties", ""),
        ("fetch first 1 row with ties", "error: needs an ORDER BY"),
    ];
    check(&cases.map(|(clauses, rows)| (printed(&format!("select k from {ROWS} {clauses}")), rows))).await;
}
