//! A view whose rows are replaced every few seconds, while its old versions stay readable.

use crate::tests::harness::{World, changes, family, values};
use crate::{Engine, Tablet};
use bytes::Bytes;
use common::edit::{EditCell, RowEdit};
use common::ids::{RunId, Seq};
use common::key::KeyRange;
use common::row::{ReadSpec, Row};
use common::schema::{GcRule, TableKind};
use futures::TryStreamExt;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const KEYS: u64 = 1500;
const RUN_INTERVAL: Duration = Duration::from_secs(2);
/// The versions within the retention.
const RETAINED: u64 = 15;

struct View {
    world: World,
    _engine: Arc<Engine>,
    tablet: Tablet,
    /// The rows of each version.
    versions: Vec<BTreeMap<String, u64>>,
}

impl View {
    async fn new() -> Self {
        let mut world = World::of(TableKind::Derived);
        world.spec.families.values_mut().for_each(|family| family.gc = Some(GcRule::KeepAll));
        world.tune = |config| {
            (config.staged_sstable_bytes, config.block_bytes) = (1, 16 << 10);
            config.snapshot_retention = RUN_INTERVAL * RETAINED as u32;
        };
        let (_engine, tablet) = world.start().await;
        Self { world, _engine, tablet, versions: vec![BTreeMap::new()] }
    }

    fn newest(&self) -> u64 {
        self.versions.len() as u64 - 1
    }

    /// Replaces most rows, and deletes some. Every seventh run only deletes.
    async fn run(&mut self) {
        let (run, mut packed) = (self.newest() + 1, Vec::new());
        let mut rows = self.versions[run as usize - 1].clone();
        for key in (0..KEYS).map(|key| format!("{key:04}")) {
            let (choice, mut sets) = (xxh3_64_with_seed(key.as_bytes(), run) % 10, Vec::new());
            if choice == 0 {
                rows.remove(&key);
            } else if choice < 8 && run % 7 != 0 {
                EditCell { family: family("all"), qualifier: b"q", value: run.to_string().as_bytes() }.pack(&mut sets);
                rows.insert(key.clone(), run);
            } else {
                continue;
            }
            RowEdit { sets: &sets, ..RowEdit::delete(key.as_bytes()) }.pack(&mut packed);
        }
        self.tablet.stage_edits(RunId(run), 0, packed.into()).await.unwrap();
        self.tablet.apply(&[(RunId(run), Seq(run))]).await.unwrap();
        self.versions.push(rows);
        self.pass(RUN_INTERVAL).await;
    }

    async fn pass(&self, time: Duration) {
        self.tablet.flush().await.unwrap();
        self.tablet.inner_for_tests().compact_as_chosen_for_tests().await.unwrap();
        self.world.clock.advance(time);
    }

    async fn check(&self, version: u64) {
        let expected: Vec<_> = self.versions[version as usize].iter().map(|(key, run)| format!("{key}={run}")).collect();
        assert!(values(&self.tablet, Seq(version)).await == expected, "version {version} of {}", self.newest());
        self.check_many(version, |key| KeyRange::single(key.as_bytes()), version.is_multiple_of(2)).await;
        self.check_many(version, |key| KeyRange::new(key.to_owned(), Some(format!("{key}~").into())), false).await;
    }

    /// Reads every third key in one request.
    async fn check_many(&self, version: u64, range_of: fn(&str) -> KeyRange, reverse: bool) {
        let mut keys: Vec<_> = (version % 3..KEYS).step_by(3).map(|key| format!("{key:04}")).collect();
        let spec = ReadSpec { ranges: keys.iter().map(|key| range_of(key)).collect(), reverse, ..ReadSpec::default() };
        let found: Vec<Row> = self.tablet.read(spec, Seq(version)).unwrap().try_concat().await.unwrap();
        if reverse {
            keys.reverse();
        }
        let stored = |key: &String| Some((Bytes::from(key.clone()), Bytes::from(self.versions[version as usize].get(key)?.to_string())));
        assert!(found.into_iter().map(|row| (row.key, row.cells[0].value.clone())).eq(keys.iter().filter_map(stored)), "version {version}");
    }

    async fn check_changes(&self, from: u64) {
        let mut rows = self.versions[from as usize].clone();
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        for change in changes(&self.tablet, Seq(from), Seq(self.newest())).await {
            let [old, new] = [change.old, change.new].map(|row| row.map(|row| text(&row.cells[0].value).parse().unwrap()));
            assert_eq!(rows.remove(&text(&change.key)), old);
            rows.extend(new.map(|run| (text(&change.key), run)));
        }
        assert!(Some(&rows) == self.versions.last(), "from {from} to {}", self.newest());
    }

    fn bases(&self) -> usize {
        self.tablet.inner_for_tests().state().bases.len()
    }

    async fn until_only_listed_sstables_remain(&self) {
        let deleted = async { while self.world.objects("tablets/9/sst").await.len() != self.tablet.stats().sstables {} };
        tokio::time::timeout(Duration::from_secs(20), deleted).await.unwrap();
    }
}

#[tokio::test]
async fn reads_skip_replaced_rows_and_every_retained_version_stays_readable() {
    let mut view = View::new().await;
    for run in 1..=40 {
        view.run().await;
        view.check(run).await;
        view.check(run.saturating_sub(run * 5 % RETAINED)).await;
        view.check_changes(run.saturating_sub(1 + run % 6)).await;
        if let Some(base) = view.tablet.inner_for_tests().state().bases.last() {
            let stored = base.sstables.iter().map(|sstable| (sstable.0.entry.rows, sstable.0.entry.deletes));
            assert_eq!(stored.collect::<Vec<_>>(), [(view.versions[base.at.0 as usize].len() as u64, 0)], "base at {}", base.at);
        }
        assert!(view.tablet.stats().row_estimate < 6 * KEYS, "after run {run}");
    }
    assert!(view.bases() > 1 && view.tablet.floor() > Seq(10), "{} bases, floor {}", view.bases(), view.tablet.floor());
    for _ in 0..3 {
        view.pass(RUN_INTERVAL * RETAINED as u32).await;
    }
    assert!(view.bases() == 0 && view.tablet.stats().sstables < 4, "{:?}", view.tablet.stats());
    view.check(40).await;
    view.until_only_listed_sstables_remain().await;
}

#[tokio::test]
async fn a_pin_a_full_compaction_and_a_new_owner_lose_no_version() {
    let mut view = View::new().await;
    for run in 1..=36 {
        view.run().await;
        match run {
            3 => view.tablet.set_pins(&[Seq(3)]),
            24 => {
                assert!(view.bases() > 0);
                view.check_changes(3).await;
                view.tablet.compact().await.unwrap();
                view.check(3).await;
            }
            33 => {
                assert!(view.bases() > 0);
                (view._engine, view.tablet) = view.world.start().await;
                assert!(view.tablet.inner_for_tests().collect_orphans().await.unwrap() > 0);
            }
            _ => {}
        }
        if run >= 24 {
            view.check(run).await;
            view.check(run - 10).await;
        }
    }
}

#[tokio::test]
async fn a_purge_leaves_no_base_with_earlier_rows() {
    let mut view = View::new().await;
    for _ in 0..12 {
        view.run().await;
    }
    assert!(view.bases() > 0);
    view.tablet.purge(Seq(12)).await.unwrap();
    assert_eq!((view.bases(), view.tablet.stats().sstables), (0, 1));
    view.until_only_listed_sstables_remain().await;
    for _ in 0..8 {
        view.run().await;
    }
    assert!(view.bases() > 0 && view.tablet.sweep().await.unwrap().is_empty());
    view.check(20).await;
}
