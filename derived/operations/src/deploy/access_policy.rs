//! Access policy deployment: compares a project's `access/*.yaml` with the applied policy, and builds the write that replaces it.
//!
//! - `forecast` predicts the catalog after a change.
//! - `comparison` finds the protection that the change must keep, and the access that it widens.
//! - `reach` limits that comparison to the tables that a change can affect.

mod comparison;
mod forecast;
mod reach;

use access_policy::{KEPT_RECORD, Kept, NOTICES_RECORD, POLICY_RECORD, Policy, PolicyChange, Right, StoredPolicy, Widening, spec_losses};
use common::schema::{Table, TableKind, TableSpec};
use common::{Error, Result};
use comparison::{Compared, Comparison, State};
use derived::deploy::plan::Plan;
use derived::project::Compiled;
use derived::{Artifact, Problem, Project};
use protocol::catalog::{Catalog, RecordWrite};
use protocol::environment::split;
use query::authorization::{Caller, empty_policy, stored_policy};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The length of the summary in `system.changes`.
const MAX_SUMMARY_CHARS: usize = 500;
/// The number of widenings that a plan lists. It counts the others.
const MAX_LISTED_WIDENINGS: usize = 200;

/// The planned changes of tables.
pub(super) struct Deployment<'a> {
    pub plan: &'a Plan,
    pub compiled: &'a Compiled,
    /// The seeds that get a table of their own.
    pub seeds: &'a [String],
    pub environment: &'a str,
    /// The old and the new names of raw tables, in order.
    pub renamed: &'a [(&'a str, &'a str)],
    /// False for a DDL statement.
    pub has_files: bool,
}

/// The effect of an apply on the access policy.
#[derive(Debug, Default)]
pub(super) struct PolicyPlan {
    /// The version of the applied policy, or 0 without one.
    pub version: u64,
    pub changes: Vec<PolicyChange>,
    /// Committed in the same Raft entry as the definitions.
    pub write: Option<RecordWrite>,
    /// The write of the [`Kept`] protection, in the same entry.
    pub kept: Option<RecordWrite>,
    pub widens: Vec<Widening>,
    /// The policy of the access files, if the project has valid ones and the apply is to production.
    declared: Option<Policy>,
    /// The problems that compilation has not reported.
    pub problems: Vec<Problem>,
    pub warnings: Vec<String>,
}

impl PolicyPlan {
    /// A project without access files keeps the policy. So does an apply to an environment.
    pub fn of(project: &Project, compiled: &Compiled, catalog: &Catalog, environment: &str, caller: &Caller) -> Result<Self> {
        let record = catalog.record(POLICY_RECORD);
        let StoredPolicy { policy: old, key, kept } = stored_policy(catalog)?.unwrap_or_else(empty_policy);
        let mut plan = Self { version: record.map_or(0, |record| record.version), ..Self::default() };
        // The problems must not tell other principals which tables exist.
        let find = |name: &str| if caller.is_admin() { find_table(compiled, catalog, name) } else { Ok(None) };
        let new = project.access_policy(&find).unwrap_or_else(|problems| {
            plan.problems = problems.into_iter().filter(|problem| !compiled.problems.contains(problem)).collect();
            None
        });
        plan.declared = new.clone().filter(|_| environment.is_empty());
        let mut new = new.unwrap_or_else(|| old.clone());
        plan.changes = old.changes_to(&new);
        if !environment.is_empty() && !std::mem::take(&mut plan.changes).is_empty() {
            plan.warnings.push("access: the files differ from the applied policy, which only an apply to production changes".into());
            new = old.clone();
        }
        for artifact in compiled.artifacts().filter(|artifact| !new.row_policies.contains_key(&artifact.name)) {
            let is_renamed =
                |was: &&String| old.row_policies.contains_key(*was) && catalog.table(&artifact.name).is_none() && caller.sees(was);
            if let Some(was) = artifact.renamed_from.as_ref().filter(is_renamed) {
                let message = format!("'{was}' has a row policy: give '{}' one too, in an apply to production", artifact.name);
                plan.problems.push(Problem::at_key(&artifact.file, &artifact.yaml, "renamed_from", message));
            }
        }
        plan.warnings.extend(roles_without_reads(&new).filter(|_| caller.is_admin()));
        if !plan.changes.is_empty() {
            caller.require(Right::Admin).map_err(|e| e.context("access/ differs from the applied policy"))?;
            plan.warnings.extend(unknown_tags(&new, project, compiled, catalog));
            plan.write = Some(RecordWrite::put(POLICY_RECORD, &StoredPolicy { policy: new, key, kept })?.if_version(plan.version));
        }
        Ok(plan)
    }

    /// Finds the protection that the apply must keep, and the access that it widens.
    pub fn compare(&mut self, deployment: &Deployment<'_>, catalog: &Catalog, caller: &Caller) -> Result<()> {
        let Deployment { plan, compiled, seeds, environment, renamed, has_files } = *deployment;
        let specs = plan.change.iter().filter_map(|change| Some((&catalog.table(&change.spec.name)?.spec, &change.spec)));
        let puts = plan.put.iter().filter(|_| environment.is_empty());
        let puts =
            puts.filter_map(|put| Some((catalog.table(put.renamed_from.as_ref().unwrap_or(&put.artifact.name))?, &put.artifact.spec)));
        let losses = specs.flat_map(|(old, new)| spec_losses(old, new)).chain(puts.flat_map(|(old, new)| subject_losses(old, new)));
        self.widens = listed(losses.map(|effect| Widening { effect, confirm: true }));
        let applied = stored_policy(catalog)?;
        // Without a policy only admins read.
        if applied.is_none() && self.write.is_none() {
            return Ok(());
        }
        // A restore can bring a row policy before the cluster has an access policy.
        let kept = catalog.record(KEPT_RECORD).map(|record| record.parse::<Kept>()).transpose()?.unwrap_or_default();
        let (confirm, old) = (applied.is_some(), applied.unwrap_or_else(|| StoredPolicy { kept, ..empty_policy() }));
        let notices = catalog.record(NOTICES_RECORD).zip(catalog.record(POLICY_RECORD));
        if let Some((notices, _)) = notices.filter(|(notices, policy)| has_files && caller.is_admin() && policy.version < notices.version) {
            self.warnings.extend(notices.parse::<Vec<String>>()?);
        }
        if plan.is_empty() && renamed.is_empty() && seeds.is_empty() && self.write.is_none() && old.kept.tables.is_empty() {
            return Ok(());
        }
        let seeds: Vec<_> = compiled.seeds.iter().map(|seed| &seed.spec).filter(|spec| seeds.contains(&spec.name)).collect();
        let after = forecast::after_apply(catalog, plan, &seeds, environment, renamed)?;
        let policy = self.declared.clone().filter(|_| self.write.is_some()).unwrap_or_else(|| old.policy.clone());
        let mut new = StoredPolicy { policy, ..old.clone() };
        let is_left = |old: &&String| after.definition(old).is_some() && !compiled.nodes.iter().any(|node| node.name == **old);
        let superseded: BTreeSet<_> =
            compiled.artifacts().filter_map(|artifact| artifact.renamed_from.as_ref()).filter(is_left).cloned().collect();
        keep_for_copies(&old.policy, &mut new, |name| superseded.contains(name) || is_gone(name, catalog, &after));
        if has_files && caller.is_admin() && environment.is_empty() && plan.problems.is_empty() {
            self.release(&mut new, compiled, &after);
        }
        let (gains, old) = (old.policy.gains(&new.policy), Arc::new(old));
        let (before, after) = (State { catalog, stored: old.clone() }, State { catalog: &after, stored: Arc::new(new) });
        let Compared { kept, effects } = Comparison { before, after, superseded: &superseded }.run()?;
        self.changes.extend(kept_changes(&old.kept, &kept, catalog, caller));
        self.kept = kept_write(&old.kept, kept, catalog)?;
        let effects = gains.into_iter().chain(visible(effects, catalog, caller)).map(|effect| Widening { effect, confirm });
        self.widens = listed(std::mem::take(&mut self.widens).into_iter().chain(effects));
        Ok(())
    }

    /// Hands a table that serves in production back to the files, once they describe it. The comparison reports what that widens.
    fn release(&self, new: &mut StoredPolicy, compiled: &Compiled, after: &Catalog) {
        let StoredPolicy { policy, kept, .. } = new;
        kept.tables.retain(|id, kept| {
            let Some(table) = after.table_by_id(*id) else { return true };
            let has_policy = table.kind == TableKind::Raw && policy.row_policies.contains_key(&table.name);
            let is_described = has_policy || (table.origins.is_empty() && compiled.table(&table.name, &[]).is_some());
            !is_described || (kept.rows.is_some() && self.declared.is_none())
        });
    }

    pub fn summary(&self) -> String {
        self.changes.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ").chars().take(MAX_SUMMARY_CHARS).collect()
    }
}

/// The effects of a promotion or a rollback on access.
#[derive(Debug, Default)]
pub struct PromotionAccess {
    /// The access that it widens.
    pub widens: Vec<Widening>,
    /// The writes to commit with it.
    pub writes: Vec<RecordWrite>,
}

/// Compares production before and after the promotion of `environment`.
///
/// # Errors
/// `Internal` if the policy or a definition does not decode.
pub async fn promotion(catalog: Arc<Catalog>, environment: &str, caller: Caller) -> Result<PromotionAccess> {
    if environment.is_empty() {
        return Ok(PromotionAccess::default());
    }
    let environment = environment.to_owned();
    let compared = tokio::task::spawn_blocking(move || compare_promotion(&catalog, &environment, &caller));
    compared.await.map_err(|e| Error::internal(format!("the comparison of access failed: {e}")))?
}

fn compare_promotion(catalog: &Catalog, environment: &str, caller: &Caller) -> Result<PromotionAccess> {
    let members = catalog.definitions.values().chain(catalog.retired.values()).filter(|member| member.environment() == environment);
    let mut losses = Vec::new();
    for member in members {
        let Some(serving) = catalog.table(&split(&member.name).1).filter(|serving| serving.spec.subject.is_some()) else { continue };
        let spec = Artifact::from_document(&member.document)?.spec;
        losses.extend(subject_losses(serving, &spec).into_iter().map(|loss| (serving.name.clone(), loss)));
    }
    let widenings = |effects| listed(visible(effects, catalog, caller).map(|effect| Widening { effect, confirm: true }));
    let Some(stored) = stored_policy(catalog)?.map(Arc::new) else {
        return Ok(PromotionAccess { widens: widenings(losses), writes: Vec::new() });
    };
    let after = forecast::after_promotion(catalog, environment);
    let [before, after] = [catalog, &after].map(|catalog| State { catalog, stored: stored.clone() });
    let Compared { kept, effects } = Comparison { before, after, superseded: &BTreeSet::new() }.run()?;
    let widens = widenings([losses, effects].concat());
    Ok(PromotionAccess { widens, writes: kept_write(&stored.kept, kept, catalog)?.into_iter().collect() })
}

/// The losses of a derived table that still has its subject's column, and no longer has that subject.
fn subject_losses(old: &Table, new: &TableSpec) -> Vec<String> {
    let subject = old.spec.subject.as_ref().filter(|subject| old.kind == TableKind::Derived && new.type_of(&subject.column).is_some());
    let is_lost = subject.is_some_and(|old| new.subject.as_ref().is_none_or(|new| (&new.column, &new.kind) != (&old.column, &old.kind)));
    if is_lost && !new.is_view() { spec_losses(&old.spec, new) } else { Vec::new() }
}

/// Whether a table is no longer in production, under any name.
fn is_gone(name: &str, before: &Catalog, after: &Catalog) -> bool {
    let same = before.table(name).and_then(|table| after.table_by_id(table.id));
    after.table(name).is_none() && same.is_none_or(|table| !split(&table.name).0.is_empty())
}

/// Keeps the removed row policy of a dropped or retired table, because a snapshot or backup of it may be restored.
fn keep_for_copies(old: &Policy, new: &mut StoredPolicy, is_dropped: impl Fn(&str) -> bool) {
    let (declared, origins) = (&new.policy.row_policies, &mut new.kept.origins);
    origins.retain(|(name, _)| !declared.contains_key(name));
    for (name, rules) in old.row_policies.iter().filter(|(name, _)| !declared.contains_key(*name) && is_dropped(name)) {
        origins.push((name.clone(), rules.iter().map(|(role, rule)| (role.clone(), rule.condition.clone())).collect()));
    }
}

/// The statements that a plan shows for a change of the kept protection.
fn kept_changes(old: &Kept, new: &Kept, catalog: &Catalog, caller: &Caller) -> Vec<PolicyChange> {
    let only_in = |one: &Kept, other: &Kept, added: bool| {
        let tables = one.tables.iter().filter(|(id, kept)| other.tables.get(id).is_none_or(|other| added && other != *kept));
        let tables = tables.filter_map(|(id, kept)| {
            let name =
                catalog.table_by_id(*id).map(|table| if caller.sees(&table.name) { table.name.as_str() } else { "a hidden table" })?;
            Some(format!("kept {} of {name}", if kept.rows.is_some() { "row policy" } else { "tags" }))
        });
        let origins = one.origins.iter().filter(|origin| !other.origins.contains(origin));
        let origins = origins.map(|(name, _)| format!("kept row policy for copies of {name}"));
        let earlier = one.earlier.iter().filter(|(name, kept)| other.earlier.get(*name).is_none_or(|other| added && other != *kept));
        let earlier = earlier.map(|(name, _)| if caller.sees(name) { name.as_str() } else { "a hidden table" });
        let earlier = earlier.map(|name| format!("kept protection for the earlier rows of {name}"));
        tables.chain(origins).chain(earlier).map(|statement| PolicyChange { added, statement }).collect::<Vec<_>>()
    };
    [only_in(new, old, true), only_in(old, new, false)].concat()
}

/// The write that stores `new`, without the tables that were dropped meanwhile. `None` if nothing else changes.
fn kept_write(old: &Kept, mut new: Kept, catalog: &Catalog) -> Result<Option<RecordWrite>> {
    if new == *old {
        return Ok(None);
    }
    new.tables.retain(|id, _| catalog.tables.stored(*id).is_some());
    Ok(Some(RecordWrite::put(KEPT_RECORD, &new)?.if_version(catalog.record(KEPT_RECORD).map_or(0, |record| record.version))))
}

/// The effects, without the names of tables and columns that are hidden from the caller.
fn visible(effects: Vec<(String, String)>, catalog: &Catalog, caller: &Caller) -> impl Iterator<Item = String> {
    let sees_all =
        move |table: &Arc<Table>| table.arrow_schema().fields().iter().all(|field| caller.sees_column(&table.name, field.name()));
    let is_visible = move |name: &str| caller.is_admin() || (caller.sees(name) && catalog.table(name).is_none_or(sees_all));
    effects.into_iter().map(move |(name, effect)| if is_visible(&name) { effect } else { "a hidden table loses protection".into() })
}

/// The distinct widenings, up to [`MAX_LISTED_WIDENINGS`].
fn listed(all: impl Iterator<Item = Widening>) -> Vec<Widening> {
    let mut seen = BTreeSet::new();
    let mut all: Vec<_> = all.filter(|widening| seen.insert(widening.effect.clone())).collect();
    let rest = all.split_off(all.len().min(MAX_LISTED_WIDENINGS));
    if !rest.is_empty() {
        all.push(Widening { effect: format!("and {} more", rest.len()), confirm: rest.iter().any(|widening| widening.confirm) });
    }
    all
}

/// Warns about masks for tags that no column has. In a role with a default mask, a misspelled tag may leave its columns readable.
fn unknown_tags(policy: &Policy, project: &Project, compiled: &Compiled, catalog: &Catalog) -> Vec<String> {
    let sources: Vec<_> = project.sources().filter_map(|(_, _, source)| source.ok()).collect();
    let specs = sources.iter().map(|source| &source.spec).chain(catalog.tables.iter().map(|table| &table.spec));
    let mut known: BTreeSet<&String> = specs.flat_map(|spec| spec.notes.values()).flat_map(|note| &note.tags).collect();
    known.extend(compiled.artifacts().flat_map(|artifact| &artifact.columns).flat_map(|column| &column.tags));
    let roles = policy.roles.iter().filter(|(_, role)| role.masks.contains_key("*"));
    roles
        .flat_map(|(name, role)| role.masks.keys().map(move |tag| (name, tag)))
        .filter(|(_, tag)| *tag != "*" && !known.contains(tag))
        .map(|(name, tag)| format!("access: role '{name}' masks the tag '{tag}', which no column has: check its spelling"))
        .collect()
}

/// Warns about roles whose masks or rules are meant for the grants of another role.
fn roles_without_reads(policy: &Policy) -> impl Iterator<Item = String> {
    policy.roles.iter().filter_map(|(name, role)| {
        let has_rule = role.grants.is_empty() && policy.row_policies.values().any(|rules| rules.contains_key(name));
        let reads = role.rights.contains(&Right::Admin) || role.grants.iter().any(|grant| grant.rights.contains(&Right::Read));
        (!reads && (has_rule || !role.masks.is_empty())).then(|| {
            format!("access: the masks and row rules of role '{name}' do not apply to the grants of other roles: give it a read grant")
        })
    })
}

/// An unknown name is an error, because a misspelled row policy would leave its table open.
fn find_table(compiled: &Compiled, catalog: &Catalog, name: &str) -> Result<Option<Table>> {
    let table = compiled.table(name, &[]).or_else(|| catalog.table(name).map(|table| Table::clone(table)));
    let has_copy = || catalog.tables.iter().flat_map(|table| table.origins.iter().chain([&table.name])).any(|other| split(other).1 == name);
    if table.is_some() || compiled.nodes.iter().any(|node| node.name == name) || has_copy() {
        return Ok(table);
    }
    Err(Error::invalid(format!("there is no table '{name}': correct the name, or declare the table in this project")))
}
