//! Golden Raft logs. Each file has the entries of a cluster, from the first one, in their envelopes. Release 0.2.0 stored formats 4 and 5.

use super::reader::{ENTRY, FORMAT};
use super::{Disk, LOG_FORMAT, Machine, TypeConfig};
use crate::state::ClusterState;
use common::envelope;
use common::time::Micros;
use openraft::Entry;
use openraft::storage::RaftStateMachine;
use redb::backends::InMemoryBackend;
use std::path::{Path, PathBuf};

fn path(format: u32) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("testdata/raft-log-v{format}"))
}

/// Every entry must apply, and encode to the same bytes, because a leader sends it on to followers of that release.
async fn replay(format: u32) -> ClusterState {
    let bytes = std::fs::read(path(format)).unwrap();
    let (mut rest, mut machine) = (bytes.as_slice(), Machine::open(Disk::in_memory(InMemoryBackend::new()).unwrap()).unwrap());
    while !rest.is_empty() {
        let stored = rest.split_off(..envelope::open(ENTRY, rest).unwrap().2).unwrap();
        let entry: Entry<TypeConfig> = envelope::decode(ENTRY, FORMAT, stored).unwrap();
        let (index, encoded) = (entry.log_id.index, envelope::encode(ENTRY, FORMAT, &entry).unwrap());
        assert_eq!(encoded.escape_ascii().to_string(), stored.escape_ascii().to_string(), "entry {index}");
        for result in machine.apply([entry]).await.unwrap().remove(0).0 {
            result.unwrap_or_else(|e| panic!("entry {index}: {e}"));
        }
    }
    machine.watch().borrow().state.clone()
}

#[tokio::test]
async fn format_4_has_the_commands_and_settings_of_the_bigtable_admin_api() {
    let state = replay(4).await;
    let tables: Vec<_> = state.tables.values().filter(|table| table.spec.bigtable.is_some()).collect();
    assert_eq!(Vec::from_iter(tables.iter().map(|table| &table.name)), ["bt_admin_golden.t", "bt_admin_golden.u"]);
    let spec = &tables[0].spec;
    assert!(spec.change_stream.is_some() && tables[0].last_dropped_family.is_some());
    assert!(spec.families["f"].gc.is_some() && spec.families["n"].value_type.is_some());
    let backups = state.snapshots.values().flat_map(|snapshot| &snapshot.backups).map(|backup| &backup.name);
    assert_eq!(Vec::from_iter(backups), ["projects/admin/instances/golden/clusters/c1/backups/c"]);
}

#[tokio::test]
async fn format_5_has_metrics_tables_and_their_expiry() {
    let state = replay(5).await;
    let table = state.tables.values().find(|table| table.is_metrics()).unwrap();
    assert_eq!((table.name.as_str(), table.expired_before()), ("fleet.samples", Micros(1_735_693_200_000_000)));
    assert!(state.tables.values().any(|table| table.name == "fleet.samples_hourly"));
}

#[tokio::test]
async fn format_6_has_grace_periods() {
    let state = replay(6).await;
    assert!(state.records.contains_key(crate::state::log_rules::UNDO));
    let has_grace = |name| state.table_named(name).unwrap().grace.is_some();
    assert_eq!((has_grace("raw.kept"), has_grace("raw.ended")), (true, false));
}

#[tokio::test]
async fn format_7_has_cuts_and_the_table_of_commits() {
    let state = replay(7).await;
    assert!(state.cuts.node(state.table_named("public.total").unwrap().id).is_some() && state.cuts.newest() > 1);
    assert!(state.table_named(protocol::catalog::COMMITS_TABLE).is_some());
}

#[test]
fn the_current_format_has_a_golden_log() {
    assert!(path(LOG_FORMAT).exists());
}
