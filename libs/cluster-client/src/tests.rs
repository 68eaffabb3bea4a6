//! Tests of routing, retries and hedging against a fake cluster.

mod failover;
mod fake;
mod loads;

use common::ErrorKind;
use common::conditional::{CheckAndMutate, Predicate};
use common::edit::RowEdit;
use common::key::KeyRange;
use common::row::{Mutation, ReadSpec, Row, RowMutation};
use fake::{Fault, Setup, setup, setup_hedged};
use futures::TryStreamExt;
use protocol::catalog::Catalog;
use protocol::rpc::tablet::Conditional;
use std::time::Duration;

fn set(key: &str, value: &str) -> RowMutation {
    let value = value.to_owned().into();
    let set = Mutation::Set { family: 1.into(), qualifier: "q".into(), timestamp: None, value };
    RowMutation { key: key.to_owned().into(), mutations: vec![set] }
}

async fn keys(setup: &Setup, spec: ReadSpec) -> Vec<String> {
    let rows: Vec<Vec<Row>> = setup.cluster.read(&setup.table, spec, None).try_collect().await.unwrap();
    rows.into_iter().flatten().map(|r| String::from_utf8(r.key.to_vec()).unwrap()).collect()
}

#[tokio::test]
async fn a_batch_is_split_and_answered_in_its_order() {
    let setup = setup().await;
    let rows = vec![set("z", "1"), set("a", "bad"), set("", "1"), set("k", "1"), set("b", "1")];
    let results = setup.cluster.write(&setup.table, rows).await.unwrap();
    let seqs: Vec<_> = results.iter().map(|r| r.as_ref().map(|c| c.seq.0).map_err(|e| e.kind)).collect();
    let wrong = Err(ErrorKind::InvalidArgument);
    assert_eq!(seqs, [Ok(3), wrong, wrong, Ok(2), Ok(1)]);
    assert_eq!(setup.fake.state.lock().writes, 3);
}

#[tokio::test]
async fn the_tablets_of_a_server_share_an_rpc_and_each_row_is_written_once() {
    let faults = [Fault::NotMine, Fault::Exhausted, Fault::Lost, Fault::LostAndSplit, Fault::DroppedAndSplit];
    for fault in faults.map(Some).into_iter().chain([None]) {
        let setup = setup().await;
        setup.fake.state.lock().faults = Vec::from_iter(fault);
        let results = setup.cluster.write(&setup.table, ["z", "a", "k", "d"].map(|key| set(key, "1")).into()).await.unwrap();
        assert!(results.iter().all(Result::is_ok), "{fault:?}: {results:?}");
        assert_eq!([0, 2].map(|row| results[row].as_ref().unwrap().seq.0), [3, 2], "{fault:?}");
        let state = setup.fake.state.lock();
        assert_eq!(Vec::from_iter(state.rows.values().map(Vec::as_slice)), [b"1"; 4], "{fault:?}");
        assert_eq!(state.combined_writes, 1, "{fault:?}");
        assert!(fault.is_some() || state.writes == 3);
    }
}

#[tokio::test]
async fn a_write_or_delete_on_many_tablets_waits_for_one_commit() {
    let setup = setup().await;
    let mut keys = vec!["a".to_owned(), "h".to_owned(), "p".to_owned()];
    let mut tablets = vec![(3, 0)];
    for half in [16, 8, 4, 2, 1] {
        for (tablet, start) in std::mem::take(&mut tablets) {
            keys.push(format!("p{:02}", start + half));
            setup.fake.state.lock().split(tablet, keys[keys.len() - 1].clone());
            tablets.extend([(10 * tablet, start), (10 * tablet + 1, start + half)]);
        }
    }
    setup.fake.state.lock().commit = Some(tokio::sync::Barrier::new(keys.len()).into());
    while setup.cluster.catalog().version < setup.catalog.borrow().version {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    let both = async {
        let results = setup.cluster.write(&setup.table, keys.iter().map(|key| set(key, "1")).collect()).await.unwrap();
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        assert_eq!(setup.cluster.delete(&setup.table, vec![KeyRange::ALL]).await.unwrap(), 34);
    };
    tokio::time::timeout(Duration::from_secs(20), both).await.expect("some tablets waited for the commit of others");
}

#[tokio::test]
async fn what_was_surely_not_written_is_sent_anew() {
    let setup = setup().await;
    setup.fake.state.lock().faults = vec![Fault::NotMine, Fault::Exhausted, Fault::NotMine];
    let results = setup.cluster.write(&setup.table, vec![set("a", "1"), set("z", "1")]).await.unwrap();
    assert!(results.iter().all(Result::is_ok), "{results:?}");
    assert_eq!(keys(&setup, ReadSpec::default()).await, ["a", "z"]);
}

#[tokio::test]
async fn a_small_read_has_all_its_rows_and_their_version_or_is_left_to_the_stream() {
    let setup = setup().await;
    setup.cluster.write(&setup.table, vec![set("a", "1"), set("b", "1"), set("k", "1")]).await.unwrap();
    let read = async |end: &'static str, max_bytes: usize| {
        let spec = ReadSpec { ranges: vec![KeyRange::new("a", Some(end.into()))], ..ReadSpec::default() };
        setup.cluster.read_small(&setup.table, spec, max_bytes).await.unwrap()
    };
    let found = read("c", 1000).await.unwrap();
    assert_eq!((found.rows.len(), found.version.unwrap().lowest(&KeyRange::single(b"g")).0), (2, 7));
    assert!(read("z", 1000).await.is_none(), "three tablets");
    assert!(read("c", 1).await.is_none(), "too large");
    for fault in [Fault::NotMine, Fault::Broken] {
        setup.fake.state.lock().faults = vec![fault];
        assert!(read("c", 1000).await.is_none(), "{fault:?}");
    }
}

#[tokio::test]
async fn a_write_whose_answer_was_lost_happens_once() {
    let setup = setup().await;
    setup.fake.state.lock().faults = vec![Fault::NotMine, Fault::Lost];
    let results = setup.cluster.write(&setup.table, vec![set("a", "1")]).await.unwrap();
    assert!(results[0].is_ok(), "{results:?}");
    assert_eq!(setup.fake.state.lock().rows[b"a".as_slice()], b"1");
}

#[tokio::test]
async fn a_write_whose_tablet_was_split_before_its_answer_came_happens_once() {
    for fault in [Fault::LostAndSplit, Fault::DroppedAndSplit] {
        let setup = setup().await;
        setup.fake.state.lock().faults = vec![fault];
        let results = setup.cluster.write(&setup.table, ["d", "a", "e", "b"].map(|k| set(k, "1")).into()).await.unwrap();
        assert!(results.iter().all(Result::is_ok), "{fault:?}: {results:?}");
        let state = setup.fake.state.lock();
        let rows: Vec<_> = state.rows.values().map(Vec::as_slice).collect();
        assert_eq!(rows, [b"1"; 4], "{fault:?}");
    }
}

#[tokio::test]
async fn packed_rows_are_written_once_through_faults() {
    for fault in [Fault::NotMine, Fault::Lost, Fault::LostAndSplit, Fault::DroppedAndSplit] {
        let setup = setup().await;
        setup.fake.state.lock().faults = vec![fault];
        let mut builder = common::row::packed::PackedBuilder::default();
        [set("d", "1"), set("a", "1"), set("e", "bad"), set("b", "1")].iter().for_each(|row| builder.push(row).unwrap());
        let results = setup.cluster.write_packed(&setup.table, &builder.finish()).await.unwrap();
        assert_eq!(results.iter().map(Result::is_ok).collect::<Vec<_>>(), [true, true, false, true], "{fault:?}: {results:?}");
        let state = setup.fake.state.lock();
        assert_eq!(state.rows.values().map(Vec::as_slice).collect::<Vec<_>>(), [b"1"; 3], "{fault:?}");
    }
}

#[tokio::test]
async fn a_conditional_write_whose_tablet_was_split_before_its_answer_came_is_decided_once() {
    let setup = setup().await;
    setup.fake.state.lock().faults = vec![Fault::LostAndSplit];
    let check = CheckAndMutate { key: "d".into(), predicate: Predicate::All(vec![]), then: set("d", "1").mutations, otherwise: vec![] };
    let answer = super::conditional::write(&setup.cluster, &setup.table, &Conditional::Check(check), [1; 16]).await.unwrap();
    assert_eq!(answer.seq, Some(1), "its new tablet knows of it");
}

#[tokio::test]
async fn each_row_of_a_conditional_batch_is_decided_once() {
    for faults in [vec![], vec![Fault::Lost], vec![Fault::NotMine]] {
        let setup = setup().await;
        setup.fake.state.lock().faults = faults;
        let check = |key: &'static str| CheckAndMutate {
            key: key.into(),
            predicate: Predicate::All(vec![]),
            then: set(key, "1").mutations,
            otherwise: vec![],
        };
        let rows = ["a", "z", "b", "d"].map(check).map(Conditional::Check);
        let results = setup.cluster.write_each_conditionally(&setup.table, &rows).await;
        assert_eq!((results.iter().flatten().count(), setup.fake.state.lock().decided), (4, 4));
    }
}

#[tokio::test]
async fn a_range_is_deleted_in_all_its_tablets() {
    let setup = setup().await;
    let all = ["a", "d", "h", "k", "p", "z"];
    setup.cluster.write(&setup.table, all.map(|k| set(k, "1")).into()).await.unwrap();
    setup.fake.state.lock().faults = vec![Fault::NotMine, Fault::Lost];
    let ranges = vec![KeyRange::new("b", Some("q".into()))];
    assert_eq!(setup.cluster.delete(&setup.table, ranges).await, Ok(3));
    assert_eq!(keys(&setup, ReadSpec::default()).await, ["a", "z"]);
    // Whether the lost part is deleted only its tablet knew.
    setup.cluster.write(&setup.table, all.map(|k| set(k, "1")).into()).await.unwrap();
    setup.fake.state.lock().faults = vec![Fault::LostAndSplit];
    let e = setup.cluster.delete(&setup.table, vec![KeyRange::prefix(b"d")]).await.unwrap_err();
    assert!(e.kind == ErrorKind::Unavailable && e.message.contains("send the same request again"), "{e}");
    assert_eq!(setup.cluster.delete(&setup.table, vec![KeyRange::prefix(b"d")]).await, Ok(1));
    assert_eq!(keys(&setup, ReadSpec::default()).await, ["a", "h", "k", "p", "z"]);
}

#[tokio::test]
async fn rows_come_in_key_order_across_tablets() {
    let setup = setup().await;
    let all = ["a", "b", "h", "k", "p", "z"];
    setup.cluster.write(&setup.table, all.map(|k| set(k, "1")).into()).await.unwrap();
    assert_eq!(keys(&setup, ReadSpec::default()).await, all);
    assert_eq!(keys(&setup, ReadSpec { reverse: true, ..ReadSpec::default() }).await, ["z", "p", "k", "h", "b", "a"]);
    assert_eq!(keys(&setup, ReadSpec { row_limit: 3, ..ReadSpec::default() }).await, ["a", "b", "h"]);
    assert_eq!(keys(&setup, ReadSpec { row_limit: 3, reverse: true, ..ReadSpec::default() }).await, ["z", "p", "k"]);
    let ranges = vec![KeyRange::new("k", Some("q".into())), KeyRange::new("b", Some("i".into())), KeyRange::single(b"b")];
    assert_eq!(keys(&setup, ReadSpec { ranges: ranges.clone(), ..ReadSpec::default() }).await, ["b", "h", "k", "p"]);
    assert_eq!(keys(&setup, ReadSpec { ranges, reverse: true, ..ReadSpec::default() }).await, ["p", "k", "h", "b"]);
    assert!(keys(&setup, ReadSpec { ranges: vec![], ..ReadSpec::default() }).await.is_empty());
}

#[tokio::test]
async fn a_broken_read_goes_on_behind_its_last_row() {
    let setup = setup().await;
    let all = ["a", "b", "c", "k", "z"];
    setup.cluster.write(&setup.table, all.map(|k| set(k, "1")).into()).await.unwrap();
    for reverse in [false, true] {
        setup.fake.state.lock().faults = vec![Fault::Broken, Fault::NotMine, Fault::Broken, Fault::NotMine];
        let mut want = all.map(str::to_owned).to_vec();
        if reverse {
            want.reverse();
        }
        assert_eq!(keys(&setup, ReadSpec { reverse, ..ReadSpec::default() }).await, want);
    }
}

#[tokio::test]
async fn a_read_that_is_stuck_is_answered_by_its_hedge() {
    let setup = setup_hedged(Some(Duration::from_millis(5))).await;
    setup.cluster.write(&setup.table, vec![set("a", "1")]).await.unwrap();
    setup.fake.state.lock().faults = vec![Fault::Stuck];
    assert_eq!(keys(&setup, ReadSpec { row_limit: 1, ..ReadSpec::default() }).await, ["a"]);
}

#[tokio::test]
async fn a_tablet_that_has_too_much_to_do_is_not_waited_for_long() {
    let setup = setup().await;
    setup.fake.state.lock().faults = vec![Fault::Exhausted; 1000];
    let results = setup.cluster.write(&setup.table, vec![set("a", "1")]).await.unwrap();
    let refused = results[0].as_ref().unwrap_err();
    assert!(refused.kind == ErrorKind::ResourceExhausted && refused.retry_after.is_some(), "{refused}");
    assert!(!setup.fake.state.lock().faults.is_empty());
}

#[tokio::test]
async fn a_snapshot_has_one_version_a_tablet() {
    let setup = setup().await;
    let snapshot = setup.cluster.snapshot(&setup.table).await.unwrap();
    let seqs: Vec<_> = snapshot.entries().iter().map(|(_, seq)| seq.0).collect();
    assert_eq!(seqs, [10, 20, 30]);
    let some = setup.cluster.snapshot_in(&setup.table, &[KeyRange::prefix(b"k")]).await.unwrap();
    assert_eq!(some.lowest(&KeyRange::prefix(b"k")).0, 20);
}

#[tokio::test]
async fn each_tablet_is_sent_its_edits_in_numbered_parts() {
    let (setup, large, mut edits) = (setup().await, vec![0; super::stage::PART_BYTES], Vec::new());
    for (key, sets) in [("a", &[][..]), ("b", &large), ("c", &[]), ("z", &[])] {
        RowEdit { sets, ..RowEdit::delete(key.as_bytes()) }.pack(&mut edits);
    }
    setup.cluster.stage(&setup.table, super::WriteToken { run: 4.into(), environment: "" }, edits.into()).await.unwrap();
    let mut calls: Vec<_> = setup.fake.state.lock().seen.iter().map(|(part, keys)| format!("{part} {}", keys.escape_ascii())).collect();
    calls.sort();
    assert_eq!(calls, ["0 ab", "1 c", "2 z"]);
}

#[tokio::test]
async fn a_dropped_table_and_a_misspelt_one_are_named() {
    let setup = setup().await;
    let e = setup.cluster.table("raw.tt").unwrap_err();
    assert!(e.kind == ErrorKind::NotFound && e.message.contains("'raw.t'"), "{e}");
    setup.catalog.send_modify(|c| *c = Catalog { version: 2, ..Catalog::default() });
    assert_eq!(setup.cluster.catalog_at_least(2).await.version, 2);
    assert_eq!(setup.cluster.write(&setup.table, vec![set("a", "1")]).await.unwrap_err().kind, ErrorKind::NotFound);
}
