//! The routing table: an immutable copy of the catalog that maps names to tables, keys to tablets, and tablets to server
//! addresses.

use common::ids::{TableId, TabletId};
use common::key::KeyRange;
use common::schema::Table;
use common::{Error, Result};
use protocol::catalog::{Catalog, CatalogChanges, Tablet};
use protocol::environment;
use std::sync::Arc;

/// The catalog as this process last saw it, for routing.
#[derive(Debug, Default)]
pub(super) struct View {
    catalog: Arc<Catalog>,
}

impl View {
    /// The view of this catalog.
    pub(super) fn of(catalog: Catalog) -> Self {
        Self { catalog: Arc::new(catalog) }
    }

    /// The view after changes; `None` if they do not begin at this one.
    pub(super) fn after(&self, changes: CatalogChanges) -> Option<Self> {
        self.catalog.after(changes).map(|catalog| Self { catalog: Arc::new(catalog) })
    }

    pub(super) fn catalog(&self) -> &Arc<Catalog> {
        &self.catalog
    }

    pub(super) fn tables(&self) -> Vec<Arc<Table>> {
        self.catalog.tables.by_name().cloned().collect()
    }

    pub(super) fn table(&self, name: &str) -> Result<Arc<Table>> {
        self.catalog.table(name).cloned().ok_or_else(|| {
            let near = near(name, self.catalog.tables.by_name().map(|t| t.name.as_str()));
            let hint = if near.is_empty() { String::new() } else { format!(": did you mean {}?", near.join(" or ")) };
            Error::not_found(format!("there is no table '{name}'{hint}"))
        })
    }

    /// A table's tablets in key order; `NotFound` if the table has gone.
    pub(super) fn tablets(&self, table: &Table) -> Result<&[Tablet]> {
        // Only an erasure asks for a table that it knows to be dropped.
        let is_there = |stored: &Arc<Table>| stored.dropped.is_none() || table.dropped.is_some();
        match self.catalog.tablets_of(table.id) {
            tablets if !tablets.is_empty() && self.catalog.tables.stored(table.id).is_some_and(is_there) => Ok(tablets),
            _ => Err(Error::not_found(format!("table '{}' has been dropped", table.name))),
        }
    }

    /// The tablets that meet any of `ranges`, in key order.
    pub(super) fn tablets_in(&self, table: &Table, ranges: &[KeyRange]) -> Result<Vec<Tablet>> {
        let tablets = self.tablets(table)?;
        let mut is_met = vec![false; tablets.len()];
        for range in ranges.iter().filter(|range| !range.is_empty()) {
            let first = tablets.partition_point(|t| t.range.end.as_ref().is_some_and(|end| *end <= range.start));
            let last = tablets.partition_point(|t| range.end.as_ref().is_none_or(|end| t.range.start < *end));
            is_met[first..last.max(first)].fill(true);
        }
        Ok(tablets.iter().zip(is_met).filter(|(_, is_met)| *is_met).map(|(tablet, _)| tablet.clone()).collect())
    }

    /// The tablet that holds `key`.
    pub(super) fn tablet_at(&self, table: &Table, key: &[u8]) -> Result<&Tablet> {
        let tablets = self.tablets(table)?;
        let after = tablets.partition_point(|t| t.range.start.as_ref() <= key);
        let found = after.checked_sub(1).and_then(|i| tablets.get(i)).filter(|t| t.range.contains(key));
        found.ok_or_else(|| Error::not_mine(format!("table '{}' currently has no tablet for a key", table.name)))
    }

    /// The tablet that holds the last keys before `end` (`None`: the last keys of all).
    pub(super) fn tablet_before(&self, table: &Table, end: Option<&[u8]>) -> Result<&Tablet> {
        let tablets = self.tablets(table)?;
        let after = end.map_or(tablets.len(), |end| tablets.partition_point(|t| t.range.start.as_ref() < end));
        let found = after.checked_sub(1).and_then(|i| tablets.get(i));
        found.ok_or_else(|| Error::not_mine(format!("table '{}' currently has no tablet for a key", table.name)))
    }

    /// Where a tablet is served; `NotMine` while it waits for an owner or if it is no more.
    pub(super) fn address(&self, table: TableId, id: TabletId) -> Result<&str> {
        let tablet = self.tablet(table, id).ok_or_else(|| Error::not_mine(format!("tablet {id} no longer exists")))?;
        let address = self.catalog.address_of(tablet).filter(|_| tablet.open);
        address.ok_or_else(|| Error::not_mine(format!("tablet {id} is not open: it waits for a tablet server")))
    }

    pub(super) fn tablet(&self, table: TableId, id: TabletId) -> Option<&Tablet> {
        self.catalog.tablets.get(id).filter(|t| t.table == table)
    }
}

/// Returns up to three of `names` that resemble `name`, closest first and quoted, for "did you mean" hints. It leaves out the tables
/// of internal environments.
pub fn near<'a>(name: &str, names: impl Iterator<Item = &'a str>) -> Vec<String> {
    let names = names.filter(|name| environment::of(name).is_empty() || environment::is_user_defined(environment::of(name)));
    common::suggest::closest_tables(name, names).into_iter().map(|table| format!("'{table}'")).collect()
}
