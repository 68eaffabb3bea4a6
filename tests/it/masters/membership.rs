//! The Raft membership under restarts, lost volumes and changes of `masters`.

use super::stateful_set::{Gateway, StatefulSet};
use crate::support::short_or_long;
use crate::support::writers::create_table;

fn node_ids(set: &StatefulSet, gateway: &Gateway) -> Vec<u64> {
    set.wait_members(gateway).iter().map(|member| member["node"].as_u64().unwrap()).collect()
}

#[test]
fn a_full_restart_keeps_the_membership() {
    let mut set = StatefulSet::ready(3);
    let gateway = set.gateway();
    let before = node_ids(&set, &gateway);
    set.terminate(0..3);
    set.start([2]);
    set.wait_unready(2, "master");
    set.start([0, 1]);
    set.wait_ready(0..3);
    assert_eq!(node_ids(&set, &gateway), before);
}

#[test]
#[ignore = "long: run by .ci/long"]
fn repeated_wipes_of_the_leader_leave_three_voters() {
    let mut set = StatefulSet::ready(3);
    let gateway = set.gateway();
    create_table(&gateway.http);
    for _ in 0..short_or_long(3, 10) {
        let (before, leader) = (node_ids(&set, &gateway), set.leader(&gateway));
        set.wipe(leader);
        set.start([leader]);
        set.wait_ready(0..3);
        let after = node_ids(&set, &gateway);
        assert!((0..3).all(|n| (after[n] == before[n]) == (n != leader)), "{before:?} became {after:?}");
    }
    set.gateway().wait_for_table();
}

#[test]
fn changing_the_list_scales_from_three_to_five_and_back_after_a_wipe() {
    let mut set = StatefulSet::ready(3);
    let gateway = set.gateway();
    set.replicas = 5;
    set.start([3, 4]);
    set.wait_ready([3, 4]);
    set.roll(0..3);
    // Ordinal 0 now has the highest node id.
    set.wipe(0);
    set.start([0]);
    set.wait_ready(0..5);
    let five = node_ids(&set, &gateway);

    // Kubernetes deletes ordinals 3 and 4 while it restarts ordinal 2. Masters 0 and 1 still have the old list.
    set.replicas = 3;
    set.terminate(2..5);
    set.start([2]);
    set.wait_ready([2]);
    assert_eq!(gateway.list("masters").map(|members| members.len()), Some(3), "master 2 is ready before the removal");
    set.roll(0..2);
    assert_eq!(node_ids(&set, &gateway), five[..3]);

    // A removed master that returns on its old volume joins again.
    set.replicas = 4;
    set.start([3]);
    set.wait_ready([3]);
    assert_eq!(node_ids(&set, &gateway), five[..4]);
}
