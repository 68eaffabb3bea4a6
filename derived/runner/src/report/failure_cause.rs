//! The cause of a failure: a summary of everything that a run depended on. A failure is retried when its cause changes.

use crate::detect::input_tracker::InputTracker;
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, ErrorKind, Reason};
use derived::Artifact;
use derived::artifact::Strategy;
use derived::definition::OnChange;
use derived::definition::row_test::RowTest;
use protocol::catalog::table_state::FailureCause;
use protocol::catalog::{Catalog, Definition};
use xxhash_rust::xxh3::Xxh3;

/// What a run of a table would depend on now. `None` until all its inputs have been polled.
#[must_use]
pub fn current(definition: &Definition, catalog: &Catalog, tracker: &InputTracker, now: Micros) -> Option<FailureCause> {
    let artifact = tracker.artifacts().get(&definition.name)?;
    let (mut inputs, mut context) = (Xxh3::new(), Xxh3::new());
    // Tests, `memory` and `timeout` change without a new fingerprint.
    context.update(&definition.applied_at.0.to_le_bytes());
    let run_time = artifact.uses_run_time.then(|| artifact.timing.last_tick(now)).flatten();
    context.update(&run_time.unwrap_or_default().0.to_le_bytes());
    for input in &artifact.inputs {
        let table = catalog.table(&input.name)?.id;
        let version = version_hash(tracker.pin(definition.table, table)?).to_le_bytes();
        context.update(&table.0.to_le_bytes());
        match input.on_change {
            OnChange::Exact => inputs.update(&version),
            OnChange::Ignore => context.update(&version),
        }
    }
    for (table, version) in tracker.referenced.versions(&definition.name) {
        context.update(&table.0.to_le_bytes());
        context.update(&version_hash(&version).to_le_bytes());
    }
    let version = catalog.published(definition.table).map(|published| published.version);
    Some(FailureCause { inputs: inputs.digest(), context: context.digest(), version })
}

/// A hash of a version, which a split of a tablet does not change.
#[must_use]
pub fn version_hash(version: &VersionMap) -> u64 {
    let mut seqs: Vec<_> = version.entries().iter().map(|(_, seq)| seq.0).collect();
    seqs.dedup();
    let mut hash = Xxh3::new();
    seqs.iter().for_each(|seq| hash.update(&seq.to_le_bytes()));
    hash.digest()
}

/// Whether the stored rows of other windows may have caused an error.
#[must_use]
pub fn involves_other_windows(artifact: &Artifact, error: &Error) -> bool {
    let folds = matches!(artifact.strategy, Strategy::Merge(_) | Strategy::Scd2(_));
    let Some(failed) = error.subject_of(Reason::DataTestFailed) else {
        return (folds || artifact.rows_move()) && error.kind != ErrorKind::ResourceExhausted;
    };
    let reads_one_row = |test: &RowTest| matches!(test, RowTest::NotNull { .. } | RowTest::AcceptedValues { .. } | RowTest::Range { .. });
    folds || !artifact.tests.iter().any(|test| reads_one_row(test) && test.to_string() == failed)
}
