//! Atomic publish: readers never see part of a run, even when processes stop or race.

use super::harness::start_runner;
use super::harness::{DEADLINE, World};
use crate::api;
use common::ids::TabletId;
use common::value::Value;
use protocol::rpc::master::{Command, Procedure, Reply};
use runner::publish::gates;
use runner::publish::gates::Step;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio_util::task::AbortOnDropHandle;

const USERS: i64 = 40;

/// Each event changes the rows of all users and both days: those of one version have one total.
const TOTALS: &str = r#"
name: test.totals
key: {partition: [user], unique: [user]}
sql: |
  select u.user, t.total from (select distinct "user" as user from raw.events) u cross join (select count(*) as total from raw.events) t
"#;

/// Reads the table all the time, and fails once the rows are not of one version.
struct Reader {
    goes_on: Arc<AtomicBool>,
    task: AbortOnDropHandle<usize>,
}

impl Reader {
    fn start(world: &World) -> Self {
        let (sql, goes_on) = (world.sql.clone(), Arc::new(AtomicBool::new(true)));
        let until = goes_on.clone();
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            let (mut reads, mut newest) = (0, 0);
            while until.load(Ordering::Relaxed) {
                let (rows, totals, total) = look(&sql).await;
                assert!((rows == 0 && totals == 0) || (rows == USERS && totals == 1), "{rows} rows with {totals} totals");
                assert!(total >= newest, "a later read shows an earlier version: {total} after {newest}");
                (reads, newest) = (reads + 1, total);
            }
            reads
        }));
        Self { goes_on, task }
    }

    /// How often it has read.
    async fn end(self) -> usize {
        self.goes_on.store(false, Ordering::Relaxed);
        self.task.await.unwrap()
    }
}

/// Rows, different totals and the largest.
async fn look(sql: &Arc<query::Sql>) -> (i64, i64, i64) {
    use datafusion::arrow::array::AsArray;
    use datafusion::arrow::datatypes::Int64Type;
    let context = sql.context(std::collections::HashMap::new()).unwrap();
    let query = "select count(*), count(distinct total), coalesce(max(total), 0) from test.totals";
    let found = context.sql(query).await.unwrap().collect().await.unwrap();
    let value = |column: usize| found[0].column(column).as_primitive::<Int64Type>().value(0);
    (value(0), value(1), value(2))
}

async fn started(nodes: usize) -> World {
    let mut world = World::of(nodes, 16 << 20).await;
    world.put(&(0..USERS).map(|n| (format!("u{n}"), n % 2 * 24, n, 1)).collect::<Vec<_>>()).await;
    world.apply(&[("totals.yaml", TOTALS)]).await;
    world.fresh().await;
    world.runner.take().unwrap().stop().await;
    world
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_ends_at_any_step_is_seen_whole_or_not_at_all() {
    let mut world = started(1).await;
    let reader = Reader::start(&world);
    for (n, step) in [Step::Claimed, Step::Staged, Step::Published, Step::Staged].into_iter().enumerate() {
        let n = n as i64;
        let name = format!("ends {n}");
        let there = gates::stop(&name, step);
        let ending = start_runner(world.cluster.clone(), world.sql.clone(), name);
        world.put(&[("u1".into(), 0, 1000 + n, 1)]).await;
        tokio::time::timeout(DEADLINE, there).await.unwrap().unwrap();
        let published = look(&world.sql).await.2 == USERS + n + 1;
        assert_eq!(published, step == Step::Published, "{step:?}");
        drop(ending);
        // Another one goes on.
        world.runner = Some(start_runner(world.cluster.clone(), world.sql.clone(), format!("goes on {n}")));
        world.fresh().await;
        assert_eq!(look(&world.sql).await, (USERS, 1, USERS + n + 1), "{step:?}");
        world.runner.take().unwrap().stop().await;
    }
    assert!(reader.end().await > 0);
    // Each run is in the log once, whatever became of who ran it.
    let runs = world.runs().await;
    assert_eq!(runs.iter().filter(|r| r.status == "published").count(), 5, "{runs:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runners_and_appliers_that_race_are_seen_whole() {
    let mut world = started(1).await;
    let reader = Reader::start(&world);
    let start = |name: &str| start_runner(world.cluster.clone(), world.sql.clone(), name.into());
    let (one, two) = (start("one"), start("two"));
    let changed = TOTALS.replace("count(*) as total", "count(*) + 0 as total");
    for n in 0..8 {
        world.put(&[("u1".into(), 0, 1000 + n, 1)]).await;
        // Two people apply at once, each another text; what is planned on what is no more is refused.
        let order =
            |text: &str| api::ApplyOptions { files: [("totals.yaml".to_owned(), text.to_owned())].into(), ..api::ApplyOptions::default() };
        let (a, b) = (order(TOTALS), order(&changed));
        let applied = tokio::join!(api::apply(&world.cluster, &world.sql, &a), api::apply(&world.cluster, &world.sql, &b));
        assert!(applied.0.is_ok() || applied.1.is_ok(), "{applied:?}");
    }
    world.runner = Some(one);
    world.fresh().await;
    two.stop().await;
    assert_eq!(look(&world.sql).await, (USERS, 1, USERS + 8));
    assert!(reader.end().await > 0);
}

/// Starts a runner and a run, which stops at this step.
async fn stopped_at(world: &mut World, runner: &str, step: Step) -> gates::GoOn {
    let there = gates::stop(runner, step);
    world.runner = Some(start_runner(world.cluster.clone(), world.sql.clone(), runner.into()));
    world.put(&[("u1".into(), 0, 1000, 1)]).await;
    tokio::time::timeout(DEADLINE, there).await.unwrap().unwrap()
}

/// The tablets of the table in key order, once all are open.
async fn tablets(world: &World) -> Vec<TabletId> {
    let (table, mut catalog) = (world.cluster.table("test.totals").unwrap().id, world.cluster.catalog());
    while !catalog.tablets_of(table).iter().all(|tablet| tablet.open) {
        catalog = world.cluster.catalog_after(catalog.version).await;
    }
    catalog.tablets_of(table).iter().map(|tablet| tablet.id).collect()
}

async fn carry_out(world: &World, procedure: Procedure) {
    world.cluster.submit(Command::Begin { procedure }).await.unwrap();
    procedures_done(world).await;
}

async fn procedures_done(world: &World) {
    let done = async {
        loop {
            let Ok(Reply::Procedures { procedures }) = world.cluster.submit(Command::ListProcedures).await else { panic!("no list") };
            assert!(procedures.iter().all(|p| p.error.is_none()), "{procedures:?}");
            if procedures.iter().all(|p| p.ended_at.is_some()) {
                return;
            }
        }
    };
    tokio::time::timeout(DEADLINE, done).await.unwrap();
}

async fn split(world: &World, tablet: usize, user: &str) {
    let at = world.cluster.table("test.totals").unwrap().key_schema().encode(&[Some(Value::String(user.into()))]).unwrap();
    carry_out(world, Procedure::Split { tablet: tablets(world).await[tablet], at: Some(at) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_finds_the_tablets_that_were_cut_anew_since_it_was_planned() {
    let world = started(1).await;
    split(&world, 0, "u2").await;
    let context = world.sql.context(std::collections::HashMap::new()).unwrap();
    let plan = context.sql("select total from test.totals").await.unwrap().create_physical_plan().await.unwrap();
    split(&world, 1, "u3").await;
    let parts = tablets(&world).await;
    carry_out(&world, Procedure::Merge { tablets: [parts[0], parts[1]] }).await;
    let batches = datafusion::physical_plan::collect(plan, context.task_ctx()).await.unwrap();
    assert_eq!(batches.iter().map(|batch| batch.num_rows() as i64).sum::<i64>(), USERS);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn split_move_and_merge_carry_a_staged_run_and_a_clone_leaves_it_behind() {
    let mut world = started(3).await;
    let go_on = stopped_at(&mut world, "is carried", Step::Staged).await;
    let reader = Reader::start(&world);
    split(&world, 0, "u2").await;
    split(&world, 1, "u3").await;
    let parts = tablets(&world).await;
    carry_out(&world, Procedure::Move { tablet: parts[2], to: None }).await;
    carry_out(&world, Procedure::Merge { tablets: [parts[0], parts[1]] }).await;
    // Its own run fails, so that it goes on to show what it was cloned with. The cast keeps the column's type, as a clone requires.
    let failing = TOTALS.replace("count(*) as", "count(*) / (count(*) - sum(n)::bigint) as") + "retries: 0\n";
    let files = [("totals.yaml".to_owned(), failing)].into();
    api::apply(&world.cluster, &world.sql, &api::ApplyOptions { files, environment: "dev".into(), ..api::ApplyOptions::default() })
        .await
        .unwrap();
    procedures_done(&world).await;
    assert_eq!(look(&world.sql).await, (USERS, 1, USERS));
    go_on.send(()).unwrap();
    world.settled().await;
    assert_eq!(look(&world.sql).await, (USERS, 1, USERS + 1));
    assert_eq!(world.rows("select total, count(*) from test__dev.totals group by 1").await, [format!("{USERS} | {USERS}")]);
    assert!(reader.end().await > 0);
    let runs: Vec<_> = world.runs().await.into_iter().filter(|run| run.table == "test.totals").map(|run| run.status).collect();
    assert_eq!(runs, ["published"; 2], "it was not made again");
}

/// Waits until all masters vote, and takes the leader out of the world.
async fn leader(world: &mut World) -> master::Master {
    loop {
        let Ok(Reply::Masters { nodes }) = world.cluster.submit(Command::ListMasters).await else { continue };
        let Some(leader) = nodes.iter().find(|node| node.leads).filter(|_| nodes.iter().filter(|node| node.votes).count() == 3) else {
            continue;
        };
        return world.masters.remove(world.masters.iter().position(|m| m.local_addr().to_string() == leader.address).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_publish_whose_master_is_lost_is_seen_whole_and_once() {
    for step in [Step::Staged, Step::Published] {
        let mut world = started(3).await;
        split(&world, 0, "u2").await;
        let (leader, reader) = (tokio::time::timeout(DEADLINE, leader(&mut world)).await.unwrap(), Reader::start(&world));
        stopped_at(&mut world, "loses its master", step).await.send(()).unwrap();
        leader.shutdown().await.unwrap();
        world.fresh().await;
        assert_eq!((look(&world.sql).await, world.version("test.totals")), ((USERS, 1, USERS + 1), 2), "{step:?}");
        assert!(reader.end().await > 0);
    }
}
