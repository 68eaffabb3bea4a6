//! The stored state: its results bit for bit, what it holds and reads, damage, and its bytes.

use super::database::Database;
use super::view::{NO_LIMIT, View, lines};
use crate::{Abandoned, MemoryState, Weighted};
use std::fmt::Write;

/// 400 rows: `big` makes 4 groups, and the key prefix `small` makes 100.
async fn facts() -> Database {
    let mut database = Database::new();
    let columns = "i / 4 as small, i as id, i % 4 as big, i * 7 % 50 as n, (i * 1.01)::numeric(12, 2) as price, i * 0.1::float8 as f, \
                   'v' || i % 9 as s, i % 3 = 0 as b, true as live";
    database.create("facts", &["small", "id"], &format!("select {columns} from generate_series(0, 399) g(i)")).await;
    database
}

/// Updates rows, applies the step, and returns the changes as text and the rows read.
async fn update(database: &Database, view: &mut View, values: &[(&str, &str)], condition: &str) -> (Vec<String>, u64) {
    database.update("facts", values, condition).await;
    let (changes, read) = view.step(database).await;
    database.commit();
    (lines(&changes), read)
}

async fn assert_state_of_a_rebuild(database: &Database, view: &View, is_sparse: bool) {
    assert_eq!(view.state, View::build(database, &view.sql, is_sparse).await.state, "{}", view.sql);
}

#[tokio::test]
async fn counts_and_sums_leave_the_bytes_of_a_rebuild_and_read_only_their_groups() {
    let database = facts().await;
    let calls = "count(*), count(n), sum(n), avg(n), sum(price), avg(price), sum(f), avg(f), bool_and(b), bool_or(b), \
                 sum(n) filter (where b), count(distinct s), sum(distinct n), avg(distinct price) filter (where n > 9)";
    let calls: Vec<String> = (0..).zip(calls.split(", ")).map(|(at, call)| format!("{call} as c{at}")).collect();
    for groups in ["group by big", "group by nullif(big, 0), b", ""] {
        let mut view = View::build(&database, &format!("select {} from d.facts where live {groups}", calls.join(", ")), false).await;
        let history: [(&[(&str, &str)], &str); 6] = [
            (&[("n", "n + 1"), ("price", "-price / 3"), ("f", "1e20"), ("s", "'new'")], "id = 5"),
            (&[("n", "null"), ("price", "null"), ("f", "'NaN'"), ("s", "null"), ("b", "null")], "id = 6"),
            (&[("f", "1e-9"), ("big", "3 - big")], "id in (5, 6)"),
            (&[("live", "false")], "true"),
            (&[("live", "true")], "id = 6"),
            (&[("live", "true")], "true"),
        ];
        for (values, condition) in history {
            let (_, read) = update(&database, &mut view, values, condition).await;
            assert!(condition == "true" || read <= 16, "{condition}: {read} rows");
            assert_state_of_a_rebuild(&database, &view, false).await;
            if values == [("live", "false")] {
                assert_eq!((view.state.0.len(), view.rows.len()), (0, usize::from(groups.is_empty())));
            }
        }
    }
}

#[tokio::test]
async fn a_mean_of_integers_is_stored_although_their_sum_exceeds_64_bits() {
    let database = facts().await;
    database.update("facts", &[("n", "9223372036854775807")], "id < 8").await;
    database.commit();
    let mut view = View::build(&database, "select big, avg(n) as mean from d.facts group by 1", false).await;
    assert_eq!(update(&database, &mut view, &[("n", "1")], "id = 0").await.0.len(), 2);
}

#[tokio::test]
async fn a_sum_that_leaves_its_type_abandons_the_step() {
    let database = facts().await;
    let view = View::build(&database, "select sum(n) as total from d.facts", false).await;
    database.update("facts", &[("n", "9223372036854775807")], "id = 0").await;
    let outcome = view.plan.step(&database.session, &database, &view.state, NO_LIMIT).await;
    assert!(matches!(outcome, Err(Abandoned::Failed(_))), "{outcome:?}");
}

#[tokio::test]
async fn only_the_loss_of_an_extreme_reads_its_group() {
    let database = facts().await;
    let sql = "select big, min(n) as low, max(f) as high, min(f) as least, max(s) as last from d.facts group by 1";
    let mut view = View::build(&database, sql, false).await;
    let history: [(&str, &str, &str, bool); 9] = [
        ("n", "20", "id = 44", false),
        // Four rows have this minimum, of which a rebuild knows one.
        ("n", "20", "id = 0", true),
        ("n", "20", "id = 100", false),
        ("n", "-1", "id = 200", false),
        ("f", "'NaN'", "id = 8", false),
        ("f", "'-inf'", "id = 12", false),
        ("f", "-0.0::float8", "id in (8, 12)", true),
        ("s", "null", "big = 0", true),
        ("s", "''", "id = 4", false),
    ];
    for (column, value, condition, reads_group) in history {
        let (_, read) = update(&database, &mut view, &[(column, value)], condition).await;
        assert_eq!(read > 50, reads_group, "{column} = {value} where {condition}: {read} rows");
    }
}

#[tokio::test]
async fn small_groups_are_stored_only_while_they_are_large() {
    let database = facts().await;
    let sql =
        "select f.id, total from d.facts f join (select small, sum(n) + count(*) as total from d.facts group by 1) t on t.small = f.n";
    let mut view = View::build(&database, sql, true).await;
    assert_eq!(view.state.0.len(), 1, "only the marker");
    for (small, condition, stored) in [("7", "id < 27", 0), ("7", "id = 27", 1), ("7", "id = 50", 1), ("1", "id < 2", 0)] {
        update(&database, &mut view, &[("small", small), ("n", "7")], condition).await;
        assert_eq!(view.state.0.len(), 1 + stored, "{condition}");
        assert_state_of_a_rebuild(&database, &view, true).await;
    }
}

#[tokio::test]
async fn a_window_over_groups_reads_a_prefix_of_the_state() {
    let database = facts().await;
    let sql = "select big, s, sum(sum(n)) over (partition by s order by big) as running from d.facts group by big, s";
    let mut view = View::build(&database, sql, false).await;
    assert_eq!(view.state.0.len(), 36);
    let (changes, read) = update(&database, &mut view, &[("n", "n + 1")], "id = 1").await;
    assert_eq!((changes.len(), read), (6, 2 + 1 + 4));
}

#[tokio::test]
async fn groups_with_long_keys_are_told_apart() {
    let database = facts().await;
    let sql = "select text, big, sum(count(distinct text || n) + count(*)) over (partition by text order by big) as running \
               from (select repeat('x', 600) || s as text, big, n from d.facts) t group by text, big";
    let mut view = View::build(&database, sql, false).await;
    assert!(view.state.0.keys().all(|key| key.len() < 600));
    assert!(!update(&database, &mut view, &[("s", "'v1'"), ("n", "99")], "id < 3").await.0.is_empty());
    assert_state_of_a_rebuild(&database, &view, false).await;
}

#[tokio::test]
async fn a_top_k_reads_its_input_only_when_its_slack_is_used_up() {
    let database = facts().await;
    let mut view = View::build(&database, "select id from d.facts where live order by id desc limit 3", false).await;
    assert_eq!(update(&database, &mut view, &[("live", "false")], "id = 7").await, (vec![], 3));
    let (changes, read) = update(&database, &mut view, &[("live", "false")], "id >= 336").await;
    assert_eq!((changes.len(), read), (6, 2 * 64 + 1));
    let (changes, read) = update(&database, &mut view, &[("live", "false")], "id = 335").await;
    assert!(changes == ["+1: 332", "-1: 335"] && read >= 300, "{changes:?} {read}");
    for (live, condition) in [("false", "id > 0"), ("true", "id = 200"), ("false", "true"), ("true", "true")] {
        update(&database, &mut view, &[("live", live)], condition).await;
    }
}

#[tokio::test]
async fn a_top_k_of_identical_rows_knows_only_some_copies_of_its_last_row() {
    let database = facts().await;
    let mut view = View::build(&database, "select big from d.facts where live order by big limit 2", false).await;
    for (live, condition) in [("false", "id < 280"), ("true", "id < 40"), ("false", "big = 0 and id > 0"), ("false", "id = 0")] {
        update(&database, &mut view, &[("live", live)], condition).await;
    }
    assert_eq!(lines(&view.rows), ["+2: 1"]);
}

#[tokio::test]
async fn a_rebuild_gives_the_same_state_and_rows_without_memory() {
    let database = facts().await;
    let sql =
        "select total, count(*) as c from (select s, big, sum(n) as total from d.facts group by 1, 2) t group by 1 order by 2, 1 limit 5";
    let view = View::build(&database, sql, false).await;
    let (result, state) = view.plan.rebuild_in_memory(&database.session, None, 0).await.unwrap();
    let batches = database.run(&result).await.unwrap().into_iter().map(|batch| Weighted::uniform(batch, 1));
    assert_eq!(lines(&Weighted::concat(view.rows.batch().schema_ref(), batches).unwrap()), lines(&view.rows));
    assert_eq!(state, view.state);

    let mut rebuild = view.plan.rebuild(None, usize::MAX).unwrap();
    let mut scans = Vec::new();
    while let Some(query) = rebuild.next_query(&database.session).unwrap() {
        scans.push(query.to_string().matches("TableScan: d.facts").count());
        database.run(&query).await.unwrap().iter().for_each(|batch| drop(rebuild.push(batch).unwrap()));
        rebuild.end_query().unwrap();
    }
    assert_eq!(scans, [1, 0, 0], "the input is read once");
    assert!(!rebuild.result_plan().unwrap().to_string().contains("TableScan: d.facts"));
}

#[tokio::test]
async fn damaged_or_missing_state_is_an_inconsistency() {
    let database = facts().await;
    let mut views = Vec::new();
    for sql in [
        "select big, count(distinct s) as c, count(*) as n from d.facts where live group by 1",
        "select id from d.facts where live order by 1 limit 2",
    ] {
        views.push(View::build(&database, sql, false).await);
    }
    database.update("facts", &[("live", "false")], "id = 1").await;
    for view in views {
        let garbled = view.state.0.iter().map(|(key, value)| (key.clone(), value.slice(1..))).collect();
        for state in [MemoryState(garbled), MemoryState::default()] {
            let outcome = view.plan.step(&database.session, &database, &state, NO_LIMIT).await;
            assert!(matches!(outcome, Err(Abandoned::Inconsistent(_))), "{}: {outcome:?}", view.sql);
        }
    }
}

/// If this fails, stored state would be misread. Increase `FORMAT_VERSION`, and replace the file with the printed text.
#[tokio::test]
async fn the_bytes_of_the_state_are_those_of_its_format_version() {
    let mut database = Database::new();
    let rows = "(1, 'a long group name', -5, 1.50, '0.1', true, '2026-01-02'), \
                (2, 'a long group name', 7, null, '1e20', false, '1969-12-31'), \
                (3, null, 7, -2.25, 'NaN', null, null)";
    let columns = "id::bigint as id, s, n::bigint as n, price::numeric(9, 2) as price, f::float8 as f, b, day::date as day, \
                   day::timestamp as at, make_array(id, n) as list";
    database.create("t", &["id"], &format!("select {columns} from (values {rows}) v(id, s, n, price, f, b, day)")).await;
    let mut text = String::new();
    for (sql, is_sparse) in [
        ("select s, avg(n), sum(price), sum(f), bool_or(b), min(day), max(f), count(distinct n) from d.t group by s", false),
        ("select * from d.t order by n desc limit 1", false),
        ("select id, count(*) as n from d.t group by id", true),
    ] {
        for (key, value) in &View::build(&database, sql, is_sparse).await.state.0 {
            writeln!(text, "{key:x} {value:x}").unwrap();
        }
    }
    assert!(text == include_str!("state.golden"), "\n{text}");
}
