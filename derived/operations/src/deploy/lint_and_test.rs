//! Lint and unit test endpoints for submitted project files. They read only the specs of raw tables from the cluster.

use super::apply::{compile, project, raw_tables};
use super::preview::find;
use super::unit_tests::faults;
use boxed::boxed;
use cluster_client::Cluster;
use common::{Error, Result};
use derived::definition::unit_test::UnitTest;
use derived::project::deviations;
use derived::project::lint::{Finding, check_off};
use query::Sql;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::Arc;
use utoipa::ToSchema;

/// The lint findings of a project.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Linted {
    /// Each with `file`, `table`, `rule`, `message` and `level`, in order of files.
    #[schema(value_type = Vec<Object>)]
    pub findings: Vec<Finding>,
    /// SQL whose values can differ from PostgreSQL's, in the form of `findings`.
    #[schema(value_type = Vec<Object>)]
    pub warnings: Vec<Finding>,
    /// Errors, by file and line. Definitions with errors are not linted.
    pub problems: Vec<String>,
}

/// The results of a project's unit tests.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Tested {
    /// Whether all of them hold.
    pub holds: bool,
    /// In order of files.
    pub tests: Vec<TestOutcome>,
}

/// The result of one unit test.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct TestOutcome {
    /// Relative to the project.
    pub file: String,
    /// `dataset.name`.
    pub table: String,
    /// Whether it holds.
    pub holds: bool,
    /// The rows that differ, or the error that stopped the test. Empty if the test passes.
    pub faults: String,
}

/// Finds what is not wrong and still worth a look, with the variables of an environment.
///
/// # Errors
/// `InvalidArgument` for what is wrong with `stele.yaml`.
#[boxed]
pub async fn lint(cluster: &Arc<Cluster>, sql: &Arc<Sql>, files: &BTreeMap<String, String>, environment: &str) -> Result<Linted> {
    let project = project(files, environment);
    check_off(&project).map_err(|problem| problem.to_error())?;
    let compiled = compile(cluster, sql, project.clone(), environment).await?;
    let problems = compiled.problems().map(ToString::to_string).collect();
    let (findings, tables) = (derived::project::lint::lint(&project, &compiled), raw_tables(cluster, sql.caller()));
    let warnings = tokio::task::spawn_blocking(move || deviations(&project, &compiled, &tables, &query::session_without_tables));
    let warnings = warnings.await.map_err(|e| Error::internal(format!("the lint task failed: {e}")))??;
    Ok(Linted { findings, warnings, problems })
}

/// Runs the unit tests among the files, with the variables of an environment.
///
/// # Errors
/// `InvalidArgument` for a test that cannot be read.
#[boxed]
pub async fn unit_tests(cluster: &Arc<Cluster>, sql: &Arc<Sql>, files: &BTreeMap<String, String>, environment: &str) -> Result<Tested> {
    let project = project(files, environment);
    let read: Vec<UnitTest> = project.tests().map(|test| test.map_err(|problem| problem.to_error())).collect::<Result<_>>()?;
    let compiled = compile(cluster, sql, project, environment).await?;
    let (tables, mut tests) = (raw_tables(cluster, sql.caller()), Vec::new());
    for test in read {
        let found = match find(&compiled, &test.contents.table) {
            Ok(artifact) => faults(&compiled, &tables, artifact, &test).await,
            Err(e) => Err(e),
        };
        let found = found.unwrap_or_else(|e| e.message);
        tests.push(TestOutcome { file: test.file, table: test.contents.table, holds: found.is_empty(), faults: found });
    }
    Ok(Tested { holds: tests.iter().all(|t| t.holds), tests })
}
