//! History and seq caps against a model: every time shows its own state, through compactions, restarts, splits, merges and restores.

use crate::procedures::{NewTablet, Source};
use crate::tests::harness::{World, bytes, delete_row, ingest, read, set, values, without_cache_at_times, write};
use crate::tests::sized;
use crate::{Engine, ScanSpec, Tablet, TabletOpen};
use common::ErrorKind;
use common::ids::{Epoch, RunId, Seq, TableId, TabletId};
use common::key::KeyRange;
use common::row::{ReadSpec, Row};
use common::schema::TableKind;
use common::time::{Clock, Micros};
use common::version::VersionMap;
use futures::TryStreamExt;
use rand::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

type Model = BTreeMap<String, String>;

const KEYS: u8 = 12;
const SECOND: Duration = Duration::from_secs(1);

fn key(k: u8) -> String {
    format!("k{k:02}")
}

fn pair(row: &Row) -> (String, String) {
    (String::from_utf8(row.key.to_vec()).unwrap(), String::from_utf8(row.cells[0].value.to_vec()).unwrap())
}

/// One table, and its state at the end of each second.
struct Timeline {
    world: World,
    engine: Arc<Engine>,
    /// In key order.
    tablets: Vec<Tablet>,
    model: Model,
    states: Vec<(Micros, Model)>,
    next: u64,
}

impl Timeline {
    async fn new(kind: TableKind, history: &str) -> Self {
        let mut world = World::of(kind);
        world.spec.history = Some(history.into());
        world.tune = |config| {
            without_cache_at_times(config);
            config.scan_merge_steps = 2;
        };
        let engine = world.engine().await;
        let mut this = Self { world, engine, tablets: Vec::new(), model: Model::new(), states: Vec::new(), next: 0 };
        let first = this.plan(KeyRange::ALL);
        let tablet = this.open(first.tablet, first.range).await;
        this.tablets.push(tablet);
        this
    }

    fn plan(&mut self, range: KeyRange) -> NewTablet {
        self.next += 1;
        NewTablet { tablet: TabletId(self.next), table: TableId(5), range }
    }

    fn epoch(&mut self, tablet: TabletId) -> Epoch {
        self.next += 1;
        self.world.pins.set_epoch(tablet, Epoch(self.next));
        Epoch(self.next)
    }

    async fn open(&mut self, tablet: TabletId, range: KeyRange) -> Tablet {
        let epoch = self.epoch(tablet);
        self.engine
            .open_tablet(TabletOpen { tablet, range, epoch, table: self.world.table(), pin: None, age_hold: None, log_fence: None })
            .await
            .unwrap()
    }

    async fn close(&mut self, index: usize) -> (TabletId, Epoch, KeyRange) {
        let tablet = self.tablets.remove(index);
        self.engine.close_tablet(tablet.id()).await.unwrap();
        (tablet.id(), self.epoch(tablet.id()), tablet.range().clone())
    }

    fn tick(&mut self) -> Micros {
        let now = self.world.clock.now();
        self.states.push((now, self.model.clone()));
        self.world.clock.advance(SECOND);
        now
    }

    async fn step(&mut self, random: &mut StdRng) {
        let (key, value) = (key(random.random_range(0..KEYS)), random.random::<u32>().to_string());
        let index = self.tablets.iter().position(|tablet| tablet.range().contains(key.as_bytes())).unwrap();
        let tablet = self.tablets[index].clone();
        match random.random_range(0..24) {
            0..=8 => {
                write(&tablet, set(&key, &value)).await;
                self.model.insert(key, value);
            }
            9 => {
                ingest(&tablet, vec![set(&key, &value)]).await;
                self.model.insert(key, value);
            }
            10 | 11 => {
                write(&tablet, delete_row(&key)).await;
                self.model.remove(&key);
            }
            12 => {
                let range = KeyRange { start: bytes(&key), end: tablet.range().end.clone() };
                self.model.retain(|key, _| !range.contains(key.as_bytes()));
                tablet.delete_range(range, None).await.unwrap();
            }
            13 | 14 => tablet.flush().await.unwrap(),
            15 | 16 => tablet.compact().await.unwrap(),
            17 => self.restart().await,
            18 | 19 if tablet.range().start < key.as_str() => self.split(index, &key).await,
            20 | 21 if index > 0 => self.merge(index - 1).await,
            22 if !self.states.is_empty() => self.restore(random.random_range(self.states.len() / 2..self.states.len())).await,
            _ => {}
        }
        self.tick();
    }

    async fn restart(&mut self) {
        self.engine = self.world.engine().await;
        for old in std::mem::take(&mut self.tablets) {
            let tablet = self.open(old.id(), old.range().clone()).await;
            self.tablets.push(tablet);
        }
    }

    async fn split(&mut self, index: usize, at: &str) {
        let (parent, epoch, range) = self.close(index).await;
        let parts = [self.plan(KeyRange::new(range.start, Some(bytes(at)))), self.plan(KeyRange::new(bytes(at), range.end))];
        self.engine.procedures().split_tablet(parent, epoch, &parts).await.unwrap();
        for part in parts.into_iter().rev() {
            let tablet = self.open(part.tablet, part.range).await;
            self.tablets.insert(index, tablet);
        }
    }

    async fn merge(&mut self, index: usize) {
        // Parts of one SSTable with a gap between them cannot be merged.
        self.tablets[index].compact().await.unwrap();
        let (left, right) = (self.close(index).await, self.close(index).await);
        let into = self.plan(KeyRange { start: left.2.start, end: right.2.end });
        self.engine.procedures().merge_tablets([(left.0, left.1), (right.0, right.1)], &into).await.unwrap();
        let tablet = self.open(into.tablet, into.range).await;
        self.tablets.insert(index, tablet);
    }

    /// Replaces the table by its clone as of a state. Its history goes on from there.
    async fn restore(&mut self, state: usize) {
        self.states.truncate(state + 1);
        let (time, model) = self.states[state].clone();
        self.model = model;
        for index in 0..self.tablets.len() {
            let (old, _, range) = self.close(index).await;
            let new = self.plan(range);
            self.engine.procedures().clone_tablet_as_of(&Source::Tablet(old), &new, Some(time)).await.unwrap();
            let tablet = self.open(new.tablet, new.range).await;
            self.tablets.insert(index, tablet);
        }
    }

    async fn check(&self) {
        for (time, model) in &self.states {
            for tablet in &self.tablets {
                for (range, seq) in tablet.version_at(*time).unwrap().unwrap().entries() {
                    check_range(tablet, range, *seq, model).await;
                }
            }
        }
        for tablet in &self.tablets {
            check_range(tablet, tablet.range(), Seq::MAX, &self.model).await;
        }
    }
}

/// Compares range reads, point lookups and Arrow scans with the model.
async fn check_range(tablet: &Tablet, range: &KeyRange, at: Seq, model: &Model) {
    let expected: Model = model.clone().into_iter().filter(|(key, _)| range.contains(key.as_bytes())).collect();
    let spec = ReadSpec { ranges: vec![range.clone()], ..ReadSpec::default() };
    assert_eq!(read(tablet, spec, at).await.iter().map(pair).collect::<Model>(), expected, "{range:?} at {at}");
    for key in (0..KEYS).map(key).filter(|key| range.contains(key.as_bytes())) {
        let row = tablet.read_row(key.as_bytes(), &ReadSpec::default(), at).await.unwrap();
        assert_eq!(row.map(|row| pair(&row).1).as_ref(), expected.get(&key), "{key} at {at}");
    }
    let spec = ScanSpec { ranges: vec![range.clone()], ..ScanSpec::default() };
    let batches: Vec<_> = tablet.scan(spec, at).unwrap().try_collect().await.unwrap();
    assert_eq!(batches.iter().map(|batch| batch.num_rows()).sum::<usize>(), expected.len(), "scan of {range:?} at {at}");
}

#[tokio::test]
async fn every_time_in_the_history_shows_its_state() {
    for seed in 0..sized(8, 300) {
        let (mut timeline, mut random) = (Timeline::new(TableKind::Raw, "1h").await, StdRng::seed_from_u64(seed));
        for step in 1..=90 {
            timeline.step(&mut random).await;
            if step % 30 == 0 {
                timeline.check().await;
            }
        }
    }
}

#[tokio::test]
async fn history_ends_with_its_length_and_at_a_purge() {
    let mut timeline = Timeline::new(TableKind::Raw, "10s").await;
    let tablet = timeline.tablets[0].clone();
    let mut written = Vec::new();
    for n in 0..20 {
        written.push((write(&tablet, set("a", &n.to_string())).await, timeline.tick()));
    }
    tablet.flush().await.unwrap();
    tablet.compact().await.unwrap();
    assert_eq!((tablet.floor(), tablet.version_at(written[9].1).unwrap()), (written[10].0, Err(written[10].1)));
    assert_eq!(values(&tablet, written[10].0).await, ["a=10"]);

    tablet.purge(written[15].0).await.unwrap();
    assert_eq!(tablet.version_at(written[14].1).unwrap(), Err(written[15].1));
    assert_eq!(tablet.read(ReadSpec::default(), written[14].0).err().unwrap().kind, ErrorKind::SnapshotTooOld);
    let manifest = timeline.engine.procedures().manifest(tablet.id()).await.unwrap();
    assert_eq!(manifest.capped(&VersionMap::whole(written[14].0)).unwrap_err().kind, ErrorKind::SnapshotTooOld);
    assert_eq!(manifest.capped(&VersionMap::whole(Seq(99))).unwrap_err().kind, ErrorKind::FailedPrecondition);
}

#[tokio::test]
async fn a_purge_removes_the_split_point_of_merged_tablets_from_the_history() {
    const SPLIT_POINT: &str = "k05-erased";
    for (is_horizon_after_merge, later_writes) in [(true, 0), (false, 0), (false, 2)] {
        let mut timeline = Timeline::new(TableKind::Raw, "1h").await;
        timeline.split(0, SPLIT_POINT).await;
        for (index, key) in [key(1), key(9)].into_iter().enumerate() {
            timeline.tick();
            write(&timeline.tablets[index], set(&key, "old")).await;
            timeline.model.insert(key, "old".into());
        }
        timeline.merge(0).await;
        timeline.states.clear();
        let tablet = timeline.tablets[0].clone();
        for n in 0..later_writes {
            timeline.tick();
            write(&tablet, set(&key(1), &n.to_string())).await;
            timeline.model.insert(key(1), n.to_string());
        }
        timeline.tick();

        tablet.purge(if is_horizon_after_merge { tablet.visible() } else { Seq::ZERO }).await.unwrap();
        let manifest = timeline.engine.procedures().manifest(tablet.id()).await.unwrap();
        assert!(!String::from_utf8_lossy(&manifest.encode().unwrap()).contains(SPLIT_POINT), "{manifest:?}");
        timeline.check().await;
        timeline.restart().await;
        timeline.check().await;
    }
}

#[tokio::test]
async fn a_capped_derived_tablet_has_its_old_rows_at_the_present_version() {
    let mut timeline = Timeline::new(TableKind::Derived, "1h").await;
    let mut times = Vec::new();
    for (n, key) in (1..).zip(["a", "b", "c"]) {
        timeline.tablets[0].stage(RunId(n), 0, vec![set(key, "old")]).await.unwrap();
        times.push(timeline.tick());
        timeline.tablets[0].apply(&[(RunId(n), Seq(n))]).await.unwrap();
    }
    timeline.restart().await;
    assert_eq!(timeline.tablets[0].version_at(times[1]).unwrap(), Ok(VersionMap::whole(Seq(1))), "applies count, not stagings");

    timeline.restore(1).await;
    let tablet = timeline.tablets[0].clone();
    tablet.stage(RunId(9), 0, vec![set("d", "new")]).await.unwrap();
    tablet.apply(&[(RunId(9), Seq(4))]).await.unwrap();
    assert_eq!(values(&tablet, Seq::MAX).await, ["a=old", "d=new"]);
    tablet.compact().await.unwrap();
    assert_eq!(values(&tablet, Seq::MAX).await, ["a=old", "d=new"]);
    assert!(timeline.engine.procedures().manifest(tablet.id()).await.unwrap().sstables.iter().all(|sstable| sstable.caps.is_none()));
}
