//! Review of a deployed artifact: its stored SQL and the deployed inputs go in, and its current analysis and its defects come out.

use super::session::{Planner, Plans};
use super::{columns, fingerprint, output, view};
use crate::analysis::lineage::{self, ColumnRef};
use crate::artifact::{Artifact, Defect, Review, Strategy};
use crate::definition::OnChange;
use common::schema::{KeyPartSpec, Table};
use common::{Error, Result};
use std::collections::BTreeSet;

/// Plans `stored` again. `inputs` have the names that its SQL uses, and stay registered.
pub(crate) fn review(planner: &mut Planner, stored: &Artifact, inputs: &[Table]) -> Review {
    analyze(planner, stored, inputs).unwrap_or_else(|error| Review::rejected(stored, inputs, error.message))
}

fn analyze(planner: &mut Planner, stored: &Artifact, inputs: &[Table]) -> Result<Review> {
    planner.select(stored.sql_version)?;
    inputs.iter().try_for_each(|table| planner.register(table))?;
    let parsed = planner.read(&stored.sql, stored.window.is_some())?;
    let (plans, is_view) = (planner.plan(&parsed)?, stored.strategy == Strategy::View);
    let plans = if is_view { view::described(planner, &parsed.sql, plans, !stored.spec.sql_types.is_empty())? } else { plans };
    let mut defects = Vec::new();
    if stored.is_outdated() && !is_view {
        defects.extend(planner.repairs(&parsed)?.into_iter().map(Defect::Semantics));
        defects.extend(missed_updates(stored, &plans, inputs).into_iter().map(Defect::MissedUpdates));
        defects.extend(retyped(stored, &plans)?);
    }
    let (mut artifact, lineage) = (stored.clone(), lineage::of(&plans.analyzed));
    columns::note(&plans.pruned, &lineage, &mut artifact.inputs);
    for column in &mut artifact.columns {
        let at = position(&plans, &column.name).ok_or_else(|| Error::invalid(format!("it has no column '{}'", column.name)))?;
        // Wrong rows can hold the values of other columns than the right rows would.
        let before = column.from.iter().filter(|_| !defects.is_empty());
        column.from = lineage.columns[at].iter().chain(before).cloned().collect::<BTreeSet<_>>().into_iter().collect();
    }
    artifact.conditions = lineage.conditions;
    let has_ambiguous_fingerprint = stored.is_outdated() && !fingerprint::omitted_structure(fingerprint::deciding(&plans))?.is_empty();
    Ok(Review { artifact, key: inferred_key(stored, &plans), defects, has_ambiguous_fingerprint })
}

fn inferred_key(stored: &Artifact, plans: &Plans) -> Vec<KeyPartSpec> {
    let mut key = stored.spec.key.clone();
    let time = stored.window.as_ref().map(|window| &window.time_column).or(stored.spec.time_column.as_ref());
    // The nullability of the time column, and of the key of an `scd2` table, is fixed.
    for part in key.iter_mut().filter(|part| Some(&part.name) != time && !matches!(stored.strategy, Strategy::Scd2(_))) {
        part.nullable = position(plans, &part.name).map_or(part.nullable, |at| plans.analyzed.schema().field(at).is_nullable());
    }
    key
}

fn position(plans: &Plans, column: &str) -> Option<usize> {
    plans.analyzed.schema().fields().iter().position(|field| field.name() == column)
}

/// The columns that decide the stored rows, and whose updates runners did not follow.
fn missed_updates(stored: &Artifact, plans: &Plans, inputs: &[Table]) -> BTreeSet<ColumnRef> {
    // An appended table follows whole rows. Without a list for every input, runners took the columns from the plan of a run.
    if stored.driver.is_some() || stored.inputs.iter().any(|input| input.columns.is_none()) {
        return BTreeSet::new();
    }
    let is_missed = |source: &&ColumnRef| {
        let table = inputs.iter().find(|table| table.name == source.table);
        // A key part changes only with its whole row, and the event time is always followed.
        let is_followed = table.is_some_and(|t| t.key_part(&source.column).is_some() || t.time_column.as_ref() == Some(&source.column));
        stored.omits(source) && !is_followed && stored.input(&source.table).is_some_and(|input| input.on_change == OnChange::Exact)
    };
    let lineage = lineage::of(fingerprint::deciding(plans));
    let values = stored.columns.iter().filter_map(|column| lineage.columns.get(position(plans, &column.name)?)).flatten();
    values.chain(&lineage.conditions).filter(is_missed).cloned().collect()
}

fn retyped(stored: &Artifact, plans: &Plans) -> Result<Vec<Defect>> {
    let definition = crate::definition::parse(&stored.file, &stored.yaml).map_err(|problem| problem.to_error())?;
    let mut columns = output::columns(&definition, plans.analyzed.schema()).map_err(|(_, message)| Error::invalid(message))?;
    columns.retain(|new| stored.columns.iter().any(|old| old.name == new.name && old.ty != new.ty));
    Ok(columns.into_iter().map(|column| Defect::Retyped(column.name, column.ty)).collect())
}
