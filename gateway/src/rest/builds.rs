//! Waits for derived tables: until a rebuilt table serves, and until a table reflects all earlier writes.

use crate::app::App;
use crate::rest::authorized;
use crate::telemetry::derived_status;
use common::time::Micros;
use common::{Error, Reason};
use operations::api::{CatchUp, FailureStatus, TableState, TableStatus};
use protocol::environment::{NEXT, name_in, split};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The first wait for the runner. It doubles up to [`LONGEST_WAIT`], because a busy runner can take longer for one status.
const FIRST_WAIT: Duration = Duration::from_millis(500);
const LONGEST_WAIT: Duration = Duration::from_secs(30);
/// The pause between two looks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How much older than its report the status of another gateway's runner may be.
const REPORT_MARGIN: Duration = Duration::from_secs(2);
/// How long a rebuilt table may rest before it is taken to wait for another one.
const CUTOVER_TIMEOUT: Duration = Duration::from_secs(600);

/// The reason why a wait has ended early.
pub(crate) struct Stall {
    pub error: Error,
    /// The table whose runs fail, if that is the reason.
    pub failed: Option<String>,
}

/// Waits until none of the definitions is being rebuilt beside its serving table.
pub(crate) async fn cutover(app: &App, names: &[String]) -> Result<(), Stall> {
    let mut built_at = None;
    loop {
        let catalog = app.cluster.catalog();
        let rebuilt: Vec<_> = names.iter().map(|name| name_in(NEXT, name)).filter(|name| catalog.definition(name).is_some()).collect();
        if rebuilt.is_empty() {
            return Ok(());
        }
        current(app, &rebuilt).await?;
        if built_at.get_or_insert_with(Instant::now).elapsed() > CUTOVER_TIMEOUT {
            return Err(Stall {
                error: Error::refused("the new version is built, but does not serve yet: see `stele derived status`"),
                failed: None,
            });
        }
        let _ = tokio::time::timeout(POLL_INTERVAL, app.cluster.catalog_after(catalog.version)).await;
    }
}

/// Waits until the tables reflect all writes that were acknowledged before the call, and the time of the call.
pub(crate) async fn current(app: &App, names: &[String]) -> Result<(), Stall> {
    let tables: Vec<_> = names.iter().filter_map(|name| Some(app.cluster.table(name).ok()?.id)).collect();
    app.cluster.awaiting(&tables, Box::pin(catch_up(app, names))).await
}

/// Lets lifetime `totals` count the rows that a shorter retention is about to hide. Returns a warning if they cannot.
pub(crate) async fn update_totals(app: &App, totals: &[String]) -> Option<String> {
    if totals.is_empty() {
        return None;
    }
    let stall = current(app, totals).await.err()?;
    Some(format!("lifetime totals may lack rows that the shorter retention hides: {}", stall.error.message))
}

async fn catch_up(app: &App, names: &[String]) -> Result<(), Stall> {
    let (since, mut wait) = (app.cluster.clock().now(), FIRST_WAIT);
    let mut goal = CatchUp::new(names, &app.cluster.catalog(), app.cluster.clock().monotonic()).until(since);
    loop {
        let asked = Instant::now();
        goal.request_runs(&app.cluster).await.map_err(|error| Stall { error, failed: None })?;
        let lagging = match &app.runner {
            Some(runner) => runner.catch_up(&mut goal, wait).await,
            None => catch_up_by_reports(app, &mut goal).await.map_err(|error| Stall { error, failed: None })?,
        };
        if goal.pending().len() == 0 {
            let tables: Vec<_> = names.iter().filter_map(|name| Some(app.cluster.table(name).ok()?.id)).collect();
            return app.cluster.raise_read_floors(&tables).await.map_err(|error| Stall { error, failed: None });
        }
        if let Some(stall) = stall(app, &lagging, since) {
            return Err(stall);
        }
        if asked.elapsed() >= wait {
            wait = LONGEST_WAIT.min(wait * 2);
        }
        tokio::time::sleep_until(asked + POLL_INTERVAL).await;
    }
}

/// As [`runner::Runner::catch_up`], with the statuses that the runner of another gateway reports.
async fn catch_up_by_reports(app: &App, goal: &mut CatchUp) -> Result<Vec<Arc<TableStatus>>, Error> {
    tokio::time::sleep((goal.began() + REPORT_MARGIN).saturating_sub(app.cluster.clock().monotonic())).await;
    let (asked, mut reports) = (app.cluster.clock().monotonic(), HashMap::new());
    let pending: Vec<String> = goal.pending().cloned().collect();
    for table in pending {
        if let Some((status, age_ms)) = derived_status(app, &table).await? {
            reports.insert(table, (status, asked.saturating_sub(Duration::from_millis(age_ms) + REPORT_MARGIN)));
        } else if app.cluster.catalog().definition(&table).is_some() {
            return Err(Error::unavailable("no gateway has reported on the table: start one that runs derived tables"));
        }
    }
    app.cluster.refresh_catalog().await;
    goal.advance(&app.cluster.catalog(), app.cluster.clock().monotonic(), |table, until| {
        reports.get(table).is_some_and(|(status, as_of)| {
            status
                .has_followed_inputs()
                .then_some(0)
                .or(status.lag_ms)
                .is_some_and(|lag_ms| until + Duration::from_millis(lag_ms) <= *as_of)
        })
    });
    let lagging = goal.pending().filter_map(|table| reports.remove(table)).filter(|(status, _)| !status.has_followed_inputs());
    Ok(lagging.map(|(status, as_of)| Arc::new(TableStatus { settled: status.settled && as_of >= goal.began(), ..status })).collect())
}

/// A first failure may be transient, and one from before the wait may have been repaired.
fn stall(app: &App, lagging: &[Arc<TableStatus>], since: Micros) -> Option<Stall> {
    let failure = |status: &TableStatus| {
        let is_final = |failure: &&FailureStatus| {
            (failure.given_up && status.settled) || (failure.attempts > 1 && Micros::parse(&failure.at).is_ok_and(|at| at >= since))
        };
        status.broken.clone().filter(|_| status.settled).or_else(|| Some(status.failures.iter().find(is_final)?.error.clone()))
    };
    // The error of a run can quote values.
    let sentence = |status: &TableStatus, verb: &str, why: &str| match authorized::caller(app).require_inspect(&status.table) {
        Ok(()) => format!("{} {verb}: {why}", split(&status.table).1),
        Err(_) => format!("the table or one of its inputs {verb}: ask an admin"),
    };
    if let Some((status, why)) = lagging.iter().find_map(|status| Some((status, failure(status)?))) {
        return Some(Stall {
            error: Reason::DataException.error(sentence(status, "cannot be computed", &why)),
            failed: Some(split(&status.table).1),
        });
    }
    let status = lagging.iter().min_by_key(|status| status.held_by.len()).filter(|_| lagging.iter().all(|status| status.settled))?;
    let why = status.waits.first().filter(|_| status.state != TableState::Paused).map_or(status.state.as_str(), |wait| &wait.why);
    Some(Stall {
        error: Error::refused(sentence(status, "is not current", why)).with_reason(Reason::ObjectNotInPrerequisiteState),
        failed: None,
    })
}
