//! Connector deployment: compares a project's sources and exports with the deployed ones, and builds the record writes of an apply.

use super::exports;
use access_policy::Right;
use common::Result;
use common::schema::{Table, TableSpec};
use derived::Problem;
use derived::project::Compiled;
use protocol::catalog::{Catalog, RecordWrite};
use protocol::connectors::captured::{self, Owner, Versions};
use protocol::connectors::source::{NewColumns, SourceSettings, TableRules};
use protocol::connectors::{Connector, ConnectorId, ConnectorKind, export};
use query::authorization::Caller;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::OnceLock;
use utoipa::ToSchema;

/// Says why this binary cannot run a connector.
pub type DriverCheck = fn(&Connector) -> Result<(), String>;

static DRIVER_CHECK: OnceLock<DriverCheck> = OnceLock::new();

/// Tells plans which drivers the binary has. The drivers are above this crate.
pub fn set_driver_check(check: DriverCheck) {
    DRIVER_CHECK.get_or_init(|| check);
}

/// The effect of an apply on one connector.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct ConnectorChange {
    /// `source/NAME` or `export/NAME`.
    pub name: String,
    /// `added`, `changed`, `removed`, or `breaking` if a source replaces the rows of an existing table.
    pub change: String,
    /// The other database and the tables.
    pub detail: String,
}

/// The effect of an apply on all connectors.
#[derive(Debug, Default)]
pub(super) struct ConnectorPlan {
    /// Changes whenever a deployed connector does.
    pub version: u64,
    pub changes: Vec<ConnectorChange>,
    /// Committed in the same Raft entry as the tables.
    pub writes: Vec<RecordWrite>,
    pub problems: Vec<Problem>,
    pub warnings: Vec<String>,
}

/// The project's connectors with their files.
pub fn declared(compiled: &Compiled) -> Vec<(&str, Connector)> {
    let mut sources: Vec<_> = compiled.sources.iter().filter_map(|s| Some((s.file.as_str(), s.connector.as_deref()?))).collect();
    sources.dedup_by_key(|(file, _)| *file);
    sources.into_iter().chain(exports::declared(compiled)).map(|(file, connector)| (file, connector.clone())).collect()
}

/// The writes that stop a connector and release its tables. Its worker then cleans up, and deletes the rest.
///
/// # Errors
/// As [`RecordWrite::put`].
pub fn removal(catalog: &Catalog, connector: &Connector) -> Result<Vec<RecordWrite>> {
    let mut writes = vec![put(catalog, &Connector { removed: true, ..connector.clone() })?];
    writes.extend(captured_tables(connector).flat_map(captured::release));
    writes.extend(export::holds(catalog, &connector.id).into_iter().map(RecordWrite::delete));
    Ok(writes)
}

fn version_of(catalog: &Catalog, id: &ConnectorId) -> u64 {
    catalog.record(&id.definition_key()).map_or(0, |record| record.version)
}

fn put(catalog: &Catalog, connector: &Connector) -> Result<RecordWrite> {
    Ok(RecordWrite::put(connector.id.definition_key(), connector)?.if_version(version_of(catalog, &connector.id)))
}

fn captured_tables(connector: &Connector) -> impl Iterator<Item = &str> {
    connector.tables.iter().filter(|_| connector.id.kind == ConnectorKind::Source && !connector.removed).map(|link| link.table.as_str())
}

/// Warns of a private field in a document that is stored too. Without a schema, its rename looks like a new field.
fn rename_warning(connector: &Connector, spec: &TableSpec) -> Option<String> {
    let (settings, scheme) = (connector.settings::<SourceSettings>().ok()?, connector.connection.address().ok()?.scheme);
    let TableRules { columns, exclude, .. } = settings.tables.get(connector.tables.iter().position(|link| link.table == spec.name)?)?;
    let is_tagged = |name: &str| spec.notes.get(name).is_some_and(|note| !note.tags.is_empty());
    let private = columns.iter().filter(|(name, rule)| rule.hash || is_tagged(name)).map(|(_, rule)| &rule.from);
    let private: Vec<&str> = private.chain(exclude).map(String::as_str).collect();
    let is_declared = |path: &str| columns.values().any(|rule| rule.from == path);
    let has_documents = scheme.starts_with("mongodb") || scheme.starts_with("kafka");
    private.iter().filter(|path| !has_documents || !path.starts_with('_') || path.contains('.')).find_map(|path| {
        let root = if has_documents { "_rest" } else { path.split_once('.')?.0 };
        let mut parents = path.match_indices('.').map(|(end, _)| &path[..end]).chain([root]);
        let is_stored = |parent: &str| is_declared(parent) || (parent == root && settings.new_columns == NewColumns::Add);
        let parent = parents.find(|parent| is_stored(parent) && !private.contains(parent))?;
        Some(format!(
            "{}: if '{path}' is renamed in a document without a schema, '{parent}' stores it in clear: \
             exclude or tag '{parent}', and declare the fields that you need",
            spec.name
        ))
    })
}

impl ConnectorPlan {
    /// Only an admin changes connectors, because a connection sends the cluster's secrets and data to another host.
    pub fn of(compiled: &Compiled, catalog: &Catalog, environment: &str, prune: bool, caller: &Caller) -> Result<Self> {
        let deployed: BTreeMap<_, _> = Connector::all(catalog).filter(|c| !c.removed).map(|c| (c.id.clone(), c)).collect();
        let mut plan = Self { version: deployed.keys().map(|id| version_of(catalog, id)).sum(), ..Self::default() };
        let wanted = plan.validate(declared(compiled));
        plan.problems.extend(exports::shared_targets(compiled));
        for old in deployed.values() {
            if let Some((_, new)) = wanted.get(&old.id) {
                let leaving = captured_tables(old).filter(|table| captured_tables(new).all(|kept| kept != *table));
                plan.writes.extend(leaving.flat_map(captured::release));
            } else if (prune && old.tables.iter().all(|link| catalog.origin_of(&link.table) == compiled.origin))
                || exports::is_redefined(compiled, old)
            {
                plan.writes.extend(removal(catalog, old)?);
                plan.note(old, "removed", "");
            }
        }
        for (file, new) in wanted.values().filter(|(_, new)| deployed.get(&new.id) != Some(new)) {
            plan.writes.push(put(catalog, new)?);
            match plan.capture(catalog, file, new)?.join(", ").as_str() {
                "" => plan.note(new, if deployed.contains_key(&new.id) { "changed" } else { "added" }, ""),
                replaced => plan.note(new, "breaking", &format!("replaces the rows of {replaced}; ")),
            }
        }
        for source in &compiled.sources {
            let has_same_notes = catalog.table(&source.spec.name).is_some_and(|old| old.spec.notes == source.spec.notes);
            let changed = source.connector.as_deref().filter(|new| deployed.get(&new.id) != Some(*new) || !has_same_notes);
            plan.warnings.extend(changed.and_then(|connector| rename_warning(connector, &source.spec)));
        }
        if !plan.changes.is_empty() && !environment.is_empty() {
            plan.warnings.push("connectors: the files differ from the deployed ones, which only an apply to production changes".into());
            (plan.changes, plan.writes) = Default::default();
        } else if !plan.changes.is_empty() {
            caller.require(Right::Admin).map_err(|e| e.context("the project's connectors differ from the deployed ones"))?;
        }
        Ok(plan)
    }

    fn validate<'a>(&mut self, declared: Vec<(&'a str, Connector)>) -> BTreeMap<ConnectorId, (&'a str, Connector)> {
        let mut wanted = BTreeMap::new();
        for (file, connector) in declared {
            self.problems.extend(DRIVER_CHECK.get().and_then(|check| check(&connector).err()).map(|why| Problem::in_file(file, why)));
            if let Some((other, twin)) = wanted.insert(connector.id.clone(), (file, connector)) {
                self.problems.push(Problem::in_file(file, format!("{} is declared in {other} too: rename one", twin.id)));
            }
        }
        wanted
    }

    /// Makes a source the owner of its new tables. Returns those that exist already.
    fn capture<'a>(&mut self, catalog: &Catalog, file: &str, connector: &'a Connector) -> Result<Vec<&'a str>> {
        let (owner, mut replaced) = (Owner { source: connector.id.name.clone(), epoch: 0 }, Vec::new());
        for table in captured_tables(connector) {
            let is_released = self.writes.contains(&RecordWrite::delete(Owner::key(table)));
            match Owner::of(catalog, table).filter(|_| !is_released).map(|old| old.source) {
                Some(source) if source == owner.source => {}
                Some(source) => {
                    let message = format!("the source '{source}' writes '{table}': remove that source, or give this table another name");
                    self.problems.push(Problem::in_file(file, message));
                }
                None => {
                    self.writes
                        .extend([RecordWrite::put(Owner::key(table), &owner)?.if_version(0), RecordWrite::delete(Versions::key(table))]);
                    replaced.extend(catalog.table(table).map(|_| table));
                }
            }
        }
        Ok(replaced)
    }

    fn note(&mut self, connector: &Connector, change: &str, remark: &str) {
        let address = connector.connection.address().unwrap_or_default();
        let remotes: Vec<_> = connector.tables.iter().map(|link| link.remote.as_str()).collect();
        let detail = format!("{remark}{address}: {}", remotes.join(", "));
        self.changes.push(ConnectorChange { name: connector.id.to_string(), change: change.to_owned(), detail });
    }

    /// The kind and the detail of the entry in `system.changes`, given the summary of the policy's changes.
    pub fn log_entry(&self, policy: String) -> (&'static str, String) {
        let kind = if policy.is_empty() { "connector" } else { "access" };
        let own = self.changes.iter().map(|change| format!("{} {}", change.change, change.name));
        (kind, Some(policy).filter(|text| !text.is_empty()).into_iter().chain(own).collect::<Vec<_>>().join("; "))
    }
}

/// The present schemas of all tables that sources write.
pub(super) fn captured_schemas(catalog: &Catalog) -> Vec<Arc<Table>> {
    catalog.tables.iter().filter(|table| Owner::of(catalog, &table.name).is_some()).cloned().collect()
}
