//! Compilation rules for views. A view is deployed as a definition with an empty table, and no change of its inputs triggers a run.

use super::column_type::stored_type;
use super::session::{Planner, Plans};
use crate::artifact::Input;
use crate::definition::{Need, OnChange};
use common::Result;

/// The plans of the view's columns that a table could store. Only these are described in the catalog, but readers see all columns.
pub(super) fn described(planner: &Planner, sql: &str, plans: Plans, has_sql_types: bool) -> Result<Plans> {
    let fields = plans.analyzed.schema().fields().clone();
    let storable: Vec<&str> =
        fields.iter().filter(|field| stored_type(field, has_sql_types).is_ok()).map(|field| field.name().as_str()).collect();
    if storable.is_empty() || storable.len() == fields.len() {
        return Ok(plans);
    }
    planner.plan(&planner.read(&sql_dialect::parse::only(sql, storable), false)?)
}

/// Keeps the inputs as dependencies whose changes are not followed.
pub(super) fn ignore_changes(inputs: &mut [Input]) {
    for input in inputs {
        (input.need, input.on_change) = (Need::Latest, OnChange::Ignore);
        input.why = "a view is evaluated by its readers".to_owned();
    }
}
