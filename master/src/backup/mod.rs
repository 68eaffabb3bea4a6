//! Backups: copies of a table or of the whole cluster, in a location outside the cluster's object store.
//!
//! - `location` parses backup URLs, and `destination` checks that a location may receive a backup.
//! - `document` encodes the object that makes a backup exist.
//! - `table` defines the backup of one table.
//! - `capture` reads the manifests of a snapshot, and describes them as such a backup.
//! - `transfer` copies and verifies objects.
//! - [`cluster`] keeps the backups of all tables, and the masters' state, in a repository.
//! - `seal` compresses and encrypts metadata.

mod capture;
pub mod cluster;
mod destination;
mod document;
mod location;
pub(crate) mod seal;
mod table;
mod transfer;

pub use capture::Captured;
pub use destination::{check_destination, open_destination};
pub use table::{Backup, BackupObject, finish, name_of, open, read};
pub use transfer::{Progress, SstableCopy, copy_sstables, delete_all, read_manifest, restore_renamed};
