//! Deployment rights: checks a plan, a promotion or a schema change against the rights of its author.
//!
//! Runs read their inputs without a policy. The author of a definition must therefore see all data that it reads.

use crate::erasure::declares_subject;
use access_policy::Right;
use common::schema::TableSpec;
use common::{Error, Result};
use derived::Artifact;
use derived::artifact::Input;
use derived::deploy::plan::Plan;
use derived::project::Compiled;
use protocol::catalog::Catalog;
use protocol::environment::{self, name_in, split};
use query::authorization::Caller;

/// The checks of one caller against one catalog. Each fails with `PermissionDenied`.
#[derive(Clone, Copy, Debug)]
pub struct DeployRights<'a> {
    /// The author.
    pub caller: &'a Caller,
    /// The caller's catalog.
    pub catalog: &'a Catalog,
}

impl DeployRights<'_> {
    /// A plan compares the project's tables with the deployed ones, so these must be visible.
    pub(super) fn check_project(self, compiled: &Compiled, environment: &str) -> Result<()> {
        if self.caller.is_admin() {
            return Ok(());
        }
        for name in compiled.sources.iter().map(|source| &source.spec.name).chain(compiled.artifacts().map(|artifact| &artifact.name)) {
            self.caller.require_visible(name)?;
            let schema = self.catalog.table(name).map(|table| table.arrow_schema());
            if schema.is_some_and(|schema| schema.fields().iter().any(|field| !self.caller.sees_column(name, field.name()))) {
                self.caller.require_unrestricted(name)?;
            }
        }
        for seed in &compiled.seeds {
            self.caller.require_unrestricted(&seed.spec.name)?;
            self.check_replacement(&name_in(environment, &seed.spec.name))?;
        }
        Ok(())
    }

    /// Checks every change of a plan, and removes hidden tables from its lists of readers.
    pub(super) fn check_plan(self, plan: &mut Plan, compiled: &Compiled) -> Result<()> {
        if self.caller.is_admin() {
            return Ok(());
        }
        plan.entries.iter_mut().for_each(|entry| entry.affects.retain(|name| self.caller.sees(name)));
        plan.create.iter().chain(plan.change.iter().map(|change| &change.spec)).try_for_each(|spec| self.check_table(spec, ""))?;
        if plan.remove.iter().any(|name| self.caller.require_on(Right::Deploy, name).is_err()) {
            return Err(Error::denied("this needs the right 'deploy' on all tables that it removes: omit --prune, or ask an admin"));
        }
        for put in &plan.put {
            self.check_definition(&put.artifact, &put.environment, put.renamed_from.as_deref())?;
            put.artifact.inputs.iter().try_for_each(|input| self.check_declared_input(input, compiled, &put.environment))?;
        }
        Ok(())
    }

    /// Checks the creation or change of a raw table.
    pub fn check_table(self, spec: &TableSpec, environment: &str) -> Result<()> {
        let name = name_in(environment, &spec.name);
        self.caller.require_on(Right::Deploy, &name)?;
        let Some(old) = self.catalog.resolve(environment, &spec.name).filter(|old| old.spec != *spec) else { return Ok(()) };
        // A new column or `from` path can copy hidden values.
        self.check_replacement(&old.name)?;
        let keeps = |column: &String, tag: &String| spec.notes.get(column).is_some_and(|note| note.tags.contains(tag));
        let loses_subject = old.spec.subject.is_some() && old.spec.subject != spec.subject;
        // A renamed column keeps its tags. A dropped one loses them, because it could be added again without.
        let old = old.spec.with_column_changes(&TableSpec { dropped_columns: Vec::new(), ..spec.clone() });
        if loses_subject
            || (is_tagged(&old) && old.from != spec.from)
            || old.notes.iter().any(|(column, note)| note.tags.iter().any(|tag| !keeps(column, tag)))
        {
            self.caller.require_on(Right::Untag, &name)?;
        }
        Ok(())
    }

    /// Checks the drop of a raw table. It could be created again without its tags.
    pub fn check_drop(self, name: &str) -> Result<()> {
        let is_protected = self.catalog.table(name).is_some_and(|table| is_tagged(&table.spec) || table.spec.subject.is_some());
        if is_protected { self.caller.require_on(Right::Untag, name) } else { Ok(()) }
    }

    fn check_replacement(self, name: &str) -> Result<()> {
        self.catalog.table(name).map_or(Ok(()), |_| self.caller.require_unrestricted(name))
    }

    fn check_definition(self, artifact: &Artifact, environment: &str, renamed_from: Option<&str>) -> Result<()> {
        let (name, serving) = (name_in(environment, &artifact.name), renamed_from.unwrap_or(&artifact.name));
        renamed_from.into_iter().chain([name.as_str()]).try_for_each(|name| self.caller.require_on(Right::Deploy, name))?;
        // The table can keep or clone the rows of its predecessor, and it shows that table's runs.
        for old in [name.as_str(), serving].into_iter().filter(|old| self.catalog.table(old).is_some()) {
            self.caller.require_inspect(old)?;
        }
        for input in &artifact.inputs {
            self.check_input(&input.name, input.columns.as_deref(), environment).map_err(|e| e.context(&artifact.file))?;
        }
        // A test tells which values the referenced column has.
        for (table, column) in artifact.referenced() {
            self.check_input(table, Some(&[column.to_owned()]), environment).map_err(|e| e.context(&artifact.file))?;
        }
        let old = self.catalog.definition(&name).or_else(|| self.catalog.definition(serving));
        let old = old.map(|old| Artifact::from_document(&old.document)).transpose()?;
        let is_deployed = old.as_ref().is_some_and(|old| old.fingerprint == artifact.fingerprint);
        let loses_subject = old.as_ref().is_some_and(|old| old.spec.subject != artifact.spec.subject && declares_subject(old));
        if loses_subject || removes_tags(old.as_ref(), artifact) || (!is_deployed && self.is_exempt(artifact)?) {
            self.caller.require_on(Right::Untag, &name).map_err(|e| e.context(&artifact.file))?;
        }
        Ok(())
    }

    /// Whether the definition's purpose lets it read subjects who have opted out.
    fn is_exempt(self, artifact: &Artifact) -> Result<bool> {
        let purpose = derived::definition::parse(&artifact.file, &artifact.yaml).map_err(|problem| problem.to_error())?.purpose;
        let mut subjects = artifact.inputs.iter().filter_map(|input| self.catalog.table(&input.name)?.spec.subject.as_ref());
        Ok(subjects.any(|subject| subject.opt_out.is_some() && subject.opt_out_for(purpose.as_deref()).is_none()))
    }

    /// Production's table counts too, because a definition reads it once the environment's own is removed.
    fn check_input(self, input: &str, columns: Option<&[String]>, environment: &str) -> Result<()> {
        self.caller.require_input(input, columns)?;
        self.catalog.resolve(environment, input).map_or(Ok(()), |table| self.caller.require_input(&table.name, columns))
    }

    /// The project's version of an input can have more tags than the deployed one, or other columns behind a `*`.
    fn check_declared_input(self, input: &Input, compiled: &Compiled, environment: &str) -> Result<()> {
        let Some(declared) = compiled.table(&input.name, &[]) else { return Ok(()) };
        let is_read = |column: &String| input.columns.as_ref().is_none_or(|names| names.contains(column));
        declared
            .spec
            .notes
            .iter()
            .filter(|(column, _)| is_read(column))
            .try_for_each(|(_, note)| self.caller.require_clear(&input.name, &note.tags))?;
        let mut deployed = [environment, ""].into_iter().filter_map(|place| self.catalog.resolve(place, &input.name));
        if deployed.any(|table| table.arrow_schema() != declared.arrow_schema()) {
            self.check_input(&input.name, None, environment)?;
        }
        Ok(())
    }

    /// Checks a promotion or a rollback as an apply of the environment's tables to production.
    pub fn check_promotion(self, environment: &str) -> Result<()> {
        if self.caller.is_admin() {
            return Ok(());
        }
        self.check_removal(environment)?;
        for member in self.catalog.definitions.values().chain(self.catalog.retired.values()).filter(|d| d.environment() == environment) {
            self.caller.require_inspect(&member.name)?;
            self.check_definition(&Artifact::from_document(&member.document)?, "", None)?;
        }
        self.catalog.seeds_of(environment).try_for_each(|(seed, _)| {
            self.caller.require_unrestricted(&seed.name)?;
            self.check_table(&TableSpec { name: split(&seed.name).1, ..seed.spec.clone() }, "")
        })
    }

    /// Checks the removal of an environment. The refusal names none of its tables.
    pub fn check_removal(self, environment: &str) -> Result<()> {
        self.caller.require_in(Right::Deploy, environment)?;
        let seeds = self.catalog.seeds_of(environment).map(|(seed, _)| &seed.name);
        let mut members = self.catalog.definitions.keys().chain(self.catalog.retired.keys()).chain(seeds);
        if members.any(|name| environment::of(name) == environment && self.caller.require_on(Right::Deploy, name).is_err()) {
            return Err(Error::denied(format!("this needs the right 'deploy' on all tables of '{environment}': ask an admin")));
        }
        Ok(())
    }
}

fn is_tagged(spec: &TableSpec) -> bool {
    spec.notes.values().any(|note| !note.tags.is_empty())
}

/// Whether `new` has an `untag` that is not deployed with this SQL, or a column that loses a tag.
fn removes_tags(old: Option<&Artifact>, new: &Artifact) -> bool {
    let is_deployed = old.is_some_and(|old| old.fingerprint == new.fingerprint && old.untagged == new.untagged);
    let loses_tag = old
        .iter()
        .flat_map(|old| &old.columns)
        .any(|was| new.columns.iter().any(|column| column.name == was.name && was.tags.iter().any(|tag| !column.tags.contains(tag))));
    loses_tag || !(new.untagged.is_empty() || is_deployed)
}
