//! Retained log: measures what the database keeps for a source, and frees it beyond `max_retained_log`.

use super::ledger::Ledger;
use super::session::CALL_TIMEOUT;
use crate::worker::{Context, within};
use connector_api::{Failure, Health, Result, Source};
use protocol::connectors::Report;
use protocol::connectors::source::SourceSettings;
use std::time::Duration;

/// The time between two connections of a paused source.
const PAUSED_INTERVAL: Duration = Duration::from_secs(10);
/// A measurement must not delay an attempt, or the erasures of a paused source.
pub(super) const MEASURE_TIMEOUT: Duration = Duration::from_secs(5);
const RELEASED: &str = "its replication slot was dropped for max_retained_log: all tables are copied again when it resumes";

/// Whether a paused source should connect and measure. A database that has reported no retained log is left alone.
pub(super) fn is_due(context: &Context) -> bool {
    let now = context.cluster.clock().now();
    let (bytes, time) = context.claim.report(|report| (report.retained_log, report.measured_at));
    Ledger::has_started(context) && time.is_none_or(|time| bytes.is_some() && time.after(PAUSED_INTERVAL) <= now)
}

/// Stores a measurement. Beyond the limit, history is lost.
pub(super) fn record(context: &Context, health: &Health) -> Result<()> {
    let now = context.cluster.clock().now();
    context.claim.report(|report| (report.retained_log, report.measured_at) = (health.retained_bytes, Some(now)));
    match excess(context) {
        Some(bytes) => Err(Failure::history_lost(format!("the database has kept {} MiB of log, more than max_retained_log", bytes >> 20))),
        None => Ok(()),
    }
}

/// [`record`] of a new measurement, if the database gives one.
pub(super) async fn measure(context: &Context, source: &dyn Source) -> Result<()> {
    within(MEASURE_TIMEOUT, source.health()).await.map_or(Ok(()), |health| record(context, &health))
}

/// Makes the next attempt copy all tables, and frees the log at once if there is too much of it.
pub(super) async fn give_up_position(context: &Context, source: &dyn Source) -> Result<()> {
    Ledger::forget_position(context).await?;
    if let Some(bytes) = excess(context) {
        tracing::warn!(connector = %context.connector.id, bytes, "freeing the log that a database keeps beyond max_retained_log");
        within(CALL_TIMEOUT, source.teardown()).await?;
        context.claim.report(|report| (report.retained_log, report.log_releases) = (Some(0), report.log_releases + 1));
    }
    Ok(())
}

/// Shows that a paused source has lost its log, even if the database cannot be reached.
pub(super) fn report_release(context: &Context) {
    context.claim.report(|report| report.detail = report.detail.take().or_else(|| release_note(report)));
}

/// Shows what became of a paused source's log, and the new warnings of a database that keeps one, such as a slot from before a restore.
pub(super) async fn report_paused(context: &Context, source: &dyn Source) -> Result<()> {
    if context.claim.report(|report| report.retained_log.is_none()) {
        return Ok(());
    }
    let warnings = within(MEASURE_TIMEOUT, source.warnings()).await?.unwrap_or_default();
    context.claim.report(|report| {
        let new = warnings.into_iter().filter(|warning| !report.warnings.contains(warning));
        let detail = release_note(report).into_iter().chain(new).reduce(|a, b| format!("{a}; {b}"));
        report.detail = detail;
    });
    Ok(())
}

fn release_note(report: &Report) -> Option<String> {
    (report.log_releases > 0 && report.position.is_none() && report.retained_log == Some(0)).then(|| RELEASED.to_owned())
}

fn excess(context: &Context) -> Option<u64> {
    let bytes = context.claim.report(|report| report.retained_log).filter(|bytes| *bytes > 0)?;
    context.connector.settings::<SourceSettings>().ok()?.max_retained_log.filter(|limit| bytes > *limit).map(|_| bytes)
}
