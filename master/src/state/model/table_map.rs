//! The tables of the state by id, with an index of their names. It is stored as the map alone.

use common::ids::TableId;
use common::schema::Table;
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};
use std::ops::Deref;
use std::sync::Arc;

type ById = OrdMap<TableId, Arc<Table>>;

/// All tables, including indexes and dropped ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "ById", into = "ById")]
pub struct TableMap {
    by_id: ById,
    names: OrdSet<(String, TableId)>,
}

impl TableMap {
    /// Adds or replaces a table.
    pub fn insert(&mut self, id: TableId, table: Arc<Table>) {
        if self.by_id.get(&id).is_none_or(|old| old.name != table.name) {
            self.remove(&id);
            self.names.insert((table.name.clone(), id));
        }
        self.by_id.insert(id, table);
    }

    /// Takes a table out.
    pub fn remove(&mut self, id: &TableId) -> Option<Arc<Table>> {
        let old = self.by_id.remove(id)?;
        self.names.remove(&(old.name.clone(), *id));
        Some(old)
    }

    /// For any change but a rename, which needs [`Self::insert`].
    pub fn get_mut(&mut self, id: &TableId) -> Option<&mut Arc<Table>> {
        self.by_id.get_mut(id)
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
        Self { names: by_id.iter().map(|(id, table)| (table.name.clone(), *id)).collect(), by_id }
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
