//! Tables that an earlier release has deployed: they stay unchanged if their rows are right, and an apply repairs the others.

use crate::api::{self, ApplyOptions};
use crate::deploy::apply::{compile, definition, project};
use crate::tests::harness::World;
use common::value::ValueType;
use derived::Artifact;
use derived::deploy::plan::{Change, Entry, Put};
use protocol::rpc::master::Command;

fn options(yaml: &str) -> ApplyOptions {
    ApplyOptions { files: [("t.yaml".to_owned(), yaml.to_owned())].into(), ..ApplyOptions::default() }
}

/// Deploys `test.t` as revision 0 would have, which differs from the current one by `edit`.
async fn deploy_outdated(world: &World, yaml: &str, edit: impl FnOnce(&mut Artifact)) {
    let compiled = compile(&world.cluster, &world.sql, project(&options(yaml).files, ""), "").await.unwrap();
    let mut artifact = Artifact { revision: 0, ..compiled.artifacts().next().unwrap().clone() };
    edit(&mut artifact);
    let put = vec![definition(&Put { environment: String::new(), artifact, renamed_from: None, cloned: false, widens: false }).unwrap()];
    let command = Command::ApplyDefinitions { sources: Vec::new(), put, remove: Vec::new(), base: None, seeds: String::new() };
    world.cluster.submit(command).await.unwrap();
}

/// The table's entry in the plan. The status must have the same notice.
async fn planned(world: &World, yaml: &str) -> Entry {
    let status = world.settled().await;
    let entry = api::show_plan(&world.cluster, &world.sql, &options(yaml)).await.unwrap().tables.remove(0);
    assert_eq!(entry.repair, status.tables[0].repair);
    entry
}

async fn repair(world: &World, yaml: &str, change: Change, cause: &str) {
    let entry = planned(world, yaml).await;
    let is_explained = entry.repair.as_ref().is_some_and(|notice| notice.contains(cause) && notice.contains("`stele derived apply"));
    assert!(entry.change == change && is_explained, "{entry:?}");
    world.apply(&[("t.yaml", yaml)]).await;
    let entry = planned(world, yaml).await;
    assert_eq!((entry.change, entry.repair), (Change::Unchanged, None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_plan_of_the_same_sql_is_no_change() {
    let world = World::new().await;
    let yaml = "name: test.t\nkey: {unique: [id]}\nsql: select id, n from raw.events where n > 0\n";
    deploy_outdated(&world, yaml, |old| {
        (old.fingerprint, old.conditions, old.spec.key[0].nullable) = ("another plan".into(), Vec::new(), true);
    })
    .await;
    assert_eq!(planned(&world, yaml).await.change, Change::Unchanged);
    // An ignored edit may have removed parentheses.
    assert!(planned(&world, yaml).await.note.is_some_and(|note| note.contains("verify --recompute test.t")));
    assert_eq!(planned(&world, &yaml.replace("> 0", "> 1")).await.change, Change::Breaking);
    let described = format!("{yaml}description: Events.\n");
    assert_eq!(planned(&world, &described).await.change, Change::Metadata);
    world.apply(&[("t.yaml", &described)]).await;
    assert_eq!(planned(&world, &described).await.change, Change::Unchanged);
    assert_eq!(planned(&world, &described).await.note, None);
    assert_eq!(world.runs().await.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edit_of_parentheses_recomputes_the_table() {
    let world = World::new().await;
    let plain = "name: test.t\nkey: {unique: [id]}\nsql: select id, n - id - 1 as m from raw.events\n";
    let enclosed = |text: &str| text.replace("id - 1", "(id - 1)");
    world.put(&[("u".into(), 1, 1, 7)]).await;
    // Revision 0 gave both the same fingerprint.
    let compiled = compile(&world.cluster, &world.sql, project(&options(plain).files, ""), "").await.unwrap();
    deploy_outdated(&world, &enclosed(plain), |old| old.fingerprint.clone_from(&compiled.artifacts().next().unwrap().fingerprint)).await;
    assert_eq!(planned(&world, &enclosed(plain)).await.change, Change::Unchanged);
    assert_eq!(planned(&world, plain).await.change, Change::Changed);
    for (yaml, value) in [(enclosed(plain) + "description: Events.\n", "7"), (plain.to_owned(), "5"), (enclosed(plain), "7")] {
        world.apply(&[("t.yaml", &yaml)]).await;
        assert_eq!(planned(&world, &yaml).await.change, Change::Unchanged);
        assert_eq!(world.rows("select m from test.t").await, [value]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_keeps_the_order_of_its_columns() {
    let world = World::new().await;
    let yaml = "name: test.t\nkey: {unique: [id]}\nsql: select id, n, n + 1 as m from raw.events\n";
    deploy_outdated(&world, yaml, |old| {
        old.fingerprint = "another plan".into();
        old.columns.swap(1, 2);
        old.spec.columns.reverse();
    })
    .await;
    assert_eq!(planned(&world, yaml).await.change, Change::Unchanged);
    world.put(&[("u".into(), 1, 1, 7)]).await;
    world.fresh().await;
    assert_eq!(world.rows("select m from test.t").await, ["8"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_omitted_column_is_followed_at_once_and_reported_until_the_repair() {
    let world = World::new().await;
    let yaml = "name: test.t\nkey: {unique: [id]}\n\
        sql: select id, c from raw.events e, lateral (select count(*) as c from raw.log l where l.n = e.n) p\n";
    world.put_into("raw.log", &[("u".into(), 1, 1, 7)]).await;
    deploy_outdated(&world, yaml, |old| old.inputs[0].columns = Some(vec!["id".into()])).await;
    for (n, count) in [(0, "0"), (7, "1")] {
        world.put(&[("u".into(), 1, 1, n)]).await;
        world.fresh().await;
        assert_eq!(world.rows("select c from test.t").await, [count]);
    }
    assert_eq!(planned(&world, &yaml.replace("id, c", "id, c, 1 as more")).await.change, Change::Breaking, "its rows cannot be kept");
    repair(&world, yaml, Change::Changed, "updates of raw.events.n were missed").await;
    assert!(world.runs().await.pop().unwrap().path.starts_with("whole"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrected_construct_another_type_and_sql_that_is_now_an_error_are_reported() {
    let world = World::new().await;
    let yaml = "name: test.t\nretries: 0\nsql: select n from raw.events\n";
    deploy_outdated(&world, yaml, |old| (old.columns[0].ty, old.spec.columns[0].ty) = (ValueType::String, ValueType::String)).await;
    repair(&world, yaml, Change::Breaking, "the type of column 'n' changes to int64").await;
    deploy_outdated(&world, yaml, |old| old.sql = "select n from raw.events a, raw.events b".into()).await;
    repair(&world, yaml, Change::Changed, "its SQL is now an error").await;
    let yaml = "name: test.t\nsql: select count(l.*) as n from raw.events e left join raw.log l on l.id = e.id\n";
    deploy_outdated(&world, yaml, |_| {}).await;
    repair(&world, yaml, Change::Changed, "whole row").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn overlapping_versions_are_reported_and_moved_apart() {
    let world = World::new().await;
    let yaml = "name: test.t\nstrategy: {scd2: {key: [user], updated_at: at}}\nsql: select \"user\", at from raw.events where n = 3\n";
    world.put(&[1, 2, 3].map(|n| ("u".into(), n, n, n))).await;
    // A plain table of the same form stores the versions from 1:00 to 5:00, from 2:00 to 3:00, and from 3:00 on.
    deploy_outdated(&world, yaml, |old| {
        old.strategy = derived::artifact::Strategy::Replace;
        old.sql =
            "select \"user\", at, at as valid_from, case n when 1 then at + interval '4 hours' when 2 then at + interval '1 hour' end \
            as valid_to from raw.events"
                .into();
    })
    .await;
    world.fresh().await;
    deploy_outdated(&world, yaml, |_| {}).await;
    repair(&world, yaml, Change::Changed, "overlapping versions").await;
    let versions = world.rows("select valid_from, valid_to from test.t").await.join(", ").replace("2026-01-01T", "");
    assert_eq!(versions, "01:00:00 | 05:00:00, 05:00:00 | 05:00:00.000001, 05:00:00.000001 | ");
    assert_eq!(api::verify(&world.cluster, "test.t", api::Repair::No).await.unwrap().state, api::VerifyState::Sound);
    deploy_outdated(&world, yaml, |_| {}).await;
    assert_eq!(planned(&world, yaml).await.change, Change::Unchanged);
}
