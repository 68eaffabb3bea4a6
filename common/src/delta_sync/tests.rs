//! Tests of delta synchronization, including lost, repeated and reordered messages.

use super::*;
use proptest::prelude::*;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Item {
    id: u8,
    value: u8,
}

impl Keyed for Item {
    type Key = u8;

    fn key(&self) -> u8 {
        self.id
    }
}

const fn item(id: u8, value: u8) -> Item {
    Item { id, value }
}

fn items(source: &VersionedMap<Item>) -> Vec<Item> {
    source.iter().cloned().collect()
}

fn has(replica: &Replica<Item>) -> Vec<Item> {
    replica.iter().cloned().collect()
}

#[test]
fn what_is_told_is_what_changed() {
    let mut source = VersionedMap::new(7);
    assert_eq!(source.since(None), Changes::whole(7, Vec::new()));
    source.begin(8);
    assert!(source.set(item(1, 1)) && source.set(item(2, 1)) && !source.set(item(2, 1)));
    source.begin(9);
    assert!(source.remove(&1) && !source.remove(&1));
    assert!(source.has_changed_since(8) && !source.has_changed_since(9));
    let changes = source.since(Some(8));
    assert_eq!((changes.base, changes.version), (Some(8), 9));
    assert_eq!((changes.part.put, changes.part.gone), (vec![], vec![1]));
    source.acknowledge(9);
    assert!(source.since(Some(9)).part.is_empty());
    assert_eq!(source.since(Some(8)), Changes::whole(9, vec![item(2, 1)]), "forgotten: all of it");
    assert_eq!(source.since(Some(10)), Changes::whole(9, vec![item(2, 1)]), "a version that never was");
}

#[test]
fn a_key_that_came_and_went_is_told_to_whoever_may_have_it() {
    let mut source = VersionedMap::new(0);
    let mut replica = Replica::default();
    replica.take(source.since(None)).unwrap();
    source.begin(1);
    source.set(item(1, 1));
    replica.take(source.since(Some(0))).unwrap();
    source.begin(2);
    source.remove(&1);
    // Its word that it has version 1 was lost, so this is told from version 0 on.
    replica.take(source.since(Some(0))).unwrap();
    assert_eq!((has(&replica), replica.version()), (vec![], Some(2)));
}

#[test]
fn changes_after_a_lost_message_are_refused_until_the_gap_is_told() {
    let mut source = VersionedMap::new(0);
    let mut replica = Replica::default();
    assert_eq!(replica.take(source.since(Some(0))), Err(Gap), "it has nothing yet");
    replica.take(source.since(None)).unwrap();
    for version in 1..=2 {
        source.begin(version);
        source.set(item(version as u8, 0));
    }
    let late = source.since(Some(1));
    assert_eq!(replica.take(late.clone()), Err(Gap));
    assert_eq!(has(&replica), []);
    replica.take(source.since(replica.version())).unwrap();
    replica.take(late).unwrap();
    assert_eq!(has(&replica), items(&source));
}

#[test]
fn messages_out_of_order_leave_the_newest() {
    let mut source = VersionedMap::new(0);
    let mut replica = Replica::default();
    replica.take(source.since(None)).unwrap();
    source.begin(1);
    source.set(item(1, 1));
    let older = source.since(Some(0));
    source.begin(2);
    source.set(item(1, 2));
    replica.take(source.since(Some(0))).unwrap();
    replica.take(older).unwrap();
    assert_eq!((has(&replica), replica.version()), (vec![item(1, 2)], Some(2)));
}

#[test]
fn changes_survive_the_wire() {
    let changes = Changes { base: Some(3), version: 4, part: Part { put: vec![item(1, 2)], gone: vec![9] } };
    let text = serde_json::to_string(&changes).unwrap();
    assert_eq!(serde_json::from_str::<Changes<Item>>(&text).unwrap(), changes);
    let empty: Changes<Item> = Changes { base: None, version: 4, part: Part::default() };
    assert_eq!(serde_json::from_str::<Changes<Item>>(&serde_json::to_string(&empty).unwrap()).unwrap(), empty);
}

#[derive(Clone, Debug)]
enum Event {
    Set(u8, u8),
    Remove(u8),
    /// The source sends; the message is lost, kept back for later, or comes.
    Send(Fate),
    /// The replica says what it has; that is lost or comes.
    Say(bool),
    /// A message that was kept back comes.
    Late(usize),
    /// A new source (a new leader, a new stream) that knows the list but nothing of the replica.
    NewSource,
    /// The replica begins anew.
    NewReplica,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Lost,
    Held,
    Comes,
}

fn event() -> impl Strategy<Value = Event> {
    let fate = prop_oneof![1 => Just(Fate::Lost), 1 => Just(Fate::Held), 3 => Just(Fate::Comes)];
    prop_oneof![
        6 => (0..12u8, any::<u8>()).prop_map(|(id, value)| Event::Set(id, value)),
        3 => (0..12u8).prop_map(Event::Remove),
        6 => fate.prop_map(Event::Send),
        3 => any::<bool>().prop_map(Event::Say),
        2 => any::<usize>().prop_map(Event::Late),
        1 => Just(Event::NewSource),
        1 => Just(Event::NewReplica),
    ]
}

proptest! {
    /// Whatever is lost, repeated or out of order: the replica is never at a version with other items than that version
    /// had, and one exchange without loss brings it to the newest.
    #[test]
    fn a_replica_is_right_about_its_version_and_catches_up(events in proptest::collection::vec(event(), 1..120)) {
        let (mut source, mut replica) = (VersionedMap::new(1), Replica::default());
        // What the source believes the replica to have; messages of an earlier source's stream do not come any more.
        let (mut acked, mut held) = (None, Vec::new());
        let mut history = BTreeMap::from([(1, Vec::new())]);
        for event in events {
            match event {
                Event::Set(id, value) => {
                    source.begin(source.version() + 1);
                    source.set(item(id, value));
                }
                Event::Remove(id) => {
                    source.begin(source.version() + 1);
                    source.remove(&id);
                }
                Event::Send(Fate::Lost) => {}
                Event::Send(Fate::Held) => held.push(source.since(acked)),
                Event::Send(Fate::Comes) => _ = replica.take(source.since(acked)),
                Event::Say(comes) => {
                    if comes {
                        acked = replica.version();
                        source.acknowledge(acked.unwrap_or(0));
                    }
                }
                Event::Late(which) if !held.is_empty() => {
                    let at = which % held.len();
                    let _ = replica.take(held.swap_remove(at));
                }
                Event::Late(_) => {}
                Event::NewSource => {
                    let mut fresh = VersionedMap::new(source.version());
                    source.iter().cloned().for_each(|item| _ = fresh.set(item));
                    (source, acked) = (fresh, None);
                    held.clear();
                }
                Event::NewReplica => {
                    (replica, acked) = (Replica::default(), None);
                    held.clear();
                }
            }
            history.insert(source.version(), items(&source));
            if let Some(version) = replica.version() {
                prop_assert_eq!(&has(&replica), &history[&version]);
            }
        }
        let behind = replica.take(source.since(acked)).is_err();
        prop_assert!(!behind || acked.is_none() || replica.version() < acked, "what it said it had is enough");
        acked = replica.version();
        replica.take(source.since(acked)).unwrap();
        prop_assert_eq!(has(&replica), items(&source));
        prop_assert_eq!(replica.version(), Some(source.version()));
    }
}
