//! Tables that were compiled under other SQL semantics: they keep their rows and do not run, until an apply recomputes them.

use crate::api::{self, ApplyOptions};
use crate::deploy::apply::{compile, definition, project};
use crate::tests::harness::World;
use derived::Artifact;
use derived::deploy::plan::{Change, Entry, Put};
use protocol::rpc::master::Command;

fn options(yaml: &str) -> ApplyOptions {
    ApplyOptions { files: [("t.yaml".to_owned(), yaml.to_owned())].into(), ..ApplyOptions::default() }
}

/// Deploys `test.t` with the fingerprint of other semantics, changed by `edit`.
async fn deploy(world: &World, yaml: &str, edit: impl FnOnce(&mut Artifact)) {
    let compiled = compile(&world.cluster, &world.sql, project(&options(yaml).files, ""), "").await.unwrap();
    let mut artifact = Artifact { fingerprint: "other".into(), ..compiled.artifacts().next().unwrap().clone() };
    edit(&mut artifact);
    let put = vec![definition(&Put { environment: String::new(), artifact, renamed_from: None, cloned: false, widens: false }).unwrap()];
    let command = Command::ApplyDefinitions { sources: Vec::new(), put, remove: Vec::new(), base: None, seeds: String::new() };
    world.cluster.submit(command).await.unwrap();
}

/// The table's entry in the plan.
async fn planned(world: &World, yaml: &str) -> Entry {
    api::show_plan(&world.cluster, &world.sql, &options(yaml)).await.unwrap().tables.remove(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outdated_table_keeps_its_rows_until_an_apply() {
    let world = World::new().await;
    let yaml = "name: test.t\nkey: {unique: [id]}\nsql: select id, n from raw.events\n";
    world.put(&[("u".into(), 1, 1, 7)]).await;
    deploy(&world, yaml, |_| {}).await;
    world.fresh().await;
    deploy(&world, yaml, |old| (old.sql_version, old.difference) = (1, Some("it rounds".into()))).await;
    world.put(&[("u".into(), 1, 1, 8)]).await;
    let (status, entry) = (world.settled().await.tables[0].clone(), planned(&world, yaml).await);
    assert!(entry.repair.as_ref().is_some_and(|notice| notice.contains("it rounds") && notice.contains("`stele derived apply`")));
    assert_eq!((entry.change, &status.repair, &status.broken), (Change::Changed, &entry.repair, &entry.repair));
    assert!(api::audit(&world.cluster, &world.sql, "test.t").await.unwrap_err().message.contains("it rounds"));
    let backfill = api::backfill(&world.cluster, None, "test.t", None, api::BackfillOptions::default()).await;
    assert!(backfill.unwrap_err().message.contains("it rounds"));
    assert_eq!(world.rows("select n from test.t").await, ["7"]);
    world.apply(&[("t.yaml", yaml)]).await;
    world.fresh().await;
    assert_eq!(world.rows("select n from test.t").await, ["8"]);
    assert_eq!(planned(&world, yaml).await.repair, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_apply_moves_overlapping_versions_apart() {
    let world = World::new().await;
    let yaml = "name: test.t\nstrategy: {scd2: {key: [user], updated_at: at}}\nsql: select \"user\", at from raw.events where n = 3\n";
    world.put(&[1, 2, 3].map(|n| ("u".into(), n, n, n))).await;
    // A plain table of the same form stores the versions from 1:00 to 5:00, from 2:00 to 3:00, and from 3:00 on.
    deploy(&world, yaml, |old| {
        old.strategy = derived::artifact::Strategy::Replace;
        old.sql =
            "select \"user\", at, at as valid_from, case n when 1 then at + interval '4 hours' when 2 then at + interval '1 hour' end \
            as valid_to from raw.events"
                .into();
    })
    .await;
    world.fresh().await;
    deploy(&world, yaml, |old| old.revision = 0).await;
    world.apply(&[("t.yaml", yaml)]).await;
    world.fresh().await;
    let versions = world.rows("select valid_from, valid_to from test.t").await.join(", ").replace("2026-01-01T", "");
    assert_eq!(versions, "01:00:00 | 05:00:00, 05:00:00 | 05:00:00.000001, 05:00:00.000001 | ");
    assert_eq!(api::verify(&world.cluster, "test.t", api::Repair::No).await.unwrap().state, api::VerifyState::Sound);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cast_that_keeps_a_history_is_named() {
    let world = World::new().await;
    let yaml = |x: &str| format!("name: test.t\nstrategy: {{scd2: {{key: [id], check: [x]}}}}\nsql: select id, {x} as x from raw.events\n");
    world.put(&[("u".into(), 1, 1, 7)]).await;
    deploy(&world, &yaml("n * 1.5::float8"), |_| {}).await;
    world.fresh().await;
    deploy(&world, &yaml("n * 1.5::float8"), |old| (old.sql_version, old.difference) = (1, Some("it rounds".into()))).await;
    let refusal = api::apply(&world.cluster, &world.sql, &options(&yaml("n * 1.5"))).await.unwrap_err().message;
    assert!(refusal.contains("cast the column 'x' to its deployed type float64"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_stops_at_wrong_settings_and_names_the_copies_that_it_drops() {
    let world = World::new().await;
    let yaml = |n: &str| format!("name: test.t\nkey: {{unique: [id]}}\nsql: select id, {n} as n from raw.events\n");
    let mut wrong = options(&yaml("n"));
    wrong.files.insert("stele.yaml".into(), "name: two\nsql_version: 1\n".into());
    assert!(api::show_plan(&world.cluster, &world.sql, &wrong).await.unwrap_err().message.starts_with("stele.yaml"));

    world.apply(&[("t.yaml", &yaml("n"))]).await;
    let in_dev = |n: &str| ApplyOptions { environment: "dev".into(), ..options(&yaml(n)) };
    api::apply(&world.cluster, &world.sql, &in_dev("n + 1")).await.unwrap();
    let warnings = api::show_plan(&world.cluster, &world.sql, &in_dev("n")).await.unwrap().warnings;
    assert_eq!(warnings, ["test__dev.t is dropped with its rows, because the project defines it as production does"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_environment_keeps_its_history_when_the_project_returns_to_that_of_production() {
    let world = World::new().await;
    let yaml = |n: &str| format!("name: test.t\nstrategy: {{scd2: {{key: [id], check: [n]}}}}\nsql: select id, {n} as n from raw.events\n");
    let in_dev = |n: &str| ApplyOptions { environment: "dev".into(), ..options(&yaml(n)) };
    world.put(&[("u".into(), 1, 1, 7)]).await;
    world.apply(&[("t.yaml", &yaml("n"))]).await;
    api::apply(&world.cluster, &world.sql, &in_dev("n + 1")).await.unwrap();
    world.fresh().await;
    let refusal = api::apply(&world.cluster, &world.sql, &in_dev("n")).await.unwrap_err().message;
    assert!(refusal.contains("test__dev.t would be dropped with its scd2 history"), "{refusal}");
    let frozen = Some(derived::artifact::retained_history::Frozen::Drop);
    api::apply(&world.cluster, &world.sql, &ApplyOptions { frozen, ..in_dev("n") }).await.unwrap();
    assert!(world.cluster.catalog().definition("test__dev.t").is_none());
}
