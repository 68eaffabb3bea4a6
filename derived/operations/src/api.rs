//! The runner's API for the REST routes of derived tables: operations and their response types.
//!
//! The CLI deserializes responses into these types, also from servers of other versions. A new field needs `#[serde(default)]`.

pub use crate::deploy::apply::{ApplyOptions, Finding, Findings, PlanView, apply, show_plan, totals_before_apply, validate};
pub use crate::deploy::bounds_check::{BoundsChecked, check_bounds};
pub use crate::deploy::environments::rollback::{RollbackPlan, plan_rollbacks};
pub use crate::deploy::environments::{EnvironmentTable, EnvironmentView, Promotion, discard, list as environments, promote};
pub use crate::deploy::lint_and_test::{Linted, Tested, lint, unit_tests};
pub use crate::deploy::preview::{PreviewOptions, preview};
pub use crate::deploy::rights::DeployRights;
pub use crate::deploy::stream_history::stream_history_warning;
pub use crate::ops::audit::{Audited, AuditedTest, audit};
pub use crate::ops::commands::{
    BackfillOptions, UnderWayView, backfill, cancel, check_replaced_input, invalidate, pause, release, table_of, under_way, under_way_of,
};
pub use crate::ops::describe::{Rendered, explain, lineage, render, why_no_deltas};
pub use crate::ops::table_diff::{Differences, Example, diff, tables_apart};
pub use crate::ops::verify::{Repair, Verified};
pub use runner::report::backfill_progress::BackfillStatus;
pub use runner::report::catch_up::CatchUp;
pub use runner::report::pod::PodStatus;
pub use runner::report::status::{FailureStatus, RunStatus, RunningStatus, Status, TableStatus, WaitStatus};
pub use runner::report::string_enums::{DiffSide, SeedStatus, TableState, VerifyState};

use crate::ops::commands::{find, required};
use cluster_client::Cluster;
use common::{Error, Result};
use derived::artifact::Artifact;
use derived::project::select::{Item, Selection};
use protocol::catalog::Definition;
use runner::Runner;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// An applied definition.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct DefinitionView {
    /// `dataset.name`.
    pub name: String,
    /// The description from the definition.
    pub description: Option<String>,
    /// The owner from the definition.
    pub owner: Option<String>,
    /// Labels.
    pub tags: Vec<String>,
    /// The definition's file, relative to its project.
    pub file: String,
    /// The definition as written.
    pub yaml: String,
    /// Its SQL as written.
    pub source: String,
    /// `replace`, `append`, `merge`, `scd2` or `view`.
    pub strategy: String,
    /// The output column that assigns a row to a window. Null if the table has no windows.
    pub time_column: Option<String>,
    /// The end of its frozen windows. Null if it has none.
    #[serde(default)]
    pub frozen_until: Option<String>,
    /// The tables that it reads.
    pub inputs: Vec<InputView>,
    /// The columns of the unique key.
    pub unique: Vec<String>,
    /// A hash of everything that determines its rows.
    pub fingerprint: String,
    /// Whether its runs are paused.
    pub paused: bool,
    /// When it was last changed.
    pub applied_at: String,
    /// The backfill in progress, if any.
    pub backfill: Option<BackfillStatus>,
    /// Warnings about the definition.
    pub warnings: Vec<String>,
}

/// An input of a definition.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct InputView {
    /// `dataset.name`.
    pub name: String,
    /// Which rows of the input a window reads, and therefore which windows a change of the input affects.
    pub why: String,
}

/// Where all derived tables stand; with `wait`, answered when nothing goes on by itself any more, or after that time.
///
/// # Errors
/// `Unavailable` if this gateway runs no derived tables, so that it cannot know.
pub async fn status(runner: Option<&Arc<Runner>>, wait: Option<Duration>) -> Result<Arc<Status>> {
    let runner = required(runner)?;
    Ok(match wait {
        None => runner.status(),
        Some(wait) => runner.settled(wait).await,
    })
}

/// An applied definition as the catalog holds it.
///
/// # Errors
/// `NotFound`, with the names that come close.
pub fn definition(cluster: &Cluster, name: &str) -> Result<Definition> {
    find(cluster, name)
}

/// An applied definition.
///
/// # Errors
/// `NotFound`, with the names that come close.
pub fn get(cluster: &Cluster, name: &str) -> Result<DefinitionView> {
    let definition = find(cluster, name)?;
    let artifact = Artifact::from_document(&definition.document)?;
    let catalog = cluster.catalog();
    let input = |i: &derived::artifact::Input| InputView { name: i.name.clone(), why: i.why.clone() };
    let (published, now) = (catalog.published(definition.table), cluster.clock().now());
    let frozen = published.map(|p| derived::due::frozen(&artifact, &catalog, now).intersect(&p.windows));
    Ok(DefinitionView {
        backfill: published.and_then(|p| BackfillStatus::of(&artifact, p, &catalog, now)),
        frozen_until: frozen.and_then(|frozen| Some(frozen.ranges().last()?.1.to_rfc3339())),
        inputs: artifact.inputs.iter().map(input).collect(),
        strategy: artifact.strategy.name().into(),
        name: artifact.name,
        description: artifact.spec.description,
        owner: artifact.owner,
        tags: artifact.tags,
        file: artifact.file,
        yaml: artifact.yaml,
        source: artifact.source,
        time_column: artifact.window.map(|w| w.time_column),
        unique: artifact.unique,
        fingerprint: definition.fingerprint,
        paused: definition.paused,
        applied_at: definition.applied_at.to_rfc3339(),
        warnings: artifact.warnings,
    })
}

/// Reads all of a table and compares it with what its runs have published; has computed anew what is wrong, as `repair` says.
///
/// # Errors
/// `NotFound`; `Unavailable` where it could not be read for now.
pub async fn verify(cluster: &Arc<Cluster>, name: &str, repair: Repair) -> Result<Verified> {
    crate::ops::verify::verify(cluster, &find(cluster, name)?, repair).await
}

/// As [`verify`], and also compares the table with a recomputation of its SQL at its input cursors.
///
/// # Errors
/// As [`verify`]; `FailedPrecondition` for a table whose rows need not equal its SQL; `Unavailable` without a runner.
pub async fn verify_by_recomputing(cluster: &Arc<Cluster>, runner: Option<&Arc<Runner>>, name: &str, repair: Repair) -> Result<Verified> {
    crate::ops::verify::verify_by_recomputing(cluster, required(runner)?, &find(cluster, name)?, repair).await
}

/// The derived tables that a selection chooses, as `stele derived list --select` does it, by name.
///
/// # Errors
/// `InvalidArgument`, quoting the term that cannot be read or chooses nothing.
pub fn choose(cluster: &Cluster, select: &str, is_visible: impl Fn(&str) -> bool) -> Result<BTreeSet<String>> {
    let catalog = cluster.catalog();
    let mut items: Vec<Item> = (catalog.tables.iter())
        .filter(|t| catalog.definition(&t.name).is_none())
        .map(|t| Item { name: t.name.clone(), ..Item::default() })
        .collect();
    for definition in catalog.definitions.values() {
        let artifact = Artifact::from_document(&definition.document)?;
        let input = |i: &derived::artifact::Input| catalog.resolve(definition.environment(), &i.name).map(|t| t.name.clone());
        items.push(Item {
            name: definition.name.clone(),
            inputs: artifact.inputs.iter().filter_map(input).collect(),
            file: artifact.file,
            owner: artifact.owner,
            tags: artifact.tags,
            unread: false,
        });
    }
    items.retain(|item| is_visible(&item.name));
    items.iter_mut().for_each(|item| item.inputs.retain(|name| is_visible(name)));
    let wrong = |e: String| Error::invalid(format!("select: {e}"));
    let mut chosen = Selection::parse(select).map_err(wrong)?.choose(&items, None).map_err(wrong)?;
    chosen.retain(|name| catalog.definitions.contains_key(name));
    Ok(chosen)
}
