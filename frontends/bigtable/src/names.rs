//! Resource names: maps `projects/P/instances/I/tables/T` to a Stele table.
//!
//! A table of this API is named `bt_P_I.T`, reduced to SQL identifiers. If another table has that name, a hash of the resource name
//! is appended. The spec holds the resource name, which tells such tables apart. Any table is also found by the id `dataset.name`.

use common::schema::{Table, check_table_name};
use common::{Error, Result};
use gateway::frontend::{Frontend, audit_object};
use protocol::catalog::Catalog;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Bytes of a new table or backup id. Bigtable's limit.
const MAX_ID_BYTES: usize = 50;
/// Bytes of any part of a resource name.
const MAX_SEGMENT_BYTES: usize = 256;
/// Bytes of a dataset name. PostgreSQL's limit for identifiers.
const MAX_DATASET_BYTES: usize = 63;

/// The parsed resource name of a table.
#[derive(Clone, Copy, Debug)]
pub struct TableName<'a> {
    resource: &'a str,
    project: &'a str,
    instance: &'a str,
    id: &'a str,
}

impl<'a> TableName<'a> {
    pub fn parse(resource: &'a str) -> Result<Self> {
        let [project, instance, id] = segments(resource, ["projects", "instances", "tables"])?;
        Ok(Self { resource, project, instance, id })
    }

    /// The table that was created under this name, or else the table `dataset.name`. To access a table, use [`resolve`].
    pub fn find(self, catalog: &Catalog) -> Option<&Arc<Table>> {
        let own = |name: &str| catalog.table(name).filter(|table| table.spec.bigtable.as_deref() == Some(self.resource));
        let plain = self.plain();
        own(&plain).or_else(|| own(&self.hashed(&plain))).or_else(|| catalog.table(self.id))
    }

    /// The table of this name that was dropped last, and the Stele name that it had.
    pub fn find_dropped(self, catalog: &Catalog) -> Option<(&Arc<Table>, &str)> {
        let (plain, all) = (self.plain(), catalog.tables.dropped());
        let is_own = |table: &Table, name: &str| {
            table.spec.bigtable.as_deref() == Some(self.resource) && (name == plain || name == self.hashed(&plain))
        };
        let found =
            all.iter().find(|(table, drop)| is_own(table, &drop.name)).or_else(|| all.iter().find(|(_, drop)| drop.name == self.id));
        found.copied().map(|(table, drop)| (table, drop.name.as_str()))
    }

    /// Refuses an id that names both `found` and another table. Either choice could send a write to the wrong readers.
    fn check_unambiguous(self, frontend: &Frontend, catalog: &Catalog, found: &Table) -> Result<()> {
        let (id, own) = (self.id, &found.name);
        if own == id || catalog.table(id).is_none() {
            return Ok(());
        }
        audit_object(self.resource);
        let caller = frontend.caller();
        caller.require_visible(own).or_else(|_| caller.require_visible(id))?;
        Err(Error::refused(format!(
            "the table id '{id}' is ambiguous in instance '{}': it names both '{own}', which was created there, and the table '{id}'. \
             Use the id '{own}' for the first and another instance for the second, or delete one of them",
            self.instance
        )))
    }

    /// The Stele name for a new table.
    pub fn vacant(self, catalog: &Catalog) -> String {
        let plain = self.plain();
        if catalog.table(&plain).is_some() { self.hashed(&plain) } else { plain }
    }

    fn plain(self) -> String {
        let mut name = String::with_capacity(self.resource.len());
        name.push_str("bt");
        // Two underscores in a dataset would mark an environment.
        let words = [self.project, self.instance].into_iter().flat_map(|part| part.split(|c: char| !c.is_ascii_alphanumeric()));
        name.extend(words.filter(|word| !word.is_empty()).flat_map(|word| ["_", word]));
        name.truncate(MAX_DATASET_BYTES);
        name.truncate(name.trim_end_matches('_').len());
        name.push_str(if self.id.starts_with(|c: char| c.is_ascii_digit()) { "._" } else { "." });
        name.extend(self.id.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }));
        name.make_ascii_lowercase();
        name
    }

    /// Stored names depend on this hash, so it must never change.
    fn hashed(self, plain: &str) -> String {
        format!("{plain}_{:08x}", xxh3_64(self.resource.as_bytes()) >> 32)
    }
}

/// The Stele name of a table. A missing table gets an unused name, so that authorization does not depend on its existence.
///
/// # Errors
/// `InvalidArgument` for a malformed name, and `NotFound` if other tables have all names that it could have.
/// `FailedPrecondition` for an ambiguous id, or `PermissionDenied` if the caller may see neither of its tables.
pub async fn resolve(frontend: &Frontend, resource: &str) -> Result<String> {
    let name = TableName::parse(resource)?;
    let cluster = frontend.cluster();
    let catalog = cluster.catalog();
    if let Some(table) = name.find(&catalog) {
        name.check_unambiguous(frontend, &catalog, table)?;
        return Ok(table.name.clone());
    }
    Box::pin(cluster.refresh_catalog()).await;
    resolve_in(frontend, &cluster.catalog(), resource)
}

/// As [`resolve`], in a catalog that is current.
pub fn resolve_in(frontend: &Frontend, catalog: &Catalog, resource: &str) -> Result<String> {
    let name = TableName::parse(resource)?;
    match name.find(catalog) {
        Some(table) => name.check_unambiguous(frontend, catalog, table).map(|()| table.name.clone()),
        None if check_table_name(name.id).is_ok() => Ok(name.id.to_owned()),
        None => Some(name.vacant(catalog)).filter(|vacant| catalog.table(vacant).is_none()).ok_or_else(|| missing_table(resource)),
    }
}

pub fn missing_table(resource: &str) -> Error {
    Error::not_found(format!("table '{resource}' not found: create it, or check the project and the instance"))
}

/// The ids in a resource name that consists of these collections.
pub fn segments<'a, const N: usize>(name: &'a str, collections: [&str; N]) -> Result<[&'a str; N]> {
    let mut parts = name.split('/');
    let ids = collections.map(|collection| parts.next().filter(|part| *part == collection).and(parts.next()).unwrap_or_default());
    if parts.next().is_none() && ids.iter().all(|id| (1..=MAX_SEGMENT_BYTES).contains(&id.len())) {
        return Ok(ids);
    }
    let form = collections.map(|collection| format!("{collection}/{}", collection.trim_end_matches('s').to_uppercase())).join("/");
    Err(Error::invalid(format!("'{name}' is not a valid resource name: write {form}, with ids of 1 to {MAX_SEGMENT_BYTES} bytes")))
}

/// Checks the id of a new table or backup.
pub fn check_id(field: &str, id: &str) -> Result<()> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    if (1..=MAX_ID_BYTES).contains(&id.len()) && id.chars().all(is_allowed) && !id.starts_with(['-', '.']) {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "{field} '{id}': write 1 to {MAX_ID_BYTES} letters, digits, '_', '-' or '.', and begin with neither '-' nor '.'"
    )))
}

/// Refuses a request for an authorized or materialized view.
///
/// # Errors
/// `Unimplemented` unless the name is empty.
pub fn no_view(name: &str) -> Result<()> {
    if name.is_empty() {
        return Ok(());
    }
    Err(Error::unimplemented(format!("there are no authorized views or materialized views ('{name}'): use the table itself")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_resource_gets_a_valid_name_in_production() {
        let long = format!("projects/{}/instances/i/tables/{}", "p".repeat(59), "9".repeat(MAX_ID_BYTES));
        for (resource, expected) in [
            ("projects/my-app/instances/eu/tables/User-Events.v2", "bt_my_app_eu.user_events_v2"),
            ("projects/a.com:b--c/instances/_é/tables/1", "bt_a_com_b_c._1"),
            (&long, "bt_ppp"),
        ] {
            let name = TableName::parse(resource).unwrap();
            let plain = name.plain();
            assert!(plain.starts_with(expected), "{plain}");
            assert_eq!(protocol::environment::of(&plain), "");
            check_table_name(&name.hashed(&plain)).unwrap();
        }
    }

    #[test]
    fn other_forms_are_refused() {
        for wrong in ["", "a.b", "projects/p/instances/i/tables/", "projects//instances/i/tables/t", "projects/p/instances/i/tables/t/x"] {
            assert!(TableName::parse(wrong).unwrap_err().message.contains("projects/PROJECT/instances/INSTANCE/tables/TABLE"));
        }
    }
}
