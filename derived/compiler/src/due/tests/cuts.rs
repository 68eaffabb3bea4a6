//! A table sees its inputs as they are at its cut.

use super::*;
use protocol::catalog::cuts::{Contents, OPEN, Span, Track};

/// `g.a` of events, and `g.b` of both. Events of both days have changed for both.
fn diamond(more: &str) -> World {
    let mut w = world(&[("a", FROM_EVENTS, DAILY), ("b", FROM_BOTH, &format!("{DAILY}\n{more}"))]);
    for name in ["a", "b"] {
        w.publish(name, days(1, 3), days(1, 3));
        w.change(name, EVENTS_ID, days(1, 3));
    }
    w
}

fn exact() -> Contents {
    Contents { version: VersionMap::whole(Seq(1)), complete: days(1, 3), ..Contents::default() }
}

/// Lets `g.b` read `g.a` at a cut that is not the newest.
fn pin(w: &mut World, contents: Contents) {
    let span = Span { track: Track::Rows(w.id("a")), from: 1, until: 2, contents, time: None, replaced_at: None };
    w.cuts.insert(w.id("b"), AtCut { cut: Some(1), inputs: [(w.id("a"), Arc::new(span))].into(), ..AtCut::default() });
}

#[test]
fn a_reader_waits_only_for_what_its_input_lacks_at_the_cut() {
    let mut w = diamond("");
    assert_eq!(w.runs("b"), RangeSet::empty());
    pin(&mut w, exact());
    assert_eq!((w.runs("b"), w.decide("b").is_behind), (days(1, 3), true));
    pin(&mut w, Contents { unsettled: days(1, 2), ..exact() });
    assert_eq!(w.runs("b"), days(2, 3));
    pin(&mut w, Contents { complete: days(1, 2), ..exact() });
    assert_eq!(w.runs("b"), days(1, 2));
}

#[test]
fn a_reader_is_behind_until_a_cut_has_what_its_input_has_computed() {
    let mut w = diamond("");
    let contents = Contents { unsettled: days(1, 3), ..exact() };
    let span = Span { track: Track::Rows(w.id("a")), from: 1, until: OPEN, contents, time: None, replaced_at: None };
    let inputs = [(w.id("a"), Arc::new(span))].into();
    w.cuts.insert(w.id("b"), AtCut { cut: Some(1), is_newest: true, inputs, ..AtCut::default() });
    assert_eq!((w.runs("b"), w.decide("b").is_behind), (RangeSet::empty(), false), "the input is due itself");
    w.pending.remove(&(w.id("a"), EVENTS_ID));
    assert_eq!((w.runs("a"), w.runs("b"), w.decide("b").is_behind), (RangeSet::empty(), RangeSet::empty(), true));
}

#[test]
fn a_stalled_ancestor_is_named_or_waited_for() {
    for (more, runs) in [("", days(1, 3)), ("consistency: strict", days(2, 3))] {
        let mut w = diamond(more);
        w.fail("a", days(1, 2), 9);
        pin(&mut w, Contents { stalled: [("g.a".to_owned(), days(1, 2))].into(), ..exact() });
        assert_eq!((w.runs("b"), &w.decide("b").stalled["g.a"]), (runs, &days(1, 2)));
        w.failures.clear();
        assert_eq!(w.runs("b"), days(2, 3), "it is moving again");
    }
}

#[test]
fn an_eager_table_computes_a_window_that_began_during_the_poll_of_its_cut() {
    let mut w = world(&[("a", FROM_EVENTS, &format!("{DAILY}\neager: true"))]);
    w.publish("a", days(1, 3), days(1, 2));
    w.change("a", EVENTS_ID, days(2, 4));
    let loads = Some(Arc::new(Loads { time: at("2026-01-02T23:59:59Z"), ..Loads::default() }));
    for (made_at, runs) in [("2026-01-02T23:59:59.5Z", days(2, 3)), ("2026-01-03T00:00:01Z", days(2, 4))] {
        w.cuts.insert(w.id("a"), AtCut { cut: Some(1), made_at: Some(at(made_at)), loads: loads.clone(), ..AtCut::default() });
        assert_eq!(w.runs("a"), runs);
    }
}
