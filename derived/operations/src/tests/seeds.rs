//! Seeds: loading and changing the lookup tables of a project.

use super::harness::World;
use super::harness::start_runner;
use crate::api;
use common::row::{ReadSpec, Row};
use futures::TryStreamExt;
use runner::report::string_enums::SeedStatus;
use std::collections::BTreeSet;

const NAMES: &str = "name: a.names\nkey: {partition: [name, user], unique: [name, user]}\nsql: select s.name, e.user, count(*) as n from raw.events e join seeds.names s on s.user = e.user group by 1, 2\n";
const OTHERS: &str =
    "name: a.others\nkey: {partition: [user], unique: [user]}\nsql: select \"user\", count(*) as n from raw.events group by 1\n";

fn order(csv: &str) -> api::ApplyOptions {
    let files = [("seeds/names.csv", csv), ("derived/names.yaml", NAMES), ("derived/others.yaml", OTHERS)];
    api::ApplyOptions { files: files.into_iter().map(|(p, t)| (p.to_owned(), t.to_owned())).collect(), ..api::ApplyOptions::default() }
}

async fn apply(world: &World, csv: &str) -> (SeedStatus, u64, u64) {
    let found = api::apply(&world.cluster, &world.sql, &order(csv)).await.unwrap();
    world.fresh().await;
    (found.seeds[0].status.clone(), found.seeds[0].written, found.seeds[0].deleted)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_is_loaded_as_a_difference_and_only_changed_rows_are_changes() {
    let world = World::new().await;
    world.put(&[("u1".into(), 1, 1, 1), ("u2".into(), 1, 2, 1), ("u3".into(), 1, 3, 1)]).await;
    assert_eq!(apply(&world, "user,name\nu1,ann\nu2,bob\n").await, (SeedStatus::Created, 2, 0));
    let names = "select name, \"user\", n from a.names";
    assert_eq!(world.rows(names).await, ["ann | u1 | 1", "bob | u2 | 1"]);
    let versions = [world.version("a.names"), world.version("a.others")];
    assert_eq!(apply(&world, "user,name\nu2,bob\nu1,ann\n").await, (SeedStatus::Unchanged, 0, 0), "the order of rows means nothing");
    assert_eq!([world.version("a.names"), world.version("a.others")], versions);
    assert_eq!(apply(&world, "user,name\nu2,bill\nu3,cy\n").await, (SeedStatus::Changed, 2, 1));
    assert_eq!(world.rows(names).await, ["bill | u2 | 1", "cy | u3 | 1"]);
    assert!(world.version("a.names") > versions[0]);
    assert_eq!(world.version("a.others"), versions[1], "it does not read the seed");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_rows_of_a_seed_come_and_change_at_once() {
    let world = World::new().await;
    world.put(&[("u1".into(), 1, 1, 1)]).await;
    for name in ["ann", "bob"] {
        let csv = (0..2_500).fold("user,name\n".to_owned(), |csv, n| csv + &format!("u{n},{name}\n"));
        apply(&world, &csv).await;
        let table = world.cluster.table("seeds.names").unwrap();
        let rows: Vec<Vec<Row>> = world.cluster.read(&table, ReadSpec::default(), None).try_collect().await.unwrap();
        let written: BTreeSet<_> = rows.iter().flatten().flat_map(|row| &row.cells).map(|cell| cell.timestamp).collect();
        assert_eq!((rows.iter().flatten().count(), written.len()), (2_500, 1), "all rows of one request have one time");
    }
}

/// Tells names from 'b' on from those before.
const LATER: &str =
    "name: a.later\nkey: {partition: [user], unique: [user]}\nsql: select s.user, s.name >= 'b' as later from seeds.names s\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seed_that_no_single_write_takes_is_loaded_beside_and_comes_whole() {
    let world = World::with_memtable(64 << 20).await;
    let load = async |environment: &str, letter: &str| {
        // Five rows of 1 MiB.
        let csv = (0..5).fold("user,name\n".to_owned(), |csv, n| csv + &format!("u{n},{}\n", letter.repeat(1 << 20)));
        let files = [("seeds/names.csv".to_owned(), csv), ("derived/later.yaml".to_owned(), LATER.to_owned())].into();
        let order = api::ApplyOptions { files, environment: environment.into(), ..api::ApplyOptions::default() };
        let found = api::apply(&world.cluster, &world.sql, &order).await.unwrap();
        world.fresh().await;
        found.seeds[0].status.clone()
    };
    assert_eq!(load("", "a").await, SeedStatus::Created);
    assert_eq!(world.rows("select distinct later from a.later").await, ["false"]);
    let first = world.cluster.table("seeds.names").unwrap().id;
    assert_eq!(load("", "b").await, SeedStatus::Changed);
    assert_eq!(world.rows("select distinct later from a.later").await, ["true"]);
    assert_ne!(world.cluster.table("seeds.names").unwrap().id, first, "another table has taken its place");
    assert_eq!(load("dev", "a").await, SeedStatus::Created);
    assert_eq!(world.rows("select distinct later from a__dev.later").await, ["false"]);
    assert_eq!(world.rows("select distinct later from a.later").await, ["true"]);
    let environments: Vec<_> = api::environments(&world.cluster.catalog()).into_iter().map(|e| e.name).collect();
    assert!(environments.len() == 2 && environments[0] == "dev" && environments[1].starts_with("undo"), "{environments:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seed_with_other_columns_takes_its_place_whole_and_with_the_tables_that_read_them() {
    let mut world = World::new().await;
    world.put(&[("u1".into(), 1, 1, 1), ("u2".into(), 1, 2, 1)]).await;
    apply(&world, "user,name\nu1,ann\nu2,bob\n").await;
    if let Some(runner) = world.runner.take() {
        runner.stop().await;
    }
    let mut other = order("user,nick,age\nu1,anna,7\nu2,bill,8\n");
    other.files.insert("derived/names.yaml".into(), NAMES.replace("s.name,", "s.nick as name,"));
    for expected in [(SeedStatus::Rebuilt, 2), (SeedStatus::Unchanged, 0)] {
        let found = api::apply(&world.cluster, &world.sql, &other).await.unwrap();
        assert_eq!((found.seeds[0].status.clone(), found.seeds[0].written), expected, "the second time it is on its way");
    }
    // Nobody builds what reads it now: all serves as it was.
    assert_eq!(world.rows("select * from seeds.names").await, ["u1 | ann", "u2 | bob"]);
    assert_eq!(world.rows(NAMED).await, ["ann | u1 | 1", "bob | u2 | 1"]);
    world.runner = Some(start_runner(world.cluster.clone(), world.sql.clone(), "second".into()));
    world.fresh().await;
    assert_eq!(world.rows("select * from seeds.names").await, ["u1 | anna | 7", "u2 | bill | 8"]);
    assert_eq!(world.rows(NAMED).await, ["anna | u1 | 1", "bill | u2 | 1"]);
    let kept = api::environments(&world.cluster.catalog());
    assert!(kept.len() == 1 && kept[0].seeds.len() == 1 && kept[0].tables.len() == 1, "one change is kept as one: {kept:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seed_gets_more_columns_though_nothing_else_changes() {
    let world = World::new().await;
    world.put(&[("u1".into(), 1, 1, 1)]).await;
    apply(&world, "user,name\nu1,ann\n").await;
    assert_eq!(apply(&world, "user,name,age\nu1,eve,5\n").await, (SeedStatus::Rebuilt, 1, 0));
    assert_eq!(world.rows("select name, age from seeds.names").await, ["eve | 5"]);
    assert_eq!(world.rows(NAMED).await, ["eve | u1 | 1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_takes_no_place_of_a_table_that_applications_write() {
    let world = World::new().await;
    let files = [("seeds/raw.events.csv".to_owned(), "user,name\nu1,ann\n".to_owned())].into();
    let order = api::ApplyOptions { files, ..api::ApplyOptions::default() };
    let wrong = api::apply(&world.cluster, &world.sql, &order).await.unwrap_err();
    assert!(wrong.message.contains("seeds/raw.events.csv") && wrong.message.contains("another name"), "{wrong}");
}

const NAMED: &str = "select name, \"user\", n from a.names";

/// Applies to `dev`: what became of the seed and of each table.
async fn try_out(world: &World, csv: &str) -> ((SeedStatus, u64, u64), Vec<&'static str>) {
    let order = api::ApplyOptions { environment: "dev".into(), ..order(csv) };
    let found = api::apply(&world.cluster, &world.sql, &order).await.unwrap();
    world.fresh().await;
    let seed = &found.seeds[0];
    ((seed.status.clone(), seed.written, seed.deleted), found.tables.iter().map(|t| t.status).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_environment_has_a_seed_that_differs_for_itself_with_all_that_reads_it() {
    let world = World::new().await;
    world.put(&[("u1".into(), 1, 1, 1), ("u2".into(), 1, 2, 1), ("u3".into(), 1, 3, 1)]).await;
    apply(&world, "user,name\nu1,ann\nu2,bob\n").await;
    let dev = NAMED.replace("a.names", "a__dev.names");
    assert_eq!(try_out(&world, "user,name\nu1,ann\nu2,bill\n").await, ((SeedStatus::Created, 2, 0), vec!["rebuilt", "unchanged"]));
    assert_eq!(world.rows(&dev).await, ["ann | u1 | 1", "bill | u2 | 1"]);
    assert_eq!(try_out(&world, "user,name\nu1,ann\nu3,cy\n").await, ((SeedStatus::Changed, 1, 1), vec!["rebuilt", "unchanged"]));
    assert_eq!(world.rows(&dev).await, ["ann | u1 | 1", "cy | u3 | 1"]);
    assert_eq!(world.rows(NAMED).await, ["ann | u1 | 1", "bob | u2 | 1"], "production has its own");
    let catalog = world.cluster.catalog();
    assert_eq!(api::tables_apart(&catalog, ["", "dev"]).unwrap(), ["a.names", "seeds.names"]);
    let differs = api::diff(&world.cluster, world.runner.as_ref(), "seeds.names", ["", "dev"], false).await.unwrap();
    assert_eq!((differs.same, differs.only_first, differs.only_second, differs.changed), (1, 1, 1, 0));
    // As production has it, there is nothing left that differs.
    assert_eq!(try_out(&world, "user,name\nu1,ann\nu2,bob\n").await, ((SeedStatus::Unchanged, 0, 0), vec!["unchanged", "unchanged"]));
    assert!(api::environments(&world.cluster.catalog()).is_empty());
    assert!(world.cluster.table("seeds__dev.names").is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn seeds_of_an_environment_are_promoted_and_put_back_with_its_tables() {
    let world = World::new().await;
    world.put(&[("u1".into(), 1, 1, 1), ("u2".into(), 1, 2, 1)]).await;
    apply(&world, "user,name\nu1,ann\nu2,bob\n").await;
    // A seed of another form, which production's table could not hold.
    try_out(&world, "user,name,age\nu1,ann,7\nu2,bill,8\n").await;
    api::promote(&world.cluster, world.runner.as_ref(), "dev").await.unwrap();
    world.fresh().await;
    assert_eq!(world.rows(NAMED).await, ["ann | u1 | 1", "bill | u2 | 1"]);
    assert_eq!(world.rows("select age from seeds.names").await, ["7", "8"]);
    assert_eq!(apply(&world, "user,name,age\nu1,ann,7\nu2,bill,8\n").await, (SeedStatus::Unchanged, 0, 0));
    let kept = api::environments(&world.cluster.catalog());
    assert!(kept.len() == 1 && kept[0].until.is_some() && kept[0].seeds[0].name == "seeds.names", "{kept:?}");
    api::promote(&world.cluster, world.runner.as_ref(), &kept[0].name).await.unwrap();
    world.fresh().await;
    assert_eq!(world.rows(NAMED).await, ["ann | u1 | 1", "bob | u2 | 1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_tags_of_a_seed_hold_for_other_projects_and_are_not_lost_beside_production() {
    let world = World::new().await;
    let csv = ("seeds/names.csv", "user,name\nu1,ann\n");
    let reader = ("derived/all.yaml", "name: a.all\nkey: {partition: [user]}\nsql: select \"user\", name from seeds.names\n");
    world.apply(&[csv]).await;
    world.apply(&[csv, ("seeds/names.yaml", "columns: {name: {tags: [personal]}}\n")]).await;
    let source = ("sources/names.yaml", "name: seeds.names\nkey: [user: string]\ncolumns: {name: string}\nundeclared: none\n");
    let cases = [(vec![reader], "", None), (vec![reader, source], "dev", None), (vec![reader, source], "", Some("a.all".to_owned()))];
    for (files, environment, select) in cases {
        let files = files.into_iter().map(|(p, t)| (p.to_owned(), t.to_owned())).collect();
        let order = api::ApplyOptions { files, environment: environment.into(), select, ..api::ApplyOptions::default() };
        let refused = api::validate(&world.cluster, &world.sql, &order).await.unwrap_err();
        assert!(refused.message.contains("tag"), "{refused}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_seed_with_other_rows_is_among_what_has_changed() {
    let world = World::new().await;
    apply(&world, "user,name\nu1,ann\n").await;
    let changed = api::ApplyOptions { select: Some("changed+".into()), ..order("user,name\nu1,anna\n") };
    let plan = api::show_plan(&world.cluster, &world.sql, &changed).await.unwrap();
    assert_eq!((plan.changes, plan.tables.iter().map(|t| t.name.as_str()).collect::<Vec<_>>()), (true, vec!["a.names"]));
}
