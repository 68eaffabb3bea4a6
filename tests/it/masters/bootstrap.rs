//! Automatic bootstrap: one cluster is founded, and never a second one.

use super::stateful_set::StatefulSet;
use crate::support::Finished;
use crate::support::writers::create_table;

#[test]
fn masters_that_start_together_found_one_cluster() {
    let set = StatefulSet::ready(3);
    set.wait_members(&set.gateway());
    assert_eq!((0..3).filter(|n| set.log(*n).contains("founded a new cluster")).count(), 1);
}

#[test]
fn a_master_waits_for_a_majority_and_must_be_listed() {
    let mut set = StatefulSet::new(3);
    Finished::of(&mut set.master_command(3, &["master"])).fails_with(&["`masters` must list", &set.address(3)]);
    set.start([2]);
    set.wait_unready(2, "waiting for a majority");
    assert!(!set.store.exists());
    set.start([0]);
    set.wait_ready([0, 2]);
}

#[test]
fn a_wiped_master_never_founds_a_second_cluster() {
    let mut set = StatefulSet::ready(3);
    let (right, wrong) = (set.store.clone(), set.path("wrong-bucket"));
    create_table(&set.gateway().http);
    for n in 0..3 {
        let peers = [(n + 1) % 3, (n + 2) % 3];
        set.wipe(n);
        set.store = wrong.clone();
        set.start([n]);
        assert_eq!(set.wait_exit(n), Some(1));
        assert!(set.log(n).contains("correct `store`"), "{}", set.log(n));

        peers.into_iter().for_each(|peer| set.kill(peer));
        set.start([n]);
        set.wait_unready(n, "waiting for a majority");
        set.kill(n);
        assert!(!wrong.exists());

        set.store = right.clone();
        set.start([n]);
        set.wait_unready(n, "waiting to join cluster");
        set.start(peers);
        set.wait_ready(0..3);
    }
    let gateway = set.gateway();
    set.wait_members(&gateway);
    gateway.wait_for_table();
}

#[test]
fn masters_that_are_all_wiped_stop_and_are_restored_with_the_same_settings() {
    let mut set = StatefulSet::ready(3);
    create_table(&set.gateway().http);
    (0..3).for_each(|n| set.wipe(n));
    set.start([1, 2]);
    set.wait_unready(1, "waiting to join cluster");
    set.wait_unready(2, "waiting to join cluster");
    set.start([0]);
    assert_eq!(set.wait_exit(0), Some(1));
    assert!(set.log(0).contains("run `stele master restore`"), "{}", set.log(0));

    // Masters that wait with an empty folder do not block the restore.
    (1..3).for_each(|n| set.kill(n));
    set.start([1, 2]);
    set.wait_unready(1, "waiting to join cluster");
    Finished::of(&mut set.master_command(0, &["master", "restore"])).ok();
    set.start([0]);
    set.wait_ready(0..3);
    let gateway = set.gateway();
    set.wait_members(&gateway);
    gateway.wait_for_table();
}
