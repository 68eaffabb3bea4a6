//! Turns reports into the columns of the [`Archive`], and copies columns from the leader to its followers.
//!
//! A report covers the interval before its arrival, and is spread over the steps of that interval. A step stays open until every
//! server has had time to report on it. Only sealed steps are shown.

use super::archive::{Archive, Column, MAX_COLUMN_BYTES, MAX_COLUMNS, Placed, STEP_MICROS, TIERS, Totals, Window};
use super::counts::Counts;
use super::heat::{Heat, MAX_HEAT_BYTES};
use crate::policy::{Now, StorageTotal};
use common::ids::ServerId;
use common::{Result, envelope};
use protocol::rpc::master::telemetry::{HexKey, RequestStats, ServerTelemetry};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const SECOND: i64 = 1_000_000;
/// The largest delay of a report that leaves no trace in the history.
const JITTER_MICROS: i64 = 2 * SECOND;
/// The time from the end of a step until it is sealed.
const SEAL_DELAY_MICROS: i64 = STEP_MICROS + JITTER_MICROS;
/// Traffic of this many sealed steps is added to the oldest open step. Older traffic is dropped, because it would show as a spike.
const LATE_STEPS: i64 = 2;
/// A longer interval in a report counts as this long.
const MAX_INTERVAL_MS: u64 = 86_400_000;
/// A larger forward jump of the wall clock means that the machine was suspended. The monotonic clock may not count that time.
const SUSPEND_MICROS: i64 = 60 * SECOND;
/// An open step merges its reports when it has this many.
const MAX_PARTS: usize = 16;
/// Open steps cover the seal delay, and the jitter of a report that arrives early.
const MAX_OPEN_STEPS: usize = 4;
/// An export ends with the column that reaches this size.
pub(super) const EXPORT_BYTES: usize = 128 << 10;
const EXPORT_MAGIC: envelope::Magic = *b"STTL";
const EXPORT_FORMAT: u16 = 1;

/// The limit of [`Recorder::bytes`].
pub(super) const MAX_HISTORY_BYTES: usize = 48 << 20;
const _: () = assert!((MAX_COLUMNS + MAX_OPEN_STEPS) * MAX_COLUMN_BYTES + MAX_OPEN_STEPS * MAX_PARTS * MAX_HEAT_BYTES <= MAX_HISTORY_BYTES);

/// A report that feeds the history.
#[derive(Debug)]
pub(super) enum Sample {
    Server(ServerId, Box<ServerTelemetry>),
    Gateway(RequestStats),
}

/// The columns that a follower has copied from one leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Position {
    /// The leader's term, and when it began to lead. A leader that restarts may keep its term.
    leadership: (u64, i64),
    /// For each tier, the first step that is still to be copied.
    next: [i64; TIERS],
}

/// The next columns for a follower.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Page {
    /// The follower's position after this page.
    position: Position,
    /// The present, in the time of the history.
    time: i64,
    /// The first step that is not sealed.
    until: i64,
    /// A list of [`Placed`] in an envelope. One string is much cheaper to handle than a JSON tree.
    columns: HexKey,
    /// Whether the leader has further columns.
    pub(super) more: bool,
}

/// The clock of the history. It runs with the monotonic clock, and followers adopt the leader's.
#[derive(Clone, Copy, Debug)]
struct Timeline {
    /// Its time minus the monotonic time.
    offset: i64,
    /// The wall time minus its time.
    skew: i64,
}

impl Timeline {
    fn starting(time: i64, now: Now) -> Self {
        Self { offset: time - now.monotonic.as_micros() as i64, skew: now.wall.0 - time }
    }

    fn at(self, monotonic: Duration) -> i64 {
        self.offset + monotonic.as_micros() as i64
    }

    fn observe(&mut self, now: Now) {
        let jump = now.wall.0 - self.at(now.monotonic) - self.skew;
        if jump > SUSPEND_MICROS {
            self.offset += jump;
        } else {
            self.skew += jump;
        }
    }
}

#[derive(Debug, Default)]
struct OpenStep {
    totals: Totals,
    /// Reports, each with the fraction that falls into this step.
    parts: Vec<(Arc<Heat>, f64)>,
}

impl OpenStep {
    fn add_heat(&mut self, heat: Arc<Heat>, fraction: f64) {
        self.parts.push((heat, fraction));
        if self.parts.len() >= MAX_PARTS {
            self.parts = vec![(Arc::new(self.heat()), 1.0)];
        }
    }

    fn heat(&self) -> Heat {
        let parts: Vec<(&Heat, f64)> = self.parts.iter().map(|(heat, fraction)| (&**heat, *fraction)).collect();
        Heat::merge(&parts)
    }
}

/// The state that only a leader has.
#[derive(Debug)]
struct Leadership {
    /// When it began.
    since: i64,
    /// Earlier steps are not recorded, because another leader received some of their reports.
    first_step: i64,
    open: BTreeMap<i64, OpenStep>,
    /// The end of each server's last interval. An entry is removed once it is too old to be continued.
    covered: BTreeMap<ServerId, i64>,
}

impl Leadership {
    /// Adds a sample that arrived at `time`. `until` is the first step that is not sealed.
    fn record(&mut self, sample: Sample, time: i64, until: i64) {
        let length = |interval_ms: u64| interval_ms.clamp(1, MAX_INTERVAL_MS) as i64 * 1000;
        match sample {
            Sample::Server(server, telemetry) => {
                let (start, end) = self.interval_of(server, length(telemetry.stats.interval_ms), time);
                let heat = Arc::new(Heat::of_report(&telemetry.tablets));
                for (step, fraction) in self.steps_of(start, end, until) {
                    let open = self.open.entry(step).or_default();
                    open.totals.counts += Counts::from(telemetry.stats.activity).times(fraction);
                    open.add_heat(Arc::clone(&heat), fraction);
                }
            }
            Sample::Gateway(requests) => {
                let steps = self.steps_of(time - length(requests.interval_ms), time, until);
                // Percentiles do not depend on the number of requests, so the histograms go into one step undivided.
                let mut latencies = [requests.reads, requests.writes, requests.queries];
                for (step, fraction) in steps.into_iter().rev() {
                    self.open.entry(step).or_default().totals.add(&Totals {
                        counts: Counts::default(),
                        errors: requests.errors as f64 * fraction,
                        throttled: requests.throttled as f64 * fraction,
                        latencies: std::mem::take(&mut latencies),
                    });
                }
            }
        }
    }

    /// An interval continues the server's previous one, so that jitter causes no gaps or overlaps. Its end moves a little towards
    /// the arrival time, which corrects drift.
    fn interval_of(&mut self, server: ServerId, length: i64, arrival: i64) -> (i64, i64) {
        let previous = self.covered.get(&server).copied().filter(|start| (arrival - start - length).abs() <= JITTER_MICROS);
        let start = previous.unwrap_or(arrival - length);
        let end = (start + length + (arrival - start - length) / 16).max(start + 1);
        self.covered.insert(server, end);
        (start, end)
    }

    /// The open steps that an interval counts for, each with its fraction of the interval.
    fn steps_of(&self, start: i64, end: i64, until: i64) -> Vec<(i64, f64)> {
        let mut steps = Vec::new();
        let mut at = start.max(self.first_step.max(until - LATE_STEPS) * STEP_MICROS);
        while at < end {
            let step = at.div_euclid(STEP_MICROS);
            let next = end.min((step + 1) * STEP_MICROS);
            steps.push((step.max(until), (next - at) as f64 / (end - start) as f64));
            at = next;
        }
        steps
    }

    /// Moves the steps that are final at `time` into the archive.
    fn seal(&mut self, archive: &mut Archive, time: i64, storage: StorageTotal) {
        let until = horizon(time);
        if until <= archive.until() {
            return;
        }
        let still_open = self.open.split_off(&until);
        for (step, open) in std::mem::replace(&mut self.open, still_open) {
            // Tablets that are moving or recovering have no report, but their data has not gone.
            let storage_bytes = if storage.complete { storage.bytes } else { storage.bytes.max(archive.storage_bytes()) };
            let heat = open.heat();
            archive.insert(0, step, Arc::new(Column { steps: 1, totals: open.totals, storage_bytes, heat }));
        }
        archive.seal(until);
        self.covered.retain(|_, end| *end >= (until - LATE_STEPS) * STEP_MICROS);
    }
}

/// The first step that is not final at `time`.
fn horizon(time: i64) -> i64 {
    (time - SEAL_DELAY_MICROS).div_euclid(STEP_MICROS)
}

/// The history of one master.
#[derive(Debug, Default)]
pub(super) struct Recorder {
    archive: Archive,
    timeline: Option<Timeline>,
    /// The newest term in which this master has led or copied.
    term: u64,
    leadership: Option<Leadership>,
    position: Position,
}

impl Recorder {
    /// As the leader of `term`, records samples with their monotonic arrival times, oldest first, and seals the steps that are
    /// final. Returns the time until the next step is final.
    pub(super) fn advance(&mut self, term: u64, samples: Vec<(Duration, Sample)>, storage: StorageTotal, now: Now) -> Duration {
        let timeline = self.timeline.get_or_insert_with(|| Timeline::starting(now.wall.0, now));
        timeline.observe(now);
        let timeline = *timeline;
        let time = timeline.at(now.monotonic);
        if term > self.term {
            (self.term, self.leadership) = (term, None);
        }
        let archive = &mut self.archive;
        let leadership = self.leadership.get_or_insert_with(|| {
            let since = samples.first().map_or(time, |(arrival, _)| timeline.at(*arrival));
            let first_step = if archive.is_empty() { horizon(since) } else { since.div_euclid(STEP_MICROS) + 1 };
            Leadership { since, first_step, open: BTreeMap::new(), covered: BTreeMap::new() }
        });
        for (arrival, sample) in samples {
            leadership.seal(archive, timeline.at(arrival), storage);
            leadership.record(sample, timeline.at(arrival), archive.until());
        }
        leadership.seal(archive, time, storage);
        Duration::from_micros(((horizon(time) + 1) * STEP_MICROS + SEAL_DELAY_MICROS - time) as u64)
    }

    /// The last `seconds` of the history, dated by this master's wall clock.
    ///
    /// # Errors
    /// Those of [`Archive::window`].
    pub(super) fn window(&self, seconds: u64) -> Result<Window> {
        // Whole seconds keep the times of the columns equal from one query to the next.
        let skew = self.timeline.map_or(0, |timeline| (timeline.skew + SECOND / 2).div_euclid(SECOND) * SECOND);
        self.archive.window(seconds, skew)
    }

    /// The position to send to the leader.
    pub(super) fn position(&self) -> Position {
        self.position
    }

    /// The columns after a follower's position. A position from another leader starts the copy again.
    ///
    /// # Errors
    /// `Internal` if the columns cannot be encoded.
    pub(super) fn export(&self, from: Position, now: Now) -> Result<Page> {
        let leadership = (self.term, self.leadership.as_ref().map_or(0, |leadership| leadership.since));
        let mut position = if from.leadership == leadership { from } else { Position { leadership, next: [i64::MIN; TIERS] } };
        let mut pending = self.archive.since(position.next);
        let (mut columns, mut bytes) = (Vec::<Placed>::new(), 0);
        while bytes < EXPORT_BYTES
            && let Some((tier, start, column)) = pending.next()
        {
            position.next[tier] = start + 1;
            bytes += column.bytes();
            columns.push((tier, start, column));
        }
        Ok(Page {
            position,
            time: self.timeline.map_or(now.wall.0, |timeline| timeline.at(now.monotonic)),
            until: self.archive.until(),
            columns: HexKey(envelope::encode(EXPORT_MAGIC, EXPORT_FORMAT, &columns)?.into()),
            more: pending.next().is_some(),
        })
    }

    /// Adds the leader's columns, and adopts its clock. Older columns that the leader lacks are kept. Returns false for a page of a
    /// deposed leader, which is ignored.
    ///
    /// # Errors
    /// Those of [`envelope::decode`].
    pub(super) fn import(&mut self, page: &Page, now: Now) -> Result<bool> {
        let (term, _) = page.position.leadership;
        if term < self.term {
            return Ok(false);
        }
        let columns: Vec<Placed> = envelope::decode(EXPORT_MAGIC, EXPORT_FORMAT, &page.columns.0)?;
        for (tier, start, column) in columns {
            self.archive.insert(tier, start, column);
        }
        self.archive.reset_to(page.until);
        (self.term, self.leadership, self.position) = (term, None, page.position);
        self.timeline = Some(Timeline::starting(page.time, now));
        Ok(true)
    }

    /// The memory that the history takes. A report that two open steps share counts twice.
    pub(super) fn bytes(&self) -> usize {
        let open = self.leadership.iter().flat_map(|leadership| leadership.open.values());
        self.archive.bytes() + open.flat_map(|step| &step.parts).map(|(heat, _)| heat.bytes()).sum::<usize>()
    }
}
