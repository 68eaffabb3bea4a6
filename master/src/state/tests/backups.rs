use super::super::{BackupHolds, Ledger, RestoredState};
use super::*;
use crate::entry::{BackupStep, Holds};
use common::ids::ProcedureId;
use protocol::catalog::RecordWrite;
use protocol::catalog::backups::{BackupSchedule, BackupSummary, Restored};
use protocol::catalog::ddl::Sequence;
use protocol::catalog::erasure::{LEDGER_KEY, RESTORE_STEP};
use protocol::connectors::{Connector, ConnectorId, Control, OnError};
use protocol::rpc::master::{BackupCommand, SnapshotStage};
use std::collections::BTreeSet;
use std::path::Path;

const LOCATION: &str = "file:///backups";

/// What a cluster restore does with a record.
#[derive(Clone, Copy, Debug)]
enum Disposition {
    /// It is as it was at the restored time.
    Restored,
    /// It is as in the repository's ledger, whatever the restored time.
    Newest,
    /// It is removed.
    Reset,
    /// It is rewritten. The tests of pauses and of cursors check how.
    Changed,
}

/// A record of each namespace, and of each part of a namespace that has its own disposition.
const RECORDS: [(&str, Disposition); 35] = [
    ("access/policy", Disposition::Restored),
    ("auth/quota/ann", Disposition::Newest),
    ("auth/token/1", Disposition::Newest),
    ("backup/done/1", Disposition::Reset),
    ("backup/failure", Disposition::Reset),
    ("backup/repository/r", Disposition::Reset),
    ("backup/schedule", Disposition::Changed),
    ("cluster/version", Disposition::Restored),
    ("connector-control/source/shop", Disposition::Changed),
    ("connectors/source/shop", Disposition::Changed),
    ("dropped/9", Disposition::Restored),
    ("erasure/done/1", Disposition::Newest),
    ("erasure/last", Disposition::Newest),
    ("erasure/lease", Disposition::Reset),
    ("erasure/open/2", Disposition::Restored),
    ("features/commits", Disposition::Restored),
    ("features/undo", Disposition::Restored),
    ("feed/1/reader", Disposition::Reset),
    ("history/cluster", Disposition::Changed),
    ("history/tables/1", Disposition::Restored),
    ("indexes/uses/1", Disposition::Restored),
    ("imported/s/1/1", Disposition::Restored),
    ("ledger/s/1", Disposition::Newest),
    ("progress/source/shop/position", Disposition::Restored),
    ("progress/source/shop/verified/a", Disposition::Restored),
    ("refresh-requests/1", Disposition::Restored),
    ("renamed/raw.a/1", Disposition::Restored),
    // The leader then replaces the servers that are gone.
    ("replicas/1", Disposition::Restored),
    ("schema/shop", Disposition::Restored),
    ("series/1/metadata/1", Disposition::Restored),
    ("source_freshness/1", Disposition::Restored),
    ("table/1/declaration", Disposition::Restored),
    ("table_state/1", Disposition::Restored),
    ("tests/1", Disposition::Restored),
    ("undo/1", Disposition::Restored),
];

/// The folders of the code that names records, from the workspace's root.
const RECORD_OWNERS: [&str; 6] = [
    "derived/operations/src/erasure",
    "libs/access-policy/src",
    "libs/auth/src",
    "libs/protocol/src/catalog",
    "libs/protocol/src/connectors",
    "libs/protocol/src/environment",
];

fn write(state: &mut ClusterState, key: &str, value: &impl serde::Serialize) {
    crate::state::records::write(state, &[RecordWrite::put(key, value).unwrap()], Micros(1)).unwrap();
}

/// The cluster that is restored from `backup`, with the ledger of `newest`.
fn restored(backup: &ClusterState, newest: &ClusterState) -> Cluster {
    let origin = Restored { location: LOCATION.into(), backup: "1".into(), at: Micros(1), restored_at: Micros(1_000), paused: true };
    let ledger = Ledger::default().updated("old", newest);
    let mut restored = RestoredState::new(backup.clone(), backup, &BTreeSet::new(), &BTreeSet::new(), &ledger, &origin).unwrap();
    for (id, tablet) in &backup.tablets {
        restored.add_tablet(tablet.table, tablet.range.clone(), (*id, tablet.epoch), &[]);
    }
    let state = restored.finish().0;
    invariants::check(&state).unwrap();
    Cluster { state, at: 1_000, ..Cluster::default() }
}

/// The first segments of the string constants and formats in `path` that look like keys.
fn namespaces(path: &Path) -> Vec<String> {
    if path.is_dir() {
        return path.read_dir().unwrap().flat_map(|entry| namespaces(&entry.unwrap().path())).collect();
    }
    let text = std::fs::read_to_string(path).unwrap();
    let code = text.split("#[cfg(test)]").next().unwrap();
    let literals = ["&str = \"", "format!(\""].into_iter().flat_map(|start| code.split(start).skip(1));
    let segments = literals.filter_map(|literal| Some(literal.split_once('/')?.0));
    let is_word = |segment: &&str| !segment.is_empty() && segment.chars().all(|c| c.is_ascii_lowercase() || "_-".contains(c));
    segments.filter(is_word).map(str::to_owned).collect()
}

/// A new field does not compile here, and a new namespace fails, until it is decided what a restore does with it.
#[test]
fn every_field_and_record_namespace_has_a_disposition() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let known: BTreeSet<_> = RECORDS.iter().flat_map(|(key, _)| key.split('/')).collect();
    for namespace in RECORD_OWNERS.iter().flat_map(|folder| namespaces(&root.join(folder))) {
        assert!(known.contains(namespace.as_str()), "add a record of '{namespace}/' to RECORDS");
    }

    let mut c = chain();
    let server = c.server();
    c.assign(TabletId(1), server, 1);
    c.claim(c.id("core.b"), windows(&[(10, 20)])).unwrap();
    let (mut old, mut newest) = (c.state.clone(), c.state);
    for (key, _) in RECORDS.iter().filter(|(_, disposition)| !matches!(disposition, Disposition::Changed)) {
        write(&mut old, key, &"old");
        write(&mut newest, key, &"newest");
    }
    let ClusterState {
        checked_graph: _,
        // Restored.
        tables,
        schedules,
        protected,
        seeds,
        definitions,
        retired,
        definitions_version,
        watermarks,
        changes,
        alerts,
        // Restored, with the end of the runs that were in progress.
        derived,
        outbox,
        // Raised above all that the old cluster has given out.
        version,
        ids,
        // Rebuilt from the manifests in the backup.
        tablets,
        snapshots: _,
        pins: _,
        ended: _,
        // Reset.
        servers,
        fences,
        procedures,
        past,
        copies,
        claims,
        ingesting,
        notices,
        maintenance,
        past_maintenance,
        backup_holds,
        cuts,
        // See `RECORDS`.
        records,
    } = restored(&old, &newest).state;
    assert_eq!((tables, schedules, protected, seeds), (old.tables, old.schedules, old.protected, old.seeds));
    assert_eq!((definitions, retired, definitions_version), (old.definitions, old.retired, old.definitions_version));
    assert!(cuts.is_empty());
    assert_eq!((watermarks, changes, alerts), (old.watermarks, old.changes, old.alerts));
    assert!(derived.keys().eq(old.derived.keys()) && old.outbox.keys().all(|run| outbox.contains_key(run)));
    assert!(version > old.version && ids != old.ids && tablets.keys().eq(old.tablets.keys()));
    assert!(servers.is_empty() && fences.is_empty() && procedures.is_empty() && past.is_empty() && copies.is_empty());
    assert!(claims.is_empty() && ingesting.is_empty() && notices.is_empty() && maintenance.is_empty() && past_maintenance.is_empty());
    assert_eq!(backup_holds, BackupHolds::default());
    for (key, disposition) in RECORDS {
        let expected = match disposition {
            Disposition::Restored => Some("old"),
            Disposition::Newest => Some("newest"),
            Disposition::Reset => None,
            Disposition::Changed => continue,
        };
        assert_eq!(records.get(key).map(|record| record.parse::<String>().unwrap()).as_deref(), expected, "{key}");
    }
}

#[test]
fn a_restore_keeps_later_revocations_and_erasures() {
    let mut old = chain().state;
    write(&mut old, "auth/token/revoked", &"hash");
    write(&mut old, LEDGER_KEY, &"key");
    assert!(!restored(&old, &old).state.records.contains_key(RESTORE_STEP));
    let mut newest = old.clone();
    newest.records.remove("auth/token/revoked");
    write(&mut newest, "ledger/s/1", &"entry");
    let records = restored(&old, &newest).state.records;
    assert!(!records.contains_key("auth/token/revoked") && records.contains_key(RESTORE_STEP));
}

fn backups(c: &mut Cluster, action: BackupCommand) -> Result<Reply> {
    c.command(Command::Backups { action })
}

fn step(c: &mut Cluster, step: BackupStep) {
    c.change(Change::Backup(AsJson(Box::new(step))));
}

#[test]
fn a_restored_cluster_is_paused_and_connectors_stay_so() {
    let (mut c, id) = (chain(), ConnectorId::source("shop"));
    let schedule = BackupSchedule {
        location: LOCATION.into(),
        every: 3_600,
        keep: 86_400,
        bytes_per_second: 0,
        point_in_time: true,
        continuous: false,
        from_settings: false,
        paused: false,
    };
    backups(&mut c, BackupCommand::Schedule { schedule: Some(schedule) }).unwrap();
    let connector = Connector {
        id: id.clone(),
        connection: common::connection::ConnectionSpec::default(),
        tables: Vec::new(),
        own_pod: false,
        on_error: OnError::default(),
        settings: serde_json::Value::Null,
        removed: false,
    };
    write(&mut c.state, &id.definition_key(), &connector);
    assert_eq!(kind(backups(&mut c, BackupCommand::Resume { take_over: false })), ErrorKind::FailedPrecondition);

    let mut c = restored(&c.state, &c.state);
    assert!(c.state.backups().active_schedule().is_none());
    backups(&mut c, BackupCommand::Resume { take_over: true }).unwrap();
    assert!(c.state.backups().active_schedule().is_some());
    assert!(c.state.records[&id.control_key()].parse::<Control>().unwrap().paused);
}

fn start(c: &mut Cluster) -> ProcedureId {
    let start = BackupCommand::Start { location: Some(LOCATION.into()), keep: None, bytes_per_second: None };
    let Reply::Begun { procedure } = backups(c, start).unwrap() else { panic!() };
    procedure
}

#[test]
fn a_finished_backup_releases_its_cut_and_the_last_good_one_is_not_deleted() {
    let mut c = chain();
    let (procedure, tables) = (start(&mut c), c.state.tables.keys().copied().collect::<Vec<_>>());
    assert_eq!(start(&mut c), procedure, "a repeated request begins no second backup");
    let kept = |c: &Cluster| c.state.snapshots.values().filter(|snapshot| snapshot.stage != SnapshotStage::Dropping).count();
    for _ in 0..2 {
        step(&mut c, BackupStep::Cut { procedure, tables: tables.clone(), holds: Holds::new() });
        assert_eq!(kept(&c), tables.len());
    }
    let summary = BackupSummary { id: "1".into(), location: LOCATION.into(), ..BackupSummary::default() };
    step(&mut c, BackupStep::Finished { procedure, summary, has_garbage: false });
    assert!(kept(&c) == 0 && c.state.backup_holds.running.is_none() && c.state.cluster_operations().next().is_none());
    assert_eq!(kind(backups(&mut c, BackupCommand::Delete { backup: "1".into() })), ErrorKind::FailedPrecondition);
    step(&mut c, BackupStep::Verified { backup: "1".into(), damage: Some("an object is missing".into()) });
    backups(&mut c, BackupCommand::Delete { backup: "1".into() }).unwrap();
}

#[test]
fn a_restored_sequence_looks_at_its_rows_first() {
    let (mut state, key) = (ClusterState::default(), "table/9/sequence/key0");
    write(&mut state, key, &Sequence { epoch: 1, next: 5, nonce: 0, is_restored: false });
    let sequence: Sequence = restored(&state, &state).state.records[key].parse().unwrap();
    assert!(sequence.is_restored && sequence.next == 5);
}
