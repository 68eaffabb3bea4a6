//! `stele master restore --from`: restores a cluster from a backup repository.

use super::settings::MasterArgs;
use anyhow::{Context, Result, anyhow};
use clap::Args;
use common::time::{Micros, SystemClock};
use master::{ClusterRestore, Progress, RestoreSource};
use protocol::rpc::master::RestoreTarget;
use protocol::rpc::net::Tcp;
use std::io::Write;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tls::Authentication;

/// Seconds between two lines of progress.
const PROGRESS_SECONDS: u64 = 10;
/// The tables that one line names.
const MAX_NAMED: usize = 20;

/// Options of `stele master restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Restore the whole cluster from the backup repository at this URL, into an empty object store.
    #[arg(long)]
    pub from: Option<String>,
    /// The time to restore, such as 2026-01-31T12:00:00Z. `stele admin backup list --from URL` shows the restorable times.
    #[arg(long, requires = "from")]
    at: Option<String>,
    /// The id of the backup to restore [default: the newest one, with what continuous backup has archived since].
    #[arg(long, requires = "from", conflicts_with = "at")]
    backup: Option<String>,
    /// Also take a backup or a time that lacks some tables. They are left out, with the tables that are derived from them.
    #[arg(long, requires = "from")]
    partial: bool,
    #[command(flatten)]
    pub settings: MasterArgs,
}

pub async fn run(url: &str, args: &RestoreArgs) -> Result<ExitCode> {
    crate::logging::start("warn")?;
    let config = args.settings.config()?;
    tls::install(&config.tls, Authentication::Off)?;
    let target = match (&args.at, &args.backup) {
        (Some(at), _) => RestoreTarget::Time(Micros::parse(at).map_err(|e| anyhow!("--at: {e}"))?),
        (None, Some(id)) => RestoreTarget::Backup(id.clone()),
        (None, None) => RestoreTarget::Newest,
    };
    let (began, printed) = (Instant::now(), AtomicU64::new(0));
    let progress = Progress::new(0, move |text| {
        let period = began.elapsed().as_secs() / PROGRESS_SECONDS;
        if printed.fetch_max(period, Ordering::Relaxed) < period {
            eprintln!("copied {text}");
        }
        Ok(())
    });
    let source = RestoreSource { url, target: &target, is_partial: args.partial };
    let restored = master::restore_cluster(&config, &Tcp::shared(), source, SystemClock::shared().now(), &progress).await;
    let mut out = std::io::stdout().lock();
    for line in report(&restored.context("the cluster was not restored")?) {
        writeln!(out, "{line}")?;
    }
    writeln!(out, "start `stele master` on {} now, and tablet servers with empty folders", config.data_dir.display())?;
    Ok(ExitCode::SUCCESS)
}

fn report(restored: &ClusterRestore) -> Vec<String> {
    let ClusterRestore {
        cluster,
        backup,
        passed_over,
        at,
        complete_until,
        lost_snapshots,
        point,
        rounded_tables,
        expired_tables,
        tables,
        bytes,
        notes,
    } = restored;
    let mut lines =
        vec![format!("cluster {cluster} is restored from backup {} as of {}: {tables} tables, {bytes} bytes", backup.id, at.to_rfc3339())];
    let mut name = |what: String, names: &[String]| {
        let more = names.len().checked_sub(MAX_NAMED + 1).map(|more| format!(" and {} more", more + 1)).unwrap_or_default();
        lines.extend((!names.is_empty()).then(|| format!("{what}: {}{more}", names[..names.len().min(MAX_NAMED)].join(", "))));
    };
    let point = point.map(Micros::to_rfc3339);
    name(format!("raw tables without `history` are as of {}", point.as_deref().unwrap_or_default()), rounded_tables);
    name("warning: the rows of these tables are older than their age rule, and read as expired".into(), expired_tables);
    name("warning: these environments are dropped, because the backup lacks their tables".into(), &notes.dropped_environments);
    name("warning: these tables are left out, because the backup lacks them or their inputs".into(), &notes.omitted_tables);
    name("warning: these snapshots are left out, because the backup lacks them".into(), lost_snapshots);
    if let Some(newer) = passed_over {
        name(format!("warning: only --partial restores the newer backup {}, which lacks", newer.id), &newer.omitted);
    }
    name("paused until `stele source resume` or `stele export resume`".into(), &notes.paused_connectors);
    lines.extend(point.map(|point| format!("definitions and derived tables are as of {point}, and continue from there")));
    let until = complete_until.to_rfc3339();
    lines.push(if notes.omitted_tables.is_empty() && notes.dropped_environments.is_empty() {
        format!("complete up to {until}: it has every write that was acknowledged before")
    } else {
        format!("only the restored tables are complete up to {until}: they have every write that was acknowledged before")
    });
    lines.extend(notes.is_erasing.then(|| "clients wait until the rows of erased subjects are deleted".to_owned()));
    lines.push("webhooks and schedules are paused until `stele admin resume`".into());
    lines
}
