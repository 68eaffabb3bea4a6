//! Background maintenance of a tablet.
//!
//! - `flush`: writes memtables to SSTables.
//! - `compact`: runs compactions and installs their results. `merge` writes those.
//! - `bases`: merges the current rows of a busy view, without its old versions.
//! - `wal_rewrite`: copies a small tablet's records to the WAL tail, so that old segments can be trimmed.
//! - `request_checkpoint`: repeats the request ids of flushed writes, so that recovery can skip their segments.
//! - `change_log`: writes, merges and expires the files of the change log.
//! - `purge`: removes deleted data physically.
//! - `orphans`: finds the SSTables that crashes and failures have left behind.
//! - `scrub`: verifies the stored objects.
//! - `hooks`: entry points for the engine's background loops.

mod bases;
pub(super) mod change_log;
pub(super) mod compact;
pub(super) mod flush;
pub(super) mod hooks;
mod merge;
pub(super) mod orphans;
pub(super) mod purge;
pub(super) mod request_checkpoint;
pub(super) mod scrub;
pub(super) mod wal_rewrite;
