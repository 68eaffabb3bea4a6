//! Routes for cluster backups, their schedule, and the resumption of a restored cluster.

use super::started::{StartedProcedure, start_procedure};
use crate::rest::App;
use crate::rest::extract::Json;
use crate::rest::problem::{ApiError, Problem, no_content};
use axum::extract::{Path, State};
use axum::response::Response;
use common::schema::Resolution;
use common::time::{Micros, parse_duration};
use common::{Error, Result};
use protocol::catalog::backups::{BackupSchedule, BackupSummary, Backups, DEFAULT_BYTES_PER_SECOND, RestorableTimes};
use protocol::catalog::erasure::RESTORE_STEP;
use protocol::rpc::master::{BackupCommand, Command, CopySource, RestoreTarget, TableSelection};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

/// The cluster's backups.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ClusterBackups {
    /// The schedule, if there is one.
    pub schedule: Option<BackupScheduleStatus>,
    /// The repositories that the cluster writes to.
    pub repositories: Vec<BackupRepository>,
    /// The finished backups, newest first.
    pub backups: Vec<ClusterBackup>,
    /// The backups that lack damaged tables, newest first. Their other tables can be restored.
    #[serde(default)]
    pub incomplete_backups: Vec<ClusterBackup>,
    /// The times that the archive and the backups without known damage can restore, oldest first.
    pub restorable: Vec<RestorableRange>,
    /// The last backup, if it failed.
    pub last_failure: Option<FailedBackup>,
    /// The origin of a cluster that was restored from a backup.
    pub restored: Option<RestoredFrom>,
}

/// The backup schedule.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct BackupScheduleStatus {
    /// The repository's URL.
    pub location: String,
    /// The interval between backups.
    pub every_seconds: u64,
    /// The age at which a backup expires.
    pub keep_seconds: u64,
    /// The limit on the copy rate. 0 is no limit.
    pub bytes_per_second: u64,
    /// Whether the times between backups can be restored.
    pub point_in_time: bool,
    /// Whether all writes are also archived every few seconds.
    #[serde(default)]
    pub continuous: bool,
    /// Whether a restore has paused it.
    pub paused: bool,
    /// Whether it comes from the masters' settings.
    pub from_settings: bool,
}

/// A location with cluster backups.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct BackupRepository {
    /// Its URL.
    pub location: String,
    /// Why it lacks the latest erasures and token changes.
    pub ledger_error: Option<String>,
    /// Why expired backups or unused objects could not be deleted.
    pub expiry_error: Option<String>,
    /// Why continuous backup is falling behind.
    pub archive_error: Option<String>,
}

/// A finished backup of the cluster.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct ClusterBackup {
    /// The backup id.
    pub id: String,
    /// The repository's URL.
    pub location: String,
    /// The backup has every write that was acknowledged before this time.
    pub begun_at: String,
    /// The backup has no later write.
    pub taken_at: String,
    /// When it expires, unless it is the newest good backup then.
    pub expires_at: Option<String>,
    /// The number of tables.
    pub tables: u64,
    /// The number of SSTables.
    pub sstables: u64,
    /// Their size.
    pub bytes: u64,
    /// The number of SSTables that no earlier backup had.
    pub copied_sstables: u64,
    /// Their size.
    pub copied_bytes: u64,
    /// The times that it can restore, oldest first.
    pub restorable: Vec<RestorableRange>,
    /// When all its objects were last read back.
    pub verified_at: Option<String>,
    /// The objects that were found missing or damaged then.
    pub damage: Option<String>,
    /// The tables and snapshots that it lacks, because they were damaged in the cluster.
    #[serde(default)]
    pub omitted: Vec<String>,
}

/// A range of times, with both ends.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RestorableRange {
    /// The first time.
    pub from: String,
    /// The last time.
    pub to: String,
}

/// A backup that has failed.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct FailedBackup {
    /// When it ended.
    pub at: String,
    /// The reason.
    pub error: String,
}

/// The origin of a restored cluster.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RestoredFrom {
    /// The repository's URL.
    pub location: String,
    /// The backup id.
    pub backup: String,
    /// The time that was restored.
    pub at: String,
    /// When the restore ran.
    pub restored_at: String,
    /// Whether webhooks and schedules wait for `POST /v1/admin/resume`.
    pub paused: bool,
    /// Whether clients wait until the rows of erased subjects are deleted.
    pub erasing: bool,
}

/// A request to back up the cluster. Omitted members come from the schedule, if that has the same location.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ClusterBackupRequest {
    /// The URL of a repository of this cluster, or of an empty folder. The masters must be able to reach it.
    #[serde(default)]
    location: Option<String>,
    /// The age at which the backup expires, such as `30d`. Default: never.
    #[serde(default)]
    keep: Option<String>,
    /// The limit on the copy rate. Default: 0, which is no limit.
    #[serde(default)]
    bytes_per_second: Option<u64>,
}

/// A request to verify backups.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VerifyBackupsRequest {
    /// The backup id. Default: all backups.
    #[serde(default)]
    backup: Option<String>,
}

/// A request to schedule cluster backups.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupScheduleRequest {
    /// The URL of a repository of this cluster, or of an empty folder. The masters must be able to reach it.
    location: String,
    /// The interval between backups, such as `1h`.
    every: String,
    /// The age at which a backup expires, such as `30d`.
    keep: String,
    /// The limit on the copy rate, or 0 for none. Default: 128 MiB a second.
    #[serde(default)]
    bytes_per_second: Option<u64>,
    /// Whether the times between backups can be restored. Tablets then keep all versions since the last backup. Default: true.
    #[serde(default)]
    point_in_time: Option<bool>,
    /// Whether all writes are also archived every few seconds. Default: false.
    #[serde(default)]
    continuous: bool,
}

/// A request to stop writing to a repository.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ForgetRepositoryRequest {
    /// The repository's URL.
    location: String,
}

/// A request to resume a restored cluster.
#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ResumeClusterRequest {
    /// Whether this cluster becomes the owner of the repository that it was restored from. The old cluster can then not write to it.
    #[serde(default)]
    take_over: bool,
}

fn ranges(times: impl IntoIterator<Item = RestorableTimes>) -> Vec<RestorableRange> {
    let range = |times: RestorableTimes| RestorableRange { from: times.from.to_rfc3339(), to: times.to.to_rfc3339() };
    RestorableTimes::merged(times).into_iter().map(range).collect()
}

impl ClusterBackups {
    /// The list of these backups, which are oldest first, and of the times that continuous backup has archived.
    #[must_use]
    pub fn of(finished: &[BackupSummary], archived: &[RestorableTimes]) -> Self {
        let status = |backup: &BackupSummary| ClusterBackup {
            id: backup.id.clone(),
            location: backup.location.clone(),
            begun_at: backup.begun_at.to_rfc3339(),
            taken_at: backup.taken_at.to_rfc3339(),
            expires_at: backup.expires_at.map(Micros::to_rfc3339),
            tables: backup.tables,
            sstables: backup.sstables,
            bytes: backup.bytes,
            copied_sstables: backup.copied_sstables,
            copied_bytes: backup.copied_bytes,
            restorable: ranges(backup.restorable()),
            verified_at: backup.verified_at.map(Micros::to_rfc3339),
            damage: backup.damage.clone(),
            omitted: backup.omitted.clone(),
        };
        let restorable = ranges(
            finished.iter().filter(|backup| backup.damage.is_none()).flat_map(|backup| backup.restorable()).chain(archived.iter().copied()),
        );
        let (backups, incomplete_backups) = finished.iter().rev().map(status).partition(|backup| backup.omitted.is_empty());
        Self { backups, incomplete_backups, restorable, ..Self::default() }
    }
}

/// List the cluster's backups, with the schedule and the restorable times.
#[utoipa::path(get, path = "/v1/admin/backups", tag = "admin", responses((status = 200, body = ClusterBackups)))]
pub async fn list_backups(State(app): State<Arc<App>>) -> axum::Json<ClusterBackups> {
    app.cluster.refresh_catalog().await;
    let catalog = app.cluster.catalog();
    let all = Backups::of(&catalog);
    let (archived, archiving) = (all.archived(), all.active_schedule().filter(|plan| plan.continuous).map(|plan| plan.location.clone()));
    let Backups { schedule, repositories, finished, failure, restored } = all;
    let schedule = schedule.map(|(schedule, _)| {
        let BackupSchedule { location, every, keep, bytes_per_second, point_in_time, continuous, from_settings, paused } = schedule;
        BackupScheduleStatus {
            location,
            every_seconds: every,
            keep_seconds: keep,
            bytes_per_second,
            point_in_time,
            continuous,
            paused,
            from_settings,
        }
    });
    let repositories = repositories.into_iter().map(|repository| BackupRepository {
        archive_error: repository.archive_error.filter(|_| archiving.as_ref() == Some(&repository.location)),
        location: repository.location,
        ledger_error: repository.ledger_error,
        expiry_error: repository.expiry_failure.map(|failure| failure.error),
    });
    let restored = restored.map(|origin| RestoredFrom {
        location: origin.location,
        backup: origin.backup,
        at: origin.at.to_rfc3339(),
        restored_at: origin.restored_at.to_rfc3339(),
        paused: origin.paused,
        erasing: catalog.record(RESTORE_STEP).is_some(),
    });
    let last_failure = failure.map(|failure| FailedBackup { at: failure.at.to_rfc3339(), error: failure.error });
    axum::Json(ClusterBackups {
        schedule,
        repositories: repositories.collect(),
        last_failure,
        restored,
        ..ClusterBackups::of(&finished, archived.as_slice())
    })
}

/// Back up the whole cluster. Only the SSTables that the repository lacks are copied.
#[utoipa::path(post, path = "/v1/admin/backups", tag = "admin",
    request_body(content = ClusterBackupRequest, example = json!({"location": "s3://backups/stele", "keep": "30d"})),
    responses((status = 202, body = StartedProcedure), (status = 400, body = Problem), (status = 409, body = Problem)))]
pub async fn back_up_cluster(State(app): State<Arc<App>>, Json(wanted): Json<ClusterBackupRequest>) -> Result<Response, ApiError> {
    let keep = wanted.keep.map(|text| seconds("keep", &text)).transpose()?;
    start(&app, BackupCommand::Start { location: wanted.location, keep, bytes_per_second: wanted.bytes_per_second }).await
}

/// Read back every object of one backup, or of all. The procedure fails if one is missing or damaged.
#[utoipa::path(post, path = "/v1/admin/backups/verify", tag = "admin", request_body(content = VerifyBackupsRequest, example = json!({})),
    responses((status = 202, body = StartedProcedure), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn verify_backups(State(app): State<Arc<App>>, Json(wanted): Json<VerifyBackupsRequest>) -> Result<Response, ApiError> {
    start(&app, BackupCommand::Verify { backup: wanted.backup }).await
}

/// Delete a backup, and the objects that no other backup needs. The last good backup of a repository cannot be deleted.
#[utoipa::path(delete, path = "/v1/admin/backups/{backup}", tag = "admin", params(("backup", Path, description = "the backup id")),
    responses((status = 202, body = StartedProcedure), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn delete_backup(State(app): State<Arc<App>>, Path(backup): Path<String>) -> Result<Response, ApiError> {
    start(&app, BackupCommand::Delete { backup }).await
}

/// Schedule cluster backups. The first one begins at once, unless the repository has a recent one.
#[utoipa::path(put, path = "/v1/admin/backups/schedule", tag = "admin",
    request_body(content = BackupScheduleRequest, example = json!({"location": "s3://backups/stele", "every": "1h", "keep": "30d"})),
    responses((status = 204), (status = 400, body = Problem), (status = 409, body = Problem)))]
pub async fn schedule_backups(State(app): State<Arc<App>>, Json(wanted): Json<BackupScheduleRequest>) -> Result<Response, ApiError> {
    let schedule = BackupSchedule {
        every: seconds("every", &wanted.every)?,
        keep: seconds("keep", &wanted.keep)?,
        location: wanted.location,
        bytes_per_second: wanted.bytes_per_second.unwrap_or(DEFAULT_BYTES_PER_SECOND),
        point_in_time: wanted.point_in_time.unwrap_or(true),
        continuous: wanted.continuous,
        from_settings: false,
        paused: false,
    };
    submit(&app, BackupCommand::Schedule { schedule: Some(schedule) }).await
}

/// Remove the backup schedule. Existing backups stay until they expire.
#[utoipa::path(delete, path = "/v1/admin/backups/schedule", tag = "admin", responses((status = 204), (status = 409, body = Problem)))]
pub async fn unschedule_backups(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    submit(&app, BackupCommand::Schedule { schedule: None }).await
}

/// Stop writing to a repository. Its backups stay, no longer expire, and do not learn of later erasures and revoked tokens.
#[utoipa::path(post, path = "/v1/admin/backups/forget", tag = "admin",
    request_body(content = ForgetRepositoryRequest, example = json!({"location": "s3://backups/old"})),
    responses((status = 204), (status = 404, body = Problem), (status = 409, body = Problem)))]
pub async fn forget_repository(State(app): State<Arc<App>>, Json(wanted): Json<ForgetRepositoryRequest>) -> Result<Response, ApiError> {
    submit(&app, BackupCommand::Forget { location: wanted.location }).await
}

/// Resume the webhooks, snapshot schedules and backup schedule of a restored cluster. Sources and exports are resumed one by one.
#[utoipa::path(post, path = "/v1/admin/resume", tag = "admin", request_body(content = ResumeClusterRequest, example = json!({"take_over": true})),
    responses((status = 204), (status = 409, body = Problem)))]
pub async fn resume_cluster(State(app): State<Arc<App>>, Json(wanted): Json<ResumeClusterRequest>) -> Result<Response, ApiError> {
    submit(&app, BackupCommand::Resume { take_over: wanted.take_over }).await
}

/// The command that restores a table backup, or the table `table` of a cluster backup.
pub(super) fn restore(
    location: String,
    name: String,
    table: Option<String>,
    backup: Option<String>,
    at: Option<String>,
    allow_unprotected: bool,
) -> Result<Command> {
    let target = match (backup, at) {
        (None, None) => RestoreTarget::Newest,
        (Some(id), None) => RestoreTarget::Backup(id),
        (None, Some(at)) => RestoreTarget::Time(Micros::parse(&at).map_err(|e| Error::invalid(format!("at: {e}")))?),
        (Some(_), Some(_)) => return Err(Error::invalid("'backup' and 'at' both choose a backup: give one of them")),
    };
    match table {
        Some(table) => {
            let selection = TableSelection { table, target };
            Ok(Command::Backups { action: BackupCommand::RestoreTable { location, name, selection, allow_unprotected } })
        }
        None if target == RestoreTarget::Newest => Ok(Command::RestoreTable { location, name, contents: None, allow_unprotected }),
        None => Err(Error::invalid("'backup' and 'at' apply to a cluster backup: name its table with 'table'")),
    }
}

/// Deploys the roll-up that a copy named `target` replaces, in case its metrics table has only just been copied.
///
/// The runner deploys it at the same time, so an attempt can conflict. After the last one, the master refuses the copy.
pub(super) async fn deploy_target(app: &App, target: &str) {
    const ATTEMPTS: usize = 3;
    let Some((source, _)) = Resolution::split_name(target) else { return };
    for _ in 0..ATTEMPTS {
        app.cluster.refresh_catalog().await;
        let catalog = app.cluster.catalog();
        let Some(source) = catalog.table(source).filter(|source| source.is_metrics() && catalog.table(target).is_none()) else { return };
        Box::pin(crate::rest::routes::tables::deploy_rollup(app, source.id)).await;
    }
}

/// Returns the command of a restore or a clone, unless its table could not replace the table `replaces`.
pub(super) async fn check_replace(app: &App, copy: Command, replaces: Option<String>, drop_frozen: bool) -> Result<Command> {
    let Some(table) = replaces else { return Ok(copy) };
    operations::api::check_replaced_input(&app.cluster.catalog(), &table, drop_frozen)?;
    let (name, source) = match copy.clone() {
        Command::CloneTable { source, name, .. } => (name, CopySource::Table(source)),
        Command::RestoreTable { location, name, .. } => (name, CopySource::TableBackup(location)),
        Command::Backups { action: BackupCommand::RestoreTable { location, name, selection, .. } } => {
            (name, CopySource::ClusterBackup(location, selection))
        }
        _ => return Err(Error::internal("only a restore or a clone can replace a table")),
    };
    app.cluster.submit(Command::Backups { action: BackupCommand::CheckReplace { table, name, source } }).await?;
    Ok(copy)
}

fn seconds(member: &str, text: &str) -> Result<u64> {
    parse_duration(text).map(|duration| duration.as_secs()).map_err(|e| Error::invalid(format!("{member}: {e}")))
}

async fn start(app: &App, action: BackupCommand) -> Result<Response, ApiError> {
    start_procedure(app, Command::Backups { action }).await
}

async fn submit(app: &App, action: BackupCommand) -> Result<Response, ApiError> {
    app.cluster.submit(Command::Backups { action }).await?;
    Ok(no_content())
}
