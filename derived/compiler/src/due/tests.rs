mod ancestors;
mod cuts;
mod schedules;
mod steps;

use super::*;
use crate::testing::{EVENTS, USERS, compiled};
use common::ids::Seq;
use common::schema::{Table, TableKind, TableSpec};
use common::version::VersionMap;
use protocol::catalog::{Definition, FollowedInput, RefreshState};
use std::time::Duration;

const EVENTS_ID: TableId = TableId(1);

/// The sum of all days so far: each day reads the day before.
const RUNNING: &str = "select e.day, e.n + coalesce(b.n, 0) as n from (select at::date as day, count(*) as n from raw.events group by 1) e left join g.a b on b.day = e.day - interval '1 day'";

/// A cluster in memory, whose facts a test changes.
struct World {
    now: Micros,
    catalog: Catalog,
    artifacts: BTreeMap<String, Arc<Artifact>>,
    earliest: BTreeMap<TableId, Micros>,
    loads: Loads,
    pending: BTreeMap<(TableId, TableId), RangeSet>,
    failures: BTreeMap<TableId, Vec<Failure>>,
    last_run: BTreeMap<TableId, LastRun>,
    idle: BTreeMap<TableId, Micros>,
    cuts: BTreeMap<TableId, AtCut>,
    max_windows: usize,
}

fn at(text: &str) -> Micros {
    Micros::parse(text).unwrap()
}

/// `[from, to)` in days of January 2026.
fn days(from: u32, to: u32) -> RangeSet {
    RangeSet::of(at(&format!("2026-01-{from:02}")), at(&format!("2026-01-{to:02}")))
}

/// One definition a name: `name`, SQL, more keys.
fn world(tables: &[(&str, &str, &str)]) -> World {
    let yaml = |(name, sql, more): &(&str, &str, &str)| (format!("derived/{name}.yaml"), format!("name: g.{name}\n{more}\nsql: {sql}\n"));
    let files: Vec<_> = tables.iter().map(yaml).collect();
    let found = compiled(&files.iter().map(|(p, t)| (p.as_str(), t.as_str())).collect::<Vec<_>>());
    assert_eq!(found.problems().map(ToString::to_string).collect::<Vec<_>>(), Vec::<String>::new());
    let mut catalog = Catalog::default();
    let raw = |id: u64, text: &str| {
        Table::create(TableId(id), TableKind::Raw, crate::definition::yaml::read::<TableSpec>("", text).unwrap()).unwrap().into()
    };
    catalog.tables = [raw(1, EVENTS), raw(2, USERS)].into_iter().collect();
    for (i, (name, ..)) in tables.iter().enumerate() {
        let artifact = found.artifacts().find(|a| a.name == format!("g.{name}")).unwrap();
        catalog.tables.insert(Table::create(TableId(10 + i as u64), TableKind::Derived, artifact.spec.clone()).unwrap().into());
    }
    World {
        now: at("2026-01-03T12:00:00Z"),
        catalog,
        artifacts: found.artifacts().map(|a| (a.name.clone(), Arc::new(a.clone()))).collect(),
        earliest: BTreeMap::from([(EVENTS_ID, at("2026-01-01T05:00:00Z"))]),
        loads: Loads::default(),
        pending: BTreeMap::new(),
        failures: BTreeMap::new(),
        last_run: BTreeMap::new(),
        idle: BTreeMap::new(),
        cuts: BTreeMap::new(),
        max_windows: 100,
    }
}

impl World {
    fn facts(&self) -> Facts<'_> {
        Facts {
            now: self.now,
            catalog: &self.catalog,
            artifacts: &self.artifacts,
            earliest: &self.earliest,
            loads: &self.loads,
            pending: &self.pending,
            failures: &self.failures,
            last_run: &self.last_run,
            idle: &self.idle,
            cuts: &self.cuts,
            max_windows: self.max_windows,
        }
    }

    fn decide(&self, name: &str) -> Decision {
        decide(&self.facts()).into_iter().find(|d| d.table == format!("g.{name}")).unwrap()
    }

    /// The windows that run now, as one set.
    fn runs(&self, name: &str) -> RangeSet {
        self.decide(name).runs.iter().map(|r| r.range.unwrap_or((Micros::MIN, Micros::MAX))).collect()
    }

    fn id(&self, name: &str) -> TableId {
        self.catalog.table(&format!("g.{name}")).unwrap().id
    }

    /// A table has published these windows, of which these are complete.
    fn publish(&mut self, name: &str, windows: RangeSet, complete: RangeSet) -> &mut RefreshState {
        let table = self.id(name);
        let published = RefreshState { table, version: Seq(1), windows, complete, ..RefreshState::default() };
        self.catalog.published.insert(table, Arc::new(published));
        self.published(table)
    }

    fn published(&mut self, table: TableId) -> &mut RefreshState {
        Arc::make_mut(self.catalog.published.get_mut(&table).unwrap())
    }

    fn change(&mut self, name: &str, input: TableId, windows: RangeSet) {
        self.pending.insert((self.id(name), input), windows);
    }

    fn fail(&mut self, name: &str, windows: RangeSet, attempts: u32) {
        let table = self.id(name);
        let failure = Failure { windows, attempts, at: self.now, error: "division by zero".into(), test: None };
        self.failures.entry(table).or_default().push(failure);
    }

    /// Events are dropped when they are older than this, in seconds.
    fn keep_events(&mut self, seconds: u64) {
        let mut events = Table::clone(self.catalog.table_by_id(EVENTS_ID).unwrap());
        events.families.iter_mut().for_each(|f| f.gc = common::schema::GcRule::MaxAgeSeconds(seconds));
        self.catalog.tables.insert(Arc::new(events));
    }

    fn pause(&mut self, name: &str) {
        let table = self.id(name);
        let text = String::new;
        let definition =
            Definition { name: format!("g.{name}"), table, document: text(), fingerprint: text(), paused: true, applied_at: Micros(0) };
        self.catalog.definitions.insert(definition.name.clone(), Arc::new(definition));
    }
}

const DAILY: &str = "key: {partition: [day], unique: [day]}\nwindow: {every: day}\ntime_column: day";
const WHOLE: &str = "key: {partition: [day]}";
const FROM_EVENTS: &str = "select at::date as day, count(*) as n from raw.events group by 1";
const FROM_A: &str = "select day, max(n) as n from g.a group by 1";
const FROM_BOTH: &str = "select a.day, count(*) as n from g.a a join raw.events e on e.at::date = a.day group by 1";

fn daily() -> World {
    world(&[("a", FROM_EVENTS, DAILY)])
}

#[test]
fn a_window_runs_when_its_inputs_are_complete_and_no_sooner() {
    let mut w = daily();
    w.now = at("2026-01-03T00:59:00Z");
    assert_eq!(w.runs("a"), days(1, 2));
    let wait = &w.decide("a").waits[0];
    assert_eq!((wait.windows.clone(), wait.why.as_str()), (days(2, 3), "raw.events is not complete up to its end yet"));
    w.now = at("2026-01-03T01:00:00Z");
    let decision = w.decide("a");
    assert_eq!((w.runs("a"), decision.start), (days(1, 3), Some(at("2026-01-01"))));
    let run = &decision.runs[0];
    assert!(run.complete && run.reason == "first build" && !run.whole && run.mixed_with.is_empty());
}

#[test]
fn a_watermark_that_the_loader_set_counts_instead_of_the_clock() {
    let mut w = daily();
    w.catalog.watermarks.insert(EVENTS_ID, at("2026-01-02"));
    w.now = at("2026-02-01");
    assert_eq!(w.runs("a"), days(1, 2));
}

#[test]
fn while_a_bulk_ingest_is_open_windowed_readers_wait_unless_eager() {
    let mut w = world(&[("a", FROM_EVENTS, DAILY), ("b", FROM_EVENTS, &format!("{DAILY}\neager: true"))]);
    w.catalog.ingesting.insert(EVENTS_ID);
    assert_eq!(w.runs("a"), RangeSet::empty());
    assert_eq!(w.runs("b"), days(1, 4));
    assert!(w.decide("b").runs.iter().all(|r| !r.complete));
}

#[test]
fn eager_windows_run_early_at_most_every_min_interval_and_again_when_complete() {
    let mut w = world(&[("a", FROM_EVENTS, &format!("{DAILY}\neager: true\nmin_interval: 10m"))]);
    w.publish("a", days(1, 4), days(1, 3));
    assert_eq!(w.runs("a"), RangeSet::empty(), "nothing changed");
    w.change("a", EVENTS_ID, days(3, 4));
    assert_eq!(w.runs("a"), days(3, 4));
    w.last_run.insert(w.id("a"), LastRun::at(w.now.before(Duration::from_secs(60))));
    assert_eq!(w.runs("a"), RangeSet::empty());
    assert!(w.decide("a").waits[0].why.contains("rests until 2026-01-03T12:09:00Z"));
    w.pending.clear();
    w.now = at("2026-01-04T01:00:00Z");
    w.last_run.insert(w.id("a"), LastRun::at(w.now));
    let run = w.decide("a").runs.into_iter().find(|r| r.complete).unwrap();
    assert_eq!(run.range, Some((at("2026-01-03"), at("2026-01-04"))));
}

#[test]
fn windows_that_begin_after_now_never_run() {
    let mut w = world(&[("a", FROM_EVENTS, &format!("{DAILY}\neager: true"))]);
    w.change("a", EVENTS_ID, days(20, 25));
    assert_eq!(w.runs("a"), days(1, 4));
}

#[test]
fn nothing_before_start_runs_and_without_rows_nothing_does() {
    let mut w = world(&[("a", FROM_EVENTS, &format!("{DAILY}\nstart: 2026-01-02")), ("b", FROM_EVENTS, DAILY)]);
    assert_eq!(w.runs("a"), days(2, 3));
    w.earliest.clear();
    assert_eq!((w.runs("b"), w.decide("b").start), (RangeSet::empty(), None));
    assert!(w.decide("b").waits[0].why.contains("no input has a row yet"));
}

#[test]
fn keep_is_retention_and_what_is_dropped_never_runs() {
    let mut w = world(&[("a", FROM_EVENTS, &format!("{DAILY}\nkeep: 3 days")), ("b", FROM_A, DAILY)]);
    w.now = at("2026-01-08T12:00:00Z");
    assert_eq!((w.runs("a"), w.decide("a").start), (days(6, 8), Some(at("2026-01-06"))));
    w.publish("a", days(1, 8), days(1, 8)).forced = days(1, 7);
    w.change("a", EVENTS_ID, days(1, 3));
    assert_eq!(w.runs("a"), days(6, 7));
    w.publish("a", days(1, 8), days(1, 8));
    w.publish("b", days(1, 8), days(1, 8));
    let a = w.id("a");
    w.change("b", a, days(3, 8));
    assert_eq!(w.runs("b"), days(6, 8), "its reader keeps what it made of rows that are gone");
}

#[test]
fn late_data_repairs_its_window_at_most_every_repair_interval() {
    let mut w = world(&[("a", FROM_EVENTS, &format!("{DAILY}\nrepair_interval: 5m"))]);
    w.publish("a", days(1, 3), days(1, 3));
    assert_eq!(w.decide("a").watermark, Some(at("2026-01-03")));
    assert_eq!(w.runs("a"), RangeSet::empty());
    w.change("a", EVENTS_ID, days(1, 2));
    assert_eq!(w.decide("a").runs[0].reason, "late data");
    assert_eq!(w.runs("a"), days(1, 2));
    w.last_run.insert(w.id("a"), LastRun::at(w.now.before(Duration::from_secs(60))));
    assert_eq!(w.runs("a"), RangeSet::empty());
}

#[test]
fn runs_for_new_data_put_no_repair_off() {
    let mut w = world(&[("a", FROM_EVENTS, &format!("{DAILY}\nrepair_interval: 5m"))]);
    w.publish("a", days(1, 3), days(1, 3));
    w.change("a", EVENTS_ID, days(1, 2));
    let mut last = LastRun::at(w.now.before(Duration::from_secs(600)));
    for (reason, runs) in [("new data", days(1, 2)), (LATE_DATA, RangeSet::empty())] {
        last.note(reason, w.now);
        w.last_run.insert(w.id("a"), last);
        assert_eq!(w.runs("a"), runs, "after {reason}");
    }
}

#[test]
fn a_table_rests_as_long_as_something_due_waits_for_that_alone() {
    let columns = "columns: {day: {type: date}, n: {type: int64}}";
    let mut w = world(&[
        ("a", FROM_EVENTS, &format!("{DAILY}\nrepair_interval: 5m")),
        ("b", &RUNNING.replace("g.a", "g.b"), &format!("{DAILY}\nrepair_interval: 5m\n{columns}")),
        ("c", FROM_EVENTS, &format!("{WHOLE}\nmin_interval: 5m")),
    ]);
    for name in ["a", "b"] {
        w.publish(name, days(1, 3), days(1, 3));
        w.change(name, EVENTS_ID, days(1, 3));
    }
    w.publish("c", RangeSet::all(), RangeSet::all());
    w.change("c", EVENTS_ID, RangeSet::all());
    assert!(["a", "b", "c"].iter().all(|name| !w.decide(name).rests), "they can run");
    for name in ["a", "b", "c"] {
        w.last_run.insert(w.id(name), LastRun::at(w.now));
        assert!(w.decide(name).rests, "{name}");
    }
    w.fail("a", days(1, 2), 9);
    assert!(w.decide("a").rests, "the other window runs later");
    w.fail("a", days(2, 3), 9);
    w.fail("b", days(1, 2), 9);
    w.fail("c", RangeSet::all(), 9);
    for name in ["a", "b", "c"] {
        let decision = w.decide(name);
        assert!(!decision.rests && decision.runs.is_empty() && !decision.due.is_empty(), "{decision:?}");
    }
}

#[test]
fn changes_that_were_followed_earlier_are_as_due_as_new_ones() {
    let mut w = daily();
    let inputs = vec![FollowedInput { input: EVENTS_ID, cursor: VersionMap::default(), dirty: days(2, 3) }];
    w.publish("a", days(1, 3), days(1, 3)).inputs = inputs;
    assert_eq!(w.runs("a"), days(2, 3));
}

#[test]
fn a_window_marked_by_force_runs() {
    let mut w = daily();
    w.publish("a", days(1, 3), days(1, 3)).forced = days(2, 3);
    let decision = w.decide("a");
    assert_eq!((w.runs("a"), decision.runs[0].reason), (days(2, 3), "backfill"));
    let a = w.id("a");
    w.published(a).forced = days(1, 3);
    assert_eq!(w.decide("a").runs[0].reason, "changed definition");
}

#[test]
fn a_window_is_never_in_two_runs_at_once() {
    let mut w = daily();
    w.publish("a", RangeSet::empty(), RangeSet::empty()).claimed = days(1, 2);
    assert_eq!(w.runs("a"), days(2, 3));
    assert_eq!(w.decide("a").due, days(1, 3));
}

#[test]
fn late_changes_of_an_append_are_repaired_or_ignored_as_declared() {
    let append = |late: &str| format!("{DAILY}\nstrategy: append\nlate: {late}");
    let mut w = world(&[("a", FROM_EVENTS, &append("repair")), ("b", FROM_EVENTS, &append("ignore"))]);
    for name in ["a", "b"] {
        w.publish(name, days(1, 2), days(1, 2));
        w.change(name, EVENTS_ID, days(1, 2));
    }
    assert_eq!((w.runs("a"), w.runs("b")), (days(1, 3), days(2, 3)));
}

#[test]
fn a_table_without_windows_is_built_anew_when_an_input_changed() {
    let mut w = world(&[("a", FROM_EVENTS, DAILY), ("b", "select day, n from g.a", WHOLE)]);
    assert!(w.decide("b").runs.is_empty() && w.decide("b").waits[0].why.contains("no version"));
    w.publish("a", days(1, 3), days(1, 3));
    let first = &w.decide("b").runs[0];
    assert_eq!((first.reason, first.range, first.whole, first.complete), ("first build", None, true, true));
    w.publish("b", RangeSet::all(), RangeSet::all());
    assert!(w.decide("b").runs.is_empty());
    w.change("b", w.id("a"), RangeSet::all());
    assert_eq!(w.decide("b").runs[0].reason, "new data");
}

#[test]
fn min_interval_bounds_how_often_a_table_without_windows_is_built() {
    let mut w = world(&[("a", FROM_EVENTS, &format!("{WHOLE}\nmin_interval: 1m"))]);
    w.publish("a", RangeSet::all(), RangeSet::all());
    w.change("a", EVENTS_ID, RangeSet::all());
    w.last_run.insert(w.id("a"), LastRun::at(w.now));
    assert!(w.decide("a").runs.is_empty());
    w.now = w.now.after(Duration::from_secs(60));
    assert_eq!(w.decide("a").runs.len(), 1);
}

#[test]
fn contiguous_windows_run_together_up_to_a_bound_newest_first_with_a_share_for_the_oldest() {
    let mut w = daily();
    w.now = at("2026-01-08T12:00:00Z");
    w.max_windows = 2;
    let firsts: Vec<_> = w.decide("a").runs.iter().map(|r| r.range.unwrap()).collect();
    let range = |from: u32, to: u32| days(from, to).ranges()[0];
    assert_eq!(firsts, [range(7, 8), range(1, 3), range(5, 7), range(3, 5)]);
}

#[test]
fn a_merge_may_write_any_row() {
    let merge = "strategy: {merge: {key: [user_id], columns: {first_at: min}}}\nwindow: {every: day}\ntime_column: day";
    let w = world(&[("a", "select user_id, at::date as day, min(at) as first_at from raw.events group by 1, 2", merge)]);
    assert!(w.decide("a").runs[0].whole);
}

#[test]
fn lifetime_totals_run_before_their_first_row() {
    let mut w = world(&[("a", "select user_id, count(*) as n from raw.events group by 1", "expired: keep")]);
    w.earliest.clear();
    assert_eq!(w.runs("a"), days(3, 4));
    w.publish("a", days(3, 4), RangeSet::empty());
    w.earliest.insert(EVENTS_ID, at("2026-01-01T05:00:00Z"));
    assert_eq!(w.runs("a"), days(1, 3), "the first rows may be older");
}

#[test]
fn lifetime_totals_miss_only_the_changes_that_froze_while_they_were_behind() {
    let mut w = world(&[("a", "select user_id, count(*) as n from raw.events group by 1", "expired: keep")]);
    let [old, new] = [1, 2].map(|seq| VersionMap::whole(Seq(seq)));
    w.keep_events(4 * 86_400);
    w.pause("a");
    w.publish("a", days(1, 11), days(1, 10)).inputs = vec![FollowedInput { input: EVENTS_ID, cursor: old.clone(), dirty: days(8, 9) }];
    let missed_at = |now, cursor, pending| missed(&w.artifacts["g.a"], &w.catalog, (cursor, &pending), at(now));
    assert_eq!(missed_at("2026-01-10T12:00:00Z", &new, days(2, 11)), RangeSet::empty(), "late rows of a current table are only counted");
    assert_eq!(missed_at("2026-01-13T12:00:00Z", &new, days(10, 14)), days(8, 9));
    assert_eq!(missed_at("2026-01-15T12:00:00Z", &old, RangeSet::empty()), days(8, 9), "nothing was written meanwhile");
    assert_eq!(missed_at("2026-01-15T12:00:00Z", &new, RangeSet::empty()), days(8, 9).union(&days(10, 12)));
}

#[test]
fn late_rows_that_expired_while_lifetime_totals_were_behind_count_as_changes() {
    let mut w = world(&[("a", "select user_id, count(*) as n from raw.events group by 1", "expired: keep")]);
    w.keep_events(4 * 86_400);
    w.pause("a");
    let followed = FollowedInput { input: EVENTS_ID, cursor: VersionMap::whole(Seq(1)), dirty: RangeSet::empty() };
    w.publish("a", days(1, 11), days(1, 10)).inputs = vec![followed];
    let expired_at = |now, reported: Option<RangeSet>| expired_changes(&w.artifacts["g.a"], &w.catalog, reported.as_ref(), at(now));
    assert_eq!(expired_at("2026-01-10T12:00:00Z", Some(days(2, 11))), RangeSet::empty(), "the table is current");
    assert_eq!(expired_at("2026-01-11T00:00:05Z", Some(days(2, 11))), RangeSet::empty(), "its next window has just begun");
    assert_eq!(expired_at("2026-01-11T06:00:00Z", Some(days(2, 11))), RangeSet::of(at("2026-01-07"), at("2026-01-07T06:00:00Z")));
    assert_eq!(expired_at("2026-01-11T06:00:00Z", None), RangeSet::empty());
    assert_eq!(expired_at("2026-01-13T12:00:00Z", Some(days(8, 9))), days(8, 9));
    assert_eq!(expired_at("2026-01-13T12:00:00Z", Some(days(10, 11))), RangeSet::empty(), "a scan shows rows that remain");
    assert_eq!(expired_at("2026-01-13T12:00:00Z", None), days(7, 9));
}

#[test]
fn windows_that_read_what_an_input_no_longer_holds_are_frozen() {
    let mut w = daily();
    w.keep_events(3 * 86_400);
    w.now = at("2026-01-08T12:00:00Z");
    w.publish("a", days(1, 8), days(1, 8)).forced = days(2, 3);
    w.change("a", EVENTS_ID, days(4, 7));
    // What is kept begins at noon of the 5th.
    assert_eq!(w.runs("a"), days(6, 7));
    let late = w.decide("a").waits.into_iter().find(|wait| wait.why.contains("raw.events keeps (`max_age_seconds: 259200`)")).unwrap();
    assert_eq!(late.windows, days(2, 3).union(&days(4, 6)), "a backfill and late rows are counted, and change nothing");
    assert_eq!(w.decide("a").due, days(6, 7));
    w.catalog.published.clear();
    w.pending.clear();
    assert_eq!(w.runs("a"), days(6, 8), "and they are not built from what is left");
    w.catalog.watermarks.insert(EVENTS_ID, at("2026-01-05"));
    let decision = w.decide("a");
    let never = decision.waits.iter().find(|wait| wait.why.contains("raw.events keeps")).unwrap();
    assert_eq!((decision.due, &never.windows), (RangeSet::empty(), &days(1, 6)), "a table that stays empty says why");
}

#[test]
fn published_windows_freeze_too_where_no_time_bounds_what_they_read() {
    let sql = "select day, lag(n) over (order by day) as n from (select at::date as day, count(*) as n from raw.events group by 1)";
    let mut w = world(&[("a", sql, DAILY)]);
    w.now = at("2026-01-08T12:00:00Z");
    w.publish("a", days(1, 9), days(1, 9));
    w.keep_events(3 * 86_400);
    w.change("a", EVENTS_ID, RangeSet::all());
    assert_eq!((w.decide("a").frozen, w.runs("a")), (days(1, 6), days(6, 8)));
    w.publish("a", days(1, 9), days(1, 5));
    assert_eq!(w.decide("a").frozen, days(1, 5), "one that was computed early is finished first");
}

#[test]
fn a_window_is_complete_at_the_versions_that_its_run_reads() {
    let mut w = world(&[("a", FROM_EVENTS, DAILY)]);
    assert_eq!(w.runs("a"), days(1, 3));
    w.loads.watermarks.insert(EVENTS_ID, at("2026-01-02T23:59:59.95Z"));
    assert_eq!(w.runs("a"), days(1, 2));
}

#[test]
fn windows_of_a_table_that_reads_itself_run_in_order_one_at_a_time() {
    let mut w = world(&[("a", RUNNING, &format!("{DAILY}\ncolumns: {{day: {{type: date}}, n: {{type: int64}}}}"))]);
    w.now = at("2026-01-05T12:00:00Z");
    let own = w.id("a");
    assert_eq!(w.runs("a"), days(1, 2));
    w.publish("a", days(1, 2), days(1, 2));
    assert_eq!(w.runs("a"), days(2, 3), "the next waits for the one before it alone");
    w.catalog.published.clear();
    w.publish("a", days(1, 5), days(1, 5));
    w.change("a", EVENTS_ID, days(2, 3).union(&days(4, 5)));
    assert_eq!((w.runs("a"), w.decide("a").due), (days(2, 3), days(2, 3).union(&days(4, 5))));
    assert!(w.decide("a").waits.iter().any(|wait| wait.why.contains("earlier windows")));
    w.pending.clear();
    w.change("a", own, days(3, 4));
    assert_eq!(w.runs("a"), days(3, 4), "a changed output makes the next window dirty");
    w.fail("a", days(3, 4), 9);
    assert_eq!(w.runs("a"), RangeSet::empty());
    // The 2nd was made of stale rows: it comes again, and the 3rd after it.
    w.failures.clear();
    w.pending.clear();
    w.publish("a", days(1, 5), days(1, 2).union(&days(3, 5)));
    w.change("a", EVENTS_ID, days(3, 4));
    let decision = w.decide("a");
    assert_eq!((w.runs("a"), &decision.blocked), (days(2, 3), &days(3, 4)));
    assert!(decision.waits.iter().any(|wait| wait.windows == days(3, 4) && wait.why.contains("earlier windows")), "{:?}", decision.waits);
}

#[test]
fn a_decision_is_the_same_for_the_same_facts() {
    let w = world(&[("a", FROM_EVENTS, DAILY), ("b", FROM_A, DAILY)]);
    assert_eq!((w.decide("a"), w.decide("b")), (w.decide("a"), w.decide("b")));
}

/// `cargo test -p derived since_1970 -- --nocapture` says how long it takes.
#[test]
fn five_minute_windows_since_1970_are_decided_on_in_rows() {
    let sql = "select date_bin(interval '5 minutes', at) as slot, count(*) as n from raw.events group by 1";
    let slots = "key: {partition: [slot], unique: [slot]}\nwindow: {every: 5m}\ntime_column: slot\nstart: 1970-01-01";
    let mut w = world(&[("a", sql, slots), ("b", "select slot, max(n) as n from g.a group by 1", slots)]);
    w.max_windows = 10_000;
    let began = std::time::Instant::now();
    let (first, windows) = (w.decide("a"), 20_456 * 288 + 144 - 12);
    println!("{windows} windows, {} runs: decided in {:?}", first.runs.len(), began.elapsed());
    assert_eq!(first.runs.len(), windows / 10_000 + 1);
    assert_eq!(first.due, RangeSet::of(Micros(0), at("2026-01-03T11:00:00Z")));
    // Half of them are there, one is late, one has failed.
    let half = RangeSet::of(Micros(0), at("2000-01-01"));
    w.publish("a", half.clone(), half);
    let slot = |time: &str| RangeSet::of(at(time), Micros(at(time).0 + 300_000_000));
    w.change("a", EVENTS_ID, slot("1999-05-05T05:05:00Z"));
    w.fail("a", slot("2005-05-05T05:05:00Z"), 9);
    assert_eq!(w.decide("a").runs.iter().filter(|r| r.reason == "late data").count(), 1);
    assert!(w.decide("b").due.covers(Micros(0), at("1999-05-05T05:05:00Z")));
}

#[test]
fn no_window_is_appended_before_its_end_whatever_it_needs_of_its_inputs() {
    let w = world(&[("a", FROM_EVENTS, &format!("{DAILY}\nstrategy: append\nlate: ignore\ninputs: {{raw.events: {{need: latest}}}}"))]);
    assert_eq!(w.runs("a"), days(1, 3));
}
