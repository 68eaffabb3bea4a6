//! Attaches the roll-ups of a metrics table to its table backups and snapshots, because they are the only copy of its expired hours.
//!
//! Each roll-up is copied after the samples: to `{location}/{resolution}.attached`, or to its own snapshot `{name}.attached`.

use super::watch::{WaitArgs, ended, procedures, report, wait_for, warning_of};
use crate::client::{Client, ErrorResponse};
use anyhow::{Context, Result};
use common::Reason;
use common::schema::{Resolution, TableSpec};
use gateway::api::StartedProcedure;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};

const SUFFIX: &str = ".attached";
const PROCEDURES: [&str; 2] = ["admin", "procedures"];
const SNAPSHOTS: [&str; 2] = ["admin", "snapshots"];
/// The copy of a roll-up fails if one of its runs is published meanwhile.
const ATTEMPTS: usize = 3;

/// Whether the gateway has answered 404.
pub fn is_missing(error: &anyhow::Error) -> bool {
    error.downcast_ref::<ErrorResponse>().is_some_and(|response| response.status == StatusCode::NOT_FOUND)
}

/// The request for one roll-up that matches the request for its samples. `None` for a source that has no attachments.
pub fn request_for(samples: &Value, resolution: Resolution) -> Option<Value> {
    if !samples["at"].is_null() || (samples["procedure"] == "restore" && !samples["table"].is_null()) {
        return None;
    }
    let mut request = samples.clone();
    if let Some(table) = samples["table"].as_str() {
        request["table"] = json!(resolution.table_name(table));
    }
    if let Some(snapshot) = samples["snapshot"].as_str() {
        request["snapshot"] = json!(format!("{snapshot}{SUFFIX}"));
    }
    if let Some(location) = samples["location"].as_str() {
        let (folder, query) = location.split_at(location.find("?region=").unwrap_or(location.len()));
        request["location"] = json!(format!("{}/{resolution}{SUFFIX}{query}", folder.trim_end_matches('/')));
    }
    Some(request)
}

/// The resolutions of a metrics table that has expired samples.
async fn needed(client: &Client, table: &str) -> Result<Vec<Resolution>> {
    let described: Value = client.get(&["tables", table]).await?;
    if described["raw_samples_from"].is_null() {
        return Ok(Vec::new());
    }
    let spec: TableSpec = serde_json::from_value(described["spec"].clone()).context("the table's spec has an unexpected format")?;
    Ok(spec.rollups().into_keys().collect())
}

async fn copy(client: &Client, wait: &WaitArgs, path: &[&str], request: &Value) -> Result<()> {
    let mut attempts = 1;
    loop {
        let begun: StartedProcedure = client.put_json(Method::POST, path, request).await?;
        match ended(client, wait, begun.id).await {
            Err(e) if attempts < ATTEMPTS && e.to_string().ends_with("try again") => attempts += 1,
            outcome => return outcome.map(drop),
        }
    }
}

/// Takes a snapshot, with the roll-ups that the gateway warns of.
pub async fn snapshot(table: &str, mut request: Value, wait: &WaitArgs) -> Result<()> {
    let client = wait.url.client()?;
    let begun: StartedProcedure = client.put_json(Method::POST, &SNAPSHOTS, &request).await?;
    if wait.no_wait || begun.warning.is_none() {
        return wait_for(&client, wait, begun).await;
    }
    let samples = ended(&client, wait, begun.id).await?;
    let name = samples["what"].as_str().and_then(|what| what.split(['@', '\'']).nth(2)).context("the procedure names no snapshot")?;
    drop_snapshots(&client, table, name).await?;
    for resolution in needed(&client, table).await? {
        (request["table"], request["name"]) = (json!(resolution.table_name(table)), json!(format!("{name}{SUFFIX}")));
        let advice = format!("snapshot {table}@{name} lacks the {resolution} roll-up, so drop it and take another");
        copy(&client, wait, &SNAPSHOTS, &request).await.context(advice)?;
    }
    report(wait, &samples)
}

/// Drops the snapshots that are attached to `table@name`.
pub async fn drop_snapshots(client: &Client, table: &str, name: &str) -> Result<()> {
    let (all, attached): (Value, _) = (client.get(&SNAPSHOTS).await?, format!("{name}{SUFFIX}"));
    for snapshot in all["snapshots"].as_array().map(Vec::as_slice).unwrap_or_default() {
        let rollup = snapshot["table"].as_str().unwrap_or_default();
        if snapshot["name"] == attached && Resolution::split_name(rollup).is_some_and(|(source, _)| source == table) {
            match client.done(client.request(Method::DELETE, &["admin", "snapshots", rollup, &attached])).await {
                Err(e) if is_missing(&e) => {}
                dropped => dropped?,
            }
        }
    }
    Ok(())
}

/// Takes a table backup, with the roll-ups that the gateway warns of.
pub async fn back_up(request: &Value, wait: &WaitArgs) -> Result<()> {
    let client = wait.url.client()?;
    let begun: StartedProcedure = client.put_json(Method::POST, &PROCEDURES, request).await?;
    if wait.no_wait || begun.warning.is_none() {
        return wait_for(&client, wait, begun).await;
    }
    let samples = ended(&client, wait, begun.id).await?;
    for resolution in needed(&client, request["table"].as_str().unwrap_or_default()).await? {
        let Some(rollup) = request_for(request, resolution) else { return wait_for(&client, wait, begun).await };
        match copy(&client, wait, &PROCEDURES, &rollup).await {
            Err(e) if is_missing(&e) => return wait_for(&client, wait, begun).await,
            copied => copied.with_context(|| format!("the backup lacks the {resolution} roll-up, so take another"))?,
        }
    }
    report(wait, &samples)
}

/// Restores a table as `name`, and then the attached roll-ups.
pub async fn restore(mut request: Value, name: &str, wait: &WaitArgs) -> Result<()> {
    let client = wait.url.client()?;
    request["name"] = json!(name);
    let begun: StartedProcedure = match client.put_json(Method::POST, &PROCEDURES, &request).await {
        Ok(begun) => begun,
        Err(refusal) => return wait_for(&client, wait, restored_already(&client, name, refusal).await?).await,
    };
    if wait.no_wait {
        return wait_for(&client, wait, begun).await;
    }
    let samples = ended(&client, wait, begun.id).await?;
    report(wait, &samples)?;
    if warning_of(&samples).is_none_or(|warning| !warning.contains("roll-up is copied")) {
        return Ok(());
    }
    for resolution in needed(&client, name).await? {
        let Some(mut rollup) = request_for(&request, resolution) else { break };
        rollup["name"] = json!(resolution.table_name(name));
        match copy(&client, wait, &PROCEDURES, &rollup).await {
            Ok(()) if wait.json => {}
            Ok(()) => println!("the {resolution} roll-up is now copied too"),
            Err(e) if is_missing(&e) => eprintln!("warning: the source does not include the {resolution} roll-up: restore that next"),
            Err(e) => return Err(e.context(format!("'{name}' is restored, but not its {resolution} roll-up"))),
        }
    }
    Ok(())
}

/// Scripts restore each roll-up after its table. If the attached one is in place by then, its procedure stands for theirs.
async fn restored_already(client: &Client, name: &str, refusal: anyhow::Error) -> Result<StartedProcedure> {
    if refusal.downcast_ref::<ErrorResponse>().is_none_or(|response| response.reason != Some(Reason::DuplicateObject)) {
        return Err(refusal);
    }
    let names = |procedure: &Value, text: &str| procedure["what"].as_str().is_some_and(|what| what.contains(text));
    let is_it =
        |p: &&Value| p["error"].is_null() && names(p, SUFFIX) && ["restore", "as"].iter().any(|verb| names(p, &format!("{verb} '{name}'")));
    let id = procedures(client).await?.iter().find(is_it).and_then(|procedure| procedure["id"].as_u64()).ok_or(refusal)?;
    Ok(StartedProcedure { id, warning: Some(format!("'{name}' was restored with its metrics table, and is unchanged")) })
}
