//! Admin commands for whole tables: snapshots, clones, backups, restores and drop protection.

use super::address::AuditArgs;
use super::attached_rollups;
use super::watch::{ListArgs, WaitArgs, begin, list};
use crate::print::Grid;
use anyhow::{Result, bail};
use clap::{Args, Subcommand};
use reqwest::Method;
use serde_json::{Map, Value, json};

/// Subcommands of `stele admin snapshot`.
#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Take a snapshot of a raw table. No data is copied.
    Create {
        /// The table, as dataset.name.
        table: String,
        /// The snapshot's name [default: the current time].
        #[arg(long)]
        name: Option<String>,
        /// Drop the snapshot automatically after this duration, such as 7d [default: never].
        #[arg(long)]
        expires: Option<String>,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// List snapshots.
    List {
        /// List only the snapshots of this table, as dataset.name. The table may have been dropped.
        table: Option<String>,
        #[command(flatten)]
        show: ListArgs,
    },
    /// Drop a snapshot, and delete the data that only it references.
    Drop {
        /// The snapshot, as dataset.name@snapshot.
        snapshot: String,
        #[command(flatten)]
        url: AuditArgs,
    },
    /// Take snapshots of a raw table at a regular interval.
    Schedule {
        /// The table, as dataset.name.
        table: String,
        /// The interval between snapshots, such as 1h.
        #[arg(long, required_unless_present = "off")]
        every: Option<String>,
        /// The number of snapshots to keep.
        #[arg(long, required_unless_present = "off")]
        keep: Option<u64>,
        /// Remove the schedule. Existing snapshots are kept.
        #[arg(long, conflicts_with_all = ["every", "keep"])]
        off: bool,
        #[command(flatten)]
        url: AuditArgs,
    },
}

/// The source of a clone, backup or restore.
#[derive(Debug, Args)]
pub struct SourceArgs {
    /// A raw table in its current state (dataset.name), or a snapshot (dataset.name@snapshot).
    pub(super) source: String,
    /// A time, such as 2026-01-31T12:00:00Z. A clone or restore takes that state from the table's history, if it reaches that far.
    /// Otherwise, the newest snapshot that contains no later write is used.
    #[arg(long)]
    pub(super) at: Option<String>,
}

/// What a restore takes from a backup.
#[derive(Debug, Default, Args)]
pub struct SelectionArgs {
    /// The table to restore, if the source is a repository of cluster backups. --at is then one of its restorable times.
    #[arg(long)]
    table: Option<String>,
    /// The id of the cluster backup [default: the newest one].
    #[arg(long, requires = "table", conflicts_with = "at")]
    backup: Option<String>,
    /// Restore a backup or a snapshot even if erasures or its row policy cannot be applied to it.
    #[arg(long)]
    allow_unprotected: bool,
}

impl SourceArgs {
    fn document(&self, procedure: &str) -> Result<Map<String, Value>> {
        let mut document = Map::from_iter([("procedure".to_owned(), json!(procedure))]);
        match (self.source.split_once('@'), &self.at) {
            (Some(_), Some(_)) => bail!("'{}' names a snapshot, and so does --at: give one of them", self.source),
            (Some((table, snapshot)), None) => {
                document.extend([("table".to_owned(), json!(table)), ("snapshot".to_owned(), json!(snapshot))]);
            }
            (None, at) => {
                document.insert("table".to_owned(), json!(self.source));
                document.extend(at.iter().map(|at| ("at".to_owned(), json!(at))));
            }
        }
        Ok(document)
    }
}

/// `dataset.name@snapshot` in its two parts.
fn parse_snapshot(text: &str) -> Result<(&str, &str)> {
    let Some(parts) = text.split_once('@') else { bail!("'{text}' does not name a snapshot: write dataset.name@snapshot") };
    Ok(parts)
}

/// Does something with snapshots.
pub async fn snapshots(command: SnapshotCommand) -> Result<()> {
    match command {
        SnapshotCommand::Create { table, name, expires, wait } => {
            attached_rollups::snapshot(&table, json!({"table": table, "name": name, "expires_after": expires}), &wait).await
        }
        SnapshotCommand::List { table, show } if show.json => list(&show, &["admin", "snapshots"], table.as_deref(), "snapshots").await,
        SnapshotCommand::List { table, show } => {
            let client = show.url.client()?;
            let request =
                client.request(Method::GET, &["admin", "snapshots"]).query(&table.map(|t| ("table", t)).into_iter().collect::<Vec<_>>());
            print!("{}", grid(&client.json(request).await?).render("", usize::MAX));
            Ok(())
        }
        SnapshotCommand::Drop { snapshot, url } => {
            let (table, name) = parse_snapshot(&snapshot)?;
            let client = url.client()?;
            client.done(client.request(Method::DELETE, &["admin", "snapshots", table, name])).await?;
            attached_rollups::drop_snapshots(&client, table, name).await?;
            println!("snapshot {snapshot} is dropped");
            Ok(())
        }
        SnapshotCommand::Schedule { table, every, keep, off, url } => {
            let client = url.client()?;
            let path = ["admin", "tables", &table, "schedule"];
            if off {
                client.done(client.request(Method::DELETE, &path)).await?;
                println!("scheduled snapshots of {table} are disabled");
            } else {
                client.done(client.request(Method::PUT, &path).json(&json!({"every": every, "keep": keep}))).await?;
                println!("scheduled snapshots of {table} are enabled");
            }
            Ok(())
        }
    }
}

fn grid(answer: &Value) -> Grid {
    let mut grid = Grid::with(&["snapshot", "state", "why", "taken at", "expires at", ">tablets", ">bytes"]);
    for s in answer["snapshots"].as_array().into_iter().flatten() {
        let text = |name: &str| s[name].as_str().unwrap_or_default().to_owned();
        let parts = s["parts"].as_array().map_or(0, Vec::len).to_string();
        let name = format!("{}@{}", text("table"), text("name"));
        grid.push(vec![name, text("state"), text("why"), text("taken_at"), text("expires_at"), parts, s["bytes"].to_string()]);
    }
    grid
}

/// Begins a clone, and waits for it.
pub async fn clone(source: &SourceArgs, name: &str, wait: &WaitArgs) -> Result<()> {
    let mut document = source.document("clone")?;
    document.insert("name".to_owned(), json!(name));
    begin(wait, &Value::Object(document)).await
}

/// Begins a backup, and waits for it.
pub async fn back_up(source: &SourceArgs, location: &str, wait: &WaitArgs) -> Result<()> {
    let mut document = source.document("backup")?;
    document.insert("location".to_owned(), json!(location));
    attached_rollups::back_up(&Value::Object(document), wait).await
}

/// Replaces the help of [`SourceArgs::source`] for a restore, which also takes URLs.
pub fn describe_restore_source(argument: clap::Arg) -> clap::Arg {
    let help = "The URL of a table backup or of a repository of cluster backups (s3://, gs://, az:// or file:///), a snapshot \
                (dataset.name@snapshot), or a raw table (dataset.name) with --at";
    if argument.get_id() == "source" { argument.help(help) } else { argument }
}

/// The request that restores a backup, a snapshot or an earlier time. It lacks the new table's name.
pub fn restore_request(source: &SourceArgs, selection: &SelectionArgs) -> Result<Value> {
    let is_place = source.source.contains("://") || source.source.starts_with('/');
    let SelectionArgs { table, backup, allow_unprotected } = selection;
    let mut request = match (is_place, &source.at) {
        (true, at) if table.is_some() => {
            Ok(json!({"procedure": "restore", "location": source.source, "table": table, "backup": backup, "at": at}))
        }
        (false, _) if table.is_some() => bail!("--table needs the URL of a repository, but '{}' is none", source.source),
        (true, None) => Ok(json!({"procedure": "restore", "location": source.source})),
        (true, Some(_)) => bail!("a backup has only one point in time: omit --at, or name the --table of a cluster backup"),
        (false, None) if !source.source.contains('@') => {
            bail!("'{}' is neither a backup location nor a snapshot: write a URL, dataset.name@snapshot, or add --at TIME", source.source)
        }
        (false, _) => source.document("clone").map(Value::Object),
    }?;
    request["allow_unprotected"] = json!(allow_unprotected);
    Ok(request)
}

/// Begins the restore of a [`restore_request`], and waits for it.
pub async fn restore(mut request: Value, name: &str, wait: &WaitArgs) -> Result<()> {
    request["name"] = json!(name);
    begin(wait, &request).await
}

/// The request with the field `drop_frozen`.
pub fn with_drop_frozen(mut request: Value, drop_frozen: bool) -> Value {
    request["drop_frozen"] = json!(drop_frozen);
    request
}

/// Refuses to drop a table from now on, or allows it again.
pub async fn protect(table: &str, protected: bool, url: &AuditArgs) -> Result<()> {
    let client = url.client()?;
    let method = if protected { Method::PUT } else { Method::DELETE };
    client.done(client.request(method, &["admin", "tables", table, "protection"])).await?;
    println!("table {table} {}", if protected { "is protected from being dropped" } else { "can be dropped again" });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_is_a_table_a_snapshot_or_a_time() {
        let document = |source: &str, at: Option<&str>| {
            let source = SourceArgs { source: source.into(), at: at.map(Into::into) };
            source.document("clone").map(Value::Object).map_err(|e| e.to_string())
        };
        assert_eq!(document("a.b", None), Ok(json!({"procedure": "clone", "table": "a.b"})));
        assert_eq!(document("a.b@s", None), Ok(json!({"procedure": "clone", "table": "a.b", "snapshot": "s"})));
        assert_eq!(document("a.b", Some("2026-01-31")), Ok(json!({"procedure": "clone", "table": "a.b", "at": "2026-01-31"})));
        assert!(document("a.b@s", Some("2026-01-31")).is_err() && parse_snapshot("a.b").is_err());
    }
}
