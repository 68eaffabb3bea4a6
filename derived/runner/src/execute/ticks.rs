//! The times that a run publishes: those for which its rows stand, and the next at which the clock makes the table due.

use super::prepare::Prepared;
use crate::queries::window_plan;
use crate::run_spec::RunSpec;
use common::time::Micros;
use datafusion::execution::session_state::SessionState;
use protocol::catalog::{RunMethod, RunRecord, TimeCursors};
use query::from_datafusion;
use std::time::Duration;

/// A delta that reads fewer rows for the clock causes no rest, so that tables with the same inputs keep the same clock.
const MIN_REST_ROWS: u64 = 10_000;
/// A delta that reads up to this many rows for each changed row image has spent nothing on the clock.
const ROWS_PER_IMAGE: u64 = 4;
/// The clock rests this long for each further row, so that the moves of one table take a fraction of a core.
const REST_PER_ROW: Duration = Duration::from_micros(20);
/// After a rebuild that has replaced a delta, it rests this many times as long as the rebuild took.
const REST_PER_REBUILD: i64 = 5;

/// See [`TimeCursors::next_tick`].
pub async fn next_tick(session: &SessionState, work: &RunSpec, prepared: &Prepared) -> Option<Micros> {
    let now = work.run_time.filter(|_| work.ticks() && !work.inputs.is_empty())?;
    match prepared {
        Prepared::Delta(stepped) => Some(stepped.next_tick),
        Prepared::Rebuild(_, plan, _) => Some(plan.next_tick(now)),
        Prepared::Recompute(_) => {
            let (sql, session) = delta::with_clock(&work.artifact.sql, session);
            let plan = window_plan::plan(&session, &sql).await.and_then(|plan| session.optimize(&plan).map_err(|e| from_datafusion(&e)));
            plan.is_ok_and(|plan| delta::only_copies_clock(&plan)).then_some(Micros::MAX)
        }
    }
}

/// Completes the delta state of a run that has read so many changed row `images`, and ends `now`.
pub fn record_times(record: &mut RunRecord, work: &RunSpec, times: Option<TimeCursors>, images: u64, now: Micros) {
    let rests_until = match record.method {
        _ if work.run_time == work.last_times().clock => work.last_times().clock_rests_until,
        Some(RunMethod::Delta) => {
            let rows = record.rows_in.saturating_sub(images.saturating_mul(ROWS_PER_IMAGE));
            (rows >= MIN_REST_ROWS).then(|| record.started_at.after(REST_PER_ROW * u32::try_from(rows).unwrap_or(u32::MAX)))
        }
        _ => work.has_cursors().then(|| Micros(now.0 + (now.0 - record.started_at.0) * REST_PER_REBUILD)),
    };
    if let Some(state) = &mut record.delta {
        state.times = times.map(|times| TimeCursors { clock_rests_until: times.clock.and(rests_until), ..times });
        state.key_layout.clone_from(&work.key_layout);
    }
}
