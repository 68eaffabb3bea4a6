//! The status of derived tables: from this process's runner if it has one, else from the leader's copy.

use super::leader::{ask, unexpected_reply};
use crate::app::App;
use common::{Error, Result};
use operations::api::TableStatus;
use protocol::rpc::master::telemetry::{DerivedSnapshot, TelemetryReply, TelemetryRequest};
use std::time::Duration;

/// The state and the lag of every derived table, by name.
///
/// # Errors
/// Without a runner, those of [`ask`].
pub async fn derived_states(app: &App) -> Result<DerivedSnapshot> {
    let Some(runner) = &app.runner else { return leaders_copy(app, None).await };
    let view = runner.status_view();
    // Thousands of tables take milliseconds, for which no row read should wait.
    let tables = tokio::task::spawn_blocking(move || view.states()).await;
    let tables = tables.map_err(|e| Error::internal(format!("cannot list the states of derived tables: {e}")))?;
    Ok(DerivedSnapshot { age_ms: Some(0), tables })
}

/// The status of one derived table, and its age in milliseconds. `None` if it has no definition, or no gateway has reported it.
///
/// # Errors
/// Without a runner, those of [`ask`].
pub async fn derived_status(app: &App, table: &str) -> Result<Option<(TableStatus, u64)>> {
    match &app.runner {
        Some(runner) => Ok(runner.status_view().table(table).map(|status| (status, 0))),
        None => {
            let (copy, catalog) = (status_in(leaders_copy(app, Some(table.to_owned())).await?, table)?, app.cluster.catalog());
            let polled_at = |age_ms: u64| app.cluster.clock().now().before(Duration::from_millis(age_ms));
            Ok(copy.map(|(status, age_ms)| (status.at_cut(&catalog, polled_at(age_ms)), age_ms)))
        }
    }
}

async fn leaders_copy(app: &App, table: Option<String>) -> Result<DerivedSnapshot> {
    match ask(&app.cluster, TelemetryRequest::Derived { table }).await? {
        TelemetryReply::Derived(snapshot) => Ok(snapshot),
        _ => Err(unexpected_reply()),
    }
}

fn status_in(snapshot: DerivedSnapshot, table: &str) -> Result<Option<(TableStatus, u64)>> {
    let Some(entry) = snapshot.tables.into_iter().find(|entry| entry.table == table) else { return Ok(None) };
    let (Some(json), Some(age_ms)) = (entry.status, snapshot.age_ms) else { return Ok(None) };
    let status: TableStatus =
        serde_json::from_str(&json).map_err(|e| Error::internal(format!("the reported status of '{table}' does not decode: {e}")))?;
    // A change of the lag alone is reported without the JSON.
    Ok(Some((TableStatus { lag_ms: entry.lag_ms, ..status }, age_ms)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use protocol::rpc::master::telemetry::DerivedEntry;

    #[test]
    fn a_status_from_the_leader_has_the_newest_lag() {
        let status = r#"{"table": "app.x", "state": "running", "lag_ms": 1, "version": 3, "due": []}"#.to_owned();
        let entry = DerivedEntry { table: "app.x".into(), state: "running".into(), lag_ms: Some(900), status: Some(status) };
        let snapshot = DerivedSnapshot { age_ms: Some(40), tables: vec![entry] };
        let (status, age_ms) = status_in(snapshot.clone(), "app.x").unwrap().unwrap();
        assert_eq!((status.version, status.lag_ms, age_ms), (3, Some(900), 40));
        assert!(status_in(snapshot, "app.y").unwrap().is_none());
    }
}
