//! The window timeline: a table's refresh state and status go in, and the state of each of its latest windows comes out.

use common::time::Micros;
use common::version::RangeSet;
use derived::time::window::Windows;
use operations::api::TableStatus;
use protocol::catalog::RefreshState;
use serde::Serialize;
use serde_json::Value;
use utoipa::ToSchema;

/// The number of windows in one page of a timeline.
pub const MAX_WINDOWS: usize = 180;

/// Consecutive windows of a table.
#[derive(Debug, Default, Serialize, ToSchema)]
pub struct Timeline {
    /// Up to 180 windows, the oldest first.
    pub windows: Vec<TimelineWindow>,
    /// The `before` that gets the preceding windows. Null if there are none.
    pub earlier: Option<String>,
}

/// One window of a table.
#[derive(Debug, Serialize, ToSchema)]
pub struct TimelineWindow {
    /// The start.
    pub start: String,
    /// The exclusive end.
    pub end: String,
    /// The first that applies of `running`, `failed`, `frozen`, `backfill`, `waiting`, `due`, `published` (from complete inputs),
    /// `partial` (published from incomplete inputs) and `missing`.
    pub state: String,
}

/// The last windows that start before `before`, or else up to now.
pub fn timeline(
    windows: &Windows,
    refresh: &RefreshState,
    status: Option<&TableStatus>,
    frozen: &RangeSet,
    before: Option<Micros>,
    now: Micros,
) -> Timeline {
    let failed = ranges(status.iter().flat_map(|status| status.failures.iter().map(|failure| &failure.windows)));
    let waiting = ranges(status.iter().flat_map(|status| status.waits.iter().map(|wait| &wait.windows)));
    let reported = ranges(status.iter().map(|status| &status.due));
    let due = refresh.inputs.iter().fold(reported.union(&refresh.forced), |all, input| all.union(&input.dirty));
    let backfill = refresh.backfill.as_ref().map_or_else(RangeSet::empty, |backfill| backfill.windows.intersect(&refresh.forced));

    // Open ends are left out, and so are windows in the future unless there are no others.
    let mut bounds: Vec<Micros> = status.and_then(|status| Micros::parse(status.start.as_deref()?).ok()).into_iter().collect();
    for set in [&refresh.windows, &refresh.claimed, &failed, &waiting, &reported] {
        for &(start, end) in set.ranges() {
            bounds.extend((start != Micros::MIN).then_some(start));
            bounds.extend((end != Micros::MAX).then(|| Micros(end.0.saturating_sub(1))));
        }
    }
    let (Some(&first), Some(&last)) = (bounds.iter().min(), bounds.iter().max()) else { return Timeline::default() };
    let last = before.map_or(last.min(now.max(first)), |before| last.min(Micros(before.0.saturating_sub(1))));
    let first = windows.floor(first);

    let states = [
        ("running", &refresh.claimed),
        ("failed", &failed),
        ("frozen", frozen),
        ("backfill", &backfill),
        ("waiting", &waiting),
        ("due", &due),
        ("published", &refresh.complete),
        ("partial", &refresh.windows),
    ];
    let mut found = Vec::new();
    let mut end = windows.next(last);
    while end > first && found.len() < MAX_WINDOWS {
        let start = windows.floor(Micros(end.0 - 1));
        let state = states.iter().find(|(_, set)| set.meets(start, end)).map_or("missing", |(state, _)| *state);
        found.push(TimelineWindow { start: start.to_rfc3339(), end: end.to_rfc3339(), state: state.to_owned() });
        end = start;
    }
    found.reverse();
    Timeline { windows: found, earlier: (end > first).then(|| end.to_rfc3339()) }
}

/// The union of lists of windows in the form that a status has: pairs of times, with null for an open end.
fn ranges<'a>(lists: impl Iterator<Item = &'a Value>) -> RangeSet {
    let time = |value: &Value, open: Micros| value.as_str().and_then(|text| Micros::parse(text).ok()).unwrap_or(open);
    lists.filter_map(Value::as_array).flatten().map(|pair| (time(&pair[0], Micros::MIN), time(&pair[1], Micros::MAX))).collect()
}
