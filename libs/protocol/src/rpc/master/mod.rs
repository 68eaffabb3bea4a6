//! Messages of `stele.v1.Master`, the control plane. All of them are JSON documents.
//!
//! - `command`, `arguments`, `reply`: requests to the master, and its replies.
//! - `encoding`: the JSON code of the largest messages.
//! - `lifetimes`: how long claims, bulk ingests and undo data last.
//! - `attribution`: the authors and the specs of commands.
//! - `heartbeat`: tablet server reports and tablet assignments.
//! - [`wal`]: the part of heartbeats about replicated WALs.
//! - `admin`: tablet procedures and operator views.
//! - `copies`: snapshots, clones and backups.
//! - `backups`: backups of the whole cluster.
//! - `table_admin`: the commands behind the Bigtable admin API.
//! - `retention`: the expiry of samples.
//! - `runs`: runs of derived tables.
//! - `reports`: soft state of runners and their pods.
//! - [`telemetry`]: statistics for the console.

mod admin;
mod arguments;
mod attribution;
mod backups;
mod command;
mod copies;
mod encoding;
mod heartbeat;
mod lifetimes;
pub mod read_replicas;
mod reply;
mod reports;
mod retention;
mod runs;
mod table_admin;
pub mod telemetry;
pub mod wal;

pub use admin::{LostWrites, Procedure, ProcedureView, TabletView};
pub use arguments::{PutDefinition, WatchRequest};
pub use backups::{BackupCommand, CopySource};
pub use command::Command;
pub use copies::{
    BackedUpDefinition, BackupContents, BackupPart, RestoreTarget, Schedule, SnapshotPartView, SnapshotStage, SnapshotView, TableSelection,
    TableSource,
};
pub use heartbeat::{
    Assessment, Assignments, DesiredTablet, Maintained, Maintenance, Report, SplitBy, SplitPoint, TabletReport, TabletState,
};
pub use lifetimes::{CLAIM_TTL, INGEST_TTL, SHORT_CLAIM_TTL, UNDO_TTL};
pub use reply::{MasterNode, Reply};
pub use reports::{PodReport, PodState, TableReport, report_message};
pub use retention::ExpiryStep;
pub use runs::{Cutover, InputProgress, Publish, RunCommand};
pub use table_admin::{DdlChange, ManagedBackup, TableAdminCommand, TableAlteration, UndoCommand};
pub use telemetry::{Load, ServerView};
