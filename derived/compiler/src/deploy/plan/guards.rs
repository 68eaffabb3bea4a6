//! Plan guards: reject changes that would discard the history of an `scd2` table, leave a deployed table reading a view, or
//! replace the roll-up of a metrics table.

use super::{Change, Entry, Plan, PlanBuilder};
use crate::artifact::retained_history::Frozen;
use crate::artifact::{Artifact, Strategy, has_history};
use crate::definition::problem::Problem;
use protocol::catalog::Definition;

impl PlanBuilder<'_> {
    /// Adds a problem if `artifact` must not replace `serving`. `is_rebuilt`: it would get a new table.
    pub(super) fn guard(&self, artifact: &Artifact, serving: Option<&Definition>, entry: &Entry, is_rebuilt: bool, plan: &mut Plan) {
        let Some(serving) = serving else { return };
        if let Some(rollup) = crate::rollup::deployed(serving) {
            let why = format!("'{}' belongs to {}: use another name", serving.name, rollup.file);
            return plan.problems.push(Problem::in_file(&artifact.file, why));
        }
        // An environment leaves production's tables alone until it is promoted.
        if !self.options.environment.is_empty() || entry.change == Change::Unchanged {
            return;
        }
        let lost = self.lost_history(artifact, serving, entry, is_rebuilt);
        plan.irreplaceable.extend(lost.is_some().then(|| artifact.file.clone()));
        let why = lost.or_else(|| self.stranded_reader(artifact, serving));
        plan.problems.extend(why.map(|why| Problem::in_file(&artifact.file, format!("{}: {why}", artifact.name))));
    }

    /// Adds a problem if an environment would lose a history, because the project now defines the table as production does.
    pub(super) fn guard_copy(&self, artifact: &Artifact, copy: Option<&Definition>, plan: &mut Plan) {
        let is_guarded = !self.options.environment.is_empty() && self.options.frozen != Some(Frozen::Drop);
        if let Some(Definition { name, .. }) = copy.filter(|copy| is_guarded && has_history(copy)) {
            let why = format!("production defines it alike, so {name} would be dropped with its scd2 history; --drop-frozen discards it");
            plan.problems.push(Problem::in_file(&artifact.file, format!("{}: {why}", artifact.name)));
        }
    }

    fn lost_history(&self, artifact: &Artifact, serving: &Definition, entry: &Entry, is_rebuilt: bool) -> Option<String> {
        let is_scd2 = matches!(artifact.strategy, Strategy::Scd2(_));
        if (is_scd2 && !is_rebuilt) || self.options.frozen == Some(Frozen::Drop) || !has_history(serving) {
            return None;
        }
        // The author of an outdated definition has not asked for its new types.
        let outdated = Artifact::from_document(&serving.document).ok().filter(Artifact::is_outdated);
        let mut deployed = outdated.iter().flat_map(|old| &old.columns);
        let retyped = deployed.find(|was| artifact.columns.iter().any(|is| is.name == was.name && is.ty != was.ty));
        let remedy = match (retyped, entry.change) {
            (Some(column), _) => format!("cast the column '{}' to its deployed type {}", column.name, column.ty),
            (None, Change::Changed | Change::Metadata) if is_scd2 => "apply the change of its inputs first and wait until it serves".into(),
            _ => "keep its columns, key and strategy, or define the new table under another name".into(),
        };
        Some(format!("this change would discard its scd2 history, which cannot be recomputed: {remedy}; --drop-frozen discards it"))
    }

    /// A table that becomes a view must have all its deployed readers recompiled along with it.
    fn stranded_reader(&self, artifact: &Artifact, serving: &Definition) -> Option<String> {
        let was_view = self.catalog.table_by_id(serving.table).is_some_and(|table| table.spec.is_view());
        if artifact.strategy != Strategy::View || was_view || self.options.prune {
            return None;
        }
        let reads_it = |reader: &Definition| Artifact::from_document(&reader.document).is_ok_and(|a| a.input(&serving.name).is_some());
        let mut others =
            self.catalog.definitions.values().filter(|d| d.environment().is_empty() && !self.defined.contains(d.name.as_str()));
        let reader = others.find(|reader| reads_it(reader))?;
        Some(format!(
            "it cannot become a view while the deployed '{}' reads its rows: apply that definition too, or remove it",
            reader.name
        ))
    }
}
