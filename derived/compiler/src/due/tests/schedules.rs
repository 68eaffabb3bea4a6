//! Tables that start at set times.

use super::*;

#[test]
fn a_schedule_limits_when_due_windows_may_start_and_makes_none_due() {
    let mut w = world(&[("a", FROM_EVENTS, &format!("{DAILY}\nschedule: every 1h"))]);
    assert_eq!(w.runs("a"), days(1, 3), "never seen idle: what is due may start");
    w.publish("a", days(1, 3), days(1, 3));
    w.now = at("2026-01-03T12:30:00Z");
    w.idle.insert(w.id("a"), at("2026-01-03T12:10:00Z"));
    assert_eq!(w.decide("a").due, RangeSet::empty(), "a scheduled time makes no window due");
    w.change("a", EVENTS_ID, days(1, 2));
    assert_eq!(w.runs("a"), RangeSet::empty());
    assert!(w.decide("a").waits[0].why.contains("its schedule starts it at 2026-01-03T13:00:00Z"), "{:?}", w.decide("a").waits);
    w.now = at("2026-01-03T13:00:00Z");
    assert_eq!(w.runs("a"), days(1, 2));
}

#[test]
fn a_scheduled_table_knows_what_its_ancestors_are_about_to_make_due() {
    let mut w = world(&[("a", FROM_EVENTS, DAILY), ("b", FROM_BOTH, &format!("{DAILY}\nschedule: every 1h"))]);
    for name in ["a", "b"] {
        w.publish(name, days(1, 3), days(1, 3));
    }
    assert!(w.decide("b").coming.is_empty());
    w.change("a", EVENTS_ID, days(1, 2));
    assert_eq!((w.decide("b").due, w.decide("b").coming), (RangeSet::empty(), days(1, 2)));
}

#[test]
fn ancestors_are_awaited_through_others_but_not_for_a_window_that_cannot_run_yet() {
    let (eager, scheduled) = (format!("{DAILY}\neager: true"), format!("{DAILY}\nschedule: every 1h"));
    let mut w = world(&[("a", FROM_EVENTS, &eager), ("b", FROM_A, &scheduled), ("c", &FROM_A.replace("g.a", "g.b"), DAILY)]);
    for name in ["a", "b", "c"] {
        w.publish(name, days(1, 2), days(1, 2));
    }
    assert_eq!(w.runs("a"), days(2, 4));
    assert_eq!((w.decide("b").coming, w.decide("c").awaited), (days(2, 3), days(2, 3)), "today is not over");
    w.pause("b");
    assert!(w.decide("c").awaited.is_empty());
}

#[test]
fn with_on_data_a_table_that_uses_now_is_due_after_a_change_and_every_hour() {
    let mut w = world(&[("a", "select now()::date as day, count(*) as n from raw.events", &format!("{WHOLE}\nschedule: on_data"))]);
    w.now = at("2026-01-03T12:10:00Z");
    assert_eq!(w.decide("a").runs[0].run_time, Some(w.now));
    w.publish("a", RangeSet::all(), RangeSet::of(Micros::MIN, w.now));
    w.now = at("2026-01-03T12:59:00Z");
    assert!(w.decide("a").runs.is_empty());
    w.now = at("2026-01-03T13:00:01Z");
    assert_eq!(w.decide("a").runs[0].reason, "schedule");
    w.publish("a", RangeSet::all(), RangeSet::of(Micros::MIN, w.now));
    w.now = at("2026-01-03T13:05:00Z");
    w.change("a", EVENTS_ID, RangeSet::all());
    let run = w.decide("a").runs.remove(0);
    assert_eq!((run.reason, run.run_time), ("new data", Some(w.now)));
}

#[test]
fn a_table_that_uses_now_is_due_at_each_scheduled_time() {
    let mut w = world(&[("a", "select now()::date as day, count(*) as n from raw.events", &format!("{WHOLE}\nschedule: every 1h"))]);
    let run = w.decide("a").runs.remove(0);
    assert_eq!((run.reason, run.run_time), ("first build", Some(at("2026-01-03T12:00:00Z"))));
    w.publish("a", RangeSet::all(), RangeSet::of(Micros::MIN, at("2026-01-03T12:00:00Z")));
    assert!(w.decide("a").runs.is_empty());
    w.idle.insert(w.id("a"), w.now);
    w.now = at("2026-01-03T13:00:01Z");
    let run = w.decide("a").runs.remove(0);
    assert_eq!((run.reason, run.run_time), ("schedule", Some(at("2026-01-03T13:00:00Z"))));
}
