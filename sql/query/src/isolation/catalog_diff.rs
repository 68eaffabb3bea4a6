//! Catalog diffs: two catalog versions go in, and the changes between them come out. Shared structure is skipped without
//! comparing it.

use common::delta_sync::{Keyed, Part};
use common::schema::Table;
use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use protocol::catalog::{Catalog, CatalogChanges, Tables, Tablet, Tablets};
use std::sync::Arc;

/// The changes that turn `old` into `new`.
pub fn diff(old: &Catalog, new: &Catalog) -> CatalogChanges {
    CatalogChanges {
        base: Some(old.version),
        version: new.version,
        cluster: new.cluster.clone(),
        tables: tables(&old.tables, &new.tables),
        tablets: tablets(&old.tablets, &new.tablets),
        servers: entries(&old.servers, &new.servers),
        definitions: entries(&old.definitions, &new.definitions),
        retired: entries(&old.retired, &new.retired),
        definitions_version: new.definitions_version,
        published: entries(&old.published, &new.published),
        cuts: entries(&old.cuts.list, &new.cuts.list),
        cut_nodes: entries(&old.cuts.nodes, &new.cuts.nodes),
        cut_spans: entries(&old.cuts.spans, &new.cuts.spans),
        watermarks: (old.watermarks != new.watermarks).then(|| new.watermarks.clone().into_iter().collect()),
        ingesting: (old.ingesting != new.ingesting).then(|| new.ingesting.iter().copied().collect()),
        protected: (old.protected != new.protected).then(|| new.protected.iter().copied().collect()),
        seeds: (old.seeds != new.seeds).then(|| new.seeds.clone().into_iter().collect()),
        run_records: entries(&old.run_records, &new.run_records),
        change_records: (old.change_records != new.change_records).then(|| new.change_records.to_vec()),
        alerts: entries(&old.alerts, &new.alerts),
        notices: entries(&old.notices, &new.notices),
        records: entries(&old.records, &new.records),
        stage_workers: (old.stage_workers != new.stage_workers).then(|| new.stage_workers.to_vec()),
    }
}

fn tables(old: &Tables, new: &Tables) -> Part<Arc<Table>> {
    Part {
        put: old.changed_in(new).filter_map(|id| new.stored(id)).cloned().collect(),
        gone: old.changed_in(new).filter(|id| new.stored(*id).is_none()).collect(),
    }
}

fn tablets(old: &Arc<Tablets>, new: &Arc<Tablets>) -> Part<Tablet> {
    if Arc::ptr_eq(old, new) {
        return Part::default();
    }
    let same = old.iter().zip(new.iter()).take_while(|(old, new)| old == new).count();
    Part {
        put: new[same..].iter().filter(|tablet| old.get(tablet.id) != Some(tablet)).cloned().collect(),
        gone: old[same..].iter().map(|tablet| tablet.id).filter(|id| new.get(*id).is_none()).collect(),
    }
}

fn entries<T: Keyed + Clone + PartialEq>(old: &OrdMap<T::Key, Arc<T>>, new: &OrdMap<T::Key, Arc<T>>) -> Part<T> {
    let mut part = Part::default();
    for item in old.diff(new) {
        match item {
            DiffItem::Add(_, value) | DiffItem::Update { new: (_, value), .. } => part.put.push(T::clone(value)),
            DiffItem::Remove(key, _) => part.gone.push(key.clone()),
        }
    }
    part
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::{Epoch, TableId, TabletId};
    use common::key::KeyRange;
    use common::schema::{TableKind, TableSpec};
    use common::time::Micros;
    use protocol::catalog::Definition;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    /// Adds, changes or removes one table, with its tablet and its definition.
    fn mutate(catalog: &Catalog, random: &mut StdRng) -> Catalog {
        let (mut next, id, version) = (catalog.clone(), random.random_range(0..300), catalog.version + 1);
        let (table, name) = (TableId(id), format!("a.t{id}"));
        let mut tablets: Vec<_> = catalog.tablets.iter().filter(|t| t.table != table).cloned().collect();
        next.tables = catalog.tables.iter().filter(|t| t.id != table).cloned().collect();
        next.definitions.remove(&name);
        next.watermarks.remove(&table);
        if random.random_bool(0.8) {
            let spec: TableSpec = serde_json::from_value(serde_json::json!({"name": name, "description": version.to_string()})).unwrap();
            next.tables.insert(Arc::new(Table::create(table, TableKind::Raw, spec).unwrap()));
            tablets.push(Tablet { id: TabletId(id), table, range: KeyRange::ALL, epoch: Epoch(version), server: None, open: false });
            let (document, fingerprint) = (version.to_string(), String::new());
            let definition = Definition { name: name.clone(), table, document, fingerprint, paused: false, applied_at: Micros(0) };
            next.definitions.insert(name, Arc::new(definition));
            next.watermarks.insert(table, Micros(random.random()));
        }
        Catalog { version, tablets: Arc::new(tablets.into()), ..next }
    }

    #[test]
    fn a_replica_that_applies_the_diffs_equals_the_catalog() {
        let mut random = StdRng::seed_from_u64(24);
        let (mut sent, mut replica) = (Catalog::default(), Catalog::default());
        for _ in 0..100 {
            let newest = (0..random.random_range(0..10)).fold(sent.clone(), |catalog, _| mutate(&catalog, &mut random));
            replica = replica.after(diff(&sent, &newest)).unwrap();
            assert_eq!(replica, newest);
            sent = newest;
        }
    }
}
