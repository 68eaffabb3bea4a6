//! Change plans: a compiled project and the catalog in, the changes that an apply would make to one environment out.
//!
//! If a table's schema stays the same, it is changed in place and its windows are recomputed one by one. Otherwise a new table is
//! built in the environment [`NEXT`], together with the changed definitions that read it. It replaces the serving table once it
//! has caught up (a blue-green deployment).
//!
//! - `sources`, `seeds`: changes to raw tables.
//! - `affected`: the tables downstream of a change.
//! - `frozen`: windows that are not recomputed.
//! - `guards`: changes that are rejected.
//! - `renames`: tables that move to another name.
//! - `sample`: environments that compute only recent windows.
//! - `widening`: added columns that need no full rebuild.

mod affected;
mod frozen;
mod guards;
mod renames;
mod sample;
mod seeds;
mod sources;
mod widening;

pub(super) use frozen::{NEEDS_WINDOWS, lost_without_windows};
pub use sources::SourceChange;
pub(crate) use sources::loses_tag;

use crate::artifact::retained_history::Frozen;
use crate::artifact::{Artifact, DevState};
use crate::definition::problem::Problem;
use crate::due::returning_rows_warning;
use crate::project::{Compiled, NodeState};
use common::ids::TableId;
use common::schema::{ColumnSpec, KeyPartSpec, Table, TableSpec};
use common::time::Micros;
use common::version::{RangeSet, VersionMap};
use common::{Error, Result};
use protocol::catalog::{Catalog, Definition};
use protocol::environment::{NEXT, name_in, split};
use sample::Sample;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// What becomes of one definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// It is new: all of its windows are computed.
    Added,
    /// Columns go or change their type, rows change while columns come, or the key is another one: it is built beside what serves.
    Breaking,
    /// It gets more columns: it is built beside what serves.
    Additive,
    /// Its table keeps its form, its rows may differ: all of its windows are computed anew.
    Changed,
    /// Its rows stay; only what is said of them, its tests or its timing differ.
    Metadata,
    /// It is not changed itself, but reads what is: an environment has a table of its own for it.
    Affected,
    /// Nothing.
    Unchanged,
    /// The project has it no more: it is retired.
    Removed,
    /// It is wrong: it stays as it serves.
    Failed,
    /// It reads what is wrong: it stays as it serves.
    Blocked,
}

/// A definition and what becomes of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// `dataset.name`.
    pub name: String,
    /// Its file, relative to the project; empty if it is gone.
    pub file: String,
    /// What becomes of it.
    pub change: Change,
    /// The name that its table has so far, with which it moves.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renamed_from: Option<String>,
    /// Columns that are new.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns_added: Vec<String>,
    /// Columns that go, or change their type or place in the key.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub columns_lost: Vec<String>,
    /// Tables that read it, through others too: they are compared anew when its rows change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub affects: Vec<String>,
    /// Tables that it waits for, as they are wrong.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocked_by: Vec<String>,
    /// Windows to compute anew; 1 for a table without windows. New tables have as many as their inputs have times.
    #[serde(default)]
    pub windows: u64,
    /// Windows that cannot be computed anew, as an input no longer holds all that they read.
    #[serde(default)]
    pub frozen: u64,
    /// Rows that its table has now, where they are computed anew. Who can ask the cluster fills it in.
    #[serde(default)]
    pub rows: u64,
    /// Bytes of what it reads to compute them, at most; as `rows`.
    #[serde(default)]
    pub bytes: u64,
    /// What it reads.
    #[serde(default)]
    pub inputs: Vec<String>,
    /// What its author should know.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Why its deployed definition does not run, and the command that ends the wait.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repair: Option<String>,
    /// Whether it is a view, for which nothing is computed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub view: bool,
}

/// What a plan is for.
#[derive(Clone, Copy, Debug, Default)]
pub struct PlanOptions<'a> {
    /// `""` is production.
    pub environment: &'a str,
    /// Whether definitions that the project does not have are retired.
    pub prune: bool,
    /// Wall clock.
    pub now: Micros,
    /// What becomes of windows that cannot be computed anew; `None`: that is a problem.
    pub frozen: Option<Frozen>,
    /// Windows before it keep the rows that they have.
    pub forward_only: Option<Micros>,
    /// An environment computes the windows from this time on, and of earlier ones only what these read.
    pub sample_from: Option<Micros>,
    /// Seeds that are loaded into tables of their own, and not into production's: for another environment those whose rows differ,
    /// for production those that get another form.
    pub seeds: &'a [String],
    /// Versions of production's tables at which an environment stays; empty: it follows.
    pub fixed: &'a [(TableId, VersionMap)],
}

impl<'a> PlanOptions<'a> {
    /// Where what does not go into production's tables is built.
    fn aside(&self) -> &'a str {
        if self.environment.is_empty() { NEXT } else { self.environment }
    }
}

/// A definition to submit.
#[derive(Clone, Debug, PartialEq)]
pub struct Put {
    /// Where it is built.
    pub environment: String,
    /// The definition.
    pub artifact: Artifact,
    /// The definition whose table it takes over.
    pub renamed_from: Option<String>,
    /// Its table may begin as a clone of production's, so that only what differs is computed.
    pub cloned: bool,
    /// So it may although it has more columns, and only these are computed. Not to be trusted before [`Plan::verify_additive_changes`].
    pub widens: bool,
}

/// The difference between a project and an environment.
#[derive(Clone, Debug, PartialEq)]
pub struct Plan {
    /// The definitions that it is based on, see [`Catalog::definitions_version`].
    pub base: u64,
    /// Every definition of either, inputs first, removed ones last.
    pub entries: Vec<Entry>,
    /// Raw tables to create first.
    pub create: Vec<TableSpec>,
    /// Raw tables that get another spec.
    pub change: Vec<SourceChange>,
    /// Definitions to submit, inputs first.
    pub put: Vec<Put>,
    /// Names of definitions to remove, and of seeds that the environment is not to have for itself any more, its mark included.
    pub remove: Vec<String>,
    /// What is wrong with the project; if anything is, only what [`super::partial_apply::drop_blocked_entries`] leaves may be applied.
    pub problems: Vec<Problem>,
    /// The files whose problem is that they would lose rows which cannot be recomputed. [`PlanOptions::frozen`] decides on those.
    pub irreplaceable: BTreeSet<String>,
}

/// Compares a compiled project with an environment.
///
/// # Errors
/// `Internal` if an artifact does not encode.
pub fn plan(compiled: &Compiled, catalog: &Catalog, options: PlanOptions<'_>) -> Result<Plan> {
    let mut plan = Plan {
        base: catalog.definitions_version,
        entries: Vec::new(),
        create: Vec::new(),
        change: Vec::new(),
        put: Vec::new(),
        remove: Vec::new(),
        problems: compiled.problems().cloned().collect(),
        irreplaceable: BTreeSet::new(),
    };
    if options.environment.is_empty() {
        plan.create.extend(compiled.seeds.iter().map(|s| &s.spec).filter(|s| catalog.table(&s.name).is_none()).cloned());
    }
    sources::place(compiled, catalog, options, &mut plan);
    for change in &mut plan.change {
        change.warnings.extend(frozen::longer_retention_warning(catalog, &change.spec, options.now));
        change.warnings.extend(frozen::new_totals_warning(compiled.artifacts(), catalog, &change.spec));
        change.warnings.extend(returning_rows_warning(catalog, &change.spec, options.now));
    }
    let defined = compiled.nodes.iter().map(|node| node.name.as_str()).collect();
    let beside = seeds::apart(compiled, catalog, options, &mut plan.remove);
    let production = catalog.definitions.values().filter(|d| d.environment().is_empty());
    let base = production.map(|d| d.applied_at).max().unwrap_or_default();
    let sample = options.sample_from.map(|from| Sample::of(compiled, from)).unwrap_or_default();
    let specs = plan.change.iter().map(|change| &change.spec).chain(compiled.artifacts().map(|artifact| &artifact.spec));
    let expiring = frozen::with_shorter_retentions(catalog, specs);
    let mut builder = PlanBuilder { catalog, expiring, options, defined, beside, moved: BTreeSet::new(), base, sample };
    for node in &compiled.nodes {
        let mut entry = Entry { repair: compiled.repairs.get(&node.name).cloned(), ..Entry::of(&node.name, &node.file) };
        match &node.state {
            NodeState::Compiled(artifact) => builder.place(artifact, &mut entry, &mut plan)?,
            NodeState::Failed(_) => entry.change = Change::Failed,
            NodeState::Blocked(by) => (entry.change, entry.blocked_by) = (Change::Blocked, by.clone()),
        }
        builder.moved.extend(entry.renamed_from.clone());
        plan.entries.push(entry);
    }
    builder.prune(compiled, &mut plan);
    affected::fill(&mut plan, catalog);
    Ok(plan)
}

impl Entry {
    fn of(name: &str, file: &str) -> Self {
        Self {
            name: name.to_owned(),
            file: file.to_owned(),
            change: Change::Unchanged,
            renamed_from: None,
            columns_added: Vec::new(),
            columns_lost: Vec::new(),
            affects: Vec::new(),
            blocked_by: Vec::new(),
            windows: 0,
            frozen: 0,
            rows: 0,
            bytes: 0,
            inputs: Vec::new(),
            warnings: Vec::new(),
            repair: None,
            view: false,
        }
    }
}

/// Decides where each definition is built, in dependency order.
struct PlanBuilder<'a> {
    catalog: &'a Catalog,
    /// The catalog that decides which windows are frozen once the plan is applied.
    expiring: Cow<'a, Catalog>,
    options: PlanOptions<'a>,
    /// Names that the project has definitions of.
    defined: BTreeSet<&'a str>,
    /// Names of definitions that are not built in the place of what serves, and of seeds that differ there.
    beside: BTreeSet<String>,
    /// The former names of the tables that keep their rows under a new one.
    moved: BTreeSet<String>,
    /// See [`DevState::base`].
    base: Micros,
    sample: Sample,
}

impl<'a> PlanBuilder<'a> {
    fn place(&mut self, artifact: &Artifact, entry: &mut Entry, plan: &mut Plan) -> Result<()> {
        let (renamed, unrenamed) = self.renamed(artifact, &plan.entries).map_or_else(|why| (None, Some(why)), |old| (old, None));
        entry.renamed_from = renamed.map(|old| old.name.clone());
        let serving = self.catalog.definition(&artifact.name).or(renamed);
        let aside = self.options.aside();
        let name_aside = name_in(aside, &artifact.name);
        let built = self.catalog.definition(&name_aside);
        self.compare(artifact, serving, entry);
        let stay = self.retention(artifact, (serving, built), entry, plan);
        let artifact = &Artifact { earlier: stay.earlier, ..artifact.clone() };
        let document = artifact.to_document()?;
        if entry.change == Change::Unchanged && serving.is_some_and(|serving| !is_deployed_as(serving, artifact, &document)) {
            entry.change = Change::Metadata;
        }
        (entry.inputs, entry.view) = (artifact.dependencies(), artifact.spec.is_view());
        entry.warnings = artifact.warnings.iter().cloned().chain(unrenamed).collect();
        if entry.change == Change::Added {
            entry.warnings.extend(self.never_built(artifact));
        }
        let is_beside = self.is_beside(artifact, entry, stay.dropped);
        if matches!(entry.change, Change::Changed | Change::Metadata) && !(is_beside && self.options.environment.is_empty()) {
            entry.warnings.extend(serving.into_iter().flat_map(|serving| self.stale_rows(artifact, serving)));
        }
        if is_beside {
            let widens = entry.change == Change::Additive && serving.is_some_and(|serving| self.may_widen(artifact, serving));
            self.beside.insert(artifact.name.clone());
            if let Some(old) = entry.renamed_from.take() {
                entry.change = Change::Added;
                entry.warnings.push(self.not_renamed(&old, "its frozen windows are dropped", false));
            }
            if entry.change == Change::Unchanged {
                entry.change = Change::Affected;
            }
            entry.warnings.extend(self.sample.why_whole(artifact));
            let artifact = Artifact { trial: self.trial(artifact), ..artifact.clone() };
            let document = artifact.to_document()?;
            if !built.is_some_and(|built| is_deployed_as(built, &artifact, &document)) {
                self.guard(&artifact, serving, entry, true, plan);
                let cloned = artifact.trial.is_some();
                plan.put.push(Put { environment: aside.to_owned(), cloned, widens, artifact, renamed_from: None });
            }
            return Ok(());
        }
        self.guard(artifact, serving, entry, false, plan);
        self.guard_copy(artifact, built, plan);
        // What was to take its place is not wanted any more.
        plan.remove.extend(built.map(|_| name_aside));
        if entry.change != Change::Unchanged {
            let (environment, renamed_from) = (String::new(), entry.renamed_from.clone());
            plan.put.push(Put { environment, artifact: artifact.clone(), renamed_from, cloned: false, widens: false });
        }
        Ok(())
    }

    /// What it is to remember of production; `None` for production itself.
    fn trial(&self, artifact: &Artifact) -> Option<DevState> {
        let is_read = |id: TableId| self.catalog.table_by_id(id).is_some_and(|table| artifact.input(&table.name).is_some());
        let fixed = self.options.fixed.iter().filter(|(id, _)| is_read(*id)).cloned().collect();
        let drops_frozen = self.options.frozen == Some(Frozen::Drop);
        let sample_from = self.sample.from(artifact);
        (!self.options.environment.is_empty()).then_some(DevState { base: self.base, fixed, drops_frozen, sample_from })
    }

    /// Whether a definition is built beside what serves.
    fn is_beside(&self, artifact: &Artifact, entry: &Entry, dropped: bool) -> bool {
        let reads_beside = artifact.inputs.iter().any(|i| self.beside.contains(&i.name));
        match self.options.environment {
            "" => {
                dropped
                    || matches!(entry.change, Change::Breaking | Change::Additive)
                    || (reads_beside && entry.change != Change::Unchanged && !self.must_stay(artifact, entry))
            }
            _ => reads_beside || entry.change != Change::Unchanged,
        }
    }

    fn compare(&self, artifact: &Artifact, serving: Option<&Definition>, entry: &mut Entry) {
        let Some(serving) = serving else {
            entry.change = Change::Added;
            return;
        };
        let table = self.catalog.table_by_id(serving.table);
        let same_form = table.is_none_or(|t| t.spec.fits(&TableSpec { name: t.name.clone(), ..artifact.spec.clone() }));
        entry.change = match () {
            () if !same_form => form(table.map(AsRef::as_ref), &artifact.spec, entry),
            () if serving.fingerprint != artifact.fingerprint => Change::Changed,
            () => Change::Unchanged,
        };
        if matches!(entry.change, Change::Breaking | Change::Additive | Change::Changed) && !artifact.spec.is_view() {
            entry.windows = self.windows(artifact, serving);
        }
    }

    /// Windows that have been published, and so are computed anew.
    fn windows(&self, artifact: &Artifact, serving: &Definition) -> u64 {
        let Some(published) = self.catalog.published(serving.table) else { return 0 };
        let start = artifact.window.as_ref().and_then(|w| Some(w.windows.floor(w.start?))).max(self.sample.from(artifact));
        let sampled = self.served(artifact, published).intersect(&RangeSet::of(start.unwrap_or(Micros::MIN), Micros::MAX));
        match &artifact.window {
            Some(_) => frozen::count(artifact, &sampled),
            None => u64::from(published.version.0 > 0),
        }
    }

    fn prune(&self, compiled: &Compiled, plan: &mut Plan) {
        let environment = self.options.environment;
        if !self.options.prune {
            return;
        }
        let mut kept: BTreeSet<_> = compiled.nodes.iter().map(|n| name_in(environment, &n.name)).collect();
        kept.extend(plan.entries.iter().filter_map(|e| e.renamed_from.clone()));
        let members = self
            .catalog
            .definitions
            .values()
            .filter(|d| d.environment() == environment && self.catalog.origin_of(&d.name) == compiled.origin);
        for gone in members.filter(|d| !kept.contains(&d.name) && crate::rollup::deployed(d).is_none()) {
            plan.remove.push(gone.name.clone());
            plan.entries.push(Entry { change: Change::Removed, ..Entry::of(&split(&gone.name).1, "") });
        }
    }
}

/// Whether a deployed definition is `artifact`, whose encoding is `document`. Its format and its own fingerprint do not count, nor
/// does the [`DevState`] that a promoted definition still has.
fn is_deployed_as(deployed: &Definition, artifact: &Artifact, document: &str) -> bool {
    if deployed.document == document {
        return true;
    }
    let Ok(mut old) = Artifact::from_document(&deployed.document) else { return false };
    old.trial.take_if(|_| artifact.trial.is_none());
    let old = Artifact { format: artifact.format, compiled_fingerprint: artifact.compiled_fingerprint.clone(), ..old };
    old.to_document().is_ok_and(|old| old == document)
}

/// How a table of another form differs: it only gets more columns, or more than that.
fn form(old: Option<&Table>, new: &TableSpec, entry: &mut Entry) -> Change {
    let Some(old) = old.map(|t| &t.spec) else { return Change::Breaking };
    let (was, is) = (columns(old), columns(new));
    entry.columns_added = is.iter().filter(|(name, _)| !was.iter().any(|(w, _)| w == name)).map(|(name, _)| name.clone()).collect();
    entry.columns_lost = was.iter().filter(|column| !is.contains(column)).map(|(name, _)| name.clone()).collect();
    let same = TableSpec { columns: old.columns.clone(), description: old.description.clone(), origin: old.origin.clone(), ..new.clone() };
    // A table whose rows begin to go by their age loses no column.
    let same_rest = TableSpec { families: old.families.clone(), ..same } == *old;
    if entry.columns_lost.is_empty() && same_rest { Change::Additive } else { Change::Breaking }
}

#[derive(PartialEq)]
enum ColumnForm<'a> {
    Key(&'a KeyPartSpec),
    Value(&'a ColumnSpec),
}

/// Key parts and columns by name, each with its form.
fn columns(spec: &TableSpec) -> Vec<(String, ColumnForm<'_>)> {
    let parts = spec.key.iter().map(|p| (p.name.clone(), ColumnForm::Key(p)));
    parts.chain(spec.columns.iter().map(|c| (c.name.clone(), ColumnForm::Value(c)))).collect()
}

impl Plan {
    /// Reclassifies an additive change as breaking, unless `keeps_rows(old, new)` confirms that the existing columns keep their
    /// rows.
    pub fn verify_additive_changes(
        &mut self,
        compiled: &Compiled,
        catalog: &Catalog,
        mut keeps_rows: impl FnMut(&Artifact, &Artifact) -> bool,
    ) {
        for entry in self.entries.iter_mut().filter(|entry| entry.change == Change::Additive) {
            let old = catalog.definition(&entry.name).and_then(|serving| Artifact::from_document(&serving.document).ok());
            if !old.zip(compiled.artifacts().find(|new| new.name == entry.name)).is_some_and(|(old, new)| keeps_rows(&old, new)) {
                entry.change = Change::Breaking;
                self.put.iter_mut().filter(|put| put.artifact.name == entry.name).for_each(|put| put.widens = false);
                let warning = match entry.columns_added.is_empty() {
                    true => "it is rebuilt, and its rows may change",
                    false => "its rows may change, in addition to the new columns",
                };
                entry.warnings.push(warning.into());
            }
        }
    }

    /// Nothing differs.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.create.is_empty() && self.change.is_empty() && self.put.is_empty() && self.remove.is_empty()
    }

    /// The plan, if all of it may be applied.
    ///
    /// # Errors
    /// `InvalidArgument`, with all that is wrong, one a line.
    pub fn check(&self) -> Result<&Self> {
        if self.problems.is_empty() {
            return Ok(self);
        }
        let all: Vec<_> = self.problems.iter().map(ToString::to_string).collect();
        Err(Error::invalid(all.join("\n")))
    }
}
