//! Results that exceed the memory of a run in one process, attempts with a smaller footprint, and the reason for one process.

use super::{DAILY, events};
use crate::api::{self, Repair, VerifyState};
use crate::tests::harness::World;
use query::Sql;
use query::distributed::Tasks;
use runner::Runner;
use std::num::NonZeroUsize;

async fn assert_equals(world: &World, table: &str, columns: &str, sql: &str) {
    world.fresh().await;
    assert_eq!(world.rows(&format!("select {columns} from {table}")).await, world.rows(sql).await, "{table}");
    assert_eq!(api::verify(&world.cluster, table, Repair::No).await.unwrap().state, VerifyState::Sound, "{table}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_result_that_is_sorted_on_disk_equals_one_in_memory() {
    let mut world = World::new().await;
    world.run_within(0).await;
    let (days, totals) = ("select n, at::date as day from raw.events", "select id, sum(n) over (order by id) as total from raw.events");
    let daily = format!("name: test.days\n{DAILY}key: {{partition: [day]}}\nsql: {days}\n");
    let running = format!("name: test.totals\ndistribute: never\ncolumns: {{id: {{tests: [unique]}}}}\nsql: {totals}\n");
    world.put(&events(0..60)).await;
    world.apply(&[("days.yaml", &daily), ("totals.yaml", &running)]).await;
    world.fresh().await;
    world.delete(&events(5..12)).await;
    assert_equals(&world, "test.days", "n, day", days).await;
    assert_equals(&world, "test.totals", "id, total", totals).await;
    for memory in [0, 1 << 30] {
        world.run_within(memory).await;
        for table in ["test.days", "test.totals"] {
            let recomputed = api::verify_by_recomputing(&world.cluster, world.runner.as_ref(), table, Repair::No).await;
            assert_eq!(recomputed.unwrap().state, VerifyState::Sound, "{table} within {memory}");
        }
    }
    world.runs().await;
    assert_eq!(world.rows("select count(*) from system.run_stages where stage = 'compare'").await, ["0"]);
    let expected = [
        "test.days | one process: fewer than two stage workers are available",
        "test.totals | one process: its definition has `distribute: never`",
    ];
    assert_eq!(world.rows("select distinct table_name, execution from system.runs where rows_out > 0").await, expected);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_append_keeps_the_stored_rows_and_refuses_their_keys() {
    let mut world = World::new().await;
    world.run_within(0).await;
    let all = "name: test.all\nstrategy: append\nkey: {partition: [n]}\nsql: select n from raw.log\n";
    let by_id = "name: test.by_id\nstrategy: append\nretries: 0\nkey: {partition: [id], unique: [id]}\nsql: select id, n from raw.log\n";
    world.put_into("raw.log", &events(0..20)).await;
    world.apply(&[("all.yaml", all), ("by_id.yaml", by_id)]).await;
    world.fresh().await;
    world.put_into("raw.log", &events(20..50)).await;
    assert_equals(&world, "test.all", "n", "select n from raw.log").await;
    assert_equals(&world, "test.by_id", "id, n", "select id, n from raw.log").await;

    world.put_into("raw.log", &[("other".to_owned(), 0, 7, 1)]).await;
    let status = world.settled().await;
    let failures = &status.tables.iter().find(|table| table.table == "test.by_id").unwrap().failures;
    assert!(failures[0].error.contains("was appended before"), "{failures:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_that_exceeds_its_memory_goes_on_as_one_run_with_a_smaller_footprint() {
    let mut world = World::new().await;
    world.runner.take().unwrap().stop().await;
    let sql = Sql::within(world.cluster.clone(), 16 << 20).unwrap();
    world.runner = Some(Runner::start_within(32 << 20, world.cluster.clone(), sql, "small".into()));
    world.put(&events(0..20)).await;
    // 30,000 values of 1,000 bytes.
    let values = "select lpad((id * 1500 + i)::text, 1000, 'x') as v from raw.events, generate_series(1, 1500) as s(i)";
    let definition = |name: &str, select: &str| format!("name: test.{name}\nretries: 0\nrefresh: full\nsql: {select} from ({values}) t\n");
    let counted = definition("counted", "select count(distinct v) as n, count(*) as m");
    world.apply(&[("counted.yaml", &counted)]).await;
    assert_equals(&world, "test.counted", "n, m", "select 30000 as n, 30000 as m").await;

    world.apply(&[("counted.yaml", &counted), ("listed.yaml", &definition("listed", "select length(string_agg(v, '')) as n"))]).await;
    let status = world.settled().await;
    let failures = &status.tables.iter().find(|table| table.table == "test.listed").unwrap().failures;
    assert!(failures[0].error.contains("a single value or window frame does not fit"), "{failures:?}");
    world.runs().await;
    let runs = world.rows("select table_name, status, execution like '%smaller memory footprint%' from system.runs").await;
    assert_eq!(runs, ["test.counted | published | true", "test.listed | failed | true"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn references_within_a_table_are_checked_over_all_partitions() {
    let staff = "name: a.staff\nkey: {unique: [id]}\nretries: 0\ncolumns: {boss: {tests: [{references: {table: a.staff, column: id}}]}}\n\
                 sql: select id, max(nullif(n, 0)) as boss from raw.events group by 1\n";
    let person = |id: i64, boss: i64| ("u".to_owned(), 0_i64, id, boss);
    for tasks in [Tasks::Local, Tasks::Forced(NonZeroUsize::new(3).unwrap())] {
        let mut world = World::new().await;
        world.run_within(0).await;
        world.sql.set_distribution(tasks);
        world.put(&(1..=20).map(|id| person(id, id - 1)).collect::<Vec<_>>()).await;
        world.apply(&[("staff.yaml", staff)]).await;
        world.fresh().await;

        world.put(&[person(30, 31)]).await;
        assert_fails_for(&world, "(id = 30)").await;
        world.put(&[person(31, 7)]).await;
        world.fresh().await;
        world.delete(&[person(12, 11)]).await;
        assert_fails_for(&world, "(id = 13)").await;
        assert_eq!(world.rows("select count(*) from a.staff").await, ["22"]);
        world.put(&[person(13, 11)]).await;
        assert_equals(&world, "a.staff", "count(*)", "select 21").await;
        world.runs().await;
        assert_eq!(world.rows("select count(*) from system.run_stages where stage = 'compare'").await, ["0"]);
    }
}

async fn assert_fails_for(world: &World, key: &str) {
    let status = world.settled().await;
    let failures = &status.tables[0].failures;
    assert!(failures[0].error.contains("does not hold") && failures[0].error.contains(key), "{failures:?}");
}
