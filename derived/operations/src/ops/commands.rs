//! Operator commands for the runs of a table: backfill, invalidate, pause, cancel, and list the runs in progress.

use cluster_client::{Cluster, near};
use common::ids::RunId;
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use derived::artifact::{Artifact, Strategy};
use derived::definition::Late;
use derived::due::expired_results;
use protocol::catalog::{Catalog, Definition, RefreshState};
use protocol::rpc::master::{Command, RunCommand};
use runner::Runner;
use runner::report::outbox::windows_json;
use serde::Serialize;
use std::sync::Arc;
use utoipa::ToSchema;

/// A run in progress anywhere in the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct UnderWayView {
    /// Its number.
    pub run: u64,
    /// `dataset.name` of its table.
    pub table: String,
    /// The windows that runs of this table compute now.
    #[schema(value_type = Vec<Vec<Option<String>>>)]
    pub windows: serde_json::Value,
    /// The name of the runner that executes it.
    pub runner: String,
    /// When it started.
    pub since: String,
}

/// All runs under way, by table.
#[must_use]
pub fn under_way(catalog: &Catalog) -> Vec<UnderWayView> {
    catalog.definitions.values().flat_map(|definition| under_way_of(catalog, definition)).collect()
}

/// The runs of one table that are in progress.
#[must_use]
pub fn under_way_of(catalog: &Catalog, definition: &Definition) -> Vec<UnderWayView> {
    let Some(published) = catalog.published(definition.table) else { return Vec::new() };
    let views = published.under_way.iter().map(|u| UnderWayView {
        run: u.run.0,
        table: definition.name.clone(),
        windows: windows_json(&published.claimed),
        runner: u.runner.clone(),
        since: u.since.to_rfc3339(),
    });
    views.collect()
}

/// Options of a [`backfill`].
#[derive(Clone, Copy, Debug, Default)]
pub struct BackfillOptions {
    /// Tables that read the windows wait until all are published.
    pub hold: bool,
    /// It includes the windows that only an earlier, shorter retention has frozen.
    pub unfreeze: bool,
}

/// Has windows of a table computed anew, all if no range is given; failed ones are tried again.
///
/// # Errors
/// `NotFound`; `InvalidArgument` for a range that is empty; `FailedPrecondition` if results of expired rows could be lost.
pub async fn backfill(
    cluster: &Arc<Cluster>,
    runner: Option<&Arc<Runner>>,
    name: &str,
    range: Option<(Micros, Micros)>,
    BackfillOptions { hold, unfreeze }: BackfillOptions,
) -> Result<()> {
    due_again(cluster, runner, name, RunCommand::Backfill { windows: windows(range)?, hold, unfreeze }).await
}

/// Makes windows of a table due as if its inputs had changed: its schedule and intervals say when they run.
///
/// # Errors
/// As [`backfill`]; `FailedPrecondition` for a table that ignores late changes.
pub async fn invalidate(cluster: &Arc<Cluster>, runner: Option<&Arc<Runner>>, name: &str, range: Option<(Micros, Micros)>) -> Result<()> {
    let artifact = Artifact::from_document(&find(cluster, name)?.document)?;
    if matches!(artifact.strategy, Strategy::Append { late: Late::Ignore }) {
        return Err(Error::refused(format!("table '{name}' ignores late changes (late: ignore): use a backfill")));
    }
    due_again(cluster, runner, name, RunCommand::Invalidate { windows: windows(range)? }).await
}

/// Checks the readers that a replacement of the table `input` recomputes, and returns a warning for each that loses results.
///
/// # Errors
/// `FailedPrecondition` without `drop_frozen`, if results of expired rows could be lost.
pub fn check_replaced_input(catalog: &Catalog, input: &str, drop_frozen: bool) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    for reader in catalog.definitions.values().filter(|reader| reader.environment().is_empty()) {
        let Some(artifact) = Artifact::from_document(&reader.document).ok().filter(|artifact| artifact.input(input).is_some()) else {
            continue;
        };
        let name = &reader.name;
        if let Some(why) = expired_results(reader, catalog) {
            if !drop_frozen {
                return Err(Error::refused(format!("replacing '{input}' recomputes '{name}', but {why} replace with --drop-frozen")));
            }
            warnings.push(format!("'{name}' is recomputed, and loses its results of expired rows"));
        } else if matches!(artifact.strategy, Strategy::Append { late: Late::Ignore }) {
            warnings.push(format!("'{name}' is recomputed, and then includes the late rows that it has ignored"));
        }
    }
    Ok(warnings)
}

/// The runner, for an operation that needs one.
pub(crate) fn required(runner: Option<&Arc<Runner>>) -> Result<&Arc<Runner>> {
    runner.ok_or_else(|| Error::unavailable("this gateway runs no derived tables: ask one that does"))
}

async fn due_again(cluster: &Arc<Cluster>, runner: Option<&Arc<Runner>>, name: &str, order: RunCommand) -> Result<()> {
    let definition = find(cluster, name)?;
    if let Some(notice) = Artifact::from_document(&definition.document).ok().and_then(|old| old.repair_notice(definition.environment())) {
        return Err(Error::refused(format!("table '{name}' cannot run: {notice}")));
    }
    if matches!(order, RunCommand::Backfill { unfreeze: false, .. } | RunCommand::Invalidate { .. })
        && let Some(why) = expired_results(&definition, &cluster.catalog())
    {
        return Err(Error::refused(format!("table '{name}': {why} backfill with --unfreeze")));
    }
    cluster.submit(Command::OrderRuns { name: definition.name, order }).await?;
    if let Some(runner) = runner {
        runner.resume(definition.table);
    }
    Ok(())
}

fn windows(range: Option<(Micros, Micros)>) -> Result<RangeSet> {
    let windows = range.map_or_else(RangeSet::all, |(start, end)| RangeSet::of(start, end));
    if windows.is_empty() { Err(Error::invalid("a range of times must end after its start")) } else { Ok(windows) }
}

/// Lets tables that read a backfill's windows go on before all of them are published.
///
/// # Errors
/// `NotFound`.
pub async fn release(cluster: &Arc<Cluster>, name: &str) -> Result<()> {
    let name = find(cluster, name)?.name;
    cluster.submit(Command::OrderRuns { name, order: RunCommand::Release }).await.map(drop)
}

/// Ends runs of a table, wherever they are; what they computed stays due. With `pause`, the table rests from now on: else they begin
/// again at once. Gives the runs that were under way.
///
/// # Errors
/// `NotFound` for a table that no definition makes, or a run that is not under way, unless it was cancelled lately: then there is
/// nothing left to do.
pub async fn cancel(cluster: &Arc<Cluster>, name: &str, run: Option<RunId>, pause: bool) -> Result<Vec<UnderWayView>> {
    let definition = find(cluster, name)?;
    let mut found = under_way_of(&cluster.catalog(), &definition);
    found.retain(|u| run.is_none_or(|run| run.0 == u.run));
    cluster.submit(Command::OrderRuns { name: definition.name, order: RunCommand::Cancel { run, pause } }).await?;
    Ok(found)
}

/// The table of a run that is under way, or was cancelled lately.
///
/// # Errors
/// `NotFound`.
pub fn table_of(cluster: &Cluster, run: RunId) -> Result<String> {
    let catalog = cluster.catalog();
    let has_it = |p: &RefreshState| p.under_way.iter().any(|u| u.run == run) || p.cancelled.contains(&run);
    let found = catalog.definitions.values().find(|d| catalog.published(d.table).is_some_and(has_it));
    found.map(|d| d.name.clone()).ok_or_else(|| Error::not_found(format!("run {run} is not under way")))
}

/// Lets a table rest, or ends its rest; ending it also tries failed windows again.
///
/// # Errors
/// `NotFound`.
pub async fn pause(cluster: &Arc<Cluster>, runner: Option<&Arc<Runner>>, name: &str, paused: bool) -> Result<()> {
    let definition = find(cluster, name)?;
    cluster.submit(Command::PauseDerived { name: definition.name, paused }).await?;
    if let Some(runner) = runner.filter(|_| !paused) {
        runner.resume(definition.table);
    }
    Ok(())
}

/// An applied definition.
///
/// # Errors
/// `NotFound`, with the names that come close.
pub(crate) fn find(cluster: &Cluster, name: &str) -> Result<Definition> {
    let catalog = cluster.catalog();
    catalog.definition(name).cloned().ok_or_else(|| {
        let near = near(name, catalog.definitions.values().map(|d| d.name.as_str()));
        let hint = if near.is_empty() { String::new() } else { format!(": did you mean {}?", near.join(" or ")) };
        Error::not_found(format!("no definition makes a table '{name}'{hint}"))
    })
}
