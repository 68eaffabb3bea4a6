//! `EXPLAIN` for derived tables: renders an artifact as text or JSON.
//!
//! The output covers the strategy, the window, the key and the refresh method. For each input, it says which range is read, why, and what a change
//! costs.

use super::durations::length;
use super::{Artifact, DeltaSupport, Input, RefreshMode, RefreshStatus, Strategy};
use crate::analysis::affected_rows::{MAX_CHANGED, MAX_KEYS, MAX_PREFIXES, MAX_TIMES};
use crate::analysis::bounds::{Edge, Reach, Span, Step, TimeMap};
use crate::definition::{Late, Need, OnChange};
use crate::time::window::WindowSpec;
use bytesize::ByteSize;
use common::schema::{KeyPartSpec, PartRole};
use protocol::catalog::MIN_DELTA_ROWS;
use serde_json::{Value, json};
use std::fmt::Write as _;

/// What is known of a table's refresh beyond its artifact.
#[derive(Clone, Debug, Default)]
pub struct Refreshing {
    /// See [`crate::compile::delta_support`].
    pub support: DeltaSupport,
    /// `None` unless the table is deployed and has run.
    pub status: Option<RefreshStatus>,
}

impl Refreshing {
    fn has_deltas(&self) -> bool {
        matches!(self.support, DeltaSupport::Possible(_))
    }
}

/// The explanation, one fact a line, as far as the artifact alone gives it.
#[must_use]
pub fn explain(artifact: &Artifact) -> String {
    let support = artifact.delta_obstacle([]).map_or(DeltaSupport::Unknown, DeltaSupport::Impossible);
    explain_with(artifact, &Refreshing { support, status: None })
}

/// The explanation, one fact a line.
#[must_use]
pub fn explain_with(artifact: &Artifact, refreshing: &Refreshing) -> String {
    let mut out = format!("{} ({})\n", artifact.name, artifact.file);
    let mut line = |what: &str, text: String| {
        // Writing to a string cannot fail.
        let _ = writeln!(out, "  {what:<9} {text}");
    };
    line(
        "strategy",
        match &artifact.driver {
            Some(driver) => format!("append: each new row of {driver} gives its rows, once"),
            None => strategy(&artifact.strategy),
        },
    );
    if artifact.strategy != Strategy::View {
        line("window", window(artifact));
        line("key", key(artifact));
        if let Some(deployed) = refreshing.status.as_ref().filter(|deployed| !deployed.inferred_key.is_empty()) {
            line("inferred", format!("its rows are stored by {}, so runs find them without an index", deployed.inferred_key.join(", ")));
        }
        line("refresh", refresh(artifact, &refreshing.support));
        refreshing.status.iter().for_each(|deployed| line("deployed", status(deployed)));
    }
    if !artifact.views.is_empty() {
        line("inlines", artifact.views.join(", "));
    }
    if let Some(schedule) = &artifact.timing.schedule {
        let due = if artifact.uses_run_time { "; each makes it due" } else { "" };
        line("schedule", format!("due work starts at {} in {}{due}", schedule.text, schedule.zone));
    } else if artifact.uses_run_time {
        line("schedule", "changes of its inputs and the clock make it due".to_owned());
    }
    for input in &artifact.inputs {
        // Without windows, the reason only says why a run by key is impossible.
        let has_reason = artifact.window.is_some() || !refreshing.has_deltas();
        line("reads", format!("{}: {}", input.name, reads(input, has_reason)));
        line("cost", format!("a change of {}: {}", input.name, cost_with(artifact, input, refreshing)));
    }
    if let DeltaSupport::Possible(lookups) = &refreshing.support {
        for lookup in lookups {
            line(
                "lookup",
                format!(
                    "{} by {}, through an automatic index, if it is large and not stored by these columns",
                    lookup.table,
                    lookup.columns.join(", ")
                ),
            );
        }
    }
    if let Some((part, _)) = artifact.refresh_prefix().filter(|_| artifact.refresh == RefreshMode::Auto) {
        let name = &part.name;
        line("repair", format!("if the changed rows lead to at most {MAX_PREFIXES} values of {name}, only those rows are recomputed"));
    }
    for test in &artifact.tests {
        line("test", test.to_string());
    }
    for warning in &artifact.warnings {
        line("warning", warning.clone());
    }
    line("plan", artifact.fingerprint.chars().take(12).collect());
    out
}

/// The explanation as JSON. Its `text` field is the output of [`explain_with`].
#[must_use]
pub fn explain_json(a: &Artifact, refreshing: &Refreshing) -> Value {
    let input = |i: &Input| {
        let cost = cost_with(a, i, refreshing);
        json!({ "name": i.name, "reads": i.reach, "why": i.why, "need": i.need, "on_change": i.on_change, "cost": cost })
    };
    let (incremental, reason, lookups) = match &refreshing.support {
        DeltaSupport::Unknown => (None, None, None),
        DeltaSupport::Possible(lookups) => (Some(true), None, Some(lookups)),
        DeltaSupport::Impossible(why) => (Some(false), Some(why), None),
    };
    let refresh = json!({ "mode": a.refresh, "deltas": incremental, "reason": reason, "lookups": lookups, "deployed": refreshing.status });
    json!({
        "name": a.name, "strategy": a.strategy, "window": a.window, "inputs": a.inputs.iter().map(input).collect::<Vec<_>>(),
        "refresh": refresh, "tests": a.tests, "warnings": a.warnings, "sql_version": a.sql_version, "text": explain_with(a, refreshing),
    })
}

fn refresh(artifact: &Artifact, support: &DeltaSupport) -> String {
    let otherwise = match () {
        () if artifact.driver.is_some() => return "rows are appended as they come".into(),
        () if artifact.window.is_some() => "its due windows are recomputed",
        () if artifact.refresh == RefreshMode::Full => "it is computed whole at every change",
        () if artifact.follows_rows() => "it is computed by key, whole only at first and after many changes",
        () if artifact.refresh_prefix().is_some() => "it is computed whole, or by key prefix where possible",
        () => "it is computed whole at every change",
    };
    let by_cost =
        format!("by delta while that is cheaper than a rebuild; if a rebuild reads fewer than {MIN_DELTA_ROWS} rows, {otherwise}");
    match (artifact.refresh, support) {
        (RefreshMode::Full, _) => format!("full: {otherwise}"),
        (mode, DeltaSupport::Impossible(why)) => format!("{}: no deltas, as {why}; {otherwise}", mode.name()),
        (RefreshMode::Incremental, _) => "incremental: by delta, whatever it costs".into(),
        (RefreshMode::Auto, DeltaSupport::Possible(_)) => format!("auto: {by_cost}"),
        (RefreshMode::Auto, DeltaSupport::Unknown) => format!("auto: if its SQL has a delta plan, {by_cost}"),
    }
}

fn status(status: &RefreshStatus) -> String {
    let [state, indexes] = [status.state_bytes, status.index_bytes].map(|bytes| ByteSize::b(bytes).display().iec());
    let method = match status.has_deltas {
        true => format!("it takes deltas, with {state} of state, {indexes} of indexes"),
        false => "its next run is no delta".to_owned(),
    };
    method + &status.rebuild_rows.map_or_else(String::new, |rows| format!("; a rebuild reads about {rows} rows"))
}

/// The work that a change of an input makes, with the method that the table takes.
fn cost_with(artifact: &Artifact, input: &Input, refreshing: &Refreshing) -> String {
    match artifact.window {
        None if artifact.refresh == RefreshMode::Full && input.on_change == OnChange::Exact => "the whole table".into(),
        None if refreshing.has_deltas() => "its changed rows, and the rows and groups that they join".into(),
        Some(_) if refreshing.has_deltas() => format!("{}; a delta in those that have state", cost(artifact, input)),
        _ => cost(artifact, input),
    }
}

fn strategy(strategy: &Strategy) -> String {
    match strategy {
        Strategy::Replace => "replace: what is computed is swapped".into(),
        Strategy::Append { late: Late::Repair } => {
            "append: a window is first written when it is complete, and swapped when late rows come".into()
        }
        Strategy::Append { late: Late::Ignore } => "append: a window is written once, when it is complete; late rows are left out".into(),
        Strategy::Scd2(spec) => format!("scd2 by {}: a changed row adds a version, and earlier versions stay", spec.key.join(", ")),
        Strategy::View => "view: it stores no rows, and its SQL is inlined into its readers".into(),
        Strategy::Merge(rules) => {
            let columns: Vec<_> = rules.columns.iter().map(|c| format!("{}: {:?}", c.name, c.rule).to_lowercase()).collect();
            format!("merge by {}: {}", rules.key.join(", "), columns.join(", "))
        }
    }
}

fn window(artifact: &Artifact) -> String {
    let Some(w) = &artifact.window else { return "none".into() };
    let spec = WindowSpec::from(w.windows.clone());
    let start = w.start.map_or_else(|| "the earliest input row".to_owned(), |s| s.to_string());
    let kept = w.keep.map_or_else(String::new, |keep| format!(", kept for {}", length(keep.as_secs().saturating_mul(1_000_000))));
    let meaning = if w.per_window { "the union of its windows" } else { "its SQL over the whole" };
    format!("every {} in {} by {}, from {start}{kept}; it means {meaning}", spec.every, spec.zone, w.time_column)
}

fn key(artifact: &Artifact) -> String {
    let part = |p: &KeyPartSpec| match &p.role {
        PartRole::Salt(salt) => salt.to_string(),
        _ => format!("{}{}", p.name, if p.descending { " desc" } else { "" }),
    };
    let parts: Vec<_> = artifact.spec.key.iter().map(part).collect();
    match artifact.unique.as_slice() {
        [] => format!("{} (rows that are alike stay)", parts.join(", ")),
        unique => format!("{}; unique by {}", parts.join(", "), unique.join(", ")),
    }
}

fn reads(input: &Input, has_reason: bool) -> String {
    let need = match input.need {
        Need::Complete => "waits until that is complete",
        Need::Latest => "takes its latest version",
        Need::LastComplete => "takes what is complete of it",
    };
    let changes = match input.on_change {
        OnChange::Exact => "",
        OnChange::Ignore => "; its changes make nothing due",
    };
    let reason = if has_reason { format!(", as {}", input.why) } else { String::new() };
    format!("{}{reason}; {need}{changes}", reach(input))
}

/// The work that a change of an input makes.
fn cost(artifact: &Artifact, input: &Input) -> String {
    let many = format!("more than {MAX_CHANGED} changed rows (old and new images both count)");
    match (&artifact.window, &input.reach) {
        _ if artifact.driver.as_ref() == Some(&input.name) => "the SQL over its new rows alone".into(),
        _ if artifact.driver.is_some() || input.on_change == OnChange::Ignore => "nothing".into(),
        (Some(_), Reach::Window(_)) => "the windows that read the times of the changed rows".into(),
        (Some(_), Reach::Keys) => {
            format!("a query, then the windows that it finds; all windows after {many}, or if they lead to more than {MAX_TIMES} times")
        }
        (Some(_), Reach::All) => "all windows".into(),
        (None, _) if artifact.is_by_key() => {
            format!("a query, then the keys that it finds; the whole table after {many}, or if they lead to more than {MAX_KEYS} keys")
        }
        (None, _) => "the whole table".into(),
    }
}

fn reach(input: &Input) -> String {
    let time = input.time.as_ref().map_or("its time", |t| t.column.as_str());
    match &input.reach {
        Reach::Keys | Reach::All => "all of it".into(),
        Reach::Window(spans) => spans.iter().map(|s| span(time, s)).collect::<Vec<_>>().join(" or "),
    }
}

fn span(time: &str, span: &Span) -> String {
    let steps = |name: String, steps: &[Step]| steps.iter().fold(name, step);
    let bound = |b: &crate::analysis::bounds::Bound| steps(if b.edge == Edge::Start { "start".into() } else { "end".into() }, &b.map.0);
    let value = |map: &TimeMap| steps(time.to_owned(), &map.0);
    let lower = span.lower.as_ref().map(|b| format!("{} {} {}", value(&span.map), if b.after { ">" } else { "≥" }, bound(b)));
    let upper = span.upper.as_ref().map(|b| format!("{} {} {}", value(span.upper_map()), if b.after { "≤" } else { "<" }, bound(b)));
    lower.into_iter().chain(upper).collect::<Vec<_>>().join(" and ")
}

fn step(of: String, step: &Step) -> String {
    match step {
        Step::Trunc(unit) => format!("{}({of})", format!("{unit:?}").to_lowercase()),
        Step::Bin { stride, .. } => format!("bin({of}, {})", length(stride.unsigned_abs())),
        Step::Shift(by) if *by < 0 => format!("{of} - {}", length(by.unsigned_abs())),
        Step::Shift(by) => format!("{of} + {}", length(by.unsigned_abs())),
    }
}
