//! The tables of the state by id, with an index of their names. It is stored as the map alone.

use common::ids::TableId;
use common::schema::Table;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use std::ops::Deref;
use std::sync::Arc;

type ById = OrdMap<TableId, Arc<Table>>;

/// All tables, including indexes and dropped ones.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(from = "ById", into = "ById")]
pub struct TableMap {
    by_id: ById,
    names: OrdSet<(String, TableId)>,
    irregular: OrdSet<TableId>,
}

/// The indexes follow from the map.
impl PartialEq for TableMap {
    fn eq(&self, other: &Self) -> bool {
        self.by_id == other.by_id
    }
}

fn is_irregular(table: &Table) -> bool {
    !table.is_listed()
        || table.is_metrics()
        || !table.origins.is_empty()
        || !table.spec.indexes.is_empty()
        || table.spec.read_replicas.is_some()
}

impl TableMap {
    /// Adds or replaces a table.
    pub fn insert(&mut self, id: TableId, table: Arc<Table>) {
        if self.by_id.get(&id).is_none_or(|old| old.name != table.name) {
            self.remove(&id);
            self.names.insert((table.name.clone(), id));
        }
        self.irregular.extend(is_irregular(&table).then_some(id));
        self.by_id.insert(id, table);
    }

    /// Takes a table out.
    pub fn remove(&mut self, id: &TableId) -> Option<Arc<Table>> {
        let old = self.by_id.remove(id)?;
        self.names.remove(&(old.name.clone(), *id));
        self.irregular.remove(id);
        Some(old)
    }

    /// For any change but a rename, which needs [`Self::insert`].
    pub fn get_mut(&mut self, id: &TableId) -> Option<&mut Arc<Table>> {
        self.irregular.extend(self.by_id.contains_key(id).then_some(*id));
        self.by_id.get_mut(id)
    }

    /// By id, without a scan: indexes, dropped tables, clones, and those with metrics, declared indexes or read replicas.
    pub fn irregular(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.irregular.iter().filter_map(|id| self.by_id.get(id)).filter(|table| is_irregular(table))
    }

    /// The tables from this name on, by name and id.
    pub fn starting_at<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<Table>> + use<'a> {
        self.names.range((name.to_owned(), TableId(0))..).filter_map(|(_, id)| self.by_id.get(id))
    }

    /// The tables of this name, by id.
    pub fn named(&self, name: &str) -> impl Iterator<Item = &Arc<Table>> {
        self.starting_at(name).take_while(move |table| table.name == name)
    }
}

impl Deref for TableMap {
    type Target = ById;

    fn deref(&self) -> &ById {
        &self.by_id
    }
}

impl From<ById> for TableMap {
    fn from(by_id: ById) -> Self {
        let irregular = by_id.iter().filter(|(_, table)| is_irregular(table)).map(|(id, _)| *id).collect();
        Self { irregular, names: by_id.iter().map(|(id, table)| (table.name.clone(), *id)).collect(), by_id }
    }
}

impl From<TableMap> for ById {
    fn from(tables: TableMap) -> Self {
        tables.by_id
    }
}

impl Extend<(TableId, Arc<Table>)> for TableMap {
    fn extend<I: IntoIterator<Item = (TableId, Arc<Table>)>>(&mut self, tables: I) {
        tables.into_iter().for_each(|(id, table)| self.insert(id, table));
    }
}

impl FromIterator<(TableId, Arc<Table>)> for TableMap {
    fn from_iter<I: IntoIterator<Item = (TableId, Arc<Table>)>>(tables: I) -> Self {
        ById::from_iter(tables).into()
    }
}
