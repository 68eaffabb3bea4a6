//! Prints admin lists, and polls procedures until they finish.

use super::address::{AddressArgs, AuditArgs};
use crate::client::Client;
use crate::print::Grid;
use anyhow::{Context, Result, bail};
use clap::Args;
use gateway::api::StartedProcedure;
use reqwest::Method;
use serde_json::{Map, Value, json};
use std::time::{Duration, Instant};

/// The interval between polls while a command waits.
pub const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Options of commands that print a list.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub url: AddressArgs,
}

/// Options of commands that start a procedure.
#[derive(Debug, Args)]
pub struct WaitArgs {
    /// Return at once instead of waiting for completion.
    #[arg(long)]
    pub no_wait: bool,
    /// Print JSON: the finished procedure, or its id with --no-wait.
    #[arg(long)]
    pub json: bool,
    /// The maximum time to wait, in seconds.
    #[arg(long, default_value_t = 120)]
    pub timeout: u64,
    #[command(flatten)]
    pub url: AuditArgs,
}

/// Shows one member of an answer, which is a list of objects.
pub async fn list(show: &ListArgs, path: &[&str], table: Option<&str>, member: &str) -> Result<()> {
    let client = show.url.client()?;
    let mut answer = page(&client, path, table, None).await?;
    // What a page leaves for the next one is asked for until there is no more.
    while let Some(next) = answer.remove("next") {
        let mut more = page(&client, path, table, next.as_str()).await?;
        if let (Some(Value::Array(all)), Some(Value::Array(rows))) = (answer.get_mut(member), more.remove(member)) {
            all.extend(rows);
        }
        answer.extend(more.remove("next").map(|next| ("next".to_owned(), next)));
    }
    if show.json {
        println!("{}", serde_json::to_string_pretty(&answer)?);
        return Ok(());
    }
    let rows = answer.remove(member).unwrap_or_default();
    let mut rows: Vec<Map<String, Value>> = serde_json::from_value(rows).context("the response has an unexpected format")?;
    for row in &mut rows {
        row.retain(|name, _| !json_only(member).contains(&name.as_str()));
    }
    print!("{}", Grid::from_json(&rows).render("", usize::MAX));
    Ok(())
}

/// The fields of a list that only `--json` prints. Scripts rely on the columns of the text output.
fn json_only(list: &str) -> &'static [&'static str] {
    match list {
        "masters" => &["term", "lag", "silent_ms", "resources"],
        "procedures" => &["split_key"],
        "servers" => &["stats", "stage_worker", "zone", "wal_replicas"],
        "tablets" => &["start_key", "end_key", "storage"],
        _ => &[],
    }
}

async fn page(client: &Client, path: &[&str], table: Option<&str>, after: Option<&str>) -> Result<Map<String, Value>> {
    let query: Vec<_> = table.map(|t| ("table", t)).into_iter().chain(after.map(|a| ("after", a))).collect();
    client.json(client.request(Method::GET, path).query(&query)).await
}

/// Begins a procedure, and waits for it.
pub async fn begin(wait: &WaitArgs, wanted: &Value) -> Result<()> {
    let client = wait.url.client()?;
    let begun = client.put_json(Method::POST, &["admin", "procedures"], wanted).await?;
    wait_for(&client, wait, begun).await
}

/// Waits for a procedure's end, and says what it was.
pub async fn wait_for(client: &Client, wait: &WaitArgs, StartedProcedure { id, warning }: StartedProcedure) -> Result<()> {
    if let Some(warning) = warning {
        eprintln!("warning: {warning}");
    }
    if wait.no_wait {
        if wait.json {
            println!("{}", json!({ "id": id }));
        } else {
            println!("procedure {id} has begun");
        }
        return Ok(());
    }
    report(wait, &ended(client, wait, id).await?)
}

/// Waits until a procedure has succeeded, and returns it.
pub async fn ended(client: &Client, wait: &WaitArgs, id: u64) -> Result<Value> {
    let began = Instant::now();
    loop {
        if let Some(ended) = procedures(client).await?.into_iter().find(|p| p["id"] == id && !p["ended_at"].is_null()) {
            if let Some(error) = ended["error"].as_str() {
                bail!("procedure {id} has failed: {error}");
            }
            return Ok(ended);
        }
        if began.elapsed() > Duration::from_secs(wait.timeout) {
            bail!("procedure {id} is still running after {} s: see `stele admin procedures`", wait.timeout);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Prints a finished procedure.
pub fn report(wait: &WaitArgs, ended: &Value) -> Result<()> {
    if wait.json {
        println!("{}", serde_json::to_string_pretty(ended)?);
        return Ok(());
    }
    let made: Vec<_> = ended["made"].as_array().into_iter().flatten().map(ToString::to_string).collect();
    let made = if made.is_empty() { String::new() } else { format!("; new tablet ids: {}", made.join(", ")) };
    println!("procedure {} is done{made}", ended["id"]);
    if let Some(warning) = warning_of(ended) {
        println!("warning: {warning}");
    }
    Ok(())
}

/// The warning in the description of a procedure.
pub fn warning_of(procedure: &Value) -> Option<&str> {
    Some(procedure["what"].as_str()?.rsplit_once("; warning: ")?.1)
}

/// The running and the recently finished procedures.
pub async fn procedures(client: &Client) -> Result<Vec<Value>> {
    let mut answer: Value = client.get(&["admin", "procedures"]).await?;
    Ok(answer["procedures"].as_array_mut().map(std::mem::take).unwrap_or_default())
}
