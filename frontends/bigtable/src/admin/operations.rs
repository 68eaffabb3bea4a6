//! Long-running operations: what clients poll after a backup, a restore or a table update.
//!
//! Nothing is stored. The name `operations/RESOURCE/KIND/NUMBER` lets any gateway compute the state from the master's.

use super::context::{Admin, unexpected_reply};
use super::encoding::any_table;
use super::stored_backup::StoredBackup;
use super::table_messages::backup_info;
use super::wire::longrunning::{GetOperationRequest, Operation, operation};
use super::wire::pb::backup::State;
use super::wire::pb::restore_table_metadata::SourceInfo;
use super::wire::pb::table::View;
use super::wire::{any, pb, rpc, timestamp};
use common::backoff::Backoff;
use common::ids::ProcedureId;
use common::time::Micros;
use common::{Error, Result};
use prost_types::{Any, Timestamp};
use protocol::rpc::master::{Command, ProcedureView, Reply};
use std::time::Duration;
use tonic::Code;

/// How long a call waits for its own operation. Most finish sooner, and clients sleep for seconds between polls.
const INLINE_WAIT: Duration = Duration::from_secs(1);
const MAX_POLL_DELAY: Duration = Duration::from_millis(100);
/// The kind of a table update. Its number is its time, and it is always done.
const UPDATE: &str = "update";
/// The kind of an undelete, which is like an update.
const UNDELETE: &str = "undelete";

/// An operation whose number is that of a procedure of the master.
#[derive(Clone, Copy)]
pub enum Kind {
    Backup,
    Restore,
}

impl Kind {
    fn word(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Restore => "restore",
        }
    }
}

/// The metadata of an operation, and its result once it is done.
type Progress = (Option<Any>, Option<operation::Result>);

pub async fn get(admin: Admin, request: GetOperationRequest) -> Result<Operation> {
    let unknown = || Error::not_found(format!("operation '{}' does not exist: use the name that a call has returned", request.name));
    let (resource, word, number) = parse(&request.name).ok_or_else(unknown)?;
    if word == UPDATE || word == UNDELETE {
        let table = admin.visible_table(resource).await?;
        let finished = if word == UPDATE { table_updated } else { table_undeleted };
        return Ok(finished(&admin.describe(resource, &table, View::SchemaView), Micros(number.cast_signed())));
    }
    let kind = [Kind::Backup, Kind::Restore].into_iter().find(|kind| kind.word() == word).ok_or_else(unknown)?;
    admin.require_admin(resource)?;
    poll(&admin, kind, resource, ProcedureId(number)).await
}

fn parse(name: &str) -> Option<(&str, &str, u64)> {
    let (rest, number) = name.strip_prefix("operations/")?.rsplit_once('/')?;
    let (resource, word) = rest.rsplit_once('/')?;
    Some((resource, word, number.parse().ok()?))
}

fn message(resource: &str, word: &str, number: u64, (metadata, result): Progress) -> Operation {
    Operation { name: format!("operations/{resource}/{word}/{number}"), metadata, done: result.is_some(), result }
}

pub fn table_updated(table: &pb::Table, at: Micros) -> Operation {
    let metadata = pb::UpdateTableMetadata { name: table.name.clone(), start_time: Some(timestamp(at)), end_time: Some(timestamp(at)) };
    let result = operation::Result::Response(any_table(table.clone()));
    message(&table.name, UPDATE, at.0.cast_unsigned(), (Some(any("UpdateTableMetadata", &metadata)), Some(result)))
}

pub fn table_undeleted(table: &pb::Table, at: Micros) -> Operation {
    let metadata = pb::UndeleteTableMetadata { name: table.name.clone(), start_time: Some(timestamp(at)), end_time: Some(timestamp(at)) };
    let result = operation::Result::Response(any_table(table.clone()));
    message(&table.name, UNDELETE, at.0.cast_unsigned(), (Some(any("UndeleteTableMetadata", &metadata)), Some(result)))
}

/// The operation of a procedure that the master has just begun.
pub async fn begun(admin: &Admin, kind: Kind, resource: &str, reply: Reply) -> Result<Operation> {
    let Reply::Begun { procedure } = reply else { return Err(unexpected_reply()) };
    let mut backoff = Backoff::with_timeout(INLINE_WAIT).with_max_delay(MAX_POLL_DELAY);
    loop {
        match poll(admin, kind, resource, procedure).await {
            Ok(operation) if !operation.done && backoff.sleep(None).await => {}
            // The procedure goes on after a failed poll, so the client needs its name.
            outcome => return Ok(outcome.unwrap_or_else(|_| message(resource, kind.word(), procedure.0, (None, None)))),
        }
    }
}

async fn poll(admin: &Admin, kind: Kind, resource: &str, id: ProcedureId) -> Result<Operation> {
    let progress = match kind {
        Kind::Backup => backup_progress(admin, resource, id).await?,
        Kind::Restore => restore_progress(admin, resource, id).await?,
    };
    Ok(message(resource, kind.word(), id.0, progress))
}

async fn backup_progress(admin: &Admin, name: &str, id: ProcedureId) -> Result<Progress> {
    let found = StoredBackup::all(admin).await?.into_iter().find(|backup| backup.procedure == id && backup.settings.name == name);
    let Some(StoredBackup { message: backup, .. }) = found else {
        let error = procedure(admin, id).await?.and_then(|procedure| procedure.error);
        return error.map(failure).ok_or_else(|| Error::not_found(format!("backup '{name}' does not exist: it may have expired")));
    };
    let result = (backup.state() == State::Ready).then(|| operation::Result::Response(any("Backup", &backup)));
    Ok((Some(backup_metadata(backup)), result))
}

fn backup_metadata(backup: pb::Backup) -> Any {
    let pb::Backup { name, source_table, source_backup, start_time, end_time, .. } = backup;
    if source_backup.is_empty() {
        return any("CreateBackupMetadata", &pb::CreateBackupMetadata { name, source_table, start_time, end_time });
    }
    let source_backup_info =
        Some(pb::BackupInfo { backup: source_backup, start_time, end_time, source_table, source_backup: String::new() });
    any("CopyBackupMetadata", &pb::CopyBackupMetadata { name, source_backup_info, progress: Some(percentage(true, start_time, end_time)) })
}

/// The master forgets a procedure only after it has ended. The table then shows the outcome.
async fn restore_progress(admin: &Admin, resource: &str, id: ProcedureId) -> Result<Progress> {
    let (begun_at, ended_at) = match procedure(admin, id).await? {
        Some(ProcedureView { error: Some(error), .. }) => return Ok(failure(error)),
        Some(procedure) => (Some(procedure.begun_at), procedure.ended_at),
        None => (None, None),
    };
    let is_done = begun_at.is_none() || ended_at.is_some();
    let table = if is_done { Some(admin.visible_table(resource).await?) } else { None };
    let metadata = pb::RestoreTableMetadata {
        name: resource.to_owned(),
        source_type: pb::RestoreSourceType::Backup.into(),
        optimize_table_operation_name: String::new(),
        progress: Some(percentage(is_done, begun_at.map(timestamp), ended_at.map(timestamp))),
        source_info: table.as_ref().and_then(|table| table.restored_from.as_deref()).map(backup_info).map(SourceInfo::BackupInfo),
    };
    let response = table.map(|table| any_table(admin.describe(resource, &table, View::SchemaView)));
    Ok((Some(any("RestoreTableMetadata", &metadata)), response.map(operation::Result::Response)))
}

async fn procedure(admin: &Admin, id: ProcedureId) -> Result<Option<ProcedureView>> {
    let Reply::Procedures { procedures } = admin.cluster().submit(Command::ListProcedures).await? else { return Err(unexpected_reply()) };
    Ok(procedures.into_iter().find(|procedure| procedure.id == id))
}

fn percentage(is_done: bool, start_time: Option<Timestamp>, end_time: Option<Timestamp>) -> pb::OperationProgress {
    pb::OperationProgress { progress_percent: if is_done { 100 } else { 0 }, start_time, end_time }
}

fn failure(message: String) -> Progress {
    (None, Some(operation::Result::Error(rpc::Status { code: Code::Aborted.into(), message, details: Vec::new() })))
}
