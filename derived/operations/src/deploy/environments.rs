//! Environment commands: list environments, promote one to production, roll a change back, and drop an environment.

pub(crate) mod rollback;
mod stale_readers;

use super::{access_policy, apply};
use boxed::boxed;
use cluster_client::Cluster;
use common::time::Micros;
use common::{Error, Result};
use derived::Artifact;
use derived::deploy::dev_environment::{check_promotion, check_rollback};
use derived::deploy::plan::Put;
use protocol::catalog::{Catalog, Definition};
use protocol::environment::{NEXT, UNDO, expires, split};
use protocol::rpc::master::{Command, UNDO_TTL};
use query::authorization::Caller;
use runner::Runner;
use runner::report::status::TableStatus;
use runner::report::string_enums::TableState;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use utoipa::ToSchema;

/// How long a promotion waits for the runner to catch up with the environment's current state.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// A set of tables that is separate from production.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct EnvironmentView {
    /// The name: user-chosen, `next` for changes that are being built, `undo…` for tables that a change replaced,
    /// or `loading…` for seeds that are being loaded for another environment.
    pub name: String,
    /// When the environment expires, if it holds replaced or unused tables. Null for an environment that is kept fresh.
    pub until: Option<String>,
    /// Its tables, by name.
    pub tables: Vec<EnvironmentTable>,
    /// Lookup tables of the project that it has for itself, as they differ from production's.
    #[serde(default)]
    #[schema(required = true)]
    pub seeds: Vec<EnvironmentTable>,
}

/// A table of an environment.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct EnvironmentTable {
    /// `dataset.name`, as in production.
    pub name: String,
    /// The table that holds it, to be read like any other.
    pub table: String,
    /// When it was applied or retired.
    pub since: String,
}

/// All environments but production, by name.
#[must_use]
pub fn list(catalog: &Catalog) -> Vec<EnvironmentView> {
    let mut found: BTreeMap<String, EnvironmentView> = BTreeMap::new();
    for definition in catalog.definitions.values().chain(catalog.retired.values()) {
        if let Some((view, table)) = placed(&mut found, &definition.name, definition.applied_at) {
            // What was changed in its place has no table of its own.
            let holder = catalog.table_by_id(definition.table).map_or(table.table, |t| t.name.clone());
            view.tables.push(EnvironmentTable { table: holder, ..table });
        }
    }
    for (id, since) in &catalog.seeds {
        let Some(table) = catalog.table_by_id(*id) else { continue };
        if let Some((view, table)) = placed(&mut found, &table.name, *since) {
            view.seeds.push(table);
        }
    }
    found.into_values().collect()
}

/// A table with the environment that it is in; `None`: it is production's.
fn placed<'a>(
    found: &'a mut BTreeMap<String, EnvironmentView>,
    table: &str,
    since: Micros,
) -> Option<(&'a mut EnvironmentView, EnvironmentTable)> {
    let (environment, name) = split(table);
    if environment.is_empty() {
        return None;
    }
    let until = expires(environment).then(|| since.after(UNDO_TTL).to_rfc3339());
    let empty = || EnvironmentView { name: environment.to_owned(), until, tables: Vec::new(), seeds: Vec::new() };
    let view = found.entry(environment.to_owned()).or_insert_with(empty);
    Some((view, EnvironmentTable { name, table: table.to_owned(), since: since.to_rfc3339() }))
}

/// What has become of an environment that is to be promoted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promotion {
    /// Its tables serve.
    Done,
    /// They had only a sample of their windows and compute the others now: to be asked again once they are fresh.
    Completing,
}

/// Puts an environment's tables in the place of production's, or takes back what a change has replaced.
///
/// # Errors
/// `NotFound`; `FailedPrecondition` if one of its tables has not caught up, and as [`check_promotion`] and [`check_rollback`].
#[boxed]
pub async fn promote(cluster: &Arc<Cluster>, runner: Option<&Arc<Runner>>, environment: &str) -> Result<Promotion> {
    let catalog = cluster.catalog();
    let members: Vec<&Definition> = catalog
        .definitions
        .values()
        .chain(catalog.retired.values())
        .filter(|d| d.environment() == environment && !environment.is_empty())
        .map(AsRef::as_ref)
        .collect();
    if environment.starts_with(UNDO) {
        check_rollback(&catalog, &members)?;
    } else {
        let runner = runner.ok_or_else(|| Error::unavailable("this gateway runs no derived tables: ask one that does"))?;
        catch_up(runner, &members.iter().map(|m| m.name.as_str()).collect::<Vec<_>>()).await?;
        check_promotion(&cluster.catalog(), &members, cluster.clock().now())?;
        if complete(cluster, &members, catalog.definitions_version).await? {
            return Ok(Promotion::Completing);
        }
    }
    let expected = members.iter().map(|d| (d.name.clone(), d.fingerprint.clone())).collect();
    let base = Some(catalog.definitions_version);
    let kept = access_policy::promotion(catalog.clone(), environment, Caller::default()).await?.writes;
    let command = Command::Promote { environment: environment.to_owned(), expected, base, handovers: Vec::new(), completes: false };
    cluster.submit(command.with_records(kept)).await?;
    Ok(Promotion::Done)
}

/// Waits for these tables of an environment to have what has been sent. Refuses those that are not getting there, and those that are
/// further behind than the table whose place they would take.
async fn catch_up(runner: &Runner, tables: &[&str]) -> Result<()> {
    let refuse = |t: &Arc<TableStatus>| {
        Err(Error::refused(format!("table '{}' is {}: {}", t.table, t.state, t.broken.as_deref().unwrap_or("wait until it is fresh"))))
    };
    // What was applied a moment ago is in no status yet, or there as it was before: nobody has computed it.
    let status = runner.current(CATCH_UP_TIMEOUT).await;
    let mut stale = status.tables.iter().filter(|t| t.state != TableState::Fresh && tables.contains(&t.table.as_str()));
    stale.find(|t| !t.keeps_up()).map_or(Ok(()), refuse)?;
    let (lagging, status) = (runner.lagging(tables, CATCH_UP_TIMEOUT).await, runner.status());
    let serves = |name: &str| status.tables.iter().any(|serving| serving.table == split(name).1 && serving.version > 0);
    let is_empty = |t: &&Arc<TableStatus>| t.version == 0 && split(&t.table).0 == NEXT && tables.contains(&t.table.as_str());
    if let Some(empty) = status.tables.iter().filter(is_empty).find(|t| serves(&t.table)) {
        return Err(Error::refused(format!("table '{}' has published no window yet: wait until its first one is complete", empty.table)));
    }
    let is_further_behind = |t: &&Arc<TableStatus>| {
        let serving = status.tables.iter().find(|serving| serving.table == split(&t.table).1);
        // By the time that it was waited for: no two tables run in step.
        serving.is_some_and(|serving| t.lag_ms > Some(serving.lag_ms.unwrap_or(0) + CATCH_UP_TIMEOUT.as_secs() * 1000))
    };
    lagging.iter().find(|t| !t.keeps_up() || is_further_behind(t)).map_or(Ok(()), refuse)
}

/// Has those of these definitions that have a sample of their windows compute all; whether there are any.
async fn complete(cluster: &Cluster, members: &[&Definition], base: u64) -> Result<bool> {
    let mut put = Vec::new();
    for member in members {
        let mut artifact = Artifact::from_document(&member.document)?;
        if artifact.trial.as_mut().and_then(|trial| trial.sample_from.take()).is_some() {
            let environment = member.environment().to_owned();
            put.push(apply::definition(&Put { environment, artifact, renamed_from: None, cloned: false, widens: false })?);
        }
    }
    if put.is_empty() {
        return Ok(false);
    }
    cluster
        .submit(Command::ApplyDefinitions { sources: Vec::new(), put, remove: Vec::new(), base: Some(base), seeds: String::new() })
        .await?;
    Ok(true)
}

/// Drops an environment with its tables.
///
/// # Errors
/// `NotFound`; `FailedPrecondition` if one of its tables is protected.
pub async fn discard(cluster: &Arc<Cluster>, environment: &str) -> Result<()> {
    cluster.submit(Command::DropEnvironment { environment: environment.to_owned() }).await.map(drop)
}
