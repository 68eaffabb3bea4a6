//! The copies that followers keep.

use super::{Node, TABLE, assert_near, column_sums, even};
use crate::telemetry::heat::MAX_HEAT_BYTES;
use crate::telemetry::recorder::EXPORT_BYTES;
use common::ids::{Incarnation, ServerId};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::Value;

/// Copies until the follower is up to date. Returns the size of each reply.
fn copy(leader: &Node, follower: &Node) -> Vec<usize> {
    let mut sizes = Vec::new();
    loop {
        let reply = leader.telemetry.export(follower.telemetry.position().unwrap(), leader.context()).unwrap().to_string();
        sizes.push(reply.len());
        if !follower.telemetry.import(serde_json::from_str(&reply).unwrap(), follower.now()).unwrap() {
            return sizes;
        }
    }
}

/// Compares the stored columns, without making the follower a leader.
fn assert_same(leader: &Node, follower: &Node) {
    for seconds in [900, 10_800, 86_400, 604_800] {
        let [original, copied] = [leader, follower].map(|node| node.telemetry.recorder.lock().window(seconds).unwrap().slots);
        assert!(original == copied && original.iter().any(|slot| !slot.is_empty()), "window of {seconds} s");
    }
}

#[test]
fn a_follower_gets_an_equal_copy_in_bounded_increments() {
    let (mut rng, mut leader, follower) = (StdRng::seed_from_u64(3), Node::new(), Node::new());
    leader.run(130, &[even(0, 30)]);
    let sizes = copy(&leader, &follower);
    assert!(sizes.len() > 2 && sizes.iter().all(|size| *size < 2 * (EXPORT_BYTES + MAX_HEAT_BYTES)), "{sizes:?}");
    for _ in 0..8 {
        leader.run(rng.random_range(1..20_usize), &[even(rng.random_range(0..1_000_u32), 5)]);
        copy(&leader, &follower);
        assert_same(&leader, &follower);
    }
    assert!(matches!(copy(&leader, &follower)[..], [size] if size < 1_000), "nothing is sent twice");
}

#[test]
fn a_new_leader_with_another_clock_continues_the_history() {
    for skew in [-7_200_000_000_i64, 0, 7_200_000_000] {
        let (mut old, mut new, third) = (Node::new(), Node::new(), Node::new());
        (new.millis, new.epoch) = (777_000, new.epoch + skew);
        old.run(12, &[even(0, 1)]);
        copy(&old, &new);
        copy(&old, &third);
        new.term = 2;
        new.run(12, &[even(0, 2)]);
        let map = new.map(Some(TABLE), 300, 10);
        let sums = column_sums(&map);
        assert_eq!(sums.len(), 18, "only the steps around the election are missing");
        sums[..10].iter().for_each(|sum| assert_near(*sum, 100.0, 1e-4));
        sums[10..].iter().for_each(|sum| assert_near(*sum, 200.0, 1e-4));
        assert_eq!(new.now().wall.0 - map.from.0, 310_000_000, "dated by the new leader's clock");
        copy(&new, &third);
        assert_same(&new, &third);
        old.run(3, &[even(0, 9)]);
        copy(&old, &third);
        assert_same(&new, &third);
    }
}

#[test]
fn a_malformed_position_or_reply_is_an_error() {
    let node = Node::new();
    assert!(node.telemetry.export(Value::Null, node.context()).is_ok());
    assert!(node.telemetry.export(Value::from("here"), node.context()).is_err());
    assert!(node.telemetry.import(Value::Null, node.now()).is_err());
}

#[test]
fn a_crashed_server_is_remembered_for_an_hour_also_by_the_next_leader() {
    let (mut leader, mut follower) = (Node::new(), Node::new());
    leader.report(1, Vec::new());
    leader.heartbeat(1, false, None);
    leader.heartbeat(2, true, None);
    leader.millis += 60_000;
    copy(&leader, &follower);
    let contact = |node: &Node, server: u64| node.telemetry.last_contact(ServerId(server), Incarnation(1), node.now()).unwrap();
    let crashed = contact(&follower, 1);
    assert!(crashed.is_recent_crash() && crashed.silent_ms == 60_000 && crashed.stats.is_some());
    assert!(!contact(&follower, 2).is_recent_crash(), "it stopped gracefully");
    assert_eq!(follower.telemetry.last_contact(ServerId(1), Incarnation(2), follower.now()), None);
    follower.millis += 3_600_000;
    assert!(!contact(&follower, 1).is_recent_crash());
}
