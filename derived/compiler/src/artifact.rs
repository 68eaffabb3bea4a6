//! Compiled definitions. An [`Artifact`] holds everything a runner needs, so a runner never reads the project.
//!
//! The catalog stores it as JSON, and parts of it enter the fingerprint. Serialized names must therefore stay stable.
//!
//! - [`explain`]: describes an artifact as text or JSON.
//! - [`ancestry`]: lineage across artifacts.
//! - [`retained_history`]: windows kept from a previous definition.
//! - [`data_tests`]: the tables that tests read, and the results of tests on stored rows.
//! - `comparison`: the parts by which two artifacts are compared.
//! - `dev_state`: the state of an artifact in a development environment.
//! - `key_prefix`: whether a run may recompute only some values of the first key part.
//! - `durations`: lengths of time and retentions as text.
//! - `refresh`: what rules out deltas, and the delta status of a deployed table.
//! - `strategy`: how rows get into the table.
//! - `timing`: when runs start.
//! - `format`: the versions of the document.
//! - `semantics`: whether an artifact has the present SQL semantics, and may run.

pub mod ancestry;
mod comparison;
pub mod data_tests;
mod dev_state;
pub(crate) mod durations;
pub mod explain;
mod format;
mod key_prefix;
mod refresh;
pub mod retained_history;
mod semantics;
mod strategy;
mod timing;

pub use crate::definition::{Distribution, Expired, RefreshMode};
pub use dev_state::DevState;
pub use format::FORMAT;
pub use refresh::{DeltaSupport, RefreshStatus};
pub use semantics::REVISION;
pub(crate) use semantics::{is_current, notice, unnamed_version};
pub use strategy::Strategy;
pub(crate) use strategy::has_history;
pub use timing::Timing;

use crate::analysis::bounds::Reach;
use crate::analysis::lineage::ColumnRef;
use crate::definition::row_test::RowTest;
use crate::definition::{Need, OnChange};
use crate::time::window::Windows;
use common::schema::TableSpec;
use common::time::{Micros, TimeRange};
use common::value::ValueType;
use common::version::RangeSet;
use common::{Error, Result};
use retained_history::RetainedHistory;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A compiled definition.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Artifact {
    /// The version of the document, at most [`FORMAT`].
    pub format: u32,
    /// The [`REVISION`] of its compiler.
    #[serde(default)]
    pub revision: u32,
    /// `dataset.name`.
    pub name: String,
    /// The name that the table had before this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renamed_from: Option<String>,
    /// The definition's file, relative to the project.
    pub file: String,
    /// The definition as written.
    pub yaml: String,
    /// Its SQL as written.
    pub source: String,
    /// Its SQL after templates, in one form whatever the layout; window ends are `$window_start` and `$window_end`.
    pub sql: String,
    /// [`sql_dialect::SQL_VERSION`], unless it [is outdated](Self::is_outdated).
    #[serde(default = "unnamed_version")]
    pub sql_version: u8,
    /// Why the result of an outdated artifact can differ under the present semantics. Its migration sets it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub difference: Option<String>,
    /// The table it makes.
    #[serde(flatten, with = "common::schema::types_beside")]
    pub spec: TableSpec,
    /// What the SQL gives, in order; not all of it is published by a merge.
    pub columns: Vec<OutputColumn>,
    /// What it reads, by name.
    pub inputs: Vec<Input>,
    /// The views that were inlined into its SQL. `inputs` has the tables behind them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub views: Vec<String>,
    /// How its rows get into the table.
    pub strategy: Strategy,
    /// How it follows the changes of its inputs. It does not decide the rows, so it is no part of the fingerprint.
    #[serde(default, skip_serializing_if = "RefreshMode::is_auto")]
    pub refresh: RefreshMode,
    /// The declared meaning of expiry. `keep` is compiled into `strategy`, `window` and `sql`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expired: Option<Expired>,
    /// The columns of lifetime totals that are counts. Their strategy has the same rule for counts and sums.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub counts: Vec<String>,
    /// How it is cut in time; `None`: it has no windows.
    pub window: Option<OutputWindow>,
    /// Columns of which no two rows hold the same; part of the row key.
    pub unique: Vec<String>,
    /// Checked on every run before it publishes.
    pub tests: Vec<RowTest>,
    /// When it runs.
    pub timing: Timing,
    /// Its SQL uses the time that it is scheduled for, so it is due at each.
    #[serde(default)]
    pub uses_run_time: bool,
    /// Of a table without windows that is appended to: the input each of whose new rows gives its rows, once.
    #[serde(default)]
    pub driver: Option<String>,
    /// For people.
    pub owner: Option<String>,
    /// For people.
    pub tags: Vec<String>,
    /// What the columns mean, for people.
    pub column_descriptions: Vec<(String, String)>,
    /// Columns that drop the privacy tags of what they are made of, and why.
    pub untagged: Vec<(String, String)>,
    /// Columns of inputs that decide which rows there are; what the columns are made of is said of each.
    pub conditions: Vec<ColumnRef>,
    /// Of everything that decides its rows: the resolved plan, strategy, window and key.
    pub fingerprint: String,
    /// The fingerprint of its own plan, if `fingerprint` is kept from an equivalent definition.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compiled_fingerprint: Option<String>,
    /// The hash of the structure of its plan, and of its settings. It omits the details that only another SQL text can change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub structure: Option<String>,
    /// What its author should know.
    pub warnings: Vec<String>,
    /// Windows that keep the rows of an earlier definition; a compiler knows of none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earlier: Option<RetainedHistory>,
    /// Where it was applied to an environment; a compiler knows of none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trial: Option<DevState>,
}

/// A column of the SQL's result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputColumn {
    /// Its name.
    pub name: String,
    /// What a run casts it to; a value that does not fit fails the run.
    pub ty: ValueType,
    /// Privacy tags.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
    /// Columns of inputs that it is made of.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub from: Vec<ColumnRef>,
}

/// A table that the SQL reads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Input {
    /// `dataset.name`.
    pub name: String,
    /// Whether a definition makes it.
    pub derived: bool,
    /// Its event time; `None`: it has none.
    pub time: Option<InputTime>,
    /// The columns that the SQL reads; `None`: only its plan at a run tells.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub columns: Option<Vec<String>>,
    /// What a window reads of it.
    pub reach: Reach,
    /// Whether that is the author's promise, and not found in the SQL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub declared: bool,
    /// Why, for people.
    pub why: String,
    /// What a window waits for.
    pub need: Need,
    /// Whether its changes make windows due.
    pub on_change: OnChange,
    /// How long a table that applications write may be without a new row, as its owner says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub freshness: Option<Duration>,
}

/// The event time of an input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputTime {
    /// The column or key part.
    pub column: String,
    /// It is a date: its event time in µs is midnight without a zone.
    pub date: bool,
    /// The windows of a derived input.
    pub windows: Option<Windows>,
}

/// How a table is cut in time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutputWindow {
    /// The windows.
    pub windows: Windows,
    /// The output column that says which window a row lies in.
    pub time_column: String,
    /// It is a date: a row lies in the window in which the zone's day begins.
    pub date: bool,
    /// The SQL uses window ends: the table is the union of its pieces, one query each.
    pub per_window: bool,
    /// Nothing before it is computed; `None`: from the earliest input row, or an earlier result row.
    pub start: Option<Micros>,
    /// Rows older than this are dropped; `None`: all stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keep: Option<Duration>,
}

/// One query of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// SQL without placeholders. Its columns are [`Artifact::columns`], in order.
    pub sql: String,
    /// The windows that its rows lie in; `None`: the table has no windows.
    pub windows: Option<(Micros, Micros)>,
}

impl Artifact {
    /// Whether the table keeps rows that an earlier definition wrote, and never recomputes them.
    #[must_use]
    pub fn keeps_earlier_rows(&self) -> bool {
        self.earlier.is_some() || matches!(self.strategy, Strategy::Scd2(_))
    }

    /// The document.
    ///
    /// # Errors
    /// `Internal`: only if this type cannot be written as JSON.
    pub fn to_document(&self) -> Result<String> {
        serde_json::to_string(self).map_err(|e| Error::internal(format!("definition '{}' does not encode: {e}", self.name)))
    }

    /// Reads a document back.
    ///
    /// # Errors
    /// `Corrupt` if it is no document, `FailedPrecondition` if a newer Stele wrote it.
    pub fn from_document(document: &str) -> Result<Self> {
        format::decode(document)
    }

    /// Whether its windows read earlier ones of the table itself: then they run in order, one at a time.
    #[must_use]
    pub fn reads_itself(&self) -> bool {
        self.input(&self.name).is_some()
    }

    /// Whether a run starts from the rows of its inputs that changed since the last one.
    #[must_use]
    pub fn follows_rows(&self) -> bool {
        self.driver.is_some() || self.is_by_key()
    }

    /// Whether a run may compute only the keys that changed rows touch: the table has no windows, no two rows share a
    /// row key, and of every input whose changes count it can be told which keys they touch. A table that follows the changes of no
    /// input has no changed rows to start from, so each of its runs computes all of it.
    #[must_use]
    pub fn is_by_key(&self) -> bool {
        let told = |i: &Input| i.reach == Reach::Keys || i.on_change == OnChange::Ignore;
        self.window.is_none()
            && self.driver.is_none()
            && !self.uses_run_time
            && self.key_positions().is_some()
            && self.inputs.iter().all(told)
            && self.inputs.iter().any(|input| input.on_change == OnChange::Exact)
    }

    /// Whether the table begins at its earliest result row, which may be dated before every input row.
    ///
    /// The run of the first window then also looks for earlier rows. That needs a result which does not depend on the windows
    /// asked for, so it excludes `per_window` tables, tables that read themselves, and rows kept from an earlier definition.
    #[must_use]
    pub fn has_open_start(&self) -> bool {
        let is_open = self.window.as_ref().is_some_and(|window| window.start.is_none() && !window.per_window);
        is_open && self.earlier.is_none() && !self.reads_itself()
    }

    /// The time before which `keep` or the sample of an environment excludes all windows; [`Micros::MIN`] without either.
    #[must_use]
    pub fn lowest_start(&self, now: Micros) -> Micros {
        let kept_from = self.window.as_ref().and_then(|window| window.kept_from(now));
        kept_from.into_iter().chain(self.sample_from()).fold(Micros::MIN, Micros::max)
    }

    /// Whether a row may move from one window into another: its time is no part of its unique key.
    #[must_use]
    pub fn rows_move(&self) -> bool {
        let spans_windows = self.window.as_ref().is_some_and(|window| !self.unique.contains(&window.time_column));
        spans_windows && !self.unique.is_empty() && !matches!(self.strategy, Strategy::Merge(_))
    }

    /// Where the columns of the row key are in the SQL's result; `None`: a hidden part tells rows apart.
    #[must_use]
    pub fn key_positions(&self) -> Option<Vec<usize>> {
        self.spec.unsalted_key().map(|p| self.columns.iter().position(|c| c.name == p.name)).collect()
    }

    /// Whether the rows of some windows are those of an earlier definition.
    #[must_use]
    pub fn is_earlier(&self, (start, end): (Micros, Micros)) -> bool {
        self.earlier.as_ref().is_some_and(|earlier| earlier.windows.covers(start, end))
    }

    /// Windows that keep rows of an earlier definition and have them.
    #[must_use]
    pub fn kept(&self, published: &RangeSet) -> RangeSet {
        self.earlier.as_ref().map_or_else(RangeSet::empty, |earlier| earlier.windows.intersect(published))
    }

    /// The names of its inputs, and of the views that it reads.
    #[must_use]
    pub fn dependencies(&self) -> Vec<String> {
        self.inputs.iter().map(|input| &input.name).chain(&self.views).cloned().collect()
    }

    /// The input of this name.
    #[must_use]
    pub fn input(&self, name: &str) -> Option<&Input> {
        self.inputs.iter().find(|i| i.name == name)
    }

    /// The definition in an environment: under its name there, reading the tables that it finds there for its inputs.
    ///
    /// # Errors
    /// `InvalidArgument` if its SQL does not parse any more.
    pub fn placed(mut self, name: &str, found: impl Fn(&str) -> String) -> Result<Self> {
        let other = |input: &str| Some(found(input)).filter(|found| found != input && self.inputs.iter().any(|i| i.name == input));
        if self.inputs.iter().any(|i| other(&i.name).is_some()) {
            self.sql = sql_dialect::parse::rename_tables(&self.sql, other)?;
        }
        for input in &mut self.inputs {
            input.name = found(&input.name);
        }
        self.driver = self.driver.map(|driver| found(&driver));
        name.clone_into(&mut self.name);
        Ok(self)
    }

    /// The queries that compute the windows of `[start, end)` (`None`: the whole table), in order.
    ///
    /// A table that means its SQL over the whole has one query, which keeps rows of these windows and
    /// those without a time, which fail the run. A `per_window` table has one query a window.
    /// Windows that keep rows of an earlier definition have queries of their own.
    #[must_use]
    pub fn queries(&self, range: Option<(Micros, Micros)>) -> Vec<Query> {
        let all = range.map_or_else(RangeSet::empty, |(start, end)| RangeSet::of(start, end));
        let (Some(earlier), Some(w)) = (&self.earlier, &self.window) else { return self.computed(range) };
        let old = earlier.windows.intersect(&all);
        if old.is_empty() {
            return self.computed(range);
        }
        let kept = |&(s, e): &(Micros, Micros)| {
            let sql = sql_dialect::parse::within(&earlier.sql, &w.time_column, w.date, w.time_value(s), w.time_value(e));
            Query { sql, windows: Some((s, e)) }
        };
        let new = all.subtract(&old);
        old.ranges().iter().map(kept).chain(new.ranges().iter().flat_map(|range| self.computed(Some(*range)))).collect()
    }

    fn computed(&self, range: Option<(Micros, Micros)>) -> Vec<Query> {
        match (&self.window, range) {
            (Some(w), Some((start, end))) if w.per_window => w
                .windows
                .iter(start, end)
                .map(|(s, e)| Query { sql: sql_dialect::parse::bind(&self.sql, s, e), windows: Some((s, e)) })
                .collect(),
            (Some(w), Some((start, end))) => {
                let sql = sql_dialect::parse::within(&self.sql, &w.time_column, w.date, w.time_value(start), w.time_value(end));
                vec![Query { sql, windows: Some((start, end)) }]
            }
            _ => vec![Query { sql: self.sql.clone(), windows: None }],
        }
    }

    /// What the windows of `[start, end)` read of an input's event times; rows without one are always read.
    /// `None`: all of it.
    #[must_use]
    pub fn reads(&self, input: &Input, range: Option<(Micros, Micros)>) -> Option<TimeRange> {
        let (window, (start, end)) = (self.window.as_ref()?, range?);
        input.time.as_ref()?;
        input.reach.is_bounded().then(|| input.reach.reads(&window.windows, start, end))
    }

    /// The windows that read an input's rows from an event time on.
    #[must_use]
    pub fn unread(&self, input: &Input, from: Micros) -> RangeSet {
        let later = RangeSet::of(from, Micros::MAX);
        self.window.as_ref().map_or_else(RangeSet::empty, |w| input.reach.dirty(&w.windows, &later))
    }

    /// The windows that changes of an input at these event times make dirty; everything for a table without windows.
    /// `changed` is a set of event times; a changed row without one counts as [`RangeSet::all`].
    #[must_use]
    pub fn dirty(&self, input: &Input, changed: &RangeSet) -> RangeSet {
        if input.on_change == OnChange::Ignore { RangeSet::empty() } else { self.reading(input, changed) }
    }

    /// The windows that read an input at these event times, whether its changes count or not.
    #[must_use]
    pub fn reading(&self, input: &Input, times: &RangeSet) -> RangeSet {
        match &self.window {
            _ if times.is_empty() => RangeSet::empty(),
            Some(w) => input.reach.dirty(&w.windows, times),
            None => RangeSet::all(),
        }
    }
}

impl OutputWindow {
    /// The first window whose rows are all kept, and with it those after it; `None`: every window.
    #[must_use]
    pub fn kept_from(&self, now: Micros) -> Option<Micros> {
        self.keep.map(|keep| self.windows.ceil(now.before(keep)))
    }

    /// The windows that a person means: `2026-01-01` (the one that begins there) or `2026-01-01..2026-01-03`.
    ///
    /// # Errors
    /// A sentence, for what is no time or lies within a window.
    pub fn range(&self, text: &str) -> std::result::Result<(Micros, Micros), String> {
        let time = |text: &str| {
            let at = Micros::parse(text.trim()).map_err(|e| e.to_string())?;
            Ok::<_, String>(if text.trim().len() == "2026-01-01".len() { self.windows.instant(at) } else { at })
        };
        let (start, end) = match text.split_once("..") {
            Some((start, end)) => (time(start)?, time(end)?),
            None => {
                let start = time(text)?;
                (start, self.windows.ceil(Micros(start.0 + 1)))
            }
        };
        if start >= end {
            return Err(format!("the end {end} must be after the start {start}"));
        }
        match [start, end].into_iter().find(|at| self.windows.floor(*at) != *at) {
            Some(within) => Err(format!("no window begins at {within}")),
            None => Ok((start, end)),
        }
    }

    /// The instant that a value of the time column stands for. For a date, `value` is its midnight without a zone.
    #[must_use]
    pub fn instant(&self, value: Micros) -> Micros {
        if self.date { self.windows.instant(value) } else { value }
    }

    /// The least value of the time column at or after an instant; the inverse of [`Self::instant`].
    #[must_use]
    pub fn time_value(&self, instant: Micros) -> Micros {
        if self.date { self.windows.date_from(instant) } else { instant }
    }
}

impl Input {
    /// Event times at which a set of windows of this input, as instants, may change.
    #[must_use]
    pub fn changes(&self, windows: &RangeSet) -> RangeSet {
        match &self.time {
            Some(time) => windows.ranges().iter().map(|&(s, e)| (time.value(s), time.value(e))).collect(),
            None if windows.is_empty() => RangeSet::empty(),
            None => RangeSet::all(),
        }
    }
}

impl InputTime {
    /// The least event time whose row lies at or after an instant.
    #[must_use]
    pub fn value(&self, instant: Micros) -> Micros {
        match &self.windows {
            Some(windows) if self.date => windows.date_from(instant),
            _ => instant,
        }
    }

    /// The instants in which rows with these event times lie.
    #[must_use]
    pub fn instants(&self, times: TimeRange) -> TimeRange {
        match &self.windows {
            Some(w) if self.date => TimeRange { start: w.instant(times.start), end: w.instant(times.end) },
            _ => times,
        }
    }
}
