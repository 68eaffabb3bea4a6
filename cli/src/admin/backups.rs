//! `stele admin backup` and `stele admin resume`: backups of the cluster and of single tables.

use super::address::AuditArgs;
use super::tables::{self, SourceArgs};
use super::watch::{ListArgs, WaitArgs, wait_for};
use crate::print::Grid;
use anyhow::{Result, bail, ensure};
use clap::{Args, Subcommand};
use gateway::api::{ClusterBackups, RestorableRange};
use master::{Progress, Repository, Verifier};
use reqwest::Method;
use serde_json::{Value, json};
use std::path::PathBuf;

/// A backup of a cluster takes longer than other procedures.
const DEFAULT_TIMEOUT: &str = "86400";

/// Options of `stele admin backup`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct BackupArgs {
    #[command(subcommand)]
    command: Option<BackupCommand>,
    /// A table in its current state (dataset.name), or a snapshot (dataset.name@snapshot).
    #[arg(required = true)]
    source: Option<String>,
    /// The destination, which must not hold a backup yet: s3://bucket/folder, gs://bucket/folder, az://container/folder or
    /// file:///folder.
    #[arg(required = true)]
    location: Option<String>,
    /// Use the table's newest snapshot that contains no write after this time, such as 2026-01-31T12:00:00Z.
    #[arg(long)]
    at: Option<String>,
    #[command(flatten)]
    wait: WaitArgs,
}

#[derive(Debug, Subcommand)]
enum BackupCommand {
    /// Back up the whole cluster. Only the SSTables that the repository lacks are copied.
    #[command(mut_arg("timeout", |timeout| timeout.default_value(DEFAULT_TIMEOUT)))]
    Create {
        /// A repository of this cluster, or an empty location [default: that of the schedule].
        location: Option<String>,
        /// The age at which the backup expires, such as 30d [default: that of the schedule, or never].
        #[arg(long)]
        keep: Option<String>,
        /// The limit on the copy rate, or 0 for none [default: that of the schedule, or none].
        #[arg(long)]
        bytes_per_second: Option<u64>,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Back up the whole cluster at a regular interval.
    Schedule(ScheduleArgs),
    /// List the cluster's backups, and the times that can be restored.
    List {
        #[command(flatten)]
        repository: RepositoryArgs,
        #[command(flatten)]
        show: ListArgs,
    },
    /// Read back every object of the cluster's backups, and fail if one is missing or damaged.
    #[command(mut_arg("timeout", |timeout| timeout.default_value(DEFAULT_TIMEOUT)))]
    Verify {
        /// The id of one backup [default: all].
        backup: Option<String>,
        #[command(flatten)]
        repository: RepositoryArgs,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Delete a backup of the cluster, and the objects that no other backup needs.
    #[command(mut_arg("timeout", |timeout| timeout.default_value(DEFAULT_TIMEOUT)))]
    Delete {
        /// The backup's id.
        backup: String,
        #[command(flatten)]
        wait: WaitArgs,
    },
    /// Stop writing to a repository. Its backups stay, no longer expire, and do not learn of later erasures and revoked tokens.
    Forget {
        /// The repository's URL.
        location: String,
        #[command(flatten)]
        url: AuditArgs,
    },
}

#[derive(Debug, Args)]
struct ScheduleArgs {
    /// A repository of this cluster, or an empty location: s3://bucket/folder, gs://bucket/folder, az://container/folder or
    /// file:///folder.
    #[arg(required_unless_present = "off")]
    location: Option<String>,
    /// The interval between backups, such as 1h.
    #[arg(long, required_unless_present = "off")]
    every: Option<String>,
    /// The age at which a backup expires, such as 30d. The newest good backup never expires.
    #[arg(long, required_unless_present = "off")]
    keep: Option<String>,
    /// The limit on the copy rate, or 0 for none [default: 128 MiB a second].
    #[arg(long)]
    bytes_per_second: Option<u64>,
    /// Do not keep the versions that restore the times between backups.
    #[arg(long)]
    no_point_in_time: bool,
    /// Also archive all writes every 4 s, so that the loss of the object store loses only seconds.
    #[arg(long, conflicts_with_all = ["no_point_in_time", "off"])]
    continuous: bool,
    /// Remove the schedule. Existing backups stay until they expire.
    #[arg(long, conflicts_with_all = ["location", "every", "keep", "bytes_per_second", "no_point_in_time"])]
    off: bool,
    #[command(flatten)]
    url: AuditArgs,
}

/// A repository that the command reads itself.
#[derive(Debug, Args)]
struct RepositoryArgs {
    /// Read the repository at this URL directly, with the credentials of this process. No cluster is needed.
    #[arg(long)]
    from: Option<String>,
    /// The key of an encrypted repository.
    #[arg(long, env = "STELE_BACKUP_KEY_FILE")]
    backup_key_file: Option<PathBuf>,
}

impl RepositoryArgs {
    async fn open(&self) -> Result<Option<Repository>> {
        let Some(url) = &self.from else { return Ok(None) };
        let repository = Repository::open(url, self.backup_key_file.as_deref()).await?;
        repository.ledger().await?;
        Ok(Some(repository))
    }
}

/// Options of `stele admin resume`.
#[derive(Debug, Args)]
pub struct ResumeArgs {
    /// Become the owner of the repository that this cluster was restored from. The old cluster can then no longer write to it.
    #[arg(long)]
    take_over: bool,
    #[command(flatten)]
    url: AuditArgs,
}

/// Runs `stele admin backup`.
pub async fn run(args: BackupArgs) -> Result<()> {
    let Some(command) = args.command else {
        let (Some(source), Some(location)) = (args.source, args.location) else { bail!("name a table and a location, or a subcommand") };
        return tables::back_up(&SourceArgs { source, at: args.at }, &location, &args.wait).await;
    };
    match command {
        BackupCommand::Create { location, keep, bytes_per_second, wait } => {
            let wanted = json!({"location": location, "keep": keep, "bytes_per_second": bytes_per_second});
            create(&wait, &wanted).await
        }
        BackupCommand::Schedule(args) => schedule(args).await,
        BackupCommand::List { repository, show } => list(&repository, &show).await,
        BackupCommand::Verify { backup, repository, wait } => match repository.open().await? {
            Some(repository) => verify_directly(repository, backup, wait.json).await,
            None => begin(&wait, &["admin", "backups", "verify"], &json!({"backup": backup})).await,
        },
        BackupCommand::Delete { backup, wait } => {
            let client = wait.url.client()?;
            let begun = client.json(client.request(Method::DELETE, &["admin", "backups", &backup])).await?;
            wait_for(&client, &wait, begun).await
        }
        BackupCommand::Forget { location, url } => {
            let client = url.client()?;
            client.done(client.request(Method::POST, &["admin", "backups", "forget"]).json(&json!({"location": location}))).await?;
            println!("the cluster no longer writes to {location}; a restore from it misses later erasures and revoked tokens");
            Ok(())
        }
    }
}

async fn begin(wait: &WaitArgs, path: &[&str], wanted: &Value) -> Result<()> {
    let client = wait.url.client()?;
    let begun = client.put_json(Method::POST, path, wanted).await?;
    wait_for(&client, wait, begun).await
}

async fn create(wait: &WaitArgs, wanted: &Value) -> Result<()> {
    let client = wait.url.client()?;
    let begun: gateway::api::StartedProcedure = client.put_json(Method::POST, &["admin", "backups"], wanted).await?;
    let suffix = format!("-{}", begun.id);
    wait_for(&client, wait, begun).await?;
    if wait.no_wait || wait.json {
        return Ok(());
    }
    let all: ClusterBackups = client.get(&["admin", "backups"]).await?;
    if let Some(backup) = all.backups.iter().find(|backup| backup.id.ends_with(&suffix)) {
        println!(
            "backup {} has {} tables; copied {} of {} SSTables, {} of {} bytes",
            backup.id, backup.tables, backup.copied_sstables, backup.sstables, backup.copied_bytes, backup.bytes
        );
    }
    Ok(())
}

async fn schedule(args: ScheduleArgs) -> Result<()> {
    let ScheduleArgs { location, every, keep, bytes_per_second, no_point_in_time, continuous, off, url } = args;
    let (client, path) = (url.client()?, ["admin", "backups", "schedule"]);
    if off {
        client.done(client.request(Method::DELETE, &path)).await?;
        println!("scheduled backups are disabled");
        return Ok(());
    }
    let mut wanted = json!({"location": location, "every": every, "keep": keep, "bytes_per_second": bytes_per_second});
    wanted["point_in_time"] = json!(!no_point_in_time);
    wanted["continuous"] = json!(continuous);
    client.done(client.request(Method::PUT, &path).json(&wanted)).await?;
    println!("scheduled backups are enabled; `stele admin backup list` shows them");
    Ok(())
}

async fn list(repository: &RepositoryArgs, show: &ListArgs) -> Result<()> {
    let all: ClusterBackups = match repository.open().await? {
        Some(repository) => {
            let backups = repository.summaries(repository.ids().await?).await?;
            ClusterBackups::of(&backups, &repository.archived_times(&backups).await?)
        }
        None => show.url.client()?.get(&["admin", "backups"]).await?,
    };
    if show.json {
        println!("{}", serde_json::to_string_pretty(&all)?);
        return Ok(());
    }
    let mut grid = Grid::with(&["backup", "taken at", "expires at", ">tables", ">bytes", ">copied", "verified at", "location"]);
    for backup in &all.backups {
        let verified = if backup.damage.is_some() { Some("damaged".to_owned()) } else { backup.verified_at.clone() };
        grid.push(vec![
            backup.id.clone(),
            backup.taken_at.clone(),
            backup.expires_at.clone().unwrap_or_default(),
            backup.tables.to_string(),
            backup.bytes.to_string(),
            backup.copied_bytes.to_string(),
            verified.unwrap_or_default(),
            backup.location.clone(),
        ]);
    }
    print!("{}", grid.render("", usize::MAX));
    notes(&all).iter().for_each(|note| println!("{}", note.replace(char::is_control, " ")));
    Ok(())
}

/// The lines below the list.
fn notes(all: &ClusterBackups) -> Vec<String> {
    let range = |RestorableRange { from, to }: &RestorableRange| if from == to { from.clone() } else { format!("{from} to {to}") };
    let mut notes: Vec<String> = all.restorable.iter().map(|times| format!("restorable: {}", range(times))).collect();
    notes.extend(all.schedule.iter().map(|schedule| {
        let paused = if schedule.paused { "; paused until `stele admin resume`" } else { "" };
        let continuous = if schedule.continuous { "continuous, and " } else { "" };
        format!(
            "schedule: {continuous}every {} s to {}, kept for {} s{paused}",
            schedule.every_seconds, schedule.location, schedule.keep_seconds
        )
    }));
    notes.extend(all.last_failure.iter().map(|failure| format!("the last backup failed at {}: {}", failure.at, failure.error)));
    notes.extend(all.backups.iter().filter_map(|backup| Some(format!("backup {} is damaged: {}", backup.id, backup.damage.as_ref()?))));
    notes
        .extend(all.incomplete_backups.iter().map(|backup| format!("incomplete backup {} lacks {}", backup.id, backup.omitted.join(", "))));
    for repository in &all.repositories {
        notes.extend(repository.ledger_error.iter().map(|error| format!("erasures and token changes are not copied: {error}")));
        notes.extend(repository.archive_error.iter().map(|error| format!("continuous backup is falling behind: {error}")));
        notes.extend(repository.expiry_error.iter().map(|error| format!("expired backups are not deleted: {error}")));
    }
    notes
}

async fn verify_directly(repository: Repository, only: Option<String>, as_json: bool) -> Result<()> {
    let mut ids = repository.ids().await?;
    ids.retain(|id| only.as_ref().is_none_or(|only| only == id));
    ensure!(!ids.is_empty(), "'{}' has no such backup: `stele admin backup list --from` shows its backups", repository.location);
    let (mut verifier, mut results) = (Verifier::new(repository, Progress::new(0, |_| Ok(()))), Vec::new());
    for id in ids {
        let damage = verifier.verify(&id).await?;
        if !as_json {
            let outcome = damage.as_ref().map_or_else(|| "whole".to_owned(), |damage| format!("damaged: {damage}"));
            println!("{}", format!("backup {id} is {outcome}").replace(char::is_control, " "));
        }
        results.push(json!({"id": id, "damage": damage}));
    }
    if as_json {
        println!("{}", serde_json::to_string_pretty(&json!({"backups": results}))?);
    }
    let damaged = results.iter().filter(|result| !result["damage"].is_null()).count();
    ensure!(damaged == 0, "{damaged} of {} backups are damaged", results.len());
    if only.is_none()
        && let Some(damage) = verifier.verify_archive().await?
    {
        bail!("{damage}");
    }
    Ok(())
}

/// Runs `stele admin resume`.
pub async fn resume(args: &ResumeArgs) -> Result<()> {
    let client = args.url.client()?;
    client.done(client.request(Method::POST, &["admin", "resume"]).json(&json!({"take_over": args.take_over}))).await?;
    println!("webhooks and schedules are resumed; resume each connector with `stele source resume` or `stele export resume`");
    Ok(())
}
