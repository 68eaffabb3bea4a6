//! Audit: runs a definition's tests against one published version of its table and reports the failing rows.

use super::commands::find;
use boxed::boxed;
use cluster_client::Cluster;
use common::Result;
use derived::artifact::Artifact;
use query::Sql;
use runner::execute::data_tests::stored_rows;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use utoipa::ToSchema;

/// The results of one table's tests.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Audited {
    /// `dataset.name`.
    pub table: String,
    /// The version that was tested. 0 if nothing is published.
    pub version: u64,
    /// Whether all tests pass.
    pub holds: bool,
    /// The result of each test.
    pub tests: Vec<AuditedTest>,
}

/// A test with the rows that fail it.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct AuditedTest {
    /// A description of the test.
    pub test: String,
    /// The number of failing rows.
    pub failing: usize,
    /// The keys of the first failing rows.
    pub keys: Vec<String>,
}

/// Reads the columns that a table's tests are of, at one version, and holds the tests.
///
/// # Errors
/// `NotFound`; `Unavailable` where it could not be read for now.
#[boxed]
pub async fn audit(cluster: &Arc<Cluster>, sql: &Arc<Sql>, name: &str) -> Result<Audited> {
    let definition = find(cluster, name)?;
    let (artifact, table) =
        (Artifact { name: definition.name.clone(), ..Artifact::from_document(&definition.document)? }, cluster.table(name)?);
    artifact.check_current(definition.environment())?;
    let version = cluster.catalog().published(table.id).map(|p| p.version).unwrap_or_default();
    let found = stored_rows::failures(sql, &artifact, &table, version).await?;
    let tests: Vec<_> = found.into_iter().map(|(t, f)| AuditedTest { test: t.to_string(), failing: f.rows, keys: f.keys }).collect();
    Ok(Audited { table: name.to_owned(), version: version.0, holds: tests.iter().all(|t| t.failing == 0), tests })
}
