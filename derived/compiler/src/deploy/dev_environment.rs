//! Development environments: how they read production's tables, and the preconditions for promotion and rollback.

use super::plan::{NEEDS_WINDOWS, lost_without_windows};
use crate::artifact::{Artifact, has_history};
use crate::definition::Expired;
use crate::due::{expired_results, frozen};
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use protocol::catalog::{Catalog, Definition};
use protocol::environment::split;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// How an environment reads the tables that it shares with production.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Inputs {
    /// At their newest versions.
    #[default]
    Follow,
    /// As they were when it was applied. Nothing is copied: tablets keep what the cursors of its tables pin.
    Clone,
}

/// Whether the definitions of an environment may take the place of production's.
///
/// # Errors
/// `FailedPrecondition`, with what to do: production has changed one of them since, or what they read; their inputs are clones; or
/// windows, results of expired rows or an `scd2` history would be lost.
pub fn check_promotion(catalog: &Catalog, members: &[&Definition], now: Micros) -> Result<()> {
    for member in members {
        let artifact = Artifact::from_document(&member.document)?;
        let Some(trial) = &artifact.trial else { continue };
        let again = format!("apply environment '{}' again", member.environment());
        if !trial.fixed.is_empty() {
            return Err(Error::refused(format!("'{}' reads clones, and is behind production: {again} with --inputs follow", member.name)));
        }
        if let Some(moved) = upstream(catalog, member).into_iter().find(|d| d.applied_at > trial.base) {
            let (name, at) = (&moved.name, moved.applied_at);
            return Err(Error::refused(format!("production has changed '{name}' at {at}: bring that into your files, and {again}")));
        }
        if !trial.drops_frozen && catalog.definition(&artifact.name).is_some_and(has_history) {
            return Err(Error::refused(format!(
                "promoting '{}' would replace the scd2 history of production: apply the change to production, or {again} with --drop-frozen",
                member.name
            )));
        }
        if !trial.drops_frozen
            && artifact.expired != Some(Expired::Drop)
            && let Some(why) = catalog.definition(&artifact.name).and_then(|serving| expired_results(serving, catalog))
        {
            return Err(Error::refused(format!("the promotion replaces '{}', but {why} {again} with --drop-frozen", artifact.name)));
        }
        let loses_windows = |serving| lost_without_windows(catalog, serving, &artifact, now) > 0;
        if !trial.drops_frozen && catalog.definition(&artifact.name).is_some_and(loses_windows) {
            return Err(Error::refused(format!("cannot promote '{}': {NEEDS_WINDOWS}", member.name)));
        }
        if let Some((from, _)) = lost(catalog, member, &artifact, now).ranges().first().filter(|_| !trial.drops_frozen) {
            return Err(Error::refused(format!(
                "'{}' lacks frozen windows that production's table has, from {from} on: {again} with --keep-frozen or --drop-frozen",
                member.name
            )));
        }
    }
    Ok(())
}

/// Production's definition of the same name, and all of production's that a member reads, through others too.
fn upstream<'a>(catalog: &'a Catalog, member: &Definition) -> Vec<&'a Definition> {
    let mut found = Vec::from_iter(catalog.definition(&split(&member.name).1));
    let (mut left, mut seen) = (vec![member.table], BTreeSet::new());
    while let Some(table) = left.pop() {
        let inputs = catalog.published(table).into_iter().flat_map(|published| &published.inputs).filter(|f| seen.insert(f.input));
        for input in inputs.filter_map(|f| catalog.definition(&catalog.table_by_id(f.input)?.name)).filter(|d| d.environment().is_empty()) {
            found.push(input);
            left.push(input.table);
        }
    }
    found
}

/// Frozen windows that production's table has and a member has not, although it is meant to begin before them.
fn lost(catalog: &Catalog, member: &Definition, artifact: &Artifact, now: Micros) -> RangeSet {
    let windows = |table| catalog.published(table).map(|published| published.windows.clone()).unwrap_or_default();
    let (Some(serving), Some(window)) = (catalog.definition(&artifact.name), &artifact.window) else { return RangeSet::empty() };
    let meant = RangeSet::of(window.start.max(window.kept_from(now)).unwrap_or(Micros::MIN), Micros::MAX);
    // Those that are kept are taken over when a sample is completed.
    let coming = artifact.sample_from().map_or_else(RangeSet::empty, |_| artifact.kept(&RangeSet::all()));
    windows(serving.table).subtract(&windows(member.table).union(&coming)).intersect(&frozen(artifact, catalog, now)).intersect(&meant)
}

/// Refuses to bring back stored rows together with a definition that lacks an opt-out. No run could correct them.
fn check_opt_outs(catalog: &Catalog, members: &[&Definition]) -> Result<()> {
    let mut tables = members.iter().filter_map(|member| catalog.table_by_id(member.table));
    if tables.all(|table| table.spec.is_view() || split(&table.name).0.is_empty()) {
        return Ok(());
    }
    for member in members {
        let artifact = Artifact::from_document(&member.document)?;
        let mut inputs = artifact.inputs.iter().filter_map(|input| catalog.table(&input.name));
        if let Some(input) = inputs.find(|input| artifact.check_opt_out(input).is_err()) {
            return Err(Error::refused(format!(
                "a rollback would bring back rows of '{}' from before the opt-out of '{}': apply its old files instead",
                artifact.name, input.name
            )));
        }
    }
    Ok(())
}

/// Refuses to bring back a definition that reads a column which its input has lost since. It could not run.
fn check_columns(catalog: &Catalog, members: &[&Definition]) -> Result<()> {
    let restored: BTreeSet<String> = members.iter().map(|member| split(&member.name).1).collect();
    for member in members {
        let artifact = Artifact::from_document(&member.document)?;
        for input in artifact.inputs.iter().filter(|input| !restored.contains(&input.name)) {
            let Some(table) = catalog.resolve(member.environment(), &input.name) else { continue };
            let sources = artifact.columns.iter().flat_map(|output| &output.from).chain(&artifact.conditions);
            let mut read = input.columns.iter().flatten().chain(sources.filter(|from| from.table == input.name).map(|from| &from.column));
            let (schema, had) = (table.full_arrow_schema(), |name: &str| table.former_columns.iter().any(|former| former.name == name));
            if let Some(column) = read.find(|name| (input.derived || had(name)) && schema.field_with_name(name).is_err()) {
                return Err(Error::refused(format!(
                    "a rollback would bring back SQL of '{}' that reads the column '{column}' of '{}', which has been renamed or dropped: \
                     restore that column first, or change the definition instead",
                    artifact.name, input.name
                )));
            }
        }
    }
    Ok(())
}

/// Whether definitions that a change has replaced may be put back.
///
/// # Errors
/// `FailedPrecondition`, with what to do: one counts on rows of a still earlier definition, which the change has overwritten,
/// an `scd2` history would be lost, rows from before an opt-out would return, or an input has lost a column that one reads.
pub fn check_rollback(catalog: &Catalog, members: &[&Definition]) -> Result<()> {
    check_opt_outs(catalog, members)?;
    check_columns(catalog, members)?;
    let kept = |definition: &Definition| Ok::<_, Error>(Artifact::from_document(&definition.document)?.kept(&RangeSet::all()));
    for member in members {
        let name = split(&member.name).1;
        if catalog.definition(&name).is_some_and(has_history) && !has_history(member) {
            return Err(Error::refused(format!(
                "a rollback would discard the scd2 history of '{name}': apply its old files with --drop-frozen instead"
            )));
        }
        let Some(serving) = catalog.definition(&name).filter(|serving| serving.table == member.table) else { continue };
        if let Some((_, until)) = kept(member)?.subtract(&kept(serving)?).ranges().last() {
            return Err(Error::refused(format!(
                "'{name}' had rows of an earlier definition before {until}, which have since been recomputed: apply its old files instead"
            )));
        }
    }
    Ok(())
}
