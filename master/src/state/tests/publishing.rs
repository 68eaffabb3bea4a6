use super::*;
use common::version::VersionMap;
use protocol::catalog::DeltaState;
use protocol::rpc::master::{InputProgress, RunCommand};

fn one() -> (Cluster, TableId) {
    let mut c = Cluster::default();
    c.raw("raw.a");
    c.define(vec![put("core.b", "f1", &["raw.a"])]).unwrap();
    let id = c.id("core.b");
    (c, id)
}

fn progress(c: &Cluster, cursor: u64, newly_dirty: &[(i64, i64)]) -> Vec<InputProgress> {
    vec![InputProgress {
        input: c.id("raw.a"),
        cursor: VersionMap::whole(Seq(cursor)),
        newly_dirty: windows(newly_dirty),
        late_rows: 0,
        missed: RangeSet::empty(),
    }]
}

#[test]
fn overlapping_windows_are_claimed_once() {
    let (mut c, id) = one();
    let (first, _, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    assert_eq!(kind(c.claim(id, windows(&[(9, 12)]))), ErrorKind::FailedPrecondition);
    c.claim(id, windows(&[(10, 20)])).unwrap();
    let whole = |fingerprint: &str| Command::Claim {
        table: id,
        fingerprint: fingerprint.into(),
        windows: RangeSet::empty(),
        whole: true,
        runner: "r".into(),
        short_ttl: false,
        cut: None,
    };
    assert_eq!(kind(c.command(whole("f1"))), ErrorKind::FailedPrecondition);
    assert_eq!(kind(c.command(whole("f0"))), ErrorKind::FailedPrecondition);
    assert_eq!(kind(c.claim(id, RangeSet::empty())), ErrorKind::InvalidArgument);
    c.command(Command::Abandon { claim: first, record: None }).unwrap();
    c.claim(id, windows(&[(0, 10)])).unwrap();
}

#[test]
fn a_publish_after_its_claim_has_expired_is_refused_and_the_run_is_aborted() {
    let (mut c, id) = one();
    let (claim, run, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    c.change(Change::ExpireClaims(vec![claim]));
    assert_eq!(c.state.derived[&id].aborted.iter().map(|a| a.run).collect::<Vec<_>>(), [run]);
    assert_eq!(kind(c.publish(publish(claim, &[(0, 10)]))), ErrorKind::FailedPrecondition);
}

#[test]
fn a_paused_runner_that_wakes_changes_nothing() {
    let (mut c, id) = one();
    let (asleep, _, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    c.change(Change::ExpireClaims(vec![asleep]));
    let (claim, _, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    assert_eq!(c.publish(publish(claim, &[(0, 10)])).unwrap(), Seq(1));
    let before = c.state.clone();
    assert_eq!(kind(c.publish(publish(asleep, &[(0, 10)]))), ErrorKind::FailedPrecondition);
    assert_eq!(c.state, before);
}

#[test]
fn own_windows_published_after_the_base_refuse_a_run() {
    let (mut c, id) = one();
    let (claim, _, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    let (other, _, _) = c.claim(id, windows(&[(10, 20)])).unwrap();
    c.publish(publish(other, &[(10, 20)])).unwrap();
    assert_eq!(c.state.derived[&id].since_base, [(windows(&[(10, 20)]), Seq(1))]);
    let mut stale = c.state.clone();
    if let Some(d) = stale.derived.get_mut(&id) {
        d.since_base.push((windows(&[(5, 6)]), Seq(1)));
    }
    let entry = Entry { at: Micros(99), what: Operation::Command(AsJson(Command::Publish(Box::new(publish(claim, &[(0, 10)]))))) };
    assert_eq!(kind(apply(&mut stale, &entry)), ErrorKind::FailedPrecondition);
    assert_eq!(c.publish(publish(claim, &[(0, 10)])).unwrap(), Seq(2), "others' windows do not count");
    assert!(c.state.derived[&id].since_base.is_empty(), "kept for live claims only");
}

#[test]
fn windows_outside_the_claim_are_refused() {
    let (mut c, id) = one();
    let (claim, _, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    assert_eq!(kind(c.publish(publish(claim, &[(5, 11)]))), ErrorKind::InvalidArgument);
}

#[test]
fn an_unchanged_run_gives_no_version_but_moves_the_books() {
    let (mut c, id) = one();
    let (claim, run, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    let inputs = progress(&c, 7, &[]);
    assert_eq!(c.publish(Publish { changed: false, inputs, ..publish(claim, &[(0, 10)]) }).unwrap(), Seq::ZERO);
    let d = &c.state.derived[&id];
    assert_eq!((d.version, d.runs.len(), &d.windows), (Seq::ZERO, 0, &windows(&[(0, 10)])));
    assert_eq!(d.inputs[0].cursor, VersionMap::whole(Seq(7)));
    assert_eq!(c.state.outbox[&run].status, "unchanged");
}

#[test]
fn dirty_loses_the_windows_computed_and_gains_the_newly_dirty() {
    let (mut c, id) = one();
    let mark = Command::MoveCursors { table: id, version: None, fingerprint: "f1".into(), inputs: progress(&c, 3, &[(0, 30)]) };
    c.command(mark.clone()).unwrap();
    assert_eq!(c.state.derived[&id].inputs[0].dirty, windows(&[(0, 30)]));
    c.command(Command::MarkDirty { name: "core.b".into(), windows: windows(&[(5, 15)]) }).unwrap();
    let (claim, _, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    let inputs = progress(&c, 9, &[(8, 9), (40, 50)]);
    c.publish(Publish { complete: windows(&[(0, 5)]), inputs, ..publish(claim, &[(0, 10)]) }).unwrap();
    let d = &c.state.derived[&id];
    assert_eq!(d.inputs[0].dirty, windows(&[(8, 9), (10, 30), (40, 50)]));
    assert_eq!((&d.windows, &d.complete, &d.forced), (&windows(&[(0, 10)]), &windows(&[(0, 5)]), &windows(&[(10, 15)])));
    let stale = Command::MoveCursors { table: id, version: None, fingerprint: "f0".into(), inputs: Vec::new() };
    assert_eq!(kind(c.command(stale)), ErrorKind::FailedPrecondition);
}

#[test]
fn a_cursor_is_taken_as_given_so_that_what_its_run_has_not_seen_is_looked_at_again() {
    let (mut c, id) = one();
    let (slow, _, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    let move_on = Command::MoveCursors { table: id, version: None, fingerprint: "f1".into(), inputs: progress(&c, 9, &[(0, 10)]) };
    c.command(move_on).unwrap();
    let inputs = progress(&c, 5, &[]);
    c.publish(Publish { inputs, ..publish(slow, &[(0, 10)]) }).unwrap();
    let followed = &c.state.derived[&id].inputs[0];
    assert_eq!((followed.cursor.single(), followed.dirty.is_empty()), (Some(Seq(5)), true));
}

#[test]
fn a_published_run_is_kept_until_every_tablet_has_applied_it() {
    let (mut c, id) = one();
    let mut runs = Vec::new();
    for window in [(0, 10), (10, 20)] {
        let (claim, run, base) = c.claim(id, windows(&[window])).unwrap();
        let version = c.publish(publish(claim, &[window])).unwrap();
        assert_eq!(version, base.next());
        runs.push((run, version));
    }
    assert_eq!(c.state.derived[&id].runs, runs);
    c.change(Change::Settled { table: id, applied: Seq(1), dropped: Vec::new() });
    assert_eq!(c.state.derived[&id].runs, runs[1..]);
}

#[test]
fn an_abandoned_run_is_logged_once_also_after_its_claim_expired() {
    let (mut c, id) = one();
    let (claim, run, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    let record = || Some(Box::new(RunRecord { run, status: "failed".into(), ..RunRecord::default() }));
    c.change(Change::ExpireClaims(vec![claim]));
    for _ in 0..2 {
        c.command(Command::Abandon { claim, record: record() }).unwrap();
    }
    assert_eq!(c.state.outbox.len(), 1);
    c.command(Command::ClearRunRecords { runs: vec![run] }).unwrap();
    assert!(c.state.outbox.is_empty());
    let never = Some(Box::new(RunRecord { run: RunId(99), ..RunRecord::default() }));
    assert_eq!(kind(c.command(Command::Abandon { claim, record: never })), ErrorKind::InvalidArgument);
}

#[test]
fn a_published_run_cannot_be_called_failed_afterwards() {
    let (mut c, id) = one();
    let (claim, run, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    c.publish(publish(claim, &[(0, 10)])).unwrap();
    let record = Some(Box::new(RunRecord { run, status: "failed".into(), ..RunRecord::default() }));
    c.command(Command::Abandon { claim, record }).unwrap();
    assert_eq!(c.state.outbox.values().map(|r| r.status.as_str()).collect::<Vec<_>>(), ["published"]);
    assert!(c.state.derived[&id].aborted.is_empty());
}

#[test]
fn a_cancelled_run_is_never_published_and_its_table_rests() {
    let (mut c, id) = one();
    let (claim, run, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    let cancel = |run, pause| Command::OrderRuns { name: "core.b".into(), order: RunCommand::Cancel { run, pause } };
    assert_eq!(kind(c.command(cancel(Some(RunId(run.0 + 1)), true))), ErrorKind::NotFound);
    c.command(cancel(Some(run), true)).unwrap();
    assert_eq!(kind(c.publish(publish(claim, &[(0, 10)]))), ErrorKind::FailedPrecondition);
    assert_eq!(kind(c.claim(id, windows(&[(0, 10)]))), ErrorKind::FailedPrecondition, "it rests");
}

#[test]
fn a_run_is_cancelled_once_however_often_that_is_asked_for() {
    let (mut c, id) = one();
    let cancel = |run| Command::OrderRuns { name: "core.b".into(), order: RunCommand::Cancel { run: Some(run), pause: true } };
    let (_, run, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    c.command(cancel(run)).unwrap();
    c.command(Command::PauseDerived { name: "core.b".into(), paused: false }).unwrap();
    let before = c.state.clone();
    c.command(cancel(run)).unwrap();
    assert_eq!(c.state, before, "its table goes on, although the first answer was lost");
    let (claim, run, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    c.publish(publish(claim, &[(0, 10)])).unwrap();
    assert_eq!(kind(c.command(cancel(run))), ErrorKind::NotFound, "that one has ended by itself");
}

#[test]
fn a_backfill_lasts_until_all_that_was_published_of_it_is_again() {
    let (mut c, id) = one();
    let run = |c: &mut Cluster, over: &[(i64, i64)]| {
        let (claim, _, _) = c.claim(id, windows(over)).unwrap();
        c.publish(publish(claim, over)).unwrap();
    };
    run(&mut c, &[(0, 10)]);
    let order = |order| Command::OrderRuns { name: "core.b".into(), order };
    c.command(order(RunCommand::Backfill { windows: windows(&[(4, 20)]), hold: true, unfreeze: false })).unwrap();
    run(&mut c, &[(4, 6)]);
    let begun = c.state.derived[&id].backfill.clone().unwrap();
    assert_eq!((begun.windows, begun.hold), (windows(&[(4, 10)]), true));
    c.command(order(RunCommand::Release)).unwrap();
    assert!(!c.state.derived[&id].backfill.as_ref().unwrap().hold);
    run(&mut c, &[(6, 10)]);
    assert_eq!(c.state.derived[&id].backfill, None);
    c.command(order(RunCommand::Invalidate { windows: windows(&[(1, 2)]) })).unwrap();
    assert_eq!(c.state.derived[&id].inputs[0].dirty, windows(&[(1, 2)]));
}

#[test]
fn a_backfill_ends_when_no_run_computes_what_is_left_of_it() {
    let (mut c, id) = one();
    let (claim, _, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    c.publish(publish(claim, &[(0, 10)])).unwrap();
    let order = |order| Command::OrderRuns { name: "core.b".into(), order };
    c.command(order(RunCommand::Backfill { windows: windows(&[(0, 10)]), hold: true, unfreeze: false })).unwrap();
    c.command(order(RunCommand::GiveUp { windows: windows(&[(-5, 4)]) })).unwrap();
    assert_eq!(c.state.derived[&id].backfill.as_ref().map(|b| b.windows.clone()), Some(windows(&[(4, 10)])));
    let (claim, _, _) = c.claim(id, windows(&[(4, 8)])).unwrap();
    c.publish(publish(claim, &[(4, 8)])).unwrap();
    c.command(order(RunCommand::GiveUp { windows: windows(&[(-5, 10)]) })).unwrap();
    assert_eq!(c.state.derived[&id].backfill, None);
    assert_eq!(c.state.changes.iter().filter(|r| r.kind != "apply").count(), 1, "it is nobody's order");
}

#[test]
fn invalid_windows_are_dirty_whichever_input_is_looked_at() {
    let mut c = Cluster::default();
    c.raw("raw.a");
    c.raw("raw.b");
    c.define(vec![put("core.b", "f1", &["raw.a", "raw.b"])]).unwrap();
    let order = RunCommand::Invalidate { windows: windows(&[(1, 2)]) };
    c.command(Command::OrderRuns { name: "core.b".into(), order }).unwrap();
    let inputs = &c.state.derived[&c.id("core.b")].inputs;
    assert!(inputs.len() == 2 && inputs.iter().all(|i| i.dirty == windows(&[(1, 2)])), "{inputs:?}");
}

#[test]
fn a_run_that_was_planned_before_an_order_does_not_carry_it_out() {
    let all = RangeSet::all;
    for order in [RunCommand::Backfill { windows: all(), hold: false, unfreeze: false }, RunCommand::Invalidate { windows: all() }] {
        let (mut c, id) = one();
        let planned = c.state.derived[&id].resumed;
        c.command(Command::OrderRuns { name: "core.b".into(), order }).unwrap();
        for (resumed, is_due) in [(planned, true), (c.state.derived[&id].resumed, false)] {
            let (claim, _, _) = c.claim(id, all()).unwrap();
            c.publish(Publish { resumed: Some(resumed), windows: all(), inputs: progress(&c, 1, &[]), ..publish(claim, &[]) }).unwrap();
            let books = &c.state.derived[&id];
            assert_eq!(books.forced.union(&books.inputs[0].dirty) == all(), is_due);
        }
    }
}

#[test]
fn a_run_that_was_planned_before_a_repeated_order_does_not_complete_it() {
    let all = RangeSet::all;
    for order in [RunCommand::Backfill { windows: all(), hold: false, unfreeze: false }, RunCommand::Invalidate { windows: all() }] {
        // An unmarked entry must give the same state as in release 0.1.0.
        for audited in [true, false] {
            let (mut c, id) = one();
            let what = Box::new(Command::OrderRuns { name: "core.b".into(), order: order.clone() });
            let command = Command::By { author: Default::default(), what, audited };
            c.command(command.clone()).unwrap();
            let (planned, records) = (c.state.derived[&id].resumed, c.state.changes.len());
            let (claim, _, _) = c.claim(id, all()).unwrap();
            c.command(command).unwrap();
            assert_eq!(c.state.changes.len(), records);
            c.publish(Publish { resumed: Some(planned), windows: all(), inputs: progress(&c, 1, &[]), ..publish(claim, &[]) }).unwrap();
            let derived = &c.state.derived[&id];
            assert_eq!(derived.forced.union(&derived.inputs[0].dirty) == all(), audited);
        }
    }
}

#[test]
fn what_another_runner_has_published_from_other_versions_is_looked_at_again() {
    let (mut c, id) = one();
    let ((slow, _, _), (quick, _, _)) = (c.claim(id, windows(&[(0, 10)])).unwrap(), c.claim(id, windows(&[(10, 20)])).unwrap());
    c.publish(Publish { inputs: progress(&c, 9, &[]), ..publish(quick, &[(10, 20)]) }).unwrap();
    let late = Command::MoveCursors { table: id, version: Some(Seq::ZERO), fingerprint: "f1".into(), inputs: progress(&c, 12, &[]) };
    c.command(late).unwrap();
    assert_eq!(c.state.derived[&id].inputs[0].cursor.single(), Some(Seq(9)));
    c.publish(Publish { inputs: progress(&c, 5, &[]), ..publish(slow, &[(0, 10)]) }).unwrap();
    assert_eq!(c.state.derived[&id].inputs[0].dirty, windows(&[(10, 20)]));
}

#[test]
fn delta_state_is_valid_only_for_windows_whose_last_publish_reported_it() {
    let (mut c, id) = one();
    let mut run = |over: &[(i64, i64)], stamp: Option<u64>| {
        let (claim, _, _) = c.claim(id, windows(&[(0, 30)])).unwrap();
        let delta = stamp.map(|stamp| DeltaState { stamp, windows: windows(over), state_bytes: 5, ..DeltaState::default() });
        c.publish(Publish { record: Box::new(RunRecord { delta, ..RunRecord::default() }), ..publish(claim, over) }).unwrap();
        let state = c.state.derived[&id].delta.clone().unwrap();
        assert_eq!(state.state_bytes, 5, "stale state still has to be deleted");
        state.windows
    };
    assert_eq!(run(&[(0, 10)], Some(7)), windows(&[(0, 10)]));
    assert_eq!(run(&[(10, 20)], Some(7)), windows(&[(0, 20)]));
    assert_eq!(run(&[(5, 10)], None), windows(&[(0, 5), (10, 20)]), "a runner of an earlier release");
    assert_eq!(run(&[(20, 30)], Some(8)), windows(&[(20, 30)]), "another plan");
    assert_eq!(run(&[], None), windows(&[]), "an erasure");
}

#[test]
fn a_version_with_only_hidden_changes_is_logged_as_unchanged() {
    let (mut c, id) = one();
    let (claim, run, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    let record = Box::new(RunRecord { is_state_only: true, ..RunRecord::default() });
    assert_eq!(c.publish(Publish { record, ..publish(claim, &[(0, 10)]) }).unwrap(), Seq(1));
    assert_eq!(c.state.derived[&id].published_at, Micros::default());
    assert_eq!((c.state.outbox[&run].status.as_str(), c.state.outbox[&run].version), ("unchanged", Seq(1)));
}

#[test]
fn an_input_that_starts_to_expire_invalidates_the_delta_state_of_its_readers() {
    let (mut c, id) = one();
    let (claim, _, _) = c.claim(id, windows(&[(0, 10)])).unwrap();
    let delta = Some(DeltaState { stamp: 7, windows: windows(&[(0, 10)]), ..DeltaState::default() });
    c.publish(Publish { record: Box::new(RunRecord { delta, ..RunRecord::default() }), ..publish(claim, &[(0, 10)]) }).unwrap();
    let mut is_valid_after = |spec| {
        c.command(Command::ChangeTable { spec }).unwrap();
        c.state.derived[&id].delta.as_ref().unwrap().covers(&windows(&[(0, 10)]))
    };
    assert!(is_valid_after(TableSpec { description: Some("described".into()), ..spec("raw.a") }));
    let family = common::schema::FamilySpec { gc: Some(common::schema::GcRule::MaxAgeSeconds(60)), hidden: false, value_type: None };
    assert!(!is_valid_after(TableSpec { families: [(common::schema::DATA_FAMILY.to_owned(), family)].into(), ..spec("raw.a") }));
}
