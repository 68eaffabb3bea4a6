//! The rows that steps read, and the indexes that they ask for.

use super::database::Database;
use super::view::{NO_LIMIT, View, lines};
use datafusion::arrow::datatypes::DataType::Int64;
use datafusion::execution::FunctionRegistry;
use datafusion::logical_expr::{ColumnarValue, ScalarFunctionImplementation, Volatility, create_udf};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// 200 users in 4 countries, with 5 events each.
async fn shop() -> Database {
    let mut database = Database::new();
    database.create("users", &["id"], "select i as id, 'c' || i % 4 as country, '' as note from generate_series(0, 199) g(i)").await;
    database.create("events", &["id"], "select i as id, (i % 200)::int as who, i as cents from generate_series(0, 999) g(i)").await;
    database.create("banned", &["who"], "select i as who from generate_series(1000, 1002) g(i)").await;
    database
}

async fn with_indexes(database: &mut Database, sql: &str) -> View {
    let view = View::build(database, sql, true).await;
    database.indexes = view.plan.lookups(database).into_iter().map(|index| (index.table, index.columns)).collect();
    view
}

#[tokio::test]
async fn one_changed_row_reads_a_few_rows() {
    let mut database = shop().await;
    let queries = [
        "select country, sum(cents) as cents from d.events e join d.users u on u.id = e.who group by 1",
        "with spent as (select who, sum(cents) as cents, count(*) as n from d.events group by 1) \
         select u.id, country, coalesce(cents, 0) as cents from d.users u left join spent on spent.who = u.id",
        "select e.id, cents, country from d.events e full join d.users u on u.id = e.who",
        "select id, cents from d.events where who not in (select id from d.users where country = 'c1')",
        "select id, cents from d.events e where not exists (select 1 from d.banned b where b.who = e.who)",
        "select who, cents from (select *, row_number() over (partition by who order by cents desc) as n from d.events) t where n = 1",
        "select distinct on (who) who, id, cents from d.events order by who, cents desc",
        "select id, (select max(cents) from d.events e where e.who = u.id) as top from d.users u where exists (select 1 from d.events)",
        "select country, who, count(*) as n from d.events e join d.users u on u.id = e.who group by rollup (country, who)",
    ];
    for (round, sql) in (1..).zip(queries) {
        let mut view = with_indexes(&mut database, sql).await;
        database.update("events", &[("cents", "cents + 5000"), ("who", "who + 4")], &format!("id = {}", round * 4)).await;
        database.update("users", &[("country", "'c0'")], &format!("id = {}", round * 4 + 1)).await;
        let (changes, read) = view.step(&database).await;
        assert!(!changes.is_empty() && read <= 50, "{sql}: {read} rows\n{}", view.plan);
        database.commit();
    }
}

#[tokio::test]
async fn an_update_of_an_unused_column_reads_only_itself() {
    let mut database = shop().await;
    let mut view = with_indexes(&mut database, "select e.id, country from d.events e join d.users u on u.id = e.who").await;
    database.update("users", &[("note", "'seen'")], "id = 7").await;
    let (changes, read) = view.step(&database).await;
    assert_eq!((changes.len(), read), (0, 2));
}

#[tokio::test]
async fn a_padded_row_leaves_with_the_first_match_and_returns_after_the_last() {
    let mut database = shop().await;
    let mut view = with_indexes(&mut database, "select b.who, e.id from d.banned b left join d.events e on e.who = b.who").await;
    let history: [(i32, i32, &[&str]); 4] = [
        (1, 1000, &["+1: 1000|1", "-1: 1000|NULL"]),
        (2, 1000, &["+1: 1000|2"]),
        (1, 1, &["-1: 1000|1"]),
        (2, 2, &["+1: 1000|NULL", "-1: 1000|2"]),
    ];
    for (id, who, expected) in history {
        database.update("events", &[("who", &who.to_string())], &format!("id = {id}")).await;
        assert_eq!(lines(&view.step(&database).await.0), expected);
        database.commit();
    }
}

#[tokio::test]
async fn a_null_empties_a_not_in_and_its_removal_restores_it() {
    let mut database = shop().await;
    let mut view = with_indexes(&mut database, "select who from d.banned where who not in (select who from d.events)").await;
    for (who, sign) in [("null", '-'), ("3", '+')] {
        database.update("events", &[("who", who)], "id = 3").await;
        assert_eq!(lines(&view.step(&database).await.0), [1000, 1001, 1002].map(|who| format!("{sign}1: {who}")));
        database.commit();
    }
}

#[tokio::test]
async fn no_expression_sees_a_pair_of_rows_that_never_existed() {
    let mut database = shop().await;
    database.create("limits", &["id"], "select 1::bigint as id, 2::bigint as cents").await;
    let sql = "select 6 / (e.cents - l.cents) as q from d.events e join d.limits l on l.id = e.id and 1 / (e.cents - l.cents) <> 0";
    let mut view = with_indexes(&mut database, sql).await;
    database.update("events", &[("cents", "2")], "id = 1").await;
    database.update("limits", &[("cents", "1")], "true").await;
    assert_eq!(lines(&view.step(&database).await.0), ["+1: 6", "-1: -6"]);
}

#[tokio::test]
async fn joins_to_a_small_table_without_an_index_do_not_inflate_the_estimate() {
    let mut database = shop().await;
    database.create("labels", &["id"], "select i as id, i as code from generate_series(0, 99) g(i)").await;
    let sql =
        "select country from d.events e join d.labels x on x.code = e.cents join d.labels y on y.code = x.id join d.users u on u.id = y.id";
    let view = View::build(&database, sql, true).await;
    let estimate = |images: u64| view.plan.estimate(&BTreeMap::from([("d.events".to_owned(), images)]), &database);
    assert!(estimate(2) <= 210 && estimate(100_000) <= 101_000, "{} and {}", estimate(2), estimate(100_000));
}

#[tokio::test]
async fn indexes_are_wanted_for_the_lookups_that_row_keys_do_not_serve() {
    let mut database = shop().await;
    let view = View::build(&database, "select e.id, country from d.events e join d.users u on u.id = e.who", true).await;
    let changed = BTreeMap::from([("d.users".to_owned(), 2)]);
    assert!(view.plan.estimate(&changed, &database) > 1000);
    let wanted = view.plan.lookups(&database);
    let [index] = wanted.as_slice() else { panic!("{wanted:?}") };
    assert_eq!(format!("{} {:?} {:?}", index.table, index.columns, index.causes), r#"d.events ["who"] {"d.users"}"#);
    database.indexes.insert((index.table.clone(), index.columns.clone()));
    assert_eq!(view.plan.lookups(&database), wanted);
    assert!((12..40).contains(&view.plan.estimate(&changed, &database)));
    let stored = View::build(&database, "select who, sum(cents) as cents from d.events group by 1", true).await;
    assert_eq!(stored.plan.lookups(&database), []);
}

#[tokio::test]
async fn each_window_of_a_stack_is_evaluated_at_most_four_times() {
    let (mut database, calls) = (Database::new(), Arc::new(AtomicUsize::new(0)));
    let counter = calls.clone();
    let counted: ScalarFunctionImplementation = Arc::new(move |args: &[ColumnarValue]| {
        counter.fetch_add(1, Relaxed);
        Ok(args[0].clone())
    });
    database.session.register_udf(Arc::new(create_udf("counted", vec![Int64], Int64, Volatility::Immutable, counted))).unwrap();
    database.create("days", &["id"], "select i as id, i as n from generate_series(0, 5) g(i)").await;
    let windows: Vec<_> = (1..=12).map(|at| format!("sum(counted(n + {at})) over (order by (id + {at}) % 6) as s{at}")).collect();
    let mut view = View::build(&database, &format!("select id, {} from d.days", windows.join(", ")), true).await;
    database.update("days", &[("n", "n + 1")], "id = 1").await;
    calls.store(0, Relaxed);
    view.plan.step(&database.session, &database, &view.state, NO_LIMIT).await.unwrap();
    assert!((24..=48).contains(&calls.load(Relaxed)), "{calls:?}");
    assert!(!view.step(&database).await.0.is_empty());
}
