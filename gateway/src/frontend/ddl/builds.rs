//! Waits for derived tables: until a rebuilt table serves, and until a table reflects all earlier writes.

use crate::app::App;
use crate::rest::authorized;
use crate::telemetry::derived_status;
use common::time::Micros;
use common::{Error, Reason};
use protocol::catalog::Catalog;
use protocol::environment::{NEXT, name_in, split};
use runner::api::{FailureStatus, TableState, TableStatus};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The first wait for the runner. It doubles, because a table under steady writes only ever catches up with an earlier time.
const FIRST_WAIT: Duration = Duration::from_millis(500);
/// The pause between two looks.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How much older than its report the status of another gateway's runner may be.
const REPORT_MARGIN: Duration = Duration::from_secs(2);
/// How long a rebuilt table may rest before it is taken to wait for another one.
const CUTOVER_TIMEOUT: Duration = Duration::from_secs(600);

/// The reason why a wait has ended early.
pub(super) struct Stall {
    pub error: Error,
    /// The table whose runs fail, if that is the reason.
    pub failed: Option<String>,
}

/// Waits until none of the definitions is being rebuilt beside its serving table.
pub(super) async fn cutover(app: &App, names: &[String]) -> Result<(), Stall> {
    let mut built_at = None;
    loop {
        let catalog = app.cluster.catalog();
        let rebuilt: Vec<_> = names.iter().map(|name| name_in(NEXT, name)).filter(|name| catalog.definition(name).is_some()).collect();
        if rebuilt.is_empty() {
            return Ok(());
        }
        followed(app, &rebuilt).await?;
        if built_at.get_or_insert_with(Instant::now).elapsed() > CUTOVER_TIMEOUT {
            return Err(Stall {
                error: Error::refused("the new version is built, but does not serve yet: see `stele derived status`"),
                failed: None,
            });
        }
        let _ = tokio::time::timeout(POLL_INTERVAL, app.cluster.catalog_after(catalog.version)).await;
    }
}

/// Waits until a table reflects all writes that were acknowledged before the call.
pub(super) async fn current(app: &App, name: &str) -> Result<(), Stall> {
    let names = [name.to_owned()];
    followed(app, &names).await?;
    // A table can look fresh while a change of an ancestor is still on its way, so it takes a second wait.
    if with_ancestors(&app.cluster.catalog(), &names).len() > 1 { followed(app, &names).await } else { Ok(()) }
}

/// Those of the tables that still exist, and the derived tables upstream of the stored ones.
fn with_ancestors(catalog: &Catalog, names: &[String]) -> Vec<String> {
    let (mut pending, mut found) = (names.iter().filter_map(|name| catalog.table(name)).collect::<Vec<_>>(), Vec::new());
    while let Some(table) = pending.pop() {
        if catalog.definition(&table.name).is_some() && !found.contains(&table.name) {
            found.push(table.name.clone());
            let inputs = catalog.published(table.id).filter(|_| !table.spec.is_view()).into_iter().flat_map(|state| &state.inputs);
            pending.extend(inputs.filter_map(|followed| catalog.table_by_id(followed.input)));
        }
    }
    found
}

async fn followed(app: &App, names: &[String]) -> Result<(), Stall> {
    let (began, since, mut wait) = (Instant::now(), app.cluster.clock().now(), FIRST_WAIT);
    loop {
        let (tables, asked) = (with_ancestors(&app.cluster.catalog(), names), Instant::now());
        let mut lagging = lagging(app, &tables, began, wait).await?;
        lagging.retain(|status| app.cluster.catalog().definition(&status.table).is_some());
        if lagging.is_empty() {
            return Ok(());
        }
        if let Some(stall) = stall(app, &lagging, since) {
            return Err(stall);
        }
        if asked.elapsed() >= wait {
            wait = wait.saturating_mul(2);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn lagging(app: &App, tables: &[String], began: Instant, wait: Duration) -> Result<Vec<Arc<TableStatus>>, Stall> {
    if let Some(runner) = &app.runner {
        let names: Vec<&str> = tables.iter().map(String::as_str).collect();
        return Ok(runner.lagging(&names, wait).await);
    }
    tokio::time::sleep_until(began + REPORT_MARGIN).await;
    let mut lagging = Vec::new();
    for table in tables {
        let reported = derived_status(app, table).await.map_err(|error| Stall { error, failed: None })?;
        let Some((status, age_ms)) = reported else {
            if app.cluster.catalog().definition(table).is_none() {
                continue;
            }
            return Err(Stall {
                error: Error::unavailable("no gateway has reported on the table: start one that runs derived tables"),
                failed: None,
            });
        };
        let covers = |lag_ms: u64| Duration::from_millis(age_ms.saturating_add(lag_ms)) + REPORT_MARGIN <= began.elapsed();
        if !status.has_followed_inputs().then_some(0).or(status.lag_ms).is_some_and(covers) {
            lagging.push(Arc::new(TableStatus { settled: status.settled && covers(0), ..status }));
        }
    }
    Ok(lagging)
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
