//! Runs whose edits are so many that they are staged as SSTables.

use super::harness::{World, changes, family, read, values};
use crate::procedures::{NewTablet, Source};
use crate::{Tablet, TabletOpen};
use bytes::Bytes;
use common::ErrorKind;
use common::edit::{EditCell, RowEdit};
use common::ids::{Epoch, RunId, Seq, TabletId};
use common::key::KeyRange;
use common::row::ReadSpec;
use common::schema::TableKind;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::time::Duration;

/// Three rows and more become SSTables.
fn world() -> World {
    let mut world = World::of(TableKind::Derived);
    world.tune = |config| (config.staged_sstable_bytes, config.log_segment_bytes) = (30, 1);
    world
}

/// Each letter is a key, whose row is replaced; without a value it is deleted.
fn edits(keys: &str, value: Option<u64>) -> Bytes {
    let (mut sets, mut packed) = (Vec::new(), Vec::new());
    value.iter().for_each(|n| EditCell { family: family("all"), qualifier: b"q", value: n.to_string().as_bytes() }.pack(&mut sets));
    keys.bytes().for_each(|key| RowEdit { sets: &sets, ..RowEdit::delete(&[key]) }.pack(&mut packed));
    packed.into()
}

async fn stage(tablet: &Tablet, run: u64, keys: &str) {
    tablet.stage_edits(RunId(run), 0, edits(keys, Some(run))).await.unwrap();
}

async fn apply(tablet: &Tablet, run: u64) {
    tablet.apply(&[(RunId(run), tablet.visible().next())]).await.unwrap();
}

async fn collect_orphans(tablet: &Tablet) -> usize {
    tablet.inner_for_tests().collect_orphans().await.unwrap()
}

async fn until_sstables_are(world: &World, count: usize) {
    let deleted = async { while world.objects("tablets/9/sst").await.len() != count {} };
    tokio::time::timeout(Duration::from_secs(20), deleted).await.unwrap();
}

#[tokio::test]
async fn a_run_may_be_larger_than_the_memory_for_staged_rows() {
    let mut world = world();
    world.tune = |config| (config.staged_sstable_bytes, config.staged_bytes) = (30, 1);
    let (_engine, t) = world.start().await;
    for (part, keys) in [(0, "abc"), (1, "def"), (1, "def"), (2, "g")] {
        t.stage_edits(RunId(1), part, edits(keys, Some(1))).await.unwrap();
    }
    until_sstables_are(&world, 2).await;
    assert!(values(&t, Seq::MAX).await.is_empty());
    apply(&t, 1).await;
    assert_eq!((values(&t, Seq(1)).await.len(), changes(&t, Seq::ZERO, Seq(1)).await.len()), (7, 7));
}

#[tokio::test]
async fn what_was_just_published_is_read_from_the_cache_and_as_of_its_version() {
    let mut world = world();
    let (engine, t) = world.start().await;
    for run in 1..=3 {
        stage(&t, run, "abc").await;
        apply(&t, run).await;
    }
    assert_eq!(values(&t, Seq(2)).await, ["a=2", "b=2", "c=2"]);
    assert_eq!(changes(&t, Seq(2), Seq(3)).await.len(), 3);
    assert_eq!(engine.metrics().sstable_bytes_read, 0);
}

#[tokio::test]
async fn what_is_dropped_refused_or_staged_twice_leaves_no_object() {
    let mut world = world();
    let (_engine, t) = world.start().await;
    assert_eq!(t.stage_edits(RunId(1), 0, edits("acb", Some(1))).await.unwrap_err().kind, ErrorKind::InvalidArgument);
    tokio::join!(stage(&t, 2, "abc"), stage(&t, 2, "abc"), stage(&t, 3, "def"));
    t.drop_staged(RunId(3)).await.unwrap();
    until_sstables_are(&world, 1).await;
    let (_engine, t) = world.start().await;
    apply(&t, 2).await;
    assert_eq!(values(&t, Seq::MAX).await, ["a=2", "b=2", "c=2"]);
}

#[tokio::test]
async fn orphan_collection_leaves_what_an_earlier_owner_has_staged() {
    let mut world = world();
    let (_, t) = world.start().await;
    for run in 1..=2 {
        stage(&t, run, "abc").await;
        apply(&t, run).await;
    }
    stage(&t, 3, "bcd").await;
    let (_engine, t) = world.start().await;
    assert_eq!(collect_orphans(&t).await, 0);
    apply(&t, 3).await;
    // Its manifest comes before the one that lists what was applied.
    t.compact().await.unwrap();
    collect_orphans(&t).await;
    let (_engine, t) = world.start().await;
    assert_eq!(values(&t, Seq::MAX).await, ["a=2", "b=3", "c=3", "d=3"]);
}

#[tokio::test]
async fn a_part_that_comes_again_after_a_move_gives_each_cell_once() {
    let mut world = world();
    let (engine, t) = world.start().await;
    stage_parts(&t, 1, &["abc".into(), "d".into()], true).await;
    engine.close_tablet(t.id()).await.unwrap();
    let (_engine, t) = world.start().await;
    stage_parts(&t, 1, &["abc".into(), "d".into()], true).await;
    apply(&t, 1).await;
    for _ in 0..2 {
        let rows = read(&t, ReadSpec { cells_per_column: 9, ..ReadSpec::default() }, Seq::MAX).await;
        assert_eq!(rows.iter().map(|row| row.cells.len()).collect::<Vec<_>>(), [1; 4]);
        t.flush().await.unwrap();
        t.compact().await.unwrap();
    }
}

#[tokio::test]
async fn splits_and_merges_carry_staged_runs_and_clones_leave_them() {
    let mut world = world();
    let (engine, t) = world.start().await;
    stage_parts(&t, 1, &["abcd".into(), "e".into()], true).await;
    stage(&t, 2, "bc").await;
    stage(&t, 3, "abcde").await;
    let new = |id, range| NewTablet { tablet: TabletId(id), table: t.table().id, range };
    let open = async |new: &NewTablet| {
        engine.open_tablet(TabletOpen { tablet: new.tablet, range: new.range.clone(), ..world.opening() }).await.unwrap()
    };
    let parts = [new(10, KeyRange::new(Bytes::new(), Some(Bytes::from("c")))), new(11, KeyRange::new(Bytes::from("c"), None))];
    let (procedures, clone, merged) = (engine.procedures(), new(12, KeyRange::ALL), new(13, KeyRange::ALL));
    engine.close_tablet(t.id()).await.unwrap();
    procedures.clone_tablet(&Source::Tablet(t.id()), &clone).await.unwrap();
    procedures.split_tablet(t.id(), Epoch(5), &parts).await.unwrap();
    assert_eq!(procedures.end_tablet(t.id(), Epoch(6)).await.unwrap(), 4, "the parts hold what was staged");
    for (new, want) in [(&parts[0], "a=1 b=1"), (&parts[1], "c=1 d=1 e=1"), (&clone, "")] {
        let tablet = open(new).await;
        apply(&tablet, 1).await;
        tablet.drop_staged(RunId(3)).await.unwrap();
        assert_eq!(values(&tablet, Seq::MAX).await.join(" "), want);
        engine.close_tablet(new.tablet).await.unwrap();
    }
    procedures.merge_tablets(parts.map(|part| (part.tablet, Epoch(5))), &merged).await.unwrap();
    let tablet = open(&merged).await;
    apply(&tablet, 2).await;
    assert_eq!(values(&tablet, Seq::MAX).await.join(" "), "a=1 b=2 c=2 d=1 e=1");
    assert_eq!(procedures.end_tablet(t.id(), Epoch(6)).await.unwrap(), 3, "nobody holds what was dropped");
}

#[derive(Clone, Debug)]
enum Step {
    /// These keys, set or deleted, in two parts.
    Stage([String; 2], bool),
    /// The same once more, as after a lost answer.
    Again,
    Apply,
    Drop,
    Flush,
    Compact,
    Copy,
    Close,
    Crash,
}

fn step() -> impl Strategy<Value = Step> {
    let stage = (["a?b?c?d?e?f?", "g?h?i?j"], prop::bool::weighted(0.8)).prop_map(|(keys, sets)| Step::Stage(keys, sets));
    let others = prop::sample::select(vec![Step::Again, Step::Drop, Step::Flush, Step::Compact, Step::Copy, Step::Close, Step::Crash]);
    prop_oneof![3 => stage, 2 => Just(Step::Apply), 4 => others]
}

async fn stage_parts(tablet: &Tablet, run: u64, parts: &[String], sets: bool) {
    for (part, keys) in (0..).zip(parts) {
        tablet.stage_edits(RunId(run), part, edits(keys, sets.then_some(run))).await.unwrap();
    }
}

async fn follow(steps: Vec<Step>) {
    let mut world = world();
    let (mut engine, mut t) = world.start().await;
    let (mut staged, mut model) = (BTreeMap::new(), BTreeMap::new());
    for (run, step) in (1..).zip(steps) {
        match step {
            Step::Stage(parts, sets) => {
                stage_parts(&t, run, &parts, sets).await;
                staged.insert(run, (parts, sets));
            }
            Step::Again => {
                let Some((run, (parts, sets))) = staged.first_key_value() else { continue };
                stage_parts(&t, *run, parts, *sets).await;
            }
            Step::Apply => {
                let Some((run, (keys, sets))) = staged.pop_first() else { continue };
                apply(&t, run).await;
                model.extend(keys.concat().chars().map(|key| (key, sets.then(|| format!("{key}={run}")))));
            }
            Step::Drop => t.drop_staged(RunId(staged.pop_last().map_or(0, |(run, _)| run))).await.unwrap(),
            Step::Flush => t.flush().await.unwrap(),
            Step::Compact => t.compact().await.unwrap(),
            Step::Copy => drop(t.inner_for_tests().copy_to_tail().await.unwrap()),
            Step::Close => {
                engine.close_tablet(t.id()).await.unwrap();
                (engine, t) = world.start().await;
            }
            Step::Crash => (engine, t) = world.start().await,
        }
        world.clock.advance(Duration::from_secs(100));
        engine.trim_for_tests(t.inner_for_tests().log_from()).await;
        collect_orphans(&t).await;
        assert_eq!(values(&t, Seq::MAX).await, model.values().flatten().cloned().collect::<Vec<_>>());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::tests::cases(8, 48)))]

    #[test]
    fn a_tablet_shows_the_runs_that_were_applied_whatever_comes_between(steps in prop::collection::vec(step(), 1..30)) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(follow(steps));
    }
}
