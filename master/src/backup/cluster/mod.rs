//! Cluster backups: a repository with a table backup of every table, and the masters' state. `storage/FORMAT.md` has its layout.
//!
//! Order of writes: a backup's objects, its list, and last its document. Order of deletes: the document, and then the objects that no
//! list names. A backup therefore exists only while it is whole.
//!
//! - `repository` reads and writes the documents, lists and ledger of a repository.
//! - `points` records the restore points between backups, and finds those that a backup covers.
//! - `write` copies a cut of the cluster into a repository.
//! - `archive` adds a cut every few seconds, for continuous backup.
//! - `verify` reads backups back, and `expire` deletes them.
//! - `repair` writes copies of damaged SSTables back to the cluster.
//! - `choice` finds the state and the manifests of a backup or a time.
//! - `restore` fills an empty object store from them, and `selection` takes one table.

mod archive;
mod choice;
mod expire;
mod points;
mod repair;
mod repository;
mod restore;
mod selection;
mod verify;
mod write;

pub use archive::{ArchiveCut, Archiver};
pub use expire::{delete_backup, delete_unused};
pub use points::{POLL_TIMEOUT, Recorder};
pub use repository::{Claim, Repository};
pub use restore::{ClusterRestore, RestoreSource, restore_cluster};
pub use selection::SelectedTable;
pub use verify::Verifier;
pub use write::{BackupRequest, Cut, write_backup};
