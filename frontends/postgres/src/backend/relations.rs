//! The tables that a principal may see, as the input of `pg_catalog`.

use crate::values::{Column, VARCHAR, length_modifier};
use access_policy::{Principal, Right};
use common::ids::TableId;
use common::schema::temporary::is_temporary;
use common::schema::{ConstraintRule, Generated, Origin, Table, TableKind};
use derived::Artifact;
use parking_lot::Mutex;
use pg_catalog::{Check, Identity, Index, IndexKind, Relation, Schema, Snapshot};
use protocol::catalog::ddl::{Sequence, sequence_key};
use protocol::catalog::{Catalog, Definition};
use protocol::environment;
use query::authorization::Caller;
use sql_dialect::ddl::index_name;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

const MAX_SNAPSHOTS: usize = 8;

#[derive(PartialEq)]
struct Key {
    version: u64,
    principal: Option<Principal>,
    user: String,
    database: String,
    temporary_schema: Option<String>,
}

/// Snapshots of the newest catalog, which connections share because they can be large. Only blocking threads take the lock.
#[derive(Default)]
pub(crate) struct CatalogCache(Mutex<Vec<(Key, Arc<Snapshot>, Descriptions)>>);

/// Each relation of a snapshot, with the table and the definition that it describes.
type Descriptions = HashMap<TableId, (Arc<Table>, Option<Arc<Definition>>, Arc<Relation>)>;

impl CatalogCache {
    pub(super) fn snapshot(
        &self,
        catalog: &Catalog,
        caller: &Caller,
        user: String,
        database: String,
        temporary_schema: Option<String>,
    ) -> Arc<Snapshot> {
        let key = Key { version: catalog.version, principal: caller.principal().cloned(), user, database, temporary_schema };
        let mut entries = self.0.lock();
        if let Some((_, snapshot, _)) = entries.iter().find(|(known, ..)| *known == key) {
            return snapshot.clone();
        }
        let identity = Identity { user: key.user.clone(), database: key.database.clone(), is_superuser: caller.is_admin() };
        let listed = catalog.tables.by_name().filter(|table| !environment::of(&table.name).starts_with(environment::UNDO));
        let listed = listed.filter(|table| !is_temporary(&table.name) || table.name.split('.').next() == key.temporary_schema.as_deref());
        // What others than admins see also depends on the policy and on the inputs of a table.
        let earlier = entries.iter().find(|(known, ..)| caller.is_admin() && known.principal == key.principal).map(|entry| &entry.2);
        let describe = |table: &Arc<Table>| {
            let definition = catalog.definitions.get(&table.name).cloned();
            let known = earlier.and_then(|earlier| earlier.get(&table.id)).filter(|(old, old_definition, relation)| {
                Arc::ptr_eq(old, table) && *old_definition == definition && relation.columns.iter().all(|column| !column.is_identity)
            });
            let relation = known.map(|known| known.2.clone()).or_else(|| relation(catalog, caller, table).map(Arc::new))?;
            Some((table.id, (table.clone(), definition, relation)))
        };
        let described: Vec<_> = listed.filter_map(describe).collect();
        let relations: Vec<_> = described.iter().map(|(_, (.., relation))| relation.clone()).collect();
        let snapshot = Arc::new(Snapshot::new(identity, schemas(catalog, caller, &relations), relations));
        entries.retain(|(known, ..)| known.version >= key.version);
        entries.insert(0, (key, snapshot.clone(), described.into_iter().filter(|_| caller.is_admin()).collect()));
        entries.truncate(MAX_SNAPSHOTS);
        snapshot
    }
}

/// The datasets with a visible table, and those on which the caller has a right.
fn schemas(catalog: &Catalog, caller: &Caller, relations: &[Arc<Relation>]) -> Vec<Schema> {
    let used: HashSet<_> = relations.iter().map(|relation| relation.schema.as_str()).collect();
    let visible = catalog
        .schemas()
        .into_iter()
        .filter(|(name, _)| used.contains(name.as_str()) || (!is_temporary(name) && caller.sees(&format!("{name}.*"))));
    visible.map(|(name, comment)| Schema { name, comment }).collect()
}

fn relation(catalog: &Catalog, caller: &Caller, table: &Arc<Table>) -> Option<Relation> {
    let writable = table.kind == TableKind::Raw && caller.require_on(Right::Write, &table.name).is_ok();
    let visible = caller.redacted(table).filter(|_| writable || caller.read(table).is_ok())?;
    let (schema, name) = table.name.split_once('.')?;
    let artifact = catalog.definition(&table.name).and_then(|definition| Artifact::from_document(&definition.document).ok());
    let (is_view, is_from_sql) = (table.spec.is_view(), matches!(table.spec.origin, Some(Origin::Sql)));
    // A materialized view whose SQL is hidden appears as a table, so that `pg_dump` can copy its rows.
    let shown = artifact.as_ref().filter(|_| (is_view || is_from_sql) && caller.require_inspect(&table.name).is_ok());
    let sql = shown.map(|view| if is_from_sql { view.source.clone() } else { view.sql.clone() });
    let access = caller.read(table).ok().flatten();
    let fields = access.map_or_else(|| visible.arrow_schema(), |access| access.schema().clone()).fields().clone();
    let is_unrestricted = caller.require_unrestricted(&table.name).is_ok();
    let columns = fields.iter().map(|field| {
        let Column { name, oid, modifier, .. } = (&table.spec.typed_field(field)).into();
        let comment = visible.spec.notes.get(&name).and_then(|note| note.description.clone());
        let mut descriptions = artifact.iter().flat_map(|artifact| &artifact.column_descriptions);
        let comment = comment.or_else(|| descriptions.find(|(column, _)| *column == name).map(|(_, text)| text.clone()));
        let not_null = !field.is_nullable();
        let column = pg_catalog::Column { name, type_oid: oid, type_modifier: modifier, not_null, comment, ..Default::default() };
        // A mask can give nulls and longer text, and a default would reveal masked values.
        if is_unrestricted { with_constraints(column, table, catalog) } else { column }
    });
    let position = |name: &str| Some(fields.find(name)?.0);
    // With a hidden key part, the visible ones are not unique.
    let parts: Option<Vec<usize>> = table.key_schema().unsalted().iter().map(|part| position(&part.name)).collect();
    let positions = |columns: &[String]| columns.iter().map(|name| position(name)).collect::<Option<Vec<_>>>();
    let constraints = || table.spec.table_constraints.iter().filter(|_| is_unrestricted);
    let plain = table.spec.indexes.iter().filter(|index| constraints().all(|constraint| index_name(&constraint.name) != index.name));
    let plain = plain.filter_map(|index| {
        let is_key = artifact.as_ref().is_some_and(|artifact| artifact.unique == index.columns);
        let kind = if is_key { IndexKind::Unique } else { IndexKind::Plain };
        Some(Index { name: index.name.clone(), columns: positions(&index.columns)?, kind })
    });
    let unique = constraints().filter(|constraint| constraint.is_unique()).filter_map(|constraint| {
        let kind = if constraint.rule == ConstraintRule::Unique { IndexKind::Constraint } else { IndexKind::Unique };
        Some(Index { name: constraint.name.clone(), columns: positions(&constraint.columns)?, kind })
    });
    let checks = constraints().filter_map(|constraint| {
        Some(Check {
            name: constraint.name.clone(),
            columns: positions(&constraint.columns)?,
            condition: constraint.dumped_condition(&table.spec)?,
        })
    });
    Some(Relation {
        schema: schema.to_owned(),
        name: name.to_owned(),
        view_definition: sql.or_else(|| is_view.then(String::new)),
        is_materialized: shown.is_some() && !is_view,
        view_inputs: shown.map(Artifact::dependencies).unwrap_or_default(),
        comment: visible.spec.description.clone(),
        columns: columns.collect(),
        primary_key: if table.key.is_empty() { vec![0] } else { parts.unwrap_or_default() },
        indexes: plain.chain(unique).collect(),
        checks: checks.collect(),
        writable,
    })
}

fn with_constraints(mut column: pg_catalog::Column, table: &Table, catalog: &Catalog) -> pg_catalog::Column {
    let Some(constraints) = table.spec.constraints.get(&column.name) else { return column };
    column.not_null |= constraints.not_null;
    column.is_identity = matches!(constraints.generated, Some(Generated::Serial));
    (column.is_always, column.first_number) = (constraints.always, constraints.start);
    let sequence = sequence_key(table, &column.name).and_then(|key| catalog.record(&key)?.parse::<Sequence>().ok());
    column.last_number = sequence.map(|sequence| sequence.next.saturating_sub(1));
    column.default = table.spec.type_of(&column.name).filter(|_| !column.is_identity).and_then(|ty| constraints.default_sql(ty));
    if let Some(length) = constraints.max_length.filter(|_| column.type_modifier < 0) {
        (column.type_oid, column.type_modifier) = (VARCHAR, length_modifier(length));
    }
    column
}
