//! What decides a table's rows, as two hashes.
//!
//! The [structure](super::structure) tells whether two definitions differ. The *fingerprint* names a definition in the catalog, in runs and
//! in stored rows. It starts as the hash of the plan's display, which is all that earlier releases have stored.

use super::session::Plans;
use crate::analysis::lineage;
use crate::artifact::{Artifact, OutputWindow, REVISION, Strategy};
use common::schema::KeyPartSpec;
use common::{Error, Result};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::LogicalPlan;
use serde::Serialize;
use sha2::{Digest, Sha256};
use sql_dialect::SqlVersion;
use sql_dialect::plan_traversal::PlanNode;

/// The number of rows of a `VALUES` list that DataFusion displays in a plan.
const DISPLAYED_VALUES_ROWS: usize = 5;

/// All that counts besides the plan. Descriptions, tests and timing do not.
#[derive(Serialize)]
struct Settings<'a> {
    strategy: &'a Strategy,
    window: &'a Option<OutputWindow>,
    key: &'a [KeyPartSpec],
    unique: &'a [String],
    /// What is read decides the rows where the author has narrowed it.
    reaches: Vec<(&'a str, &'a crate::analysis::bounds::Reach)>,
    /// The same plan text can give other rows under another version.
    #[serde(skip_serializing_if = "SqlVersion::is_v1")]
    sql_version: SqlVersion,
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
    let mut hash = Sha256::new();
    hash.update(text(plan)?);
    hash.update([0]);
    hash.update(&settings);
    let structure = super::structure::hash(plan, &settings).map_err(|e| Error::internal(format!("a plan cannot be encoded: {e}")))?;
    (artifact.fingerprint, artifact.structure) = (hex::encode(hash.finalize()), Some(structure));
    Ok(())
}

/// Another fingerprint for the same plan. It makes an apply recompute the rows that an earlier revision has stored.
pub(crate) fn of_repair(fingerprint: &str) -> String {
    hex::encode(Sha256::digest(format!("{fingerprint} {REVISION}")))
}

/// The smallest plan that decides the rows. That is the pruned one, unless pruning has dropped a column that a subquery refers to.
pub(super) fn deciding(plans: &Plans) -> &LogicalPlan {
    if lineage::of(&plans.pruned).has_unresolved { &plans.analyzed } else { &plans.pruned }
}

/// A plan with all that decides its rows.
pub(super) fn text(plan: &LogicalPlan) -> Result<String> {
    Ok(plan.display_indent_schema().to_string() + &omitted_values(plan)? + &omitted_structure(plan)?)
}

/// The parentheses and the outer `unnest`s that the display of a plan omits, with their places. Revision 0 has not hashed them.
pub(super) fn omitted_structure(plan: &LogicalPlan) -> Result<String> {
    let (mut text, mut place) = (String::new(), 0);
    let walked = plan.apply_plans(|node| {
        if matches!(node, LogicalPlan::Unnest(unnest) if unnest.options.preserve_nulls()) {
            text += &format!("\n{place} outer");
        }
        node.apply_exprs(|expr| {
            place += 1;
            text.extend(sql_dialect::exact_text(expr)?.map(|exact| format!("\n{place} {exact}")));
            Ok(TreeNodeRecursion::Continue)
        })
    });
    walked.map(|_| text).map_err(|e| Error::internal(format!("a plan cannot be walked: {e}")))
}

/// The values that the display of a plan omits.
fn omitted_values(plan: &LogicalPlan) -> Result<String> {
    let mut text = String::new();
    let walked = plan.apply_plans(|node| {
        if let LogicalPlan::Values(list) = node {
            text.extend(list.values.iter().skip(DISPLAYED_VALUES_ROWS).flatten().map(|value| format!("\n{value}")));
        }
        // The arguments of a table function are only in its provider.
        if let LogicalPlan::TableScan(scan) = node
            && scan.table_name.table().ends_with("()")
        {
            text += &format!("\n{:?}", source_as_provider(&scan.source)?);
        }
        Ok(TreeNodeRecursion::Continue)
    });
    walked.map(|_| text).map_err(|e| Error::internal(format!("a plan cannot be walked: {e}")))
}
