//! Origins in an apply: a project changes only its own tables, breaks no reader of another origin, and records its raw tables.

use super::readers;
use access_policy::Right;
use cluster_client::Cluster;
use common::Result;
use common::schema::Origin;
use derived::Problem;
use derived::definition::sql_object::FILE_PREFIX;
use derived::deploy::plan::Plan;
use derived::project::Compiled;
use protocol::catalog::ddl::{Declaration, declaration_key};
use protocol::catalog::{Catalog, RecordWrite};
use protocol::environment::{NEXT, name_in};
use protocol::rpc::master::Command;
use query::authorization::Caller;
use std::collections::BTreeMap;

/// The project's sources and seeds, each with its file.
fn raw_tables(compiled: &Compiled) -> impl Iterator<Item = (&String, &String)> {
    compiled.sources.iter().map(|s| (&s.spec.name, &s.file)).chain(compiled.seeds.iter().map(|s| (&s.spec.name, &s.file)))
}

/// The project's names that belong to another origin. Several projects may declare one source, and a named project takes over the
/// definitions of an unnamed one.
pub(super) fn collisions(compiled: &Compiled, catalog: &Catalog) -> Vec<Problem> {
    let raw = raw_tables(compiled).filter(|(name, _)| catalog.origin_of(name) == Some(Origin::Sql));
    let defined = compiled.artifacts().filter(|artifact| !artifact.spec.is_from_sql()).flat_map(|artifact| {
        let renamed = artifact.renamed_from.iter().filter(|_| catalog.definition(&artifact.name).is_none());
        renamed.chain([&artifact.name]).map(|name| (name, &artifact.file))
    });
    let collision = |(name, file): (&String, &String)| {
        let owner = catalog.origin_of(name).or_else(|| catalog.origin_of(&name_in(NEXT, name)));
        let owner = Origin::describe(Some(&owner.filter(|owner| Some(owner) != compiled.origin.as_ref())?));
        Some(Problem::in_file(
            file,
            format!("'{name}' belongs to {owner}: use another name, or take it over with `stele derived apply --adopt`"),
        ))
    };
    raw.chain(defined).filter_map(collision).collect()
}

/// Adds the readers that the plan would break to its problems. Returns warnings. An environment breaks nothing until its promotion.
pub(super) fn check_readers(plan: &mut Plan, compiled: &Compiled, catalog: &Catalog, environment: &str, caller: &Caller) -> Vec<String> {
    let effects = readers::effects(plan, catalog, caller, |reader| reader.spec.origin != compiled.origin);
    if !environment.is_empty() {
        return effects.broken.iter().chain(&effects.outdated).map(|effect| format!("after a promotion: {effect}")).collect();
    }
    let failed = plan.problems.iter().filter_map(|problem| problem.file.strip_prefix(FILE_PREFIX));
    let failed = failed.filter(|name| !effects.broken.iter().any(|effect| effect.contains(&format!(" {name} reads"))));
    let broken: Vec<_> =
        failed.map(|name| format!("the SQL object {name} no longer compiles")).chain(effects.broken.iter().cloned()).collect();
    plan.problems.extend(
        broken.iter().map(|effect| Problem::in_file("", format!("this change would break a reader: {effect}; replace or drop that first"))),
    );
    effects.outdated.into_iter().collect()
}

/// The files that declare raw tables, by table. `None` releases a table that the project no longer has.
#[derive(Debug, Default)]
pub(super) struct Declarations(BTreeMap<String, Option<Declaration>>);

impl Declarations {
    pub fn of(compiled: &Compiled, catalog: &Catalog, environment: &str, prune: bool, caller: &Caller) -> Self {
        let owner = |name: &str| Some(catalog.declaration(catalog.table(name)?.id)?.origin);
        let pruned = catalog.tables.iter().filter(|table| prune && owner(&table.name).as_ref() == Some(&compiled.origin));
        let mut wanted: BTreeMap<_, _> = pruned.map(|table| (table.name.clone(), None)).collect();
        let own = raw_tables(compiled).filter(|(name, _)| owner(name).flatten().is_none_or(|owner| Some(owner) == compiled.origin));
        wanted.extend(own.map(|(name, file)| (name.clone(), Some(Declaration { origin: compiled.origin.clone(), file: file.clone() }))));
        wanted.retain(|name, _| environment.is_empty() && caller.require_on(Right::Deploy, name).is_ok());
        Self(wanted)
    }

    /// Stores them, once their tables exist.
    pub async fn apply(&self, cluster: &Cluster) -> Result<()> {
        let (catalog, mut writes) = (cluster.catalog(), Vec::new());
        for (name, wanted) in &self.0 {
            let Some(table) = catalog.table(name).filter(|table| catalog.declaration(table.id) != *wanted) else { continue };
            writes.push(match wanted {
                Some(declaration) => RecordWrite::put(declaration_key(table.id), declaration)?,
                None => RecordWrite::delete(declaration_key(table.id)),
            });
        }
        if writes.is_empty() {
            return Ok(());
        }
        cluster.submit(Command::write_records(writes)).await.map(drop)
    }
}
