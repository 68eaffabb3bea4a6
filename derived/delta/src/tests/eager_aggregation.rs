//! Aggregates below the join of a stream: the plans that get one, their lookups, and their results.

use super::database::Database;
use super::histories::maintain_all;
use super::view::{View, lines};
use crate::{DeltaPlan, Layout};

const SECTION_HOURS: &str = "select section, date_trunc('hour', ts) as hour, count(*) as n, sum(millis) as millis from d.hits join d.pages using (page) group by 1, 2";

/// 2,000 hits of 10 pages in 4 hours. The page 9 is unknown.
async fn site() -> Database {
    let mut database = Database::new();
    let hits = "select i % 50 as visitor, timestamp '2026-01-01 00:00:00' + i * interval '6 seconds' as ts, i as id, i % 10 as page, \
                i as millis, i::double precision as score from generate_series(0, 1999) g(i)";
    database.create("hits", &["visitor", "ts", "id"], hits).await;
    database.create("pages", &["page"], "select i as page, 's' || i % 3 as section, i as weight from generate_series(0, 8) g(i)").await;
    database.mark_stream("hits", Some("ts"));
    database
}

fn aggregates(plan: &DeltaPlan) -> usize {
    plan.to_string().matches("aggregate by").count()
}

#[tokio::test]
async fn a_changed_page_reads_its_groups_and_needs_no_index() {
    let database = site().await;
    let mut view = View::build(&database, SECTION_HOURS, true).await;
    assert_eq!(aggregates(&view.plan), 2, "{}", view.plan);
    assert_eq!(view.plan.lookups(&database), []);
    database.update("pages", &[("section", "'s0'")], "page = 1").await;
    let (changes, read) = view.step(&database).await;
    assert!(!changes.is_empty() && read <= 30, "{read} rows\n{}", view.plan);
    view.check_meaning(&database).await;
}

#[tokio::test]
async fn streams_are_aggregated_below_their_joins() {
    let database = site().await;
    for sql in [
        "select count(*), min(ts), max(millis) from d.hits join d.pages using (page)",
        "select section, count(score) filter (where millis > 7) from d.pages join d.hits using (page) group by 1",
        "select upper(section), sum(millis) from d.hits left join d.pages using (page) where millis > 7 group by 1",
        "select section, ts::date, count(*) from d.hits join d.pages using (page) group by 1, 2",
        "select section, date_trunc('month', ts), count(*) from d.hits join d.pages using (page) group by 1, 2",
    ] {
        let view = View::build(&database, sql, true).await;
        assert_eq!(aggregates(&view.plan), 2, "{sql}\n{}", view.plan);
        view.check_meaning(&database).await;
    }
}

#[tokio::test]
async fn other_plans_keep_their_stamps() {
    let database = site().await;
    let by_section = ["sum(score)", "avg(millis)", "count(distinct millis), count(distinct visitor)", "sum(weight)", "sum(100 / millis)"];
    let by_section = by_section.map(|call| format!("select section, {call} from d.hits join d.pages using (page) group by 1"));
    let others = [
        "select section, count(*) from d.hits h join d.pages p on p.page = h.visitor group by 1",
        "select section, ts, count(*) from d.hits join d.pages using (page) group by 1, 2",
        "select section, visitor, id, count(*) from d.hits join d.pages using (page) group by 1, 2, 3",
        "select 100 / millis, count(*) from d.hits join d.pages using (page) group by 1",
        "select section, count(*) from d.hits join d.pages using (page) group by rollup (section)",
        "select section, count(*) from d.pages left join d.hits using (page) group by 1",
        "select section, count(*) from d.hits h join d.pages p on p.page = h.page and millis > weight group by 1",
        "select b.millis, count(*) from d.hits a join d.hits b using (page) group by 1",
        "select n, count(*) from d.hits join generate_series(0, 3) g(n) on n = page group by 1",
    ];
    let cases = by_section.iter().map(String::as_str).chain(others).map(|sql| (sql, Layout::Full));
    for (sql, layout) in cases.chain([(SECTION_HOURS, Layout::Groups)]) {
        let written = database.optimized(sql).await;
        let plan = DeltaPlan::of_streams(&written, &database.session, layout, &database.streams).unwrap();
        assert_eq!(plan.stamp(), DeltaPlan::of(&written, &database.session, layout).unwrap().stamp(), "{sql}\n{plan}");
    }
}

#[tokio::test]
async fn only_the_total_of_joined_rows_can_overflow() {
    let database = site().await;
    let mut view = View::build(&database, "select sum(millis) from d.hits join d.pages using (page)", true).await;
    let millis = "case when page = 1 then -9000000000000000000 when page in (2, 9) then 9000000000000000000 else 0 end";
    database.update("hits", &[("millis", millis)], "true").await;
    view.step(&database).await;
    assert_eq!(lines(&view.rows), ["+1: 0"]);
    database.update("pages", &[("page", "9")], "page = 0").await;
    let error = database.run(&view.plan.logical().unwrap()).await.unwrap_err().to_string();
    assert!(error.contains("out of range"), "{error}");
}

#[tokio::test]
async fn the_count_of_no_joined_rows_is_zero() {
    let database = site().await;
    let mut view = View::build(&database, "select count(*), sum(millis) from d.hits join d.pages using (page)", true).await;
    database.update("pages", &[("page", "page + 100")], "true").await;
    view.step(&database).await;
    assert_eq!(lines(&view.rows), ["+1: 0|NULL"]);
}

#[tokio::test]
async fn split_aggregates_equal_their_evaluation_under_changes_of_both_sides() {
    let joins = [
        "d.a x join d.b y on x.k = y.k",
        "d.b y join d.a x on x.n = y.id",
        "d.a x left join d.b y on x.k = y.k and x.s = y.s",
        "d.b y right join d.a x on x.k = y.v",
        "(select * from d.a where v > 0) x join d.b y on x.s is not distinct from y.s",
    ];
    let calls = "count(*) as c, count(x.f) filter (where x.v > 1) as d, sum(x.n) as e, min(x.s) as f, max(x.v) as g";
    let queries = joins.into_iter().flat_map(|from| {
        [
            format!("select {calls} from {from}"),
            format!("select y.s, {calls} from {from} group by 1"),
            format!("select y.v % 2 as odd, x.s, x.k, {calls} from {from} group by 1, 2, 3"),
        ]
    });
    maintain_all(queries.zip(0..), 8).await;
}
