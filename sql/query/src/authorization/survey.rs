//! Protection survey: a catalog and a policy go in, and the tags and row rules that reach each table come out.
//!
//! Plans compare the surveys of two catalogs. Reads and surveys share [`Inheritance`], so a plan states what reads will do.

use super::definitions::{Definitions, NewSession};
use super::inheritance::Inheritance;
use access_policy::{Condition, Privileges, Rules, Safeguards, StoredPolicy};
use common::ids::TableId;
use common::schema::Table;
use protocol::catalog::Catalog;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

/// Surveys one catalog, which need not be the cluster's. It may plan SQL, so it must not run on a thread of the runtime.
#[derive(Debug)]
pub struct Survey<'a> {
    catalog: &'a Catalog,
    tables: Vec<&'a Arc<Table>>,
    definitions: Definitions,
}

impl<'a> Survey<'a> {
    /// A survey of `catalog`. `new_session` makes a session without tables.
    #[must_use]
    pub fn new(catalog: &'a Catalog, new_session: NewSession) -> Self {
        Self { catalog, tables: catalog.tables.iter().collect(), definitions: Definitions::new(new_session) }
    }

    /// A survey of some tables. They still inherit from all others.
    #[must_use]
    pub fn among(catalog: &'a Catalog, ids: &BTreeSet<TableId>, new_session: NewSession) -> Self {
        Self { catalog, tables: ids.iter().filter_map(|id| catalog.table_by_id(*id)).collect(), definitions: Definitions::new(new_session) }
    }

    /// The safeguards of every table. A role that is refused a table sees none of its rows.
    #[must_use]
    pub fn under(&self, stored: &Arc<StoredPolicy>) -> BTreeMap<TableId, Safeguards> {
        let (catalog, definitions) = (self.catalog, &self.definitions);
        let (privileges, known) = (&Privileges::of_role(None, stored.clone()), &mut HashMap::new());
        let mut all = BTreeMap::new();
        for &table in &self.tables {
            let protection = Inheritance { catalog, definitions, privileges, known }.of(table);
            let rows = (protection.rows != Some(Condition::TRUE)).then(Rules::new);
            all.insert(table.id, Safeguards { tags: protection.tags, rows });
        }
        for role in stored.roles_with_rules() {
            let (privileges, known) = (&Privileges::of_role(Some(role), stored.clone()), &mut HashMap::new());
            for &table in &self.tables {
                let Some(rules) = all.get_mut(&table.id).and_then(|safeguards| safeguards.rows.as_mut()) else { continue };
                let rows = Inheritance { catalog, definitions, privileges, known }.of(table).rows;
                rules.extend(rows.filter(|rows| *rows != Condition::FALSE).map(|rows| (role.clone(), rows)));
            }
        }
        all
    }
}
