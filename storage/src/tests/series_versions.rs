//! Metrics tables against a model: every readable seq shows its own state, whatever was flushed, merged or replayed since.

use super::harness::{World, changes, object_log, opening_of, read, write};
use super::sized;
use crate::format::{LogBody, LogRecord};
use crate::procedures::NewTablet;
use crate::{Engine, Tablet};
use common::ids::Seq;
use common::key::KeyRange;
use common::row::{Mutation, ReadSpec, Row, RowMutation};
use common::schema::{MetricsSpec, TableSpec};
use common::version::VersionMap;
use rand::prelude::*;
use series_model::{BatchBuilder, HOUR, SampleBatch, key};
use std::collections::BTreeMap;

/// Values by row key.
type Model = BTreeMap<Vec<u8>, f64>;

/// Few enough for collisions. The times lie in slices of hours and of days.
fn any_sample(random: &mut StdRng) -> (&'static str, &'static str, i64) {
    let hour = [-100 * 24, -99 * 24, -2, 0][random.random_range(0..4)];
    let labels = ["{}", r#"{"host":"a"}"#][random.random_range(0..2)];
    (["cpu", "cpu_total"][random.random_range(0..2)], labels, hour * HOUR + random.random_range(0..3))
}

fn any_key(random: &mut StdRng) -> Vec<u8> {
    let (name, labels, time) = any_sample(random);
    key::row_key(name, labels, time)
}

fn value_of(row: &Row) -> f64 {
    f64::from_be_bytes(row.cells.last().unwrap().value[..].try_into().unwrap())
}

async fn mutate(tablet: &Tablet, model: &mut Model, random: &mut StdRng) {
    let (a, b) = (any_key(random), any_key(random));
    match random.random_range(0..8) {
        0 if a < b => {
            model.retain(|key, _| !(a <= *key && *key < b));
            tablet.delete_range(KeyRange { start: a.into(), end: Some(b.into()) }, None).await.unwrap();
        }
        0..=2 => {
            model.remove(&a);
            write(tablet, RowMutation { key: a.into(), mutations: vec![Mutation::DeleteRow] }).await;
        }
        _ => {
            let mut builder = BatchBuilder::new();
            for _ in 0..random.random_range(1..12) {
                let ((name, labels, time), value) = (any_sample(random), f64::from(random.random::<u32>()));
                builder.add(name, labels, time, value).unwrap();
                model.insert(key::row_key(name, labels, time), value);
            }
            let batch = builder.finish();
            tablet.write_samples(batch.clone(), batch.encode().into(), 0).await.unwrap();
        }
    }
}

/// Reads the state at each readable seq, and follows the changes from there to the newest one.
async fn check(tablet: &Tablet, history: &BTreeMap<Seq, Model>, seed: u64) {
    let (newest, expected) = history.last_key_value().unwrap();
    for (seq, model) in history.iter().filter(|(seq, _)| tablet.is_readable(**seq)) {
        let mut found: Model = read(tablet, ReadSpec::default(), *seq).await.iter().map(|row| (row.key.to_vec(), value_of(row))).collect();
        assert_eq!(found, *model, "seed {seed}, seq {seq}");
        for change in changes(tablet, *seq, *newest).await {
            if let Some(row) = change.old {
                assert_eq!(found.remove(&row.key[..]), Some(value_of(&row)), "seed {seed}, changes from {seq}");
            }
            found.extend(change.new.map(|row| (row.key.to_vec(), value_of(&row))));
        }
        assert_eq!(found, *expected, "seed {seed}, changes from {seq}");
    }
}

/// A copy that is capped at a readable seq has that state, also under later writes and compactions.
async fn check_capped(world: &World, engine: &Engine, tablet: &Tablet, cap: Seq, history: &BTreeMap<Seq, Model>, seed: u64) {
    tablet.flush().await.unwrap();
    let capped = engine.procedures().manifest(tablet.id()).await.unwrap().capped(&VersionMap::whole(cap)).unwrap();
    let open = opening_of(world, 10);
    let new = NewTablet { tablet: open.tablet, table: open.table.id, range: KeyRange::ALL };
    engine.procedures().adopt_tablet(&capped, &new, |sstable| (sstable.name, sstable.size)).await.unwrap();
    let (copy, mut random) = (engine.open_tablet(open).await.unwrap(), StdRng::seed_from_u64(seed));
    let mut model = history.get(&cap).cloned().unwrap_or_default();
    for step in 0..20 {
        mutate(&copy, &mut model, &mut random).await;
        if step == 15 {
            copy.flush().await.unwrap();
            copy.compact().await.unwrap();
        }
        check(&copy, &BTreeMap::from([(copy.visible(), model.clone())]), seed).await;
    }
}

async fn run(seed: u64) {
    let (mut world, mut random) = (World::new(), StdRng::seed_from_u64(seed));
    world.spec = TableSpec::of_metrics("test.samples", MetricsSpec::default());
    if seed.is_multiple_of(2) {
        world.tune = object_log;
    }
    let (mut engine, mut tablet) = world.start().await;
    let (mut model, mut history, mut pins) = (Model::new(), BTreeMap::new(), [Seq::ZERO; 2]);
    for _ in 0..120 {
        mutate(&tablet, &mut model, &mut random).await;
        history.insert(tablet.visible(), model.clone());
        tablet.set_pins(&pins);
        match random.random_range(0..24) {
            0..=2 => pins[random.random_range(0..2)] = tablet.visible(),
            3..=8 => tablet.flush().await.unwrap(),
            9..=13 => {
                tablet.inner_for_tests().compact_some_for_tests(random.random_range(0..100), random.random_range(0..60)).await.unwrap()
            }
            14 => tablet.inner_for_tests().compact_as_chosen_for_tests().await.unwrap(),
            15 => tablet.compact().await.unwrap(),
            16 => _ = tablet.inner_for_tests().copy_to_tail().await.unwrap(),
            17 => {
                drop((tablet, engine));
                (engine, tablet) = world.start().await;
            }
            _ => continue,
        }
        assert!(pins.iter().all(|pin| tablet.is_readable(*pin)), "seed {seed}");
        check(&tablet, &history, seed).await;
    }
    check_capped(&world, &engine, &tablet, pins[0], &history, seed).await;
    tablet.purge(tablet.visible()).await.unwrap();
    assert_eq!(tablet.stats().row_estimate, model.len() as u64, "seed {seed}: a purge leaves no old version and no tombstone");
    check(&tablet, &history, seed).await;
}

#[tokio::test]
async fn every_readable_seq_shows_its_own_samples() {
    for seed in 0..sized(6, 100) {
        run(seed).await;
    }
}

#[test]
fn the_golden_wal_record_of_samples_is_read() {
    let bytes = include_bytes!("../../testdata/samples-record-v4");
    let (record, _) = LogRecord::decode(bytes).unwrap();
    assert_eq!(record.encode().unwrap(), bytes);
    let LogBody::Samples { count: 2, batch, .. } = record.body else { panic!("{record:?}") };
    let batch = SampleBatch::decode(&batch).unwrap();
    let samples: Vec<_> = batch.iter().map(|sample| (sample.name, sample.labels, sample.time, sample.value)).collect();
    assert_eq!(samples, [("up", r#"{"job":"a"}"#, 1_000, 1.0), ("up", r#"{"job":"a"}"#, 2_000, 0.5)]);
}
