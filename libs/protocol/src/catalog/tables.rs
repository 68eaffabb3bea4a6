//! The catalog's table index, with lookup by id and by name. It uses persistent maps, so a clone is cheap.

use common::delta_sync::Part;
use common::ids::TableId;
use common::schema::{Dropped, Table, TableKind};
use imbl::ordmap::DiffItem;
use imbl::{OrdMap, OrdSet};
use std::sync::Arc;

/// Tables, found by id and by name. Dropped tables and indexes are hidden, except in [`Self::stored`], [`Self::all`] and the methods
/// that are named after them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tables {
    by_id: OrdMap<TableId, Arc<Table>>,
    ids: OrdMap<String, TableId>,
    /// Pairs of a base table and one of its indexes.
    indexes: OrdSet<(TableId, TableId)>,
    irregular: OrdSet<TableId>,
}

impl Tables {
    /// The table of this id.
    #[must_use]
    pub fn get(&self, id: TableId) -> Option<&Arc<Table>> {
        self.stored(id).filter(|table| table.is_listed())
    }

    /// The table of this id, even if it is dropped or an index.
    #[must_use]
    pub fn stored(&self, id: TableId) -> Option<&Arc<Table>> {
        self.by_id.get(&id)
    }

    /// All tables by id, with the dropped ones and the indexes.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.by_id.values()
    }

    /// The dropped raw tables that can be brought back, newest drop first.
    #[must_use]
    pub fn dropped(&self) -> Vec<(&Arc<Table>, &Dropped)> {
        let raw = self.irregular().filter(|table| table.kind == TableKind::Raw);
        let mut found: Vec<_> = raw.filter_map(|table| Some((table, table.dropped.as_deref()?))).collect();
        found.sort_by_key(|(table, dropped)| std::cmp::Reverse((dropped.at, table.id)));
        found
    }

    /// The tables that store the indexes of all tables, by base table and then oldest first.
    pub fn indexes(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.indexes.iter().filter_map(|(_, id)| self.by_id.get(id))
    }

    /// The tables that store the indexes of `base`, built or not, oldest first.
    pub fn indexes_of(&self, base: TableId) -> impl Iterator<Item = &Arc<Table>> {
        self.indexes.range((base, TableId(0))..).take_while(move |(of, _)| *of == base).filter_map(|(_, id)| self.by_id.get(id))
    }

    /// The tables that most searches are for: copies, and those that are unlisted, outside production, or have metrics or a subject.
    pub fn irregular(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.irregular.iter().filter_map(|id| self.by_id.get(id))
    }

    /// The table of this name.
    #[must_use]
    pub fn named(&self, name: &str) -> Option<&Arc<Table>> {
        self.by_id.get(self.ids.get(name)?)
    }

    /// All tables by id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.all().filter(|table| table.is_listed())
    }

    /// All tables by name.
    pub fn by_name(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.ids.values().filter_map(|id| self.by_id.get(id))
    }

    /// The listed tables of one dataset, by name.
    pub fn in_dataset<'a>(&'a self, dataset: &str) -> impl Iterator<Item = &'a Arc<Table>> + use<'a> {
        let prefix = format!("{dataset}.");
        self.ids.range(prefix.clone()..).take_while(move |(name, _)| name.starts_with(&prefix)).filter_map(|(_, id)| self.by_id.get(id))
    }

    /// The ids of the tables that are new, changed or gone in `other`, in the time of what differs.
    pub fn changed_in<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = TableId> {
        changed_keys(&self.by_id, &other.by_id).copied()
    }

    /// Whether both are the same in memory: then nothing differs.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.by_id.ptr_eq(&other.by_id)
    }

    /// Adds a table, or puts it in the place of the one that has its id.
    pub fn insert(&mut self, table: Arc<Table>) {
        self.remove(table.id);
        self.indexes.extend(table.index.as_ref().map(|of| (of.base, table.id)));
        if table.is_listed() {
            self.ids.insert(table.name.clone(), table.id);
        }
        let is_copy = !table.origins.is_empty() || !table.lineage.sources.is_empty();
        let is_aside = !table.is_listed() || !crate::environment::of(&table.name).is_empty();
        if is_copy || is_aside || table.is_metrics() || table.spec.subject.is_some() {
            self.irregular.insert(table.id);
        }
        self.by_id.insert(table.id, table);
    }

    fn remove(&mut self, id: TableId) {
        let Some(old) = self.by_id.remove(&id) else { return };
        self.irregular.remove(&id);
        if let Some(of) = &old.index {
            self.indexes.remove(&(of.base, id));
        }
        // Another table may have taken the name over already.
        if self.ids.get(&old.name) == Some(&id) {
            self.ids.remove(&old.name);
        }
    }

    pub(super) fn change(&mut self, part: Part<Arc<Table>>) {
        part.gone.into_iter().for_each(|id| self.remove(id));
        part.put.into_iter().for_each(|table| self.insert(table));
    }
}

/// The keys whose values differ between two versions of a map.
pub fn changed_keys<'a, K: Ord, V: PartialEq>(old: &'a OrdMap<K, V>, new: &'a OrdMap<K, V>) -> impl Iterator<Item = &'a K> {
    old.diff(new).map(|(DiffItem::Add(key, _) | DiffItem::Remove(key, _) | DiffItem::Update { new: (key, _), .. })| key)
}

impl FromIterator<Arc<Table>> for Tables {
    fn from_iter<I: IntoIterator<Item = Arc<Table>>>(tables: I) -> Self {
        let mut all = Self::default();
        tables.into_iter().for_each(|table| all.insert(table));
        all
    }
}

impl From<Vec<Arc<Table>>> for Tables {
    fn from(tables: Vec<Arc<Table>>) -> Self {
        tables.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::schema::TableSpec;

    fn table(id: u64, name: &str) -> Arc<Table> {
        let spec: TableSpec = serde_json::from_value(serde_json::json!({ "name": name, "key": [{ "k": "string" }] })).unwrap();
        Arc::new(Table::create(TableId(id), TableKind::Raw, spec).unwrap())
    }

    #[test]
    fn tables_that_swap_their_names_are_found_by_the_new_ones() {
        let mut tables: Tables = [table(1, "a.x"), table(2, "a.y")].into_iter().collect();
        tables.change(Part { put: vec![table(1, "a.y"), table(2, "a.x")], gone: Vec::new() });
        assert_eq!((tables.named("a.x").unwrap().id, tables.named("a.y").unwrap().id), (TableId(2), TableId(1)));
        tables.change(Part { put: vec![table(1, "a.x")], gone: vec![TableId(2)] });
        assert_eq!(tables.named("a.x").unwrap().id, TableId(1));
        assert!(tables.named("a.y").is_none() && tables.get(TableId(2)).is_none());
        assert_eq!((tables.iter().count(), tables.by_name().count()), (1, 1));
    }
}
