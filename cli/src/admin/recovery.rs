//! Admin commands that undo mistakes with raw tables: undrop, purge, and the replacement of a table by its restored copy.

use super::address::AuditArgs;
use super::rollups::RollupArgs;
use super::tables;
use super::watch::{ListArgs, WaitArgs, list, procedures};
use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use common::time::SystemClock;
use reqwest::Method;
use serde_json::{Value, json};

/// Subcommands of `stele admin dropped`.
#[derive(Debug, Subcommand)]
pub enum DroppedCommand {
    /// List the dropped tables that can be brought back, newest drop first.
    List(ListArgs),
    /// Delete the dropped tables of a name for good, and free their space.
    Purge {
        /// The name that the table had, as dataset.name.
        table: String,
        /// Delete only the table with this id [default: all of that name].
        #[arg(long)]
        id: Option<u64>,
        #[command(flatten)]
        url: AuditArgs,
    },
}

/// Arguments of `stele admin undrop`.
#[derive(Debug, Args)]
pub struct UndropArgs {
    /// The name that the table had, as dataset.name.
    table: String,
    /// Its new name [default: the name that it had].
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// Its id in `stele admin dropped list` [default: the table of that name that was dropped last].
    #[arg(long)]
    id: Option<u64>,
    #[command(flatten)]
    url: AuditArgs,
}

/// Lists or purges dropped tables.
pub async fn dropped(command: DroppedCommand) -> Result<()> {
    match command {
        DroppedCommand::List(show) => list(&show, &["admin", "dropped-tables"], None, "tables").await,
        DroppedCommand::Purge { table, id, url } => {
            let (client, query) = (url.client()?, Vec::from_iter(id.map(|id| ("id", id))));
            client.done(client.request(Method::DELETE, &["admin", "dropped-tables", &table]).query(&query)).await?;
            println!("dropped table {table} is deleted for good");
            Ok(())
        }
    }
}

/// Brings a dropped table back.
pub async fn undrop(UndropArgs { table, name, id, url }: &UndropArgs) -> Result<()> {
    let path = ["admin", "dropped-tables", table, "undrop"];
    warn(&url.client()?.put_json(Method::POST, &path, &json!({"as": name, "id": id})).await?);
    println!("table {} is back", name.as_ref().unwrap_or(table));
    Ok(())
}

/// Replaces a table by a copy of it.
pub async fn replace(table: &str, with: &str, keep_rollups: bool, drop_frozen: bool, url: &AuditArgs) -> Result<()> {
    println!("{}", swap(table, with, keep_rollups, drop_frozen, url).await?);
    Ok(())
}

/// As [`restore_over`], while the table rejects writes.
pub async fn restore_over_blocked(request: Value, table: &str, rollups: &RollupArgs, wait: &WaitArgs) -> Result<()> {
    set_read_only(table, true, &wait.url).await.context("cannot block writes")?;
    let advice = format!("{table} is read-only until this command has ended, or `ALTER TABLE {table} RESET (read_only)` is run");
    eprintln!("{advice}");
    let replaced = Box::pin(restore_over(request, table, rollups, wait)).await;
    replaced.and(set_read_only(table, false, &wait.url).await.context(advice))
}

async fn set_read_only(table: &str, read_only: bool, url: &AuditArgs) -> Result<()> {
    let client = url.client()?;
    let mut found: Value = client.get(&["tables", table]).await?;
    if read_only && found["spec"]["read_only"] == true {
        bail!("table '{table}' is read-only already: omit --block-writes, and it stays so");
    }
    found["spec"]["read_only"] = json!(read_only);
    client.done(client.request(Method::PUT, &["tables", table]).json(&found["spec"])).await
}

/// Restores a table under a temporary name, and then replaces the table by that copy. A refused copy is deleted.
pub async fn restore_over(mut request: Value, table: &str, rollups: &RollupArgs, wait: &WaitArgs) -> Result<()> {
    let client = wait.url.client()?;
    let found: Value = client.get(&["tables", table]).await.context("--replace needs an existing table")?;
    if found["kind"] != "raw" {
        bail!("table '{table}' is not a raw table, so it cannot be replaced: restore its inputs, or restore it under another name");
    }
    rollups.check(&found)?;
    let dataset = table.split_once('.').map_or(table, |(dataset, _)| dataset);
    let copy = format!("{dataset}.restored_{}", SystemClock::shared().now().0);
    request["replaces"] = json!(table);
    let goes_on = |procedure: &Value| procedure["error"].is_null() && procedure["what"].as_str().is_some_and(|what| what.contains(&copy));
    let finish = format!("run `stele admin replace {table} {copy}`, or `stele table delete {copy} --purge`");
    if let Err(e) = tables::restore(request.clone(), &copy, wait).await {
        if procedures(&client).await.is_ok_and(|all| !all.iter().any(goes_on)) {
            return Err(e.context(format!("table '{table}' is unchanged")));
        }
        return Err(e.context(format!("table '{table}' is unchanged; if '{copy}' appears, {finish}")));
    }
    let swapped = async {
        rollups.restore(&request, &found, &copy, wait).await?;
        swap(table, &copy, rollups.keep_rollups, request["drop_frozen"] == true, &wait.url).await
    };
    let error = match swapped.await {
        Ok(_) if wait.json => return Ok(()),
        Ok(message) => {
            println!("{message}");
            return Ok(());
        }
        Err(error) => error,
    };
    if procedures(&client).await.is_ok_and(|all| all.iter().any(|procedure| goes_on(procedure) && procedure["ended_at"].is_null())) {
        return Err(error.context(format!("table '{table}' is unchanged; once the roll-ups of '{copy}' are restored, {finish}")));
    }
    let deleted = client.done(client.request(Method::DELETE, &["tables", &copy]).query(&[("purge", "true")])).await;
    Err(error.context(match deleted {
        Ok(()) => format!("table '{table}' is unchanged, and the restored copy is deleted"),
        Err(_) => format!("if '{copy}' still exists, table '{table}' is unchanged: run `stele table delete {copy} --purge`"),
    }))
}

/// Returns the message of success.
async fn swap(table: &str, with: &str, keep_rollups: bool, drop_frozen: bool, url: &AuditArgs) -> Result<String> {
    let request = tables::with_drop_frozen(json!({"with": with, "keep_rollups": keep_rollups}), drop_frozen);
    let replaced: Value = url.client()?.put_json(Method::POST, &["admin", "tables", table, "replace"], &request).await?;
    warn(&replaced);
    if replaced["spec"]["read_only"] != true {
        eprintln!("warning: writes to {table} up to this moment went to the former table, also those during the restore");
    }
    // A table that was dropped with its roll-ups comes back only under its own name.
    Ok(if keep_rollups || replaced["spec"]["metrics"]["retention"].is_null() {
        format!("table {table} is replaced; `stele admin undrop {table} --as NAME` brings the former one back for 7 days")
    } else {
        format!("table {table} is replaced; `stele admin dropped list` has the former one for 7 days")
    })
}

fn warn(table: &Value) {
    table["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str).for_each(|warning| eprintln!("warning: {warning}"));
}
