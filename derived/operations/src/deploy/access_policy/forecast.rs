//! Catalog forecast: the tables and definitions that a cluster will have once an apply or a promotion has completed.
//!
//! It follows the master's rules as far as they decide which policy reaches which table. New tables get provisional ids.

use common::Result;
use common::ids::TableId;
use common::schema::{Table, TableKind, TableSpec};
use common::time::Micros;
use derived::deploy::plan::{Plan, Put};
use protocol::catalog::{Catalog, Definition};
use protocol::environment::{self, NEXT, UNDO, name_in, split};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The catalog after `plan`, and after the cutover of all rebuilds. `seeds` are those that get a table of their own.
pub(super) fn after_apply(
    before: &Catalog,
    plan: &Plan,
    seeds: &[&TableSpec],
    environment: &str,
    renamed: &[(&str, &str)],
) -> Result<Catalog> {
    let mut forecast = Forecast::of(before);
    for &(old, new) in renamed {
        forecast.rename(old, new);
        // Its copies follow it.
        for copy in forecast
            .catalog
            .tables
            .clone()
            .irregular()
            .filter(|copy| copy.is_listed() && copy.name != new && copy.origins.iter().any(|origin| origin == old))
        {
            let mut copy = Table::clone(copy);
            copy.origins.push(new.to_owned());
            forecast.catalog.tables.insert(Arc::new(copy));
        }
    }
    for spec in plan.create.iter().chain(plan.change.iter().map(|change| &change.spec)) {
        forecast.declare(spec.clone(), TableKind::Raw);
    }
    for seed in seeds {
        let name = name_in(if environment.is_empty() { NEXT } else { environment }, &seed.name);
        forecast.declare(TableSpec { name, ..TableSpec::clone(seed) }, TableKind::Raw);
    }
    plan.remove.iter().for_each(|name| forecast.retire(name));
    for put in &plan.put {
        put.renamed_from.iter().for_each(|old| forecast.rename(old, &put.artifact.name));
    }
    plan.put.iter().try_for_each(|put| forecast.put(put))?;
    if environment.is_empty() {
        forecast.promote(NEXT);
    }
    Ok(forecast.catalog)
}

struct Forecast {
    catalog: Catalog,
    /// The environment of the tables that the change retires.
    undo: String,
    last_id: TableId,
}

impl Forecast {
    fn of(before: &Catalog) -> Self {
        // Far above the real ids, among which kept protection may still name dropped tables.
        Self { catalog: before.clone(), undo: format!("{UNDO}{}", before.definitions_version + 1), last_id: TableId(1 << 62) }
    }

    /// Creates or changes a table. The master rejects an invalid spec, so the forecast skips it.
    fn declare(&mut self, spec: TableSpec, kind: TableKind) -> TableId {
        self.last_id = self.last_id.next();
        let (id, origins) = self.catalog.table(&spec.name).map_or((self.last_id, Vec::new()), |old| (old.id, old.origins.clone()));
        let changed = self.catalog.table(&spec.name).filter(|old| old.kind == TableKind::Raw).and_then(|old| old.redeclared(&spec).ok());
        let unchanged = || self.catalog.table(&spec.name).map(|old| (Vec::new(), old.lineage.clone()));
        let (former_columns, lineage) = changed.map(|table| (table.former_columns, table.lineage)).or_else(unchanged).unwrap_or_default();
        if let Ok(table) = Table::create(id, kind, spec) {
            self.catalog.tables.insert(Arc::new(Table { origins, former_columns, lineage, ..table }));
        }
        id
    }

    fn put(&mut self, Put { environment, artifact, .. }: &Put) -> Result<()> {
        let name = name_in(environment, &artifact.name);
        let table = self.declare(TableSpec { name: name.clone(), ..artifact.spec.clone() }, TableKind::Derived);
        let (document, fingerprint) = (artifact.to_document()?, artifact.fingerprint.clone());
        let definition = Definition { name: name.clone(), table, document, fingerprint, paused: false, applied_at: Micros::MAX };
        self.catalog.definitions.insert(name, Arc::new(definition));
        Ok(())
    }

    /// Moves a table and its definition. Either may be absent: a seed has no definition, and one that was changed in place no table.
    fn rename(&mut self, old: &str, new: &str) {
        if let Some(table) = self.catalog.table(old).cloned() {
            let spec = TableSpec { name: new.to_owned(), ..table.spec.clone() };
            self.catalog.tables.insert(Arc::new(Table { name: new.to_owned(), spec, ..Table::clone(&table) }));
        }
        if let Some(definition) = self.catalog.definitions.remove(old).or_else(|| self.catalog.retired.remove(old)) {
            let list = if environment::of(new).starts_with(UNDO) { &mut self.catalog.retired } else { &mut self.catalog.definitions };
            list.insert(
                new.to_owned(),
                Arc::new(Definition { name: new.to_owned(), applied_at: Micros::MAX, ..Definition::clone(&definition) }),
            );
        }
    }

    fn retire(&mut self, name: &str) {
        if environment::of(name).is_empty() {
            let kept = name_in(&self.undo, name);
            return self.rename(name, &kept);
        }
        self.catalog.definitions.remove(name);
        self.catalog.tables = self.catalog.tables.iter().filter(|table| table.name != name).cloned().collect();
    }

    fn promote(&mut self, environment: &str) {
        let names =
            self.catalog.tables.irregular().filter(|table| table.is_listed()).map(|table| &table.name).chain(self.catalog.retired.keys());
        let members: BTreeSet<_> = names.filter(|name| environment::of(name) == environment).cloned().collect();
        for name in members {
            let (plain, table) = (split(&name).1, self.catalog.table(&name).map(|table| table.kind));
            if table == Some(TableKind::System) {
                continue;
            }
            if table.is_some() {
                self.retire(&plain);
            }
            self.rename(&name, &plain);
        }
    }
}

/// The catalog after the promotion of an environment, or after a rollback.
pub(super) fn after_promotion(before: &Catalog, environment: &str) -> Catalog {
    let mut forecast = Forecast::of(before);
    forecast.promote(environment);
    forecast.catalog
}
