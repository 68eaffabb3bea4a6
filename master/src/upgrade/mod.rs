//! The master's part of the upgrade boundary: the cluster version, and the migrations that reach it.
//!
//! The leader migrates before it takes any command, also after a restore. Masters of release 0.4.0 apply these writes alike, so a
//! rolling upgrade and its rollback work. `deep_specs` repairs the table specs that release 0.1.0 has accepted.

mod deep_specs;

pub(crate) use deep_specs::{apply_repaired, repair_backup, repair_state};

pub use crate::state::log_rules::LINEAGE;

use crate::state::log_rules::{SSTABLE_V5, UNDO};
use common::{Error, Result};
use protocol::catalog::{Author, Record, RecordValue, RecordWrite};
use protocol::rpc::Json;
use protocol::rpc::master::telemetry::GatewayView;
use protocol::rpc::master::{Command, Report};
use serde::Deserialize;

/// The record that holds the cluster version. Releases up to 0.4.0 wrote none.
pub const VERSION_RECORD: &str = "cluster/version";
/// The version of a cluster that has passed all migrations.
const CLUSTER_VERSION: u32 = 5;
/// The log format of release 0.4.0.
pub(crate) const OLDEST_MEMBER_FORMAT: u32 = 7;

/// The version that each migration reaches, and the records that it sets.
///
/// Version 5 turns on what earlier releases turned on at its first use: undo records, lineage, and SSTable version 5.
const MIGRATIONS: [(u32, &[&str]); 1] = [(CLUSTER_VERSION, &[UNDO, LINEAGE, SSTABLE_V5])];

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

/// Refuses a tablet server of a release before 0.4.0. Those have the same RPC version, but lack this flag.
pub(crate) fn check_server(report: &Report) -> Result<()> {
    if report.holds_ages { Ok(()) } else { Err(too_old(&format!("the tablet server at {}", report.address))) }
}

/// Refuses every change while a gateway of a release before 0.4.0 runs. Its calls look like those of 0.4.0, so they cannot be refused alone.
pub(crate) fn check_gateway(gateway: &GatewayView) -> Result<()> {
    let is_old = ["0.1.", "0.2.", "0.3."].iter().any(|release| gateway.version.starts_with(release));
    if is_old { Err(too_old(&format!("the gateway at {}", gateway.address))) } else { Ok(()) }
}

/// Decodes the request of `Submit`. A gateway of release 0.4.0 sends the author of some commands as the member `by`.
pub(crate) fn decode_command(request: &Json) -> Result<Command> {
    #[derive(Deserialize)]
    struct Attribution {
        by: Option<Author>,
    }
    let command: Command = request.parse()?;
    let may_have_author = matches!(command, Command::BackupTable { .. } | Command::RestoreTable { .. } | Command::RemoveMaster { .. });
    let author = if may_have_author { request.parse::<Attribution>()?.by } else { None };
    Ok(match author {
        Some(author) => command.by(author),
        None => command,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::{Entry, Operation};
    use crate::state::{ClusterState, apply};
    use common::envelope::AsJson;
    use common::time::Micros;

    fn write(state: &mut ClusterState, writes: Vec<RecordWrite>) {
        apply(state, &Entry { at: Micros(1), what: Operation::Command(AsJson(Command::write_records(writes))) }).unwrap();
    }

    #[test]
    fn a_state_is_migrated_once_and_keeps_the_records_that_it_has() {
        let mut state = ClusterState::default();
        write(&mut state, vec![RecordWrite::put(LINEAGE, &true).unwrap()]);
        let (lineage, writes) = (state.records[LINEAGE].clone(), pending_writes(None));
        write(&mut state, writes.clone());
        assert_eq!(Vec::from_iter(state.records.keys()), [VERSION_RECORD, LINEAGE, SSTABLE_V5, UNDO]);
        assert_eq!(state.records[LINEAGE], lineage);
        assert_eq!(pending_writes(state.records.get(VERSION_RECORD)), []);
        let migrated = state.clone();
        write(&mut state, writes);
        assert_eq!(state, migrated, "a leader and a gateway may both migrate");
    }

    #[test]
    fn the_author_is_read_in_both_forms() {
        let (command, author) = (Command::RemoveMaster { node: 3 }, Author { who: "ann".into(), ..Author::default() });
        let mut beside = serde_json::to_value(&command).unwrap();
        beside["by"] = serde_json::to_value(&author).unwrap();
        let attributed = command.clone().by(author);
        assert_eq!(decode_command(&Json::of(&beside).unwrap()).unwrap(), attributed);
        assert_eq!(decode_command(&Json::of(&attributed).unwrap()).unwrap(), attributed);
        assert_eq!(decode_command(&Json::of(&command).unwrap()).unwrap(), command);
    }
}
