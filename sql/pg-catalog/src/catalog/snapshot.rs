//! A catalog snapshot: builds the rows of each catalog relation when a query first reads it.

use super::layout::Layout;
use super::model::{Identity, Relation, Schema};
use super::objects::Objects;
use super::rows::Rows;
use super::{built_in, information_schema, relations, sequences};
use crate::session::Session;
use crate::table::Table;
use crate::types::Oid;
use foldhash::HashMap;
use parking_lot::Mutex;
use std::sync::Arc;

/// The catalogs as one caller sees them. Connections of that caller can share it until tables or grants change.
#[derive(Debug)]
pub struct Snapshot {
    pub(crate) objects: Objects,
    /// Held while a relation is built, so that concurrent queries build it once.
    tables: Mutex<HashMap<Oid, Arc<Table>>>,
}

impl Snapshot {
    /// `schemas` and `relations` must hold only what the caller may see. This crate makes no access decisions.
    #[must_use]
    pub fn new(identity: Identity, schemas: Vec<Schema>, relations: Vec<Arc<Relation>>) -> Self {
        Self { objects: Objects::new(identity, schemas, relations), tables: Mutex::default() }
    }

    pub(crate) fn table(&self, layout: &Layout, session: &Session) -> Arc<Table> {
        let build = |fill: &dyn Fn(&mut Rows<'_>)| {
            let mut out = Rows::new(&layout.relation);
            fill(&mut out);
            Table::new(out.rows)
        };
        match layout.relation.name.as_str() {
            "pg_settings" => build(&|out| built_in::settings(session, out)),
            "pg_timezone_names" => build(&|out| built_in::time_zones(session, out)),
            "pg_stat_activity" => build(&|out| built_in::activity(&self.objects, session, out)),
            name => self.tables.lock().entry(layout.oid).or_insert_with(|| build(&|out| contents(name)(&self.objects, out))).clone(),
        }
    }
}

fn contents(relation: &str) -> fn(&Objects, &mut Rows<'_>) {
    match relation {
        "pg_am" => built_in::access_methods,
        "pg_attrdef" => relations::defaults,
        "pg_attribute" => relations::attributes,
        "pg_authid" | "pg_roles" => built_in::roles,
        "pg_class" => relations::classes,
        "pg_collation" => built_in::collations,
        "pg_constraint" => relations::constraints,
        "pg_database" => built_in::databases,
        "pg_depend" => relations::dependencies,
        "pg_description" => relations::descriptions,
        "pg_index" => relations::indexes,
        "pg_indexes" => relations::index_definitions,
        "pg_language" => built_in::languages,
        "pg_matviews" => relations::materialized_views,
        "pg_namespace" => relations::namespaces,
        "pg_opclass" => built_in::operator_classes,
        "pg_proc" => built_in::functions,
        "pg_rewrite" => relations::rules,
        "pg_sequence" => sequences::parameters,
        "pg_sequences" => sequences::states,
        "pg_shadow" | "pg_user" => built_in::users,
        "pg_stat_all_tables" | "pg_stat_user_tables" | "pg_statio_all_tables" | "pg_statio_user_tables" => relations::table_statistics,
        "pg_tables" => relations::tables,
        "pg_tablespace" => built_in::tablespaces,
        "pg_type" => built_in::types,
        "pg_views" => relations::views,
        "character_sets" => information_schema::character_sets,
        "column_privileges" | "role_column_grants" => information_schema::column_privileges,
        "columns" | "column_udt_usage" => information_schema::columns,
        "element_types" => information_schema::element_types,
        "enabled_roles" => information_schema::enabled_roles,
        "information_schema_catalog_name" => information_schema::catalog_name,
        "key_column_usage" | "constraint_column_usage" => information_schema::key_columns,
        "schemata" => information_schema::schemata,
        "table_constraints" | "constraint_table_usage" => information_schema::constraints,
        "table_privileges" | "role_table_grants" => information_schema::table_privileges,
        "tables" => information_schema::tables,
        "view_table_usage" => information_schema::view_inputs,
        "views" => information_schema::views,
        // Triggers, foreign keys and the like do not exist.
        _ => |_, _| {},
    }
}
