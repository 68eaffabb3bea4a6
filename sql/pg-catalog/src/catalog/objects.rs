//! OID assignment and name resolution.
//!
//! The OID of a schema or table is a hash of its name, so gateways agree on it without shared state. After a collision, the name that
//! sorts later takes the next free hash. OIDs stay below 2^31, because some drivers read them as signed integers.

use super::layout::{self, INFORMATION_SCHEMA, LAYOUTS, PG_CATALOG};
use super::model::{Check, Column, Identity, IndexKind, Relation, Schema};
use crate::identifier::quote;
use crate::types::Oid;
use foldhash::{HashMap, HashSet};
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(crate) const ROLE: Oid = 10;
pub(super) const HEAP: Oid = 2;
pub(super) const BTREE: Oid = 403;
pub(super) const PG_CATALOG_OID: Oid = 11;
const PUBLIC_OID: Oid = 2200;
pub(super) const DATABASE: Oid = 16384;
const FIXED_SCHEMAS: [(&str, Oid); 3] = [(PG_CATALOG, PG_CATALOG_OID), ("public", PUBLIC_OID), (INFORMATION_SCHEMA, 13000)];

/// A table has a block of consecutive OIDs: its own, and these offsets.
const BLOCK: Oid = 4;
const ROW_TYPE: Oid = 1;
/// OIDs need to be unique only within each catalog.
const VIEW_RULE: Oid = ROW_TYPE;
const KEY_INDEX: Oid = 2;
/// The constraint of an index follows it.
const CONSTRAINT: Oid = 1;
pub(super) const FIRST_HASHED: Oid = DATABASE + BLOCK;

/// A row of `pg_class`: a table, a view, an index, or a sequence.
#[derive(Clone, Debug)]
pub(crate) struct Class {
    pub oid: Oid,
    pub name: String,
    pub namespace: Oid,
    /// The relation itself, or the table of an index.
    pub relation: Arc<Relation>,
    pub relation_oid: Oid,
    /// The columns of an index, as positions in those of its table.
    pub indexed: Vec<usize>,
    pub kind: IndexKind,
    /// The table of a sequence, and the position of its column.
    pub sequence_of: Option<(Oid, usize)>,
}

impl Class {
    pub(crate) fn is_index(&self) -> bool {
        self.oid != self.relation_oid
    }

    pub(super) fn is_view(&self) -> bool {
        !self.is_table() && !self.relation.is_materialized
    }

    pub(super) fn is_table(&self) -> bool {
        self.relation.view_definition.is_none()
    }

    pub(super) fn is_unique(&self) -> bool {
        self.kind != IndexKind::Plain
    }

    pub(super) fn has_constraint(&self) -> bool {
        self.kind == IndexKind::Constraint && self.is_table()
    }

    pub(super) fn constraint_type(&self) -> &'static str {
        if self.is_primary() { "PRIMARY KEY" } else { "UNIQUE" }
    }

    /// A materialized view cannot have constraints, so its row key is only a unique index.
    pub(super) fn is_primary(&self) -> bool {
        self.oid == self.relation_oid + KEY_INDEX && self.is_table()
    }

    pub(super) fn has_indexes(&self) -> bool {
        self.has_key() || (!self.is_index() && !self.relation.indexes.is_empty())
    }

    /// The rewrite rule of a view or a materialized view.
    pub(super) fn rule(&self) -> Option<Oid> {
        (!self.is_index() && !self.is_table() && !self.is_built_in()).then_some(self.oid + VIEW_RULE)
    }

    pub(super) fn is_built_in(&self) -> bool {
        self.oid < FIRST_HASHED
    }

    fn has_key(&self) -> bool {
        !self.is_index() && !self.is_view() && !self.relation.primary_key.is_empty()
    }

    pub(crate) fn row_type(&self) -> Option<Oid> {
        (!self.is_index() && self.sequence_of.is_none() && !self.is_built_in()).then_some(self.oid + ROW_TYPE)
    }

    pub(super) fn key_constraint(&self) -> Oid {
        self.oid + CONSTRAINT
    }

    pub(crate) fn columns(&self) -> Vec<&Column> {
        let all = &self.relation.columns;
        if self.is_index() { self.indexed.iter().filter_map(|at| all.get(*at)).collect() } else { all.iter().collect() }
    }

    pub(crate) fn qualified_name(&self) -> String {
        format!("{}.{}", quote(&self.relation.schema), quote(&self.name))
    }

    pub(crate) fn key_list(&self) -> String {
        self.columns().into_iter().map(|column| quote(&column.name)).collect::<Vec<_>>().join(", ")
    }

    pub(crate) fn index_definition(&self) -> String {
        let (index, schema, table) = (quote(&self.name), quote(&self.relation.schema), quote(&self.relation.name));
        let kind = if self.is_unique() { "UNIQUE INDEX" } else { "INDEX" };
        format!("CREATE {kind} {index} ON {schema}.{table} USING btree ({})", self.key_list())
    }
}

/// All schemas and classes that one caller sees.
#[derive(Debug)]
pub(crate) struct Objects {
    pub identity: Identity,
    pub schemas: BTreeMap<String, Oid>,
    pub schema_comments: BTreeMap<Oid, String>,
    pub(super) classes: Vec<Class>,
    /// Each with its table.
    pub(super) checks: BTreeMap<Oid, (Class, Check)>,
    by_oid: HashMap<Oid, usize>,
    by_name: HashMap<(Oid, String), usize>,
}

impl Objects {
    pub(super) fn new(identity: Identity, declared: Vec<Schema>, mut relations: Vec<Arc<Relation>>) -> Self {
        let schemas = FIXED_SCHEMAS.map(|(name, oid)| (name.to_owned(), oid)).into();
        // Without the comment of a new PostgreSQL database, restoring a dump would remove it there.
        let schema_comments = [(PUBLIC_OID, "standard public schema".to_owned())].into();
        let mut objects = Self {
            identity,
            schemas,
            schema_comments,
            classes: Vec::new(),
            checks: BTreeMap::new(),
            by_oid: HashMap::default(),
            by_name: HashMap::default(),
        };
        relations.retain(|relation| !layout::is_system_schema(&relation.schema));
        relations.sort_by(|a, b| (&a.schema, &a.name).cmp(&(&b.schema, &b.name)));
        let mut taken = HashSet::default();
        for relation in relations {
            objects.schemas.entry(relation.schema.clone()).or_insert_with(|| allocate(&relation.schema, &mut taken));
            objects.add_relation(allocate(&format!("{}.{}", relation.schema, relation.name), &mut taken), relation);
        }
        for Schema { name, comment } in declared {
            let oid = *objects.schemas.entry(name).or_insert_with_key(|name| allocate(name, &mut taken));
            objects.schema_comments.extend(comment.map(|comment| (oid, comment)));
        }
        let tables = objects.classes.clone();
        for table in &tables {
            for index in &table.relation.indexes {
                let oid = allocate(&format!("{}.{}", table.qualified_name(), index.name), &mut taken);
                objects.add_index(table, oid, &index.name, &index.columns, index.kind);
            }
            for check in &table.relation.checks {
                objects
                    .checks
                    .insert(allocate(&format!("{}.{}", table.qualified_name(), check.name), &mut taken), (table.clone(), check.clone()));
            }
        }
        for table in tables.iter().filter(|table| table.has_key()) {
            objects.add_index(
                table,
                table.oid + KEY_INDEX,
                &format!("{}_pkey", table.name),
                &table.relation.primary_key,
                IndexKind::Constraint,
            );
        }
        tables.iter().for_each(|table| objects.add_sequences(table, &mut taken));
        LAYOUTS.iter().for_each(|layout| objects.add_relation(layout.oid, layout.relation.clone()));
        objects
    }

    fn add_relation(&mut self, oid: Oid, relation: Arc<Relation>) {
        self.add(Class {
            oid,
            name: relation.name.clone(),
            namespace: self.schemas[&relation.schema],
            relation,
            relation_oid: oid,
            indexed: Vec::new(),
            kind: IndexKind::Plain,
            sequence_of: None,
        });
    }

    fn add_sequences(&mut self, table: &Class, taken: &mut HashSet<Oid>) {
        for (at, column) in table.relation.columns.iter().enumerate().filter(|(_, column)| column.is_identity) {
            let (schema, name) = (table.relation.schema.clone(), self.free_name(table, &format!("{}_{}_seq", table.name, column.name)));
            let oid = allocate(&format!("{schema}.{name}"), taken);
            let relation = Arc::new(Relation { schema, name: name.clone(), ..Relation::default() });
            self.add(Class { oid, name, relation, relation_oid: oid, sequence_of: Some((table.oid, at)), ..table.clone() });
        }
    }

    /// A name that is taken in the schema gets a number.
    fn add_index(&mut self, table: &Class, oid: Oid, wanted: &str, columns: &[usize], kind: IndexKind) {
        self.add(Class { oid, name: self.free_name(table, wanted), indexed: columns.to_vec(), kind, ..table.clone() });
    }

    fn free_name(&self, table: &Class, wanted: &str) -> String {
        let (mut name, mut suffix) = (wanted.to_owned(), 0);
        while self.find(&table.relation.schema, &name).is_some() {
            suffix += 1;
            name = format!("{wanted}{suffix}");
        }
        name
    }

    fn add(&mut self, class: Class) {
        self.by_oid.insert(class.oid, self.classes.len());
        self.by_name.insert((class.namespace, class.name.clone()), self.classes.len());
        self.classes.push(class);
    }

    /// Tables and views.
    pub(super) fn relations(&self) -> impl Iterator<Item = &Class> {
        self.classes.iter().filter(|class| !class.is_index() && class.sequence_of.is_none())
    }

    pub(super) fn indexes(&self) -> impl Iterator<Item = &Class> {
        self.classes.iter().filter(|class| class.is_index())
    }

    /// The indexes of primary keys and of `UNIQUE` constraints.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Class> {
        self.classes.iter().filter(|class| class.has_constraint())
    }

    /// The visible relations that a view reads.
    pub(super) fn inputs<'a>(&'a self, view: &'a Class) -> impl Iterator<Item = &'a Class> {
        view.relation.view_inputs.iter().filter_map(|name| name.split_once('.')).filter_map(move |(schema, name)| self.find(schema, name))
    }

    pub(crate) fn class(&self, oid: Oid) -> Option<&Class> {
        self.by_oid.get(&oid).map(|at| &self.classes[*at])
    }

    pub(crate) fn class_of_row_type(&self, ty: Oid) -> Option<&Class> {
        self.class(ty.checked_sub(ROW_TYPE)?).filter(|class| class.row_type().is_some())
    }

    pub(crate) fn constraint_definition(&self, oid: Oid) -> Option<String> {
        match self.class(oid.checked_sub(CONSTRAINT)?).filter(|class| class.has_constraint()) {
            Some(index) => Some(format!("{} ({})", index.constraint_type(), index.key_list())),
            None => self.checks.get(&oid).map(|(_, check)| format!("CHECK (({}))", check.condition)),
        }
    }

    pub(crate) fn find(&self, schema: &str, name: &str) -> Option<&Class> {
        self.by_name.get(&(*self.schemas.get(schema)?, name.to_owned())).map(|at| &self.classes[*at])
    }

    pub(crate) fn schema_name(&self, oid: Oid) -> Option<&str> {
        self.schemas.iter().find(|(_, schema)| **schema == oid).map(|(name, _)| name.as_str())
    }

    /// An `aclitem` that grants these privilege letters to the caller.
    pub(crate) fn acl_item(&self, letters: &str) -> String {
        format!("{user}={letters}/{user}", user = quote(&self.identity.user))
    }
}

/// The first OID of a free block.
fn allocate(name: &str, taken: &mut HashSet<Oid>) -> Oid {
    let mut candidates = (0..).map(|seed| (xxh3_64_with_seed(name.as_bytes(), seed) >> 33) as Oid / BLOCK * BLOCK);
    candidates.find(|oid| *oid >= FIRST_HASHED && taken.insert(*oid)).expect("the candidates never end")
}
