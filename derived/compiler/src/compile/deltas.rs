//! Delta support: tells from schemas alone whether a definition has a delta plan, and which lookups it would make.
//!
//! Runners plan for themselves, so the result is not stored. It serves `explain`, and the validation of `refresh: incremental`.

use super::session::{NewSession, Planner};
use crate::artifact::{Artifact, DeltaSupport};
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use delta::{Access, AccessPaths, DeltaPlan, Path};
use protocol::catalog::InputLookup;

/// The size that every input is assumed to have.
const ASSUMED_ROWS: u64 = 1_000_000;
/// The rows that one value of a column is assumed to select.
const ASSUMED_FAN_OUT: f64 = 10.0;

/// The reason for a cast that fails in a rebuild too.
pub(super) const MAP_CAST: &str =
    "a map cannot be cast to that type: select single attributes, as in attrs->>'price', or write to_json(attrs)";

/// Analyzes a compiled definition. `inputs` have the names that its SQL uses.
///
/// # Errors
/// `InvalidArgument` if its SQL does not resolve against them.
pub fn delta_support(session: NewSession<'_>, artifact: &Artifact, inputs: &[Table]) -> Result<DeltaSupport> {
    let mut planner = Planner::new(&session()?);
    inputs.iter().try_for_each(|table| planner.register(table))?;
    analyze(&planner, artifact, &inputs.iter().collect::<Vec<_>>())
}

/// The same with a planner that has the inputs.
pub(super) fn analyze(planner: &Planner, artifact: &Artifact, inputs: &[&Table]) -> Result<DeltaSupport> {
    if let Some(why) = artifact.delta_obstacle(inputs.iter().copied()) {
        return Ok(DeltaSupport::Impossible(why));
    }
    let some_window = artifact.window.as_ref().map(|window| (window.windows.floor(Micros(0)), window.windows.next(Micros(0))));
    let query = artifact.queries(some_window).pop().ok_or_else(|| Error::internal("the definition has no query"))?;
    let clocked = artifact.uses_run_time.then(|| planner.with_clock(&query.sql));
    let (sql, planner) = clocked.as_ref().map_or((&query.sql, planner), |(sql, planner)| (sql, planner));
    let optimized = planner.optimized(&planner.plan(&planner.read(sql, some_window.is_some())?)?)?;
    Ok(match DeltaPlan::of_inputs(&optimized, planner.session(), artifact.state_layout(), inputs.iter().copied()) {
        Ok(plan) => {
            let lookups = plan.lookups(&RowKeys(inputs)).into_iter();
            DeltaSupport::Possible(lookups.map(|index| InputLookup { table: index.table, columns: index.columns }).collect())
        }
        Err(why) if why.0.contains("Unsupported CAST from Map") => DeltaSupport::Impossible(MAP_CAST.to_owned()),
        Err(why) => DeltaSupport::Impossible(why.0),
    })
}

/// The access paths of tables without indexes.
struct RowKeys<'a>(&'a [&'a Table]);

impl AccessPaths for RowKeys<'_> {
    fn access(&self, table: &str, columns: &[String]) -> Access {
        let parts = self.0.iter().filter(|input| input.name == table).flat_map(|input| input.spec.unsalted_key());
        let given: Vec<bool> = parts.map(|part| columns.contains(&part.name)).collect();
        let path = if given.first() == Some(&true) { Path::Key } else { Path::Scan };
        let rows_per_key = if path == Path::Key && !given.contains(&false) { 1.0 } else { ASSUMED_FAN_OUT };
        Access { path, rows_per_key, table_rows: ASSUMED_ROWS }
    }
}
