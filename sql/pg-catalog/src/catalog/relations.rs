//! The rows of `pg_catalog` that describe schemas, tables, columns and keys.

use super::objects::{BTREE, Class, FIRST_HASHED, HEAP, Objects, ROLE};
use super::rows::{Rows, row};
use crate::identifier::quote;
use crate::types::{self, Oid};
use crate::value::Value;

const PG_CLASS: Oid = 1259;
const PG_NAMESPACE: Oid = 2615;
const PG_REWRITE: Oid = 2618;
/// It has the ACL of a new PostgreSQL database. Otherwise, restoring a dump would change it there.
const PUBLIC_SCHEMA: &str = "public";

pub(super) fn namespaces(objects: &Objects, out: &mut Rows<'_>) {
    for (name, oid) in &objects.schemas {
        let acl = (name == PUBLIC_SCHEMA).then(|| Value::array([objects.acl_item("UC"), format!("=U/{}", quote(&objects.identity.user))]));
        row!(out, { oid: *oid, nspname: name, nspowner: ROLE, nspacl: acl });
    }
}

pub(super) fn classes(objects: &Objects, out: &mut Rows<'_>) {
    let [read, write] = ["r", "arwd"].map(|letters| Value::array([objects.acl_item(letters)]));
    for class in &objects.classes {
        let (kind, access_method, replica_identity) = match (class.is_index(), class.is_view()) {
            (true, _) => ("i", BTREE, "n"),
            _ if class.sequence_of.is_some() => ("S", 0, "n"),
            (_, true) => ("v", 0, "n"),
            _ if class.relation.is_materialized => ("m", HEAP, "d"),
            _ => ("r", HEAP, "d"),
        };
        row!(out, {
            oid: class.oid, relname: &class.name, relnamespace: class.namespace, relowner: ROLE,
            relkind: kind, relam: access_method, reltype: class.row_type().unwrap_or(0), relnatts: class.columns().len(),
            relhasindex: class.has_indexes(), relhasrules: !class.is_index() && !class.is_table(), relreplident: replica_identity,
            relpersistence: if class.relation.schema.starts_with("pg_temp_") { "t" } else { "p" }, relispopulated: true, reltuples: -1.0,
            relchecks: if class.is_index() { 0 } else { class.relation.checks.len() },
            relacl: (!matches!(kind, "i" | "S")).then_some(if class.relation.writable { &write } else { &read }),
        });
    }
}

pub(super) fn attributes(objects: &Objects, out: &mut Rows<'_>) {
    for class in &objects.classes {
        for (column, number) in class.columns().into_iter().zip(1..) {
            let ty = types::info(column.type_oid);
            row!(out, {
                attrelid: class.oid, attname: &column.name, attnum: number, attnotnull: column.not_null && !class.is_index(),
                atttypid: ty.oid, atttypmod: column.type_modifier, attndims: i32::from(types::element_of(ty.oid).is_some()),
                attlen: ty.size, attbyval: ty.is_by_value(), attalign: ty.alignment, attstorage: ty.storage, attcollation: ty.collation,
                atthasdef: column.default.is_some() && !class.is_index(),
                attidentity: if !column.is_identity || class.is_index() { "" } else if column.is_always { "a" } else { "d" },
                attstattarget: -1, attcacheoff: -1, attislocal: true,
            });
        }
    }
}

/// `adbin` holds SQL, which `pg_get_expr` returns as it is.
pub(super) fn defaults(objects: &Objects, out: &mut Rows<'_>) {
    let columns = objects.relations().flat_map(|class| class.relation.columns.iter().zip(1_i32..).map(move |column| (class.oid, column)));
    for ((table, (column, number)), oid) in columns.filter(|(_, (column, _))| column.default.is_some()).zip(FIRST_HASHED..) {
        row!(out, { oid: oid, adrelid: table, adnum: number, adbin: column.default_expression() });
    }
}

fn key_numbers(index: &Class) -> impl Iterator<Item = usize> {
    index.indexed.iter().map(|at| at + 1)
}

pub(super) fn indexes(objects: &Objects, out: &mut Rows<'_>) {
    for index in objects.indexes() {
        let types: Vec<_> = index.columns().into_iter().map(|column| types::info(column.type_oid)).collect();
        row!(out, {
            indexrelid: index.oid, indrelid: index.relation_oid, indnatts: types.len(), indnkeyatts: types.len(),
            indisunique: index.is_unique(), indisprimary: index.is_primary(),
            indimmediate: true, indisvalid: true, indisready: true, indislive: true,
            indkey: Value::vector(key_numbers(index)),
            indcollation: Value::vector(types.iter().map(|ty| ty.collation)),
            indclass: Value::vector(types.iter().map(|ty| ty.operator_class.1)),
            indoption: Value::vector(types.iter().map(|_| 0)),
        });
    }
}

pub(super) fn constraints(objects: &Objects, out: &mut Rows<'_>) {
    for (oid, (table, check)) in &objects.checks {
        row!(out, {
            oid: *oid, conname: &check.name, connamespace: table.namespace, contype: "c", conrelid: table.oid,
            conkey: Value::array(check.columns.iter().map(|at| at + 1)), conbin: format!("({})", check.condition),
            convalidated: true, conislocal: true, confupdtype: " ", confdeltype: " ", confmatchtype: " ",
        });
    }
    for index in objects.keys() {
        row!(out, {
            oid: index.key_constraint(), conname: &index.name, connamespace: index.namespace,
            contype: if index.is_primary() { "p" } else { "u" },
            conrelid: index.relation_oid, conindid: index.oid, conkey: Value::array(key_numbers(index)),
            convalidated: true, conislocal: true, connoinherit: true, confupdtype: " ", confdeltype: " ", confmatchtype: " ",
        });
    }
}

fn views_with_rules(objects: &Objects) -> impl Iterator<Item = (&Class, Oid)> {
    objects.relations().filter_map(|view| Some((view, view.rule()?)))
}

pub(super) fn rules(objects: &Objects, out: &mut Rows<'_>) {
    for (view, rule) in views_with_rules(objects) {
        row!(out, { oid: rule, rulename: "_RETURN", ev_class: view.oid, ev_type: "1", ev_enabled: "O", is_instead: true, ev_qual: "<>" });
    }
}

/// As in PostgreSQL, a view's rule belongs to the view and depends on its inputs. `pg_dump` and dbt order their work by these rows.
pub(super) fn dependencies(objects: &Objects, out: &mut Rows<'_>) {
    for (view, rule) in views_with_rules(objects) {
        for (relation, kind) in objects.inputs(view).map(|input| (input.oid, "n")).chain([(view.oid, "i")]) {
            row!(out, { classid: PG_REWRITE, objid: rule, refclassid: PG_CLASS, refobjid: relation, deptype: kind });
        }
    }
    for (sequence, (table, at)) in objects.classes.iter().filter_map(|class| Some((class.oid, class.sequence_of?))) {
        row!(out, { classid: PG_CLASS, objid: sequence, refclassid: PG_CLASS, refobjid: table, refobjsubid: at + 1, deptype: "i" });
    }
    for index in objects.indexes().filter(|index| !index.has_constraint()) {
        for number in key_numbers(index) {
            row!(out, {
                classid: PG_CLASS, objid: index.oid, refclassid: PG_CLASS, refobjid: index.relation_oid, refobjsubid: number, deptype: "a",
            });
        }
    }
}

pub(super) fn descriptions(objects: &Objects, out: &mut Rows<'_>) {
    for (schema, comment) in &objects.schema_comments {
        row!(out, { objoid: *schema, classoid: PG_NAMESPACE, description: comment });
    }
    for class in objects.relations() {
        let comments = std::iter::once(&class.relation.comment).chain(class.relation.columns.iter().map(|column| &column.comment));
        for (number, comment) in comments.enumerate().filter(|(_, comment)| comment.is_some()) {
            row!(out, { objoid: class.oid, classoid: PG_CLASS, objsubid: number, description: comment.as_ref() });
        }
    }
}

pub(super) fn tables(objects: &Objects, out: &mut Rows<'_>) {
    for table in objects.relations().filter(|class| class.is_table()) {
        row!(out, {
            schemaname: &table.relation.schema, tablename: &table.name, tableowner: &objects.identity.user,
            hasindexes: table.has_indexes(), hasrules: false, hastriggers: false, rowsecurity: false,
        });
    }
}

pub(super) fn views(objects: &Objects, out: &mut Rows<'_>) {
    for view in objects.relations().filter(|class| class.is_view()) {
        row!(out, {
            schemaname: &view.relation.schema, viewname: &view.name, viewowner: &objects.identity.user,
            definition: view.relation.view_definition.as_ref(),
        });
    }
}

pub(super) fn materialized_views(objects: &Objects, out: &mut Rows<'_>) {
    for view in objects.relations().filter(|class| class.relation.is_materialized) {
        row!(out, {
            schemaname: &view.relation.schema, matviewname: &view.name, matviewowner: &objects.identity.user,
            hasindexes: view.has_indexes(), ispopulated: true, definition: view.relation.view_definition.as_ref(),
        });
    }
}

pub(super) fn index_definitions(objects: &Objects, out: &mut Rows<'_>) {
    for index in objects.indexes() {
        let table = &index.relation;
        row!(out, { schemaname: &table.schema, tablename: &table.name, indexname: &index.name, indexdef: index.index_definition() });
    }
}

/// Tools list tables through the statistics views. The counters are unknown, and therefore NULL.
pub(super) fn table_statistics(objects: &Objects, out: &mut Rows<'_>) {
    for table in objects.relations().filter(|class| !class.is_view() && !class.is_built_in()) {
        row!(out, { relid: table.oid, schemaname: &table.relation.schema, relname: &table.name });
    }
}
