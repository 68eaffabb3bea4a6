//! Refused queries, abandoned steps and stamps.

use super::database::Database;
use super::histories;
use super::view::{NO_LIMIT, View};
use crate::Layout;
use crate::{Abandoned, Budget, DeltaPlan};

#[tokio::test]
async fn a_query_without_a_delta_rule_has_a_reason() {
    let database = histories::database();
    for (sql, reason) in [
        ("select k from d.a limit 3", "LIMIT without ORDER BY"),
        ("select k from d.a where random() < f", "differs from run to run"),
        ("select k, corr(v, f) as c from d.a group by k", "corr depends on the order"),
        ("select last_value(v) over (order by k) as v from d.a", "write ROWS"),
        ("select count(*) as c from d.a group by cube (id, k, v, n, s)", "more than 16 grouping sets"),
        ("with recursive r(i) as (select id from d.a union select k from r join d.a on id = i) select i from r", "recursive"),
    ] {
        let refusal = DeltaPlan::of(&database.optimized(sql).await, &database.session, Layout::Full).expect_err(sql);
        assert!(refusal.0.contains(reason), "{sql}: {refusal}");
    }
}

#[tokio::test]
async fn the_stamp_follows_the_operators_and_no_generated_name() {
    let database = histories::database();
    let stamp = async |sql: &str| DeltaPlan::of(&database.optimized(sql).await, &database.session, Layout::Full).unwrap().stamp();
    let sql = "select k, sum(v + 1) as x, max(v + 1) as y from d.a where k in (select k from d.b where v > 1) group by k";
    assert_eq!(stamp(sql).await, stamp(sql).await);
    for (from, to) in [("v > 1", "v > 2"), ("k in", "id in"), ("max", "min"), ("d.b", "d.c")] {
        assert_ne!(stamp(sql).await, stamp(&sql.replace(from, to)).await, "{to}");
    }
}

async fn numbers() -> Database {
    let mut database = Database::new();
    database.create("numbers", &["id"], "select i as id, 1::bigint as v from generate_series(1, 300) g(i)").await;
    database
}

#[tokio::test]
async fn a_step_beyond_its_budget_is_abandoned() {
    let database = numbers().await;
    let view = View::build(&database, "select x.id, y.id as other from d.numbers x join d.numbers y on x.v = y.v and x.id < 3", true).await;
    database.update("numbers", &[("v", "2")], "id = 1").await;
    for (budget, reason) in [(Budget { rows: 100, ..NO_LIMIT }, "100 rows"), (Budget { bytes: 1000, ..NO_LIMIT }, "1000 bytes")] {
        let outcome = view.plan.step(&database.session, &database, &view.state, budget).await;
        assert!(
            matches!(&outcome, Err(Abandoned::OverBudget(found) | Abandoned::TooLarge(found)) if found.contains(reason)),
            "{outcome:?}"
        );
    }
}

#[tokio::test]
async fn an_error_of_the_query_abandons_the_step() {
    let database = numbers().await;
    let views = [
        (View::build(&database, "select 1 / v as q from d.numbers", true).await, "division by zero"),
        (View::build(&database, "select (select id from d.numbers where v = 0) as only", true).await, "more than one row"),
    ];
    database.update("numbers", &[("v", "0")], "id < 3").await;
    for (view, reason) in views {
        let outcome = view.plan.step(&database.session, &database, &view.state, NO_LIMIT).await;
        assert!(matches!(&outcome, Err(Abandoned::Failed(found)) if found.contains(reason)), "{outcome:?}");
    }
}

#[tokio::test]
async fn a_long_chain_of_joins_is_planned_and_evaluated() {
    let database = numbers().await;
    let joins: String = (1..24).map(|at| format!(" left join d.numbers t{at} on t{at}.id = t{}.id", at - 1)).collect();
    let mut view = View::build(&database, &format!("select t0.id, t23.v from d.numbers t0{joins}"), true).await;
    assert!(view.plan.lookups(&database).is_empty());
    database.update("numbers", &[("v", "2")], "id = 299").await;
    assert!(!view.step(&database).await.0.is_empty());
}
