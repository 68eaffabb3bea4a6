//! What a definition reads: as the plan says, refined by its author.

use super::InputTable;
use crate::analysis::bounds::{Bound, Edge, Reach, Span, Step, TimeMap};
use crate::artifact::durations::{length, retention};
use crate::artifact::{Input, InputTime, OutputWindow};
use crate::definition::problem::KeyError;
use crate::definition::{Definition, InputRule, Need, OnChange};
use common::time::{Micros, parse_duration};
use common::value::ValueType;
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) fn all(
    definition: &Definition,
    window: Option<&OutputWindow>,
    reads: &[&InputTable],
    mut found: BTreeMap<String, (Reach, String)>,
) -> Result<Vec<Input>, KeyError> {
    if let Some(name) = definition.inputs.keys().find(|name| !reads.iter().any(|k| k.table.name == **name)) {
        let names: Vec<_> = reads.iter().map(|k| k.table.name.as_str()).collect();
        return Err(("inputs", format!("inputs: the SQL does not read '{name}'; it reads {}", names.join(", "))));
    }
    let of = |known: &&InputTable| {
        let whole = || (Reach::All, "the table has neither a window nor a unique key: every change computes it anew".to_owned());
        let found = found.remove(&known.table.name).unwrap_or_else(whole);
        input(known, window, definition.inputs.get(&known.table.name), found)
    };
    reads.iter().map(of).collect()
}

fn input(known: &InputTable, window: Option<&OutputWindow>, rule: Option<&InputRule>, found: (Reach, String)) -> Result<Input, KeyError> {
    let time = time(known);
    let promise = rule.filter(|r| r.back.is_some() || r.ahead.is_some()).zip(window);
    let (reach, why) = match promise {
        Some((rule, window)) => declared(known, &time, window, rule)?,
        None => found,
    };
    if rule.is_some_and(|r| r.need == Some(Need::LastComplete)) && !(reach.has_end() && time.is_some()) {
        return Err((
            "inputs",
            format!(
                "inputs: {}: need last_complete has an effect only where time bounds what a window reads of it, and {why}: write latest, or back and ahead",
                known.table.name
            ),
        ));
    }
    let default = if reach.has_end() { Need::Complete } else { Need::Latest };
    Ok(Input {
        name: known.table.name.clone(),
        derived: known.derived,
        time,
        columns: None,
        need: rule.and_then(|r| r.need).unwrap_or(default),
        on_change: rule.and_then(|r| r.on_change).unwrap_or_default(),
        reach,
        declared: promise.is_some(),
        why,
        freshness: known.freshness.filter(|_| !known.derived),
    })
}

fn time(known: &InputTable) -> Option<InputTime> {
    let column = known.table.time_column.clone()?;
    let part = known.table.key_part(&column).map(|(_, p)| p.codec.ty);
    let ty = part.or_else(|| known.table.column(&column).map(|c| c.ty))?;
    Some(InputTime { date: ty == ValueType::Date, windows: known.windows.clone(), column })
}

/// The author's promise that a window needs no more than this around it.
fn declared(known: &InputTable, time: &Option<InputTime>, window: &OutputWindow, rule: &InputRule) -> Result<(Reach, String), KeyError> {
    let Some(time) = time else {
        return Err(("inputs", format!("inputs: '{}' has no time column, so back and ahead mean nothing: remove them", known.table.name)));
    };
    let micros = |text: &Option<String>| {
        let length = text.as_deref().map_or(Ok(std::time::Duration::ZERO), parse_duration).map_err(|e| ("inputs", e))?;
        i64::try_from(length.as_micros()).map_err(|_| ("inputs", "inputs: back and ahead are at most 290,000 years".to_owned()))
    };
    let bound = |edge, by: i64| {
        let map = if by == 0 { TimeMap::identity() } else { TimeMap(vec![Step::Shift(by)]) };
        Some(Bound { map, ..Bound::plain(edge, time.date && window.date) })
    };
    let (back, ahead) = (micros(&rule.back)?, micros(&rule.ahead)?);
    let span = Span { map: TimeMap::identity(), until: None, lower: bound(Edge::Start, -back), upper: bound(Edge::End, ahead) };
    let text = |d: &Option<String>| d.clone().unwrap_or_else(|| "0s".into());
    let why = format!("declared: from {} before the window to {} after it", text(&rule.back), text(&rule.ahead));
    Ok((Reach::Window(vec![span]), why))
}

/// Inputs of a table without windows that is appended to: only new rows of the one that drives it count.
pub(super) fn of_appended(driver: &str, inputs: &mut [Input]) {
    for input in inputs {
        input.reach = Reach::All;
        (input.on_change, input.why) = match input.name == driver {
            true => (OnChange::Exact, "each of its new rows is appended, once".to_owned()),
            false => (OnChange::Ignore, "it is looked up in as it is when a row is appended".to_owned()),
        };
    }
}

/// Explains why an `scd2` table reads its inputs in full.
pub(super) fn of_scd2(inputs: &mut [Input]) {
    for input in inputs {
        input.why = "each run compares the whole result with the current versions".to_owned();
    }
}

/// What an author should know of how inputs are read.
pub(super) fn warnings(window: Option<&OutputWindow>, inputs: &[Input]) -> Vec<String> {
    let Some(window) = window else { return Vec::new() };
    let unbounded = inputs.iter().filter(|i| i.reach == Reach::All && i.on_change == OnChange::Exact);
    let unbounded = unbounded.map(|i| format!("{}: {}; inputs: {{back, ahead}} or on_change: ignore narrow it", i.name, i.why));
    let waiting = inputs.iter().filter(|i| i.reach.has_end() && i.need == Need::Complete);
    let waiting = waiting.filter_map(|i| Some((i, longest_wait(window, i)?)));
    let waiting = waiting
        .map(|(i, days)| format!("waits up to {days} days for {}; choose latest or last_complete as its need if that is too long", i.name));
    unbounded.chain(waiting).collect()
}

/// A table cannot promise to be fresher than what it reads.
pub(super) fn staleness(freshness: Option<Duration>, reads: &[&InputTable]) -> Vec<String> {
    let Some(promised) = freshness else { return Vec::new() };
    let later = reads.iter().filter_map(|k| Some((&k.table.name, k.freshness.filter(|f| *f > promised)?)));
    let said =
        |d: Duration| if d.as_secs().is_multiple_of(3600) { format!("{} h", d.as_secs() / 3600) } else { format!("{} s", d.as_secs()) };
    later.map(|(name, of)| format!("freshness: {name} may be {} behind, so {} cannot be kept", said(of), said(promised))).collect()
}

/// Inputs that drop rows by their age before a window that reads them can run: no run ever computes such a window.
pub(super) fn expiry(window: Option<&OutputWindow>, eager: bool, inputs: &[Input], reads: &[&InputTable]) -> Vec<String> {
    let Some(window) = window else { return Vec::new() };
    let warning = |(input, known): (&Input, &&InputTable)| {
        let (time, kept, lateness) = (input.time.as_ref()?, known.table.max_age_of(input.columns.as_deref())?, known.table.lateness());
        let waits = !eager && input.need == Need::Complete && input.reach.has_end();
        let age = |(start, end): (Micros, Micros)| {
            let first = time.instants(input.reach.reads(&window.windows, start, end)).start;
            let runs = if waits { complete_at(window, input, (start, end))?.after(lateness) } else { start };
            (first != Micros::MIN).then(|| runs.0.saturating_sub(first.0))
        };
        let oldest = u64::try_from(sampled(window).filter_map(age).max()?).ok()?;
        let (name, setting) = (&input.name, retention(&known.table, input.columns.as_deref())?);
        (Duration::from_micros(oldest) >= kept).then(|| {
            let after = format!("windows run up to {} after the first row that they read of {name}", length(oldest));
            format!("{after}, which drops it by then ({setting}): such windows stay empty")
        })
    };
    inputs.iter().zip(reads).filter_map(warning).collect()
}

/// Warns a table with windows of inputs that expire and have no event time. Their expiry freezes no window, and makes none due.
pub(super) fn expired_rows(inputs: &[Input], reads: &[&InputTable]) -> Vec<String> {
    let warning = |(input, known): (&Input, &&InputTable)| {
        let setting =
            retention(&known.table, input.columns.as_deref()).filter(|_| input.on_change == OnChange::Exact && input.time.is_none())?;
        Some(format!(
            "rows of {} expire ({setting}), but expiry makes no window due: results of expired rows stay until they are computed \
             again. Read it through a table without windows, or run `stele derived backfill`",
            input.name
        ))
    };
    inputs.iter().zip(reads).filter_map(warning).collect()
}

/// Days from the end of a window until an input is complete for it, in the year with the longest wait that is
/// looked at; `None`: at most one.
fn longest_wait(window: &OutputWindow, input: &Input) -> Option<i64> {
    const DAY: i64 = 86_400_000_000;
    let wait = |times: (Micros, Micros)| Some(complete_at(window, input, times)?.0.saturating_sub(times.1.0));
    let longest = sampled(window).filter_map(wait).max()?;
    Some((longest + DAY - 1).div_euclid(DAY)).filter(|days| *days > 1)
}

/// Windows of a year with a leap day, in which windows of all lengths begin on all days of the week.
fn sampled(window: &OutputWindow) -> impl Iterator<Item = (Micros, Micros)> {
    window.windows.iter(Micros(1_704_067_200_000_000), Micros(1_735_689_600_000_000)).step_by(7)
}

/// When an input is complete for a window, if no row is late; `None`: it has no time.
fn complete_at(window: &OutputWindow, input: &Input, (start, end): (Micros, Micros)) -> Option<Micros> {
    let time = input.time.as_ref()?;
    let reads = time.instants(input.reach.reads(&window.windows, start, end)).end;
    Some(time.windows.as_ref().map_or(reads, |w| w.ceil(reads)))
}
