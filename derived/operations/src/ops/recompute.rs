//! Verification by recomputation: evaluates a table's SQL at its input cursors, and compares the result with the stored rows.
//!
//! Checksums only show that rows are as runs wrote them. This also finds a wrong run, such as a faulty delta. It publishes nothing.

use super::describe::applied;
use cluster_client::Cluster;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Reason, Result};
use derived::artifact::{Artifact, Input, RefreshMode};
use derived::due::{TableClock, frozen, frozen_until};
use protocol::catalog::{Catalog, RefreshState};
use runner::Runner;
use runner::detect::cursors::{clean_windows, ready_for_deltas};
use runner::run_spec::{PinnedInput, RunSpec};
use std::sync::Arc;

/// The stored rows that differ from the SQL.
#[derive(Default)]
pub(super) struct Mismatch {
    /// Rows that are missing, extra or different.
    pub rows: u64,
    /// Their windows; everything for a table without windows.
    pub windows: RangeSet,
}

/// Recomputes all windows of a table that are neither due nor frozen.
///
/// # Errors
/// `FailedPrecondition` for a table whose rows need not equal its SQL, and the errors of a run.
pub(super) async fn mismatch(cluster: &Cluster, runner: &Runner, name: &str) -> Result<Mismatch> {
    let (artifact, catalog, now) = (applied(cluster, name)?, cluster.catalog(), cluster.clock().now());
    artifact.check_current(protocol::environment::of(name))?;
    let refused = |why: &str| {
        let message = format!("table '{name}' cannot be compared with its SQL, as {why}: verify it without `recompute`");
        Error::refused(message).with_reason(Reason::FeatureNotSupported)
    };
    let tables = artifact.inputs.iter().filter_map(|input| catalog.table(&input.name)).map(Arc::as_ref);
    if let Some(why) = (Artifact { refresh: RefreshMode::Auto, ..artifact.clone() }).delta_obstacle(tables) {
        return Err(refused(&why));
    }
    let table = cluster.table(name)?;
    let published = catalog.published(table.id).cloned().unwrap_or_default();
    let (clock, times) = (TableClock::of(&artifact, &catalog), published.times());
    let run_time = times.and_then(|times| times.clock);
    if clock.is_undecided() || clock.has_new_rules() || artifact.uses_run_time != run_time.is_some() {
        return Err(refused("it may hold results of expired rows, or of an unknown time"));
    }
    let closed = frozen(&artifact, &catalog, now).union(&RangeSet::of(Micros::MIN, artifact.lowest_start(now)));
    let clean = clean_windows(&published).subtract(&closed);
    let inputs: Option<Vec<_>> = artifact.inputs.iter().map(|input| at_cursor(&catalog, &published, input)).collect();
    let inputs = inputs.filter(|_| !clean.is_empty()).ok_or_else(|| refused("all of it is due"))?;
    let (frozen_until, has_windows) = (frozen_until(&artifact, &catalog, now), artifact.window.is_some());
    // `audit` runs the tests.
    let artifact = Artifact { tests: Vec::new(), ..artifact };
    let work = RunSpec {
        inputs,
        run_time,
        times,
        frozen_until,
        small: false,
        is_dry_run: true,
        ..RunSpec::of_audit(Arc::new(artifact), table, published.version)
    };
    // A delta plan breaks ties and adds floats in its own way, so each window is computed as its last run did.
    let by_plan = clean.intersect(&ready_for_deltas(&published));
    let mut found = Mismatch::default();
    for (windows, delta) in [(clean.subtract(&by_plan), None), (by_plan, published.delta.clone())] {
        if !windows.is_empty() {
            let record = Box::pin(runner.dry_run(&RunSpec { ranges: has_windows.then_some(windows), delta, ..work.clone() })).await?;
            found = Mismatch { rows: found.rows + record.rows_changed, windows: found.windows.union(&record.windows) };
        }
    }
    Ok(found)
}

fn at_cursor(catalog: &Catalog, published: &RefreshState, input: &Input) -> Option<PinnedInput> {
    let table = catalog.table(&input.name)?.clone();
    let version = published.inputs.iter().find(|followed| followed.input == table.id && !followed.cursor.is_empty())?.cursor.clone();
    Some(PinnedInput { table, version, pending: RangeSet::empty(), late_rows: 0, since: None, columns: Vec::new(), read_until: None })
}
