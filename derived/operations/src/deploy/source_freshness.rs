//! Deployment of the `freshness` and `owner` of sources. They are no part of a table's spec, so each has a record of its own.

use access_policy::Right;
use cluster_client::Cluster;
use common::Result;
use derived::project::Compiled;
use protocol::catalog::table_state::{SourceFreshness, freshness_key};
use protocol::catalog::{Catalog, RecordWrite};
use protocol::rpc::master::Command;
use query::authorization::Caller;
use std::collections::BTreeMap;

/// The effect of an apply on the declarations of sources.
#[derive(Debug, Default)]
pub(super) struct FreshnessPlan {
    /// The declarations to store or remove, by table name.
    wanted: BTreeMap<String, Option<SourceFreshness>>,
    /// The existing sources whose alerts change.
    pub changed: Vec<String>,
}

impl FreshnessPlan {
    /// Only an apply to production changes the declarations. With `prune`, a source that the project lacks loses its own.
    pub fn of(compiled: &Compiled, catalog: &Catalog, environment: &str, prune: bool, caller: &Caller) -> Result<Self> {
        let mut plan = Self::default();
        if !environment.is_empty() {
            return Ok(plan);
        }
        let stored = SourceFreshness::all(catalog).filter_map(|(id, declared)| Some((catalog.table_by_id(id)?.name.clone(), declared)));
        let stored: BTreeMap<_, _> = stored.collect();
        let is_pruned = |name: &&String| {
            prune
                && compiled.problems.is_empty()
                && catalog.origin_of(name) == compiled.origin
                && caller.require_on(Right::Deploy, name).is_ok()
        };
        plan.wanted.extend(stored.keys().filter(is_pruned).map(|name| (name.clone(), None)));
        for source in &compiled.sources {
            let declared = source.freshness.map(|freshness| SourceFreshness { freshness, owner: source.owner.clone() });
            plan.wanted.insert(source.spec.name.clone(), declared);
        }
        plan.wanted.retain(|name, declared| stored.get(name) != declared.as_ref());
        // Without a record, the readers' definitions have the `freshness`, and show its change.
        let is_in_readers = |name: &String| !stored.contains_key(name) && compiled.artifacts().any(|reader| reader.input(name).is_some());
        plan.changed = plan.wanted.keys().filter(|name| catalog.table(name).is_some() && !is_in_readers(name)).cloned().collect();
        plan.changed.iter().try_for_each(|name| caller.require_on(Right::Deploy, name))?;
        plan.wanted.retain(|name, _| caller.require_on(Right::Deploy, name).is_ok());
        Ok(plan)
    }

    /// The writes for the sources whose alerts change. They go with the definitions, so that a rollback can name them.
    pub fn changes(&self, catalog: &Catalog) -> Result<Vec<RecordWrite>> {
        self.writes(catalog, |name| self.changed.contains(name))
    }

    fn writes(&self, catalog: &Catalog, is_wanted: impl Fn(&String) -> bool) -> Result<Vec<RecordWrite>> {
        let mut writes = Vec::new();
        for (name, declared) in self.wanted.iter().filter(|(name, _)| is_wanted(name)) {
            let Some(key) = catalog.table(name).map(|table| freshness_key(table.id)) else { continue };
            writes.push(match declared {
                Some(declared) => RecordWrite::put(key, declared)?,
                None => RecordWrite::delete(key),
            });
        }
        Ok(writes)
    }

    /// Stores the declarations, once their tables exist.
    pub async fn apply(&self, cluster: &Cluster) -> Result<()> {
        let writes = self.writes(&cluster.catalog(), |_| true)?;
        if writes.is_empty() { Ok(()) } else { cluster.submit(Command::write_records(writes)).await.map(drop) }
    }
}
