//! Transactions on real tablets, compared with a model while the tablets crash, close, split and merge between their requests.

use crate::procedures::NewTablet;
use crate::tests::harness::{World, bytes, delete_row, set, values};
use crate::{Engine, Tablet, TabletOpen};
use bytes::Bytes;
use common::ids::{Epoch, Seq, TabletId};
use common::key::KeyRange;
use common::transaction::{Action, Condition, Reply, Request, RowWrite, TransactionId};
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const KEYS: &str = "abcdef";

/// Each letter is a key, whose row is set or deleted.
fn request(id: u64, action: Action, keys: &str, value: Option<u16>) -> Request {
    let row = |key: String| value.map_or_else(|| delete_row(&key), |value| set(&key, &value.to_string()));
    let rows = keys.chars().map(|key| RowWrite { row: row(key.to_string()), condition: Condition::Always }).collect();
    Request { id: TransactionId(id), action, rows, checked_version: 1 }
}

/// Sends a tablet its part of a request.
async fn send(tablet: &Tablet, mut request: Request) -> Reply {
    request.rows.retain(|write| tablet.range().contains(&write.row.key));
    tablet.transact(request).await.unwrap()
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Flush,
    Compact,
    Copy,
    Close,
    Crash,
    Reshape,
}

struct Cluster {
    world: World,
    engine: Arc<Engine>,
    tablets: Vec<Tablet>,
}

impl Cluster {
    /// Three rows and more become SSTables.
    async fn new() -> Self {
        let mut world = World::new();
        world.tune = |config| (config.staged_sstable_bytes, config.log_segment_bytes) = (3 * set("a", "1").weight() / 16, 1);
        let (engine, tablet) = world.start().await;
        Self { world, engine, tablets: vec![tablet] }
    }

    async fn suffer(&mut self, fault: Fault) {
        for tablet in &self.tablets {
            match fault {
                Fault::Flush => tablet.flush().await.unwrap(),
                Fault::Compact => tablet.compact().await.unwrap(),
                Fault::Copy => drop(tablet.inner_for_tests().copy_to_tail().await.unwrap()),
                Fault::Close | Fault::Reshape => self.engine.close_tablet(tablet.id()).await.unwrap(),
                Fault::Crash => {}
            }
        }
        let (table, epoch, procedures) = (self.world.table().id, Epoch(self.world.epoch().0 + 1), self.engine.procedures());
        let new = |offset, range| NewTablet { tablet: TabletId(epoch.0 * 10 + offset), table, range };
        let same = || self.tablets.iter().map(|tablet| NewTablet { tablet: tablet.id(), table, range: tablet.range().clone() }).collect();
        let next = match (fault, &self.tablets[..]) {
            (Fault::Flush | Fault::Compact | Fault::Copy, _) => return,
            (Fault::Reshape, [whole]) => {
                let parts = [new(0, KeyRange::new(Bytes::new(), Some(bytes("d")))), new(1, KeyRange::new(bytes("d"), None))];
                procedures.split_tablet(whole.id(), epoch, &parts).await.unwrap();
                parts.into()
            }
            (Fault::Reshape, [left, right]) => {
                match procedures.merge_tablets([(left.id(), epoch), (right.id(), epoch)], &new(0, KeyRange::ALL)).await {
                    Ok(()) => vec![new(0, KeyRange::ALL)],
                    Err(e) => {
                        assert!(e.message.contains("different seqs"), "{e}");
                        // The refused merge has used up an epoch.
                        drop(self.world.engine().await);
                        same()
                    }
                }
            }
            _ => same(),
        };
        (self.engine, self.tablets) = (self.world.engine().await, Vec::new());
        for NewTablet { tablet, range, .. } in next {
            self.tablets.push(self.engine.open_tablet(TabletOpen { tablet, range, ..self.world.opening() }).await.unwrap());
        }
    }

    /// The first tablet gets the request before a fault, and all get it afterwards.
    async fn finish(&mut self, request: Request, fault: Fault) {
        send(&self.tablets[0], request.clone()).await;
        self.suffer(fault).await;
        for tablet in &self.tablets {
            send(tablet, request.clone()).await;
            assert!(tablet.undecided(&[KeyRange::ALL]).is_empty());
        }
    }

    /// Compares the committed rows, and those that a transaction sees.
    async fn check(&self, committed: &BTreeMap<char, u16>, (id, own): (u64, &BTreeMap<char, u16>)) {
        let (mut stored, mut seen) = (Vec::new(), Vec::new());
        for tablet in &self.tablets {
            stored.extend(values(tablet, Seq::MAX).await);
            let Reply::Rows(rows) = send(tablet, request(id, Action::Read, KEYS, None)).await else { panic!("a read returns rows") };
            seen.extend(rows.iter().map(|row| format!("{}={}", row.key.escape_ascii(), row.cells[0].value.escape_ascii())));
        }
        seen.sort();
        let listed = |rows: &BTreeMap<char, u16>| Vec::from_iter(rows.iter().map(|(key, value)| format!("{key}={value}")));
        assert_eq!((stored, seen), (listed(committed), listed(own)));
        for key in KEYS.chars().filter(|key| committed.get(key) != own.get(key)) {
            let range = [KeyRange::single(key.to_string().as_bytes())];
            assert!(self.tablets.iter().any(|tablet| !tablet.undecided(&range).is_empty()), "{key} is not locked");
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    /// These keys, set or deleted.
    Stage(String, bool),
    Truncate,
    Finish(bool, Fault),
    Suffer(Fault),
}

fn step() -> impl Strategy<Value = Step> {
    let fault = || {
        prop::sample::select(vec![Fault::Flush, Fault::Compact, Fault::Copy, Fault::Close, Fault::Crash, Fault::Reshape, Fault::Reshape])
    };
    prop_oneof![
        4 => ("a?b?c?d?e?f?", prop::bool::weighted(0.8)).prop_map(|(keys, sets)| Step::Stage(keys, sets)),
        1 => Just(Step::Truncate),
        2 => (prop::bool::weighted(0.8), fault()).prop_map(|(commits, fault)| Step::Finish(commits, fault)),
        3 => fault().prop_map(Step::Suffer),
    ]
}

async fn follow(steps: Vec<Step>) {
    let (mut cluster, mut id, mut committed, mut own) = (Cluster::new().await, 1, BTreeMap::new(), BTreeMap::new());
    for (number, step) in (0..).zip(steps) {
        let staged = match step {
            Step::Stage(keys, sets) => {
                own.retain(|key, _| !keys.contains(*key));
                own.extend(keys.chars().filter(|_| sets).map(|key| (key, number)));
                Some(request(id, Action::Stage(number), &keys, sets.then_some(number)))
            }
            Step::Truncate => {
                own.clear();
                Some(request(id, Action::Truncate(number), "", None))
            }
            Step::Finish(commits, fault) => {
                cluster.finish(request(id, if commits { Action::Apply } else { Action::Abort }, "", None), fault).await;
                committed = if commits { own } else { committed };
                (id, own) = (id + 1, committed.clone());
                None
            }
            Step::Suffer(fault) => {
                cluster.suffer(fault).await;
                None
            }
        };
        // Each comes twice, as after a lost reply.
        for (tablet, request) in cluster.tablets.iter().chain(&cluster.tablets).zip(staged.iter().cycle()) {
            assert_eq!(send(tablet, request.clone()).await, Reply::Done(None));
        }
        cluster.check(&committed, (id, &own)).await;
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(crate::tests::cases(16, 400)))]

    #[test]
    fn tablets_show_exactly_the_committed_transactions_whatever_comes_between(steps in prop::collection::vec(step(), 1..30)) {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(follow(steps));
    }
}

/// A split shares the SSTable of the second step. It has seq 2 in the lower tablet, and seq 1 in the upper one.
async fn split_within_a_transaction() -> Cluster {
    let mut cluster = Cluster::new().await;
    send(&cluster.tablets[0], request(1, Action::Stage(0), "c", None)).await;
    send(&cluster.tablets[0], request(1, Action::Stage(1), "ce", Some(1))).await;
    cluster.suffer(Fault::Reshape).await;
    send(&cluster.tablets[1], request(1, Action::Stage(2), "e", None)).await;
    cluster
}

#[tokio::test]
async fn a_merge_does_not_reorder_the_steps_of_a_transaction() {
    // After a flush, both tablets apply the transaction before the merge. Otherwise only the lower one does.
    for fault in [Fault::Flush, Fault::Reshape] {
        let (mut cluster, rows) = (split_within_a_transaction().await, BTreeMap::from([('c', 1)]));
        cluster.finish(request(1, Action::Apply, "", None), fault).await;
        assert_eq!(cluster.tablets.len(), 2, "{fault:?}");
        for (fault, tablets) in [(Fault::Reshape, 2), (Fault::Compact, 2), (Fault::Reshape, 1)] {
            cluster.suffer(fault).await;
            cluster.check(&rows, (2, &rows)).await;
            assert_eq!(cluster.tablets.len(), tablets, "{fault:?}");
        }
    }
}

#[tokio::test]
async fn a_commit_in_one_phase_writes_all_rows_once_or_none() {
    let mut cluster = Cluster::new().await;
    let insert = |id, keys| {
        let mut request = request(id, Action::Commit, keys, Some(1));
        request.rows.iter_mut().for_each(|write| write.condition = Condition::Absent);
        request
    };
    assert!(matches!(send(&cluster.tablets[0], insert(1, "af")).await, Reply::Done(Some(_))));
    assert_eq!(send(&cluster.tablets[0], insert(2, "bf")).await, Reply::Conflicts(vec![bytes("f")]));
    cluster.suffer(Fault::Reshape).await;
    assert!(matches!(cluster.tablets[0].transact(insert(1, "af")).await, Ok(Reply::Done(_))), "a part of a split knows the result");
    assert_eq!(cluster.tablets[0].transact(insert(3, "be")).await, Ok(Reply::Misrouted));
    assert_eq!(values(&cluster.tablets[0], Seq::MAX).await, ["a=1"]);
}

#[tokio::test]
async fn plain_writes_wait_only_for_locked_rows_and_an_erasure_ends_staged_ones() {
    let cluster = Cluster::new().await;
    let tablet = &cluster.tablets[0];
    send(tablet, request(1, Action::Stage(0), "ac", Some(1))).await;
    tablet.write(vec![set("b", "2")], None).await.unwrap();
    let mut waiting = std::pin::pin!(tablet.write(vec![set("a", "2")], None));
    assert!(tokio::time::timeout(Duration::from_millis(100), &mut waiting).await.is_err());
    assert!(matches!(send(tablet, request(2, Action::Commit, "c", None)).await, Reply::Blocked(_)));
    tablet.fence_loads(2).await.unwrap();
    assert!(tablet.undecided(&[KeyRange::ALL])[0].is_overdue);
    send(tablet, request(1, Action::Apply, "", None)).await;
    waiting.await.unwrap();
    assert_eq!(values(tablet, Seq::MAX).await, ["a=2", "b=2", "c=1"]);
    assert!(tablet.transact(request(1, Action::Stage(0), "ac", Some(1))).await.is_err(), "a late request is not staged again");
}
