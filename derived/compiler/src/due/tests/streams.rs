//! Rows keep coming: a table is due again whenever it has run.

use super::*;

const STEP: Duration = Duration::from_millis(100);

/// `g.a` of events, `g.b` of both, and `g.c` of that; each run takes a step.
struct Stream {
    w: World,
    progress: Progress,
    now: Duration,
    /// Whether runs of `g.a` change any row.
    changes: bool,
    /// Who ran, with whom it was mixed.
    ran: Vec<(String, Vec<String>)>,
}

impl Stream {
    fn new() -> Self {
        let mut w = world(&[("a", FROM_EVENTS, DAILY), ("b", FROM_BOTH, DAILY), ("c", "select day, n from g.b", WHOLE)]);
        w.publish("a", days(1, 3), days(1, 3));
        w.publish("b", days(1, 3), days(1, 3));
        w.publish("c", RangeSet::all(), RangeSet::all());
        let mut stream = Self { w, progress: Progress::default(), now: Duration::ZERO, changes: true, ran: Vec::new() };
        stream.step(false);
        stream
    }

    fn decided(&mut self) -> Decider {
        self.w.overtaking = self.progress.overtaking().clone();
        let mut decisions = Decider::default();
        decisions.decide_all(&self.w.facts());
        decisions
    }

    /// Rows of the second day come, or none; then all that may computes that day.
    fn step(&mut self, rows: bool) {
        self.now += STEP;
        if rows {
            ["a", "b"].into_iter().for_each(|name| self.w.change(name, EVENTS_ID, days(2, 3)));
        }
        let (decisions, catalog, now) = (&self.decided(), &Arc::new(self.w.catalog.clone()), self.now);
        self.progress.look(&ProgressInputs { now, as_of: now, catalog, artifacts: &self.w.artifacts, decisions, is_running: &|_| false });
        // Readers first: what their inputs publish in this step is new to them.
        for decision in self.decided().into_decisions().into_iter().rev().filter(|decision| !decision.runs.is_empty()) {
            let name = decision.table.trim_start_matches("g.");
            let id = self.w.id(name);
            self.progress.begun(&decision);
            self.progress.published(&decision.table, &if name == "c" { RangeSet::all() } else { days(2, 3) });
            self.w.pending.retain(|(table, _), _| *table != id);
            if name == "c" {
                self.w.published(id).forced = RangeSet::empty();
            }
            match name {
                "a" if self.changes => self.w.change("b", id, days(2, 3)),
                "b" => self.w.change("c", id, RangeSet::all()),
                _ => {}
            }
            self.ran.push((name.to_owned(), decision.runs[0].mixed_with.clone()));
        }
    }

    fn runs_of(&self, table: &str) -> usize {
        self.ran.iter().filter(|(name, _)| name == table).count()
    }

    /// How long ago a table had all changes.
    fn lag(&self, table: &str) -> Option<Duration> {
        self.progress.followed().find(|(name, _)| *name == table).map(|(_, at)| self.now - at)
    }
}

#[test]
fn readers_of_a_table_that_is_always_due_keep_up_with_it() {
    for changes in [true, false] {
        let mut stream = Stream { changes, ..Stream::new() };
        for _ in 0..50 {
            stream.step(true);
            assert!(stream.lag("g.c").is_some_and(|lag| lag <= STEP * 10), "{:?}", stream.ran);
        }
        assert!(stream.runs_of("a") == 50 && stream.runs_of("b") >= 10 && stream.runs_of("c") >= 10, "{:?}", stream.ran);
        assert!(stream.ran.iter().all(|(name, mixed)| if name == "b" { mixed == &["g.a"] } else { mixed.is_empty() }));
        (0..4).for_each(|_| stream.step(false));
        assert!(stream.w.pending.is_empty() && stream.progress.overtaking().is_empty());
    }
}

#[test]
fn a_short_burst_is_waited_out() {
    let mut stream = Stream::new();
    [true, true, true, false, false, false].into_iter().for_each(|rows| stream.step(rows));
    assert_eq!(stream.ran.iter().map(|(name, mixed)| (name.as_str(), mixed.len())).skip(3).collect::<Vec<_>>(), [("b", 0), ("c", 0)]);
}

#[test]
fn a_backfill_holds_what_it_reaches_and_nothing_else() {
    let mut stream = Stream::new();
    let a = stream.w.id("a");
    stream.w.published(a).forced = days(1, 2);
    (0..50).for_each(|_| stream.step(true));
    assert!(stream.runs_of("b") >= 10 && stream.runs_of("c") == 0, "{:?}", stream.ran);
    assert!(stream.lag("g.b").is_some_and(|lag| lag >= STEP * 50), "it does not have all changes");
}

#[test]
fn a_table_that_has_failed_for_a_window_does_not_hold_its_readers_but_falls_behind() {
    let mut stream = Stream::new();
    stream.w.fail("a", days(1, 2), 9);
    let a = stream.w.id("a");
    stream.w.published(a).forced = days(1, 2);
    (0..50).for_each(|_| stream.step(true));
    assert!(stream.runs_of("c") >= 10, "{:?}", stream.ran);
    assert!(stream.lag("g.a").is_some_and(|lag| lag >= STEP * 50));
}

#[test]
fn readers_lack_the_held_changes_of_a_repaired_table_until_they_have_run() {
    let mut stream = Stream::new();
    stream.w.change("a", EVENTS_ID, days(2, 3));
    stream.w.fail("a", days(2, 3), 9);
    (0..20).for_each(|_| stream.step(false));
    stream.w.failures.clear();
    for _ in 0..2 {
        stream.step(false);
        assert!(stream.runs_of("c") == 0 && stream.lag("g.c").is_none_or(|lag| lag >= STEP * 20), "{:?}", stream.lag("g.c"));
    }
    stream.step(false);
    assert_eq!(stream.runs_of("c"), 1);
}

#[test]
fn what_is_due_by_force_runs_once_the_changes_before_it_have_come_through() {
    let mut stream = Stream::new();
    (0..20).for_each(|_| stream.step(true));
    let c = stream.w.id("c");
    stream.w.published(c).forced = RangeSet::all();
    stream.ran.clear();
    let steps = (1..20).find(|_| {
        stream.step(true);
        stream.runs_of("c") > 0
    });
    assert!(steps.is_some_and(|steps| steps > 3) && stream.runs_of("b") > 0, "{steps:?}: {:?}", stream.ran);
}

#[test]
fn after_a_change_of_definitions_nobody_is_known_to_have_all_changes() {
    let mut stream = Stream::new();
    let (b, c) = (stream.w.id("b"), stream.w.id("c"));
    (stream.w.published(b).forced, stream.w.published(c).forced) = (days(1, 2), RangeSet::all());
    stream.w.catalog.definitions_version += 1;
    stream.step(false);
    assert_eq!(stream.lag("g.c"), None);
}
