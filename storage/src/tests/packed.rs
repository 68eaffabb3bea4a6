//! A packed write has the results and the effect of the same rows as mutations.

use super::harness::{World, bytes, family, object_log, read, set, set_at, values};
use crate::{Tablet, TabletOpen};
use common::ids::{FamilyId, Seq};
use common::key::KeyRange;
use common::row::packed::{PackedBuilder, PackedRows};
use common::row::{Mutation, ReadSpec, RowMutation};
use common::time::Micros;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

fn pack(rows: &[RowMutation]) -> PackedRows {
    let mut builder = PackedBuilder::default();
    rows.iter().for_each(|row| builder.push(row).unwrap());
    builder.finish()
}

/// Some rows lie outside the tablet, name an unknown family, or shadow later writes.
fn rows() -> impl Strategy<Value = RowMutation> {
    let timestamp = prop_oneof![6 => Just(None), 2 => Just(Some(Micros(5))), 1 => Just(Some(Micros(9_000_000_001)))];
    let cells = prop::collection::vec((0u8..40, "[a-c]", "[a-z]{0,3}"), 1..4);
    ("[a-z]", timestamp, any::<bool>(), cells).prop_map(|(key, timestamp, replaces, cells)| {
        let set = |(kind, qualifier, value): &(u8, String, String)| Mutation::Set {
            family: if *kind == 0 { FamilyId(99) } else { family(if *kind < 20 { "all" } else { "two" }) },
            qualifier: bytes(qualifier),
            timestamp,
            value: bytes(value),
        };
        RowMutation {
            key: bytes(&key),
            mutations: replaces.then_some(Mutation::DeleteRow).into_iter().chain(cells.iter().map(set)).collect(),
        }
    })
}

async fn assert_same(packed: &Tablet, plain: &Tablet) {
    let all = ReadSpec { cells_per_column: 0, ..ReadSpec::default() };
    assert_eq!(read(packed, all.clone(), Seq::MAX).await, read(plain, all, Seq::MAX).await);
}

#[tokio::test]
async fn packed_rows_are_stored_as_their_mutations() {
    let (mut ours, mut theirs) = (World::new(), World::new());
    let (our_engine, their_engine) = (ours.engine().await, theirs.engine().await);
    let narrow = |world: &World| TabletOpen { range: KeyRange::new("b", None), ..world.opening() };
    let packed = our_engine.open_tablet(narrow(&ours)).await.unwrap();
    let plain = their_engine.open_tablet(narrow(&theirs)).await.unwrap();
    let mut runner = TestRunner::deterministic();
    for round in 1..=super::sized(60, 1_000) {
        let mut batch = prop::collection::vec(rows(), 1..4).new_tree(&mut runner).unwrap().current();
        let results = packed.write_packed(&pack(&batch), None).await.unwrap();
        plain.supersede(&mut batch).await.unwrap();
        assert_eq!(results, plain.write(batch, None).await.unwrap(), "round {round}");
        assert_same(&packed, &plain).await;
        if round % 25 == 0 {
            packed.flush().await.unwrap();
            plain.flush().await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_packed_write_is_durable_and_deduplicated_after_a_crash() {
    let mut world = World::new();
    world.tune = object_log;
    let (_crashed, tablet) = world.start().await;
    // Enough rows for the memtable to defer their indexing.
    let rows = pack(&(0..100).map(|n| set(&format!("{n:03}"), "first")).collect::<Vec<_>>());
    let first = tablet.write_packed(&rows, Some([1; 16])).await.unwrap();
    assert_eq!(values(&tablet, Seq::MAX).await.len(), 100);
    tablet.write_packed(&pack(&[set_at("000", "all", None, "second")]), None).await.unwrap();

    let (_engine, tablet) = world.start().await;
    assert_eq!(tablet.write_packed(&rows, Some([1; 16])).await.unwrap(), first);
    let found = values(&tablet, Seq::MAX).await;
    assert_eq!((found.len(), found[0].as_str(), found[99].as_str()), (100, "000=second", "099=first"));
}
