//! Review of the definitions that an earlier release has deployed: adds the defects that only a table's rows show to the compiler's.

use common::{Error, Result};
use derived::artifact::{Defect, Review, Strategy, is_outdated};
use derived::definition::Scd2Spec;
use derived::project::Deployed;
use futures::TryStreamExt;
use protocol::catalog::Catalog;
use query::authorization::Caller;
use query::{Sql, SqlVersion, from_datafusion};
use sql_dialect::lexer::quoted_name;
use std::sync::Arc;
use std::time::Duration;

/// How long the versions of one `scd2` table are searched for an overlap. The scheduler waits for it when it starts.
const OVERLAP_CHECK_TIMEOUT: Duration = Duration::from_secs(20);

/// The review of the definition `name`. `None` if it is of the current revision.
///
/// # Errors
/// `Internal` if the planning task fails.
pub async fn of(sql: &Sql, catalog: &Arc<Catalog>, name: &str) -> Result<Option<Arc<Review>>> {
    if !catalog.definition(name).is_some_and(is_outdated) {
        return Ok(None);
    }
    let sql = sql.with_caller(Caller::default());
    let (planner, catalog, table) = (sql.clone(), catalog.clone(), name.to_owned());
    let planned = tokio::task::spawn_blocking(move || planner.review(&catalog, &table)).await;
    let Some(mut review) = planned.map_err(|e| Error::internal(format!("the review of '{name}' failed: {e}")))? else { return Ok(None) };
    // With `check` alone, every version starts at the time of its run.
    if let Strategy::Scd2(spec) = &review.artifact.strategy
        && spec.updated_at.is_some()
    {
        match tokio::time::timeout(OVERLAP_CHECK_TIMEOUT, has_overlap(&sql, name, spec)).await {
            Ok(Ok(false)) => {}
            Ok(Ok(true)) => Arc::make_mut(&mut review).defects.push(Defect::OverlappingVersions),
            Ok(Err(_)) | Err(_) => Arc::make_mut(&mut review).defects.push(Defect::UncheckedVersions),
        }
    }
    Ok(Some(review))
}

/// The deployed definitions against which a project is compiled for `environment`, with their reviews.
///
/// # Errors
/// As [`of`].
pub async fn deployed(sql: &Sql, environment: &str) -> Result<Deployed> {
    reviewed(sql, Deployed::of(&sql.cluster().catalog(), environment)).await
}

/// Adds the reviews to deployed definitions.
///
/// # Errors
/// As [`of`].
pub async fn reviewed(sql: &Sql, mut deployed: Deployed) -> Result<Deployed> {
    let catalog = sql.cluster().catalog();
    for name in deployed.names() {
        if let Some(review) = of(sql, &catalog, &name).await? {
            deployed.add_review(&name, review);
        }
    }
    Ok(deployed)
}

async fn has_overlap(sql: &Sql, table: &str, spec: &Scd2Spec) -> Result<bool> {
    let table = table.split('.').map(quoted_name).collect::<Vec<_>>().join(".");
    let key = spec.key.iter().map(|name| quoted_name(name)).collect::<Vec<_>>().join(", ");
    let (from, to) = (quoted_name(spec.valid_from()), quoted_name(spec.valid_to()));
    let versions = format!("SELECT {from} < lag({to}) OVER (PARTITION BY {key} ORDER BY {from}) AS early FROM {table}");
    let found = sql.query(SqlVersion::V2, &format!("SELECT 1 FROM ({versions}) AS v WHERE early LIMIT 1"), Vec::new()).await?;
    found.try_any(|batch| std::future::ready(batch.num_rows() > 0)).await.map_err(|e| from_datafusion(&e))
}
