//! The master's part of the upgrade boundary: the cluster version, and the migrations that reach it.
//!
//! The leader migrates before it takes any command, also after a restore. Masters of release 0.4.0 apply these writes alike, so a
//! rolling upgrade and its rollback work.

use common::Error;
use protocol::catalog::{Record, RecordValue, RecordWrite};

/// The record that holds the cluster version. Releases up to 0.4.0 wrote none.
pub const VERSION_RECORD: &str = "cluster/version";
/// The version of a cluster that has passed all migrations.
const CLUSTER_VERSION: u32 = 5;

/// The version that each migration reaches, and the records that it sets.
///
/// Version 5 turns on what earlier releases turned on at its first use: undo records, lineage, and SSTable version 5.
const MIGRATIONS: [(u32, &[&str]); 1] = [(CLUSTER_VERSION, &["features/undo", "features/lineage", "features/sstable-v5"])];

/// The writes that bring a cluster with this [`VERSION_RECORD`] to the present version. There are none once it has that.
#[must_use]
pub fn pending_writes(record: Option<&Record>) -> Vec<RecordWrite> {
    let stored: u32 = record.and_then(|record| record.parse().ok()).unwrap_or(0);
    if stored >= CLUSTER_VERSION {
        return Vec::new();
    }
    let put = |key: &str, value: String| RecordWrite { key: key.to_owned(), value: Some(RecordValue(value)), expected: None };
    let keys = MIGRATIONS.iter().filter(|(version, _)| *version > stored).flat_map(|(_, keys)| keys.iter());
    let version = put(VERSION_RECORD, CLUSTER_VERSION.to_string()).if_version(record.map_or(0, |record| record.version));
    keys.map(|key| put(key, true.to_string())).chain([version]).collect()
}

/// The refusal of a mixed cluster. `process` names the old one.
#[must_use]
pub fn too_old(process: &str) -> Error {
    Error::refused(format!(
        "{process} runs a release before 0.4.0, which cannot work beside this one: stop all processes of the cluster, and then start \
         them with this release"
    ))
}
