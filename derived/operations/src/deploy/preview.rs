//! Preview: runs a definition that is not applied over the cluster's data and streams the result. Nothing is written.

use super::apply::{compile, project};
use boxed::boxed;
use cluster_client::Cluster;
use common::time::Micros;
use common::{Error, Result};
use datafusion::catalog::TableProvider;
use datafusion::datasource::ViewTable;
use datafusion::physical_plan::SendableRecordBatchStream;
use datafusion::prelude::{DataFrame, SessionContext};
use derived::artifact::{Artifact, Query, Strategy};
use derived::project::{Compiled, NodeState};
use protocol::catalog::Catalog;
use query::{Sql, from_datafusion};
use runner::execute::in_memory::{restrictions, rows_in_memory};
use runner::queries::window_plan;
use sql_dialect::parse::at_run_time;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Windows at most of a table that is the union of them: each is a query of its own, and a plan of thousands takes no end.
const MAX_QUERIES: u64 = 100;

/// What to show.
#[derive(Clone, Debug, Default)]
pub struct PreviewOptions {
    /// The project's files by their path.
    pub files: BTreeMap<String, String>,
    /// The environment whose variables count; `""` is production.
    pub variables_of: String,
    /// `dataset.name` of one of its definitions.
    pub table: String,
    /// `2026-01-01` (the window that begins there) or `2026-01-01..2026-01-03`; `None`: all there is.
    pub window: Option<String>,
    /// Rows at most.
    pub limit: usize,
}

/// Rows that a definition's SQL gives now, of a merge before they are folded. Tables that it reads are those of the cluster; where the project's definitions of them are
/// others, they are computed along.
///
/// # Errors
/// `NotFound` if the project has no such definition, `InvalidArgument` if it is wrong, or for a window that it does not have,
/// `FailedPrecondition` if it reads a changed table that one query cannot compute.
#[boxed]
pub async fn preview(cluster: &Arc<Cluster>, sql: &Arc<Sql>, order: &PreviewOptions) -> Result<SendableRecordBatchStream> {
    let compiled = compile(cluster, sql, project(&order.files, &order.variables_of), &order.variables_of).await?;
    let artifact = find(&compiled, &order.table)?;
    let session = session(cluster, sql, &compiled, artifact).await?.state();
    let mut all: Option<DataFrame> = None;
    for query in queries(artifact, order.window.as_deref(), cluster.clock().now())? {
        let plan = window_plan::plan(&session, &query.sql).await?;
        let plan = window_plan::restrict_inputs(plan, &restrictions(artifact, query.windows))?;
        let frame = DataFrame::new(session.clone(), plan);
        all = Some(match all {
            None => frame,
            Some(before) => before.union(frame).map_err(|e| from_datafusion(&e))?,
        });
    }
    let all = all.ok_or_else(|| Error::internal(format!("'{}' has no query", artifact.name)))?;
    // Tests may ask for more of the SQL than these.
    let columns: Vec<_> = artifact.columns.iter().map(|c| c.name.as_str()).collect();
    let some = all.select_columns(&columns).and_then(|all| all.limit(0, Some(order.limit))).map_err(|e| from_datafusion(&e))?;
    some.execute_stream().await.map_err(|e| from_datafusion(&e))
}

pub(crate) fn find<'a>(compiled: &'a Compiled, name: &str) -> Result<&'a Artifact> {
    match compiled.nodes.iter().find(|n| n.name == name).map(|n| &n.state) {
        Some(NodeState::Compiled(artifact)) => Ok(artifact),
        Some(NodeState::Failed(problem)) => Err(Error::invalid(problem.to_string())),
        Some(NodeState::Blocked(by)) => {
            let all: Vec<_> = compiled.problems().map(ToString::to_string).collect();
            Err(Error::invalid(format!("'{name}' reads what is wrong: {}\n{}", by.join(", "), all.join("\n"))))
        }
        None => {
            let names: Vec<_> = compiled.nodes.iter().map(|n| n.name.as_str()).collect();
            Err(Error::not_found(format!("the project has no definition of '{name}'; it has {}", names.join(", "))))
        }
    }
}

pub(crate) fn queries(artifact: &Artifact, window: Option<&str>, now: Micros) -> Result<Vec<Query>> {
    match (&artifact.window, window) {
        (None, None) => Ok(artifact.queries(None).into_iter().map(|q| Query { sql: at_run_time(&q.sql, now), ..q }).collect()),
        (None, Some(_)) => Err(Error::invalid(format!("window: '{}' has no windows", artifact.name))),
        (Some(w), None) if w.per_window => {
            Err(Error::invalid(format!("'{}' is the union of its windows: specify the windows, as in window=2026-01-01", artifact.name)))
        }
        (Some(_), None) => Ok(vec![Query { sql: artifact.sql.clone(), windows: None }]),
        (Some(w), Some(text)) => {
            let (start, end) = w.range(text).map_err(|e| Error::invalid(format!("window: {e}")))?;
            let windows = if w.per_window { w.windows.count(start, end) } else { 1 };
            if windows > MAX_QUERIES {
                let name = &artifact.name;
                return Err(Error::invalid(format!(
                    "window: {windows} windows of '{name}' need one query each: ask for {MAX_QUERIES} at most"
                )));
            }
            Ok(artifact.queries(Some((start, end))))
        }
    }
}

/// A session in which all that a definition reads is as the project has it.
pub(crate) async fn session(cluster: &Arc<Cluster>, sql: &Sql, compiled: &Compiled, artifact: &Artifact) -> Result<SessionContext> {
    let (catalog, published) = (cluster.catalog(), sql.context(HashMap::new())?);
    let mut tables: BTreeMap<String, Arc<dyn TableProvider>> = BTreeMap::new();
    let order: Vec<&Artifact> = compiled.artifacts().collect();
    let (others, read) = (others(&catalog, &order), ancestors(&order, artifact));
    // Inputs come first.
    let computed: Vec<&Artifact> =
        order.iter().copied().filter(|a| read.contains(a.name.as_str()) && others.contains(a.name.as_str())).collect();
    for needed in computed {
        add_inputs(&published, compiled, needed, &mut tables).await?;
        let session = sql.session_with(pairs(&tables))?;
        let view = as_view(&session, needed, cluster.clock().now()).await?;
        tables.insert(needed.name.clone(), Arc::new(view));
    }
    add_inputs(&published, compiled, artifact, &mut tables).await?;
    sql.session_with(pairs(&tables))
}

fn pairs(tables: &BTreeMap<String, Arc<dyn TableProvider>>) -> Vec<(String, Arc<dyn TableProvider>)> {
    tables.iter().map(|(name, table)| (name.clone(), table.clone())).collect()
}

/// Definitions whose tables hold something else than they say, as they or what they read have changed or were never applied.
fn others<'a>(catalog: &Catalog, inputs_first: &[&'a Artifact]) -> BTreeSet<&'a str> {
    let mut others = BTreeSet::new();
    for artifact in inputs_first {
        let same = catalog.definition(&artifact.name).is_some_and(|d| d.fingerprint == artifact.fingerprint);
        if !same || artifact.inputs.iter().any(|i| others.contains(i.name.as_str())) {
            others.insert(artifact.name.as_str());
        }
    }
    others
}

/// All that a definition reads, through others too.
fn ancestors<'a>(inputs_first: &[&'a Artifact], artifact: &'a Artifact) -> BTreeSet<&'a str> {
    let mut found: BTreeSet<&str> = artifact.inputs.iter().map(|i| i.name.as_str()).filter(|name| *name != artifact.name).collect();
    // Who is read comes earlier, so one way back finds all.
    for other in inputs_first.iter().rev() {
        if found.contains(other.name.as_str()) {
            found.extend(other.inputs.iter().map(|i| i.name.as_str()));
        }
    }
    found
}

/// Adds the tables that a definition reads and that are not there yet: seeds as the project has them, else as published.
async fn add_inputs(
    published: &SessionContext,
    compiled: &Compiled,
    artifact: &Artifact,
    tables: &mut BTreeMap<String, Arc<dyn TableProvider>>,
) -> Result<()> {
    for input in &artifact.inputs {
        if tables.contains_key(&input.name) {
            continue;
        }
        let table = match compiled.seeds.iter().find(|s| s.spec.name == input.name) {
            Some(seed) => rows_in_memory(&seed.spec, &seed.rows)?,
            None => published
                .table_provider(input.name.as_str())
                .await
                .map_err(|_| Error::refused(format!("'{}' reads '{}', which the cluster does not have yet", artifact.name, input.name)))?,
        };
        tables.insert(input.name.clone(), table);
    }
    Ok(())
}

/// A definition as its readers would see it once it is published.
async fn as_view(session: &SessionContext, artifact: &Artifact, now: Micros) -> Result<ViewTable> {
    let no_query = match &artifact.strategy {
        Strategy::Merge(_) => Some("it is merged by key"),
        Strategy::Scd2(_) => Some("it keeps earlier versions of its rows"),
        _ if artifact.reads_itself() => Some("it reads itself"),
        _ if artifact.window.as_ref().is_some_and(|w| w.per_window) => Some("it is the union of its windows"),
        _ => None,
    };
    if let Some(why) = no_query {
        let name = &artifact.name;
        return Err(Error::refused(format!(
            "'{name}' is an input with unapplied changes and cannot be computed by a single query: {why}; apply it to an environment first"
        )));
    }
    let plan = window_plan::plan(&session.state(), &at_run_time(&artifact.sql, now)).await?;
    Ok(ViewTable::new(plan, None))
}

#[cfg(test)]
mod tests {
    use super::*;
    use runner::testing::compiled;

    const FILES: [(&str, &str); 2] = [
        ("sources/events.yaml", "name: raw.events\nkey: [user_id: string, at: timestamp]\ncolumns: {cents: int64}\ntime_column: at\n"),
        (
            "derived/days.yaml",
            "name: app.days\nwindow: {every: day}\nmeaning: per_window\ntime_column: day\nkey: {partition: [user_id], cluster: [day], unique: [user_id, day]}\nsql: |\n  select user_id, min(at)::date as day from raw.events where at >= {{ window.start }} and at < {{ window.end }} group by user_id\n",
        ),
    ];

    #[test]
    fn a_union_of_windows_has_a_bound() {
        let compiled = compiled(&FILES);
        let artifact = compiled.artifacts().next().unwrap();
        let queries = |window| queries(artifact, Some(window), Micros(0)).map(|found| found.len());
        assert_eq!(queries("2026-01-01..2026-01-03").unwrap(), 2);
        let refused = queries("2000-01-01..2026-01-01").unwrap_err();
        assert!(refused.message.contains("100 at most"), "{refused}");
    }
}
