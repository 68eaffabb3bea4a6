//! `stele admin`: monitors the cluster, and starts procedures such as moves, splits and backups.
//!
//! - `address`: the options that select a server and give the reason for a change.
//! - `attached_rollups`: adds roll-ups to the table backups and snapshots of metrics tables.
//! - `backups`: backups of the cluster.
//! - `lost_wal`: gives up the WAL on a lost volume.
//! - `monitor`: the cluster's status, gateways, hot keys, running queries and the change log.
//! - `rollups`: restores the roll-ups of a metrics table that is replaced.
//! - `scrub`: verifies stored objects.
//! - `tables`: snapshots, clones, backups, restores and drop protection.
//! - `watch`: prints lists, and waits for procedures.

mod address;
mod attached_rollups;
mod backups;
mod lost_wal;
mod monitor;
mod recovery;
mod rollups;
mod scrub;
mod tables;
mod watch;

use address::{AddressArgs, AuditArgs};
use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use monitor::{ChangesArgs, HotKeysArgs};
use reqwest::Method;
use serde_json::{Value, json};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tables::{SnapshotCommand, SourceArgs};
use watch::{ListArgs, POLL_INTERVAL, WaitArgs, begin, list};

/// Subcommands of `stele admin`.
#[derive(Debug, Subcommand)]
pub enum AdminCommand {
    /// Show the cluster's totals and the problems that need attention. Exit code 2: a problem is critical or a warning.
    Status(ListArgs),
    /// List the masters.
    Masters(ListArgs),
    /// Remove a master from the Raft group permanently.
    ///
    /// A master that lost its data folder and rejoins at the same address replaces its old entry automatically.
    RemoveMaster {
        /// The master's node id.
        node: u64,
        #[command(flatten)]
        url: AuditArgs,
    },
    /// List tablet servers with their size and load.
    Servers(ListArgs),
    /// List gateways with their load.
    Gateways(ListArgs),
    /// List tablets with their size and load.
    Tablets {
        /// List only the tablets of this table, as dataset.name.
        table: Option<String>,
        #[command(flatten)]
        show: ListArgs,
    },
    /// List the row keys and key prefixes with the most traffic.
    HotKeys(HotKeysArgs),
    /// List running SQL queries.
    Queries(ListArgs),
    /// List finished SQL queries without their literals, newest first.
    QueryHistory {
        /// List the queries that took at least a second.
        #[arg(long)]
        slow: bool,
        #[command(flatten)]
        show: ListArgs,
    },
    /// Cancel a running SQL query.
    CancelQuery {
        /// The query's id, as `stele admin queries` lists it.
        id: String,
        #[command(flatten)]
        url: AddressArgs,
    },
    /// List who changed what and why, newest first.
    Changes(ChangesArgs),
    /// List running and recently finished procedures.
    Procedures(ListArgs),
    /// Move a tablet to another server.
    Move {
        /// The tablet's id.
        tablet: u64,
        /// The destination server's id [default: the least loaded server].
        #[arg(long)]
        to: Option<u64>,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Split a tablet in two.
    Split {
        /// The tablet's id.
        tablet: u64,
        /// The split key, as a JSON array of key parts such as '["user500"]' [default: the midpoint by size].
        #[arg(long)]
        at: Option<String>,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Merge two adjacent tablets.
    Merge {
        /// The id of the tablet with the lower keys.
        lower: u64,
        /// The id of the tablet that follows it.
        upper: u64,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Write the memtables of a table to SSTables.
    Flush(MaintenanceArgs),
    /// Flush a table, and then run a major compaction.
    ///
    /// Without --tablet, it also deletes the data that a recently shortened retention hides, so that change cannot be undone.
    Compact(MaintenanceArgs),
    /// Verify the stored objects of tables now, and fail if one is missing or corrupt.
    ///
    /// It reads from the object store, not from caches, at each server's scrub_bytes_per_second.
    Scrub(scrub::ScrubArgs),
    /// Move all tablets off a server, and stop assigning tablets to it.
    Drain {
        /// The server's id.
        server: u64,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Give up the WAL of a stopped server whose volume is lost, and reopen its tablets from their flushed data.
    ///
    /// Writes that the server has not flushed are lost for good. The command lists them by tablet, and asks for confirmation.
    ///
    /// With `log: replicated`, it ends a WAL that has lost two replicas. Only writes that had not reached the object store are lost.
    ///
    /// A damaged WAL in the object store is given up only by the tablets that cannot replay it. Its server may be running again.
    AbandonWal(lost_wal::AbandonWalArgs),
    /// Assign tablets to a drained server again.
    Undrain {
        /// The server's id.
        server: u64,
        #[command(flatten)]
        url: AuditArgs,
    },
    /// Create, list, drop and schedule snapshots of raw tables.
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Clone a raw table. The clone shares the source's SSTables, so no data is copied.
    Clone {
        #[command(flatten)]
        source: SourceArgs,
        /// The new table, as dataset.name.
        name: String,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Back up the cluster with a subcommand, or one table to a location outside the cluster. The masters must reach the location.
    Backup(backups::BackupArgs),
    /// Resume the webhooks, snapshot schedules and backup schedule of a cluster that was restored from a backup.
    Resume(backups::ResumeArgs),
    /// Create a table from a backup (a URL) or from a snapshot (dataset.name@snapshot) or from a time (dataset.name --at TIME).
    #[command(mut_args(tables::describe_restore_source))]
    Restore {
        #[command(flatten)]
        source: SourceArgs,
        /// The new table, as dataset.name.
        name: String,
        #[command(flatten)]
        wait: WaitArgs,
        #[command(flatten)]
        selection: tables::SelectionArgs,
        /// Replace the existing table of that name atomically. Its derived tables follow.
        #[arg(long, conflicts_with = "no_wait")]
        replace: bool,
        /// Make the table read-only until the swap. Writers then get an error, instead of writing to the table that is dropped.
        #[arg(long, requires = "replace")]
        block_writes: bool,
        /// Let derived tables without windows lose their results of expired rows.
        #[arg(long, requires = "replace")]
        drop_frozen: bool,
        #[command(flatten)]
        rollups: rollups::RollupArgs,
    },
    /// Replace a raw table by a restored or cloned copy of it. The copy takes its name, and its derived tables follow.
    Replace {
        /// The table, as dataset.name.
        table: String,
        /// The copy, as dataset.name.
        with: String,
        /// Keep the present roll-ups of a metrics table's expired hours, instead of taking those of the copy.
        #[arg(long)]
        keep_rollups: bool,
        /// Let derived tables without windows lose their results of expired rows.
        #[arg(long)]
        drop_frozen: bool,
        #[command(flatten)]
        url: AuditArgs,
    },
    /// Bring back a table that was dropped in the last 7 days.
    Undrop(recovery::UndropArgs),
    /// List dropped tables, or delete them for good.
    #[command(subcommand)]
    Dropped(recovery::DroppedCommand),
    /// Protect a table from being dropped.
    Protect {
        /// The table, as dataset.name.
        table: String,
        #[command(flatten)]
        url: AuditArgs,
    },
    /// Allow a protected table to be dropped again.
    Unprotect {
        /// The table, as dataset.name.
        table: String,
        #[command(flatten)]
        url: AuditArgs,
    },
    /// Cancel a procedure that copies a table, or one that has not closed its tablets yet.
    Cancel {
        /// The procedure's id.
        procedure: u64,
        #[command(flatten)]
        url: AuditArgs,
    },
}

/// The target of a flush or compaction.
#[derive(Debug, Args)]
pub struct MaintenanceArgs {
    /// The table, as dataset.name.
    table: String,
    /// The id of one of its tablets [default: all tablets].
    #[arg(long)]
    tablet: Option<u64>,
    #[command(flatten)]
    wait: WaitArgs,
}

/// Runs the command.
pub async fn run(command: AdminCommand) -> Result<ExitCode> {
    match command {
        AdminCommand::Status(show) => return monitor::status(&show).await,
        AdminCommand::Masters(show) => list(&show, &["admin", "masters"], None, "masters").await?,
        AdminCommand::RemoveMaster { node, url } => {
            let client = url.client()?;
            client.done(client.request(Method::DELETE, &["admin", "masters", &node.to_string()])).await?;
            println!("master {node} is no longer part of the group");
        }
        AdminCommand::Servers(show) => list(&show, &["admin", "servers"], None, "servers").await?,
        AdminCommand::Gateways(show) => monitor::gateways(&show).await?,
        AdminCommand::Tablets { table, show } => list(&show, &["admin", "tablets"], table.as_deref(), "tablets").await?,
        AdminCommand::HotKeys(args) => monitor::hot_keys(&args).await?,
        AdminCommand::Queries(show) => monitor::queries(&show).await?,
        AdminCommand::QueryHistory { slow, show } => monitor::query_history(&show, slow).await?,
        AdminCommand::CancelQuery { id, url } => {
            let client = url.client()?;
            client.done(client.request(Method::DELETE, &["admin", "queries", &id])).await?;
            println!("query {id} is being cancelled");
        }
        AdminCommand::Changes(args) => monitor::changes(&args).await?,
        AdminCommand::Procedures(show) => list(&show, &["admin", "procedures"], None, "procedures").await?,
        AdminCommand::Move { tablet, to, wait } => begin(&wait, &json!({"procedure": "move", "tablet": tablet, "to": to})).await?,
        AdminCommand::Split { tablet, at, wait } => {
            let at: Option<Vec<Value>> = at.map(|text| parse_key(&text)).transpose()?;
            begin(&wait, &json!({"procedure": "split", "tablet": tablet, "at": at})).await?;
        }
        AdminCommand::Merge { lower, upper, wait } => {
            begin(&wait, &json!({"procedure": "merge", "lower": lower, "upper": upper})).await?;
        }
        AdminCommand::Flush(args) => maintain("flush", &args).await?,
        AdminCommand::Compact(args) => maintain("compact", &args).await?,
        AdminCommand::Scrub(args) => scrub::run(&args).await?,
        AdminCommand::Drain { server, wait } => drain(server, &wait).await?,
        AdminCommand::AbandonWal(args) => lost_wal::run(&args).await?,
        AdminCommand::Undrain { server, url } => {
            let client = url.client()?;
            client.done(client.request(Method::DELETE, &["admin", "servers", &server.to_string(), "drain"])).await?;
            println!("server {server} accepts tablets again");
        }
        AdminCommand::Snapshot(command) => tables::snapshots(command).await?,
        AdminCommand::Clone { source, name, wait } => tables::clone(&source, &name, &wait).await?,
        AdminCommand::Backup(args) => backups::run(args).await?,
        AdminCommand::Resume(args) => backups::resume(&args).await?,
        AdminCommand::Restore { source, name, wait, selection, replace, block_writes, drop_frozen, rollups } => {
            let request = tables::with_drop_frozen(tables::restore_request(&source, &selection)?, drop_frozen);
            if block_writes {
                recovery::restore_over_blocked(request, &name, &rollups, &wait).await?
            } else if replace {
                recovery::restore_over(request, &name, &rollups, &wait).await?
            } else {
                attached_rollups::restore(request, &name, &wait).await?
            }
        }
        AdminCommand::Replace { table, with, keep_rollups, drop_frozen, url } => {
            recovery::replace(&table, &with, keep_rollups, drop_frozen, &url).await?
        }
        AdminCommand::Undrop(args) => recovery::undrop(&args).await?,
        AdminCommand::Dropped(command) => recovery::dropped(command).await?,
        AdminCommand::Protect { table, url } => tables::protect(&table, true, &url).await?,
        AdminCommand::Unprotect { table, url } => tables::protect(&table, false, &url).await?,
        AdminCommand::Cancel { procedure, url } => {
            let client = url.client()?;
            client.done(client.request(Method::DELETE, &["admin", "procedures", &procedure.to_string()])).await?;
            println!("procedure {procedure} is cancelled");
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn parse_key(text: &str) -> Result<Vec<Value>> {
    serde_json::from_str(text).with_context(|| format!("--at '{text}': write a JSON array of key parts, such as '[\"user500\"]'"))
}

async fn maintain(procedure: &str, args: &MaintenanceArgs) -> Result<()> {
    begin(&args.wait, &json!({"procedure": procedure, "table": args.table, "tablet": args.tablet})).await
}

async fn drain(server: u64, wait: &WaitArgs) -> Result<()> {
    let client = wait.url.client()?;
    client.done(client.request(Method::PUT, &["admin", "servers", &server.to_string(), "drain"])).await?;
    if wait.no_wait {
        println!("server {server} is draining");
        return Ok(());
    }
    let began = Instant::now();
    loop {
        let answer: Value = client.get(&["admin", "servers"]).await?;
        let found = answer["servers"].as_array().and_then(|all| all.iter().find(|s| s["id"] == server).cloned());
        let found = found.unwrap_or_default();
        let waiting = found["waiting_tablets"].as_u64().unwrap_or(0);
        if waiting > 0 && found["live"] == false {
            bail!(
                "server {server} is stopped, and its volume holds the only WAL of {waiting} tablets: keep the volume, start the \
                 server on it, and run this command again; if the volume is lost, run `stele admin abandon-wal {server}`"
            );
        }
        let left = waiting + found["tablets"].as_u64().unwrap_or(0);
        if left == 0 {
            println!("server {server} is empty");
            return Ok(());
        }
        if began.elapsed() > Duration::from_secs(wait.timeout) {
            bail!("server {server} still has {left} tablets after {} s: see `stele admin procedures`", wait.timeout);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
