//! What decides a table's rows, as two hashes.
//!
//! The [structure](super::structure) tells whether two definitions differ. The *fingerprint* names a definition in the catalog, in runs and
//! in stored rows. It starts as the hash of the structure with all details.

use super::session::Plans;
use crate::analysis::lineage;
use crate::artifact::{Artifact, OutputWindow, Strategy};
use common::schema::KeyPartSpec;
use common::{Error, Result};
use datafusion::logical_expr::LogicalPlan;
use serde::Serialize;

/// All that counts besides the plan. Descriptions, tests and timing do not.
#[derive(Serialize)]
struct Settings<'a> {
    strategy: &'a Strategy,
    window: &'a Option<OutputWindow>,
    key: &'a [KeyPartSpec],
    unique: &'a [String],
    /// What is read decides the rows where the author has narrowed it.
    reaches: Vec<(&'a str, &'a crate::analysis::bounds::Reach)>,
    sql_version: u8,
}

/// Hashes the plan as it would run, with the types of all its columns, and the settings.
/// Comments, layout, names of macros and columns that are not read change nothing.
pub(super) fn set(artifact: &mut Artifact, plan: &LogicalPlan) -> Result<()> {
    let settings = Settings {
        strategy: &artifact.strategy,
        window: &artifact.window,
        key: &artifact.spec.key,
        unique: &artifact.unique,
        reaches: artifact.inputs.iter().map(|i| (i.name.as_str(), &i.reach)).collect(),
        sql_version: artifact.sql_version,
    };
    let settings =
        serde_json::to_vec(&settings).map_err(|e| Error::internal(format!("settings of '{}' do not encode: {e}", artifact.name)))?;
    let hashes = super::structure::hashes(plan, &settings).map_err(|e| Error::internal(format!("a plan cannot be encoded: {e}")))?;
    (artifact.fingerprint, artifact.structure) = (hashes.complete, Some(hashes.structure));
    Ok(())
}

/// The smallest plan that decides the rows. That is the pruned one, unless pruning has dropped a column that a subquery refers to.
pub(super) fn deciding(plans: &Plans) -> &LogicalPlan {
    if lineage::of(&plans.pruned).has_unresolved { &plans.analyzed } else { &plans.pruned }
}
