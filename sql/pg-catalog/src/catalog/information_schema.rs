//! The rows of `information_schema`.

use super::layout::PG_CATALOG;
use super::objects::Objects;
use super::rows::{Rows, row};
use crate::types::{self, NUMERIC, TEXT, VARCHAR};

/// The octet length that PostgreSQL reports for strings without a declared length.
const UNBOUNDED_OCTETS: i32 = 1 << 30;

fn yes_or_no(flag: bool) -> &'static str {
    if flag { "YES" } else { "NO" }
}

pub(super) fn catalog_name(objects: &Objects, out: &mut Rows<'_>) {
    row!(out, { catalog_name: &objects.identity.database });
}

pub(super) fn enabled_roles(objects: &Objects, out: &mut Rows<'_>) {
    row!(out, { role_name: &objects.identity.user });
}

pub(super) fn character_sets(objects: &Objects, out: &mut Rows<'_>) {
    row!(out, {
        character_set_name: "UTF8", character_repertoire: "UCS", form_of_use: "UTF8",
        default_collate_catalog: &objects.identity.database, default_collate_schema: PG_CATALOG, default_collate_name: "C",
    });
}

pub(super) fn schemata(objects: &Objects, out: &mut Rows<'_>) {
    for name in objects.schemas.keys() {
        row!(out, { catalog_name: &objects.identity.database, schema_name: name, schema_owner: &objects.identity.user });
    }
}

/// PostgreSQL omits materialized views. They are listed as tables, because they take the place of a warehouse's tables.
pub(super) fn tables(objects: &Objects, out: &mut Rows<'_>) {
    for class in objects.relations() {
        row!(out, {
            table_catalog: &objects.identity.database, table_schema: &class.relation.schema, table_name: &class.name,
            table_type: if class.is_view() { "VIEW" } else { "BASE TABLE" },
            is_insertable_into: yes_or_no(class.relation.writable), is_typed: "NO",
        });
    }
}

pub(super) fn views(objects: &Objects, out: &mut Rows<'_>) {
    for view in objects.relations().filter(|class| class.is_view()) {
        row!(out, {
            table_catalog: &objects.identity.database, table_schema: &view.relation.schema, table_name: &view.name,
            view_definition: view.relation.view_definition.as_ref(), check_option: "NONE", is_updatable: "NO", is_insertable_into: "NO",
            is_trigger_updatable: "NO", is_trigger_deletable: "NO", is_trigger_insertable_into: "NO",
        });
    }
}

pub(super) fn view_inputs(objects: &Objects, out: &mut Rows<'_>) {
    let database = &objects.identity.database;
    for view in objects.relations().filter(|class| class.is_view()) {
        for input in objects.inputs(view) {
            row!(out, {
                view_catalog: database, view_schema: &view.relation.schema, view_name: &view.name,
                table_catalog: database, table_schema: &input.relation.schema, table_name: &input.name,
            });
        }
    }
}

pub(super) fn columns(objects: &Objects, out: &mut Rows<'_>) {
    let database = &objects.identity.database;
    for table in objects.relations().map(|class| &class.relation) {
        for (column, position) in table.columns.iter().zip(1_i32..) {
            let (ty, modifier) = (column.type_oid, column.type_modifier.into());
            let (info, precision) = (types::info(ty), types::precision(ty, modifier));
            row!(out, {
                table_catalog: database, table_schema: &table.schema, table_name: &table.name, column_name: &column.name,
                ordinal_position: position, dtd_identifier: position.to_string(), is_nullable: yes_or_no(!column.not_null),
                data_type: if types::element_of(ty).is_some() { "ARRAY" } else { info.sql_name },
                udt_catalog: database, udt_schema: PG_CATALOG, udt_name: info.name,
                character_maximum_length: types::max_length(ty, modifier),
                character_octet_length: matches!(ty, TEXT | VARCHAR).then_some(UNBOUNDED_OCTETS),
                numeric_precision: precision, numeric_scale: types::scale(ty, modifier),
                numeric_precision_radix: if ty == NUMERIC { Some(10) } else { precision.map(|_| 2) },
                datetime_precision: types::datetime_precision(ty).map(|digits| if modifier < 0 { digits } else { modifier }),
                is_updatable: yes_or_no(table.writable),
                column_default: column.default_expression(),
                is_identity: yes_or_no(column.is_identity),
                identity_generation: column.is_identity.then_some(if column.is_always { "ALWAYS" } else { "BY DEFAULT" }),
                is_self_referencing: "NO", identity_cycle: "NO", is_generated: "NEVER",
            });
        }
    }
}

pub(super) fn element_types(objects: &Objects, out: &mut Rows<'_>) {
    let database = &objects.identity.database;
    for table in objects.relations().map(|class| &class.relation) {
        for (column, position) in table.columns.iter().zip(1_i32..) {
            let Some(element) = types::element_of(column.type_oid).map(types::info) else { continue };
            row!(out, {
                object_catalog: database, object_schema: &table.schema, object_name: &table.name, object_type: "TABLE",
                collection_type_identifier: position.to_string(), dtd_identifier: format!("a{position}"),
                data_type: element.sql_name, udt_catalog: database, udt_schema: PG_CATALOG, udt_name: element.name,
            });
        }
    }
}

pub(super) fn constraints(objects: &Objects, out: &mut Rows<'_>) {
    let database = &objects.identity.database;
    let checks = objects.checks.values().map(|(table, check)| (&table.relation, &check.name, "CHECK"));
    for (table, name, kind) in objects.keys().map(|index| (&index.relation, &index.name, index.constraint_type())).chain(checks) {
        row!(out, {
            constraint_catalog: database, constraint_schema: &table.schema, constraint_name: name,
            table_catalog: database, table_schema: &table.schema, table_name: &table.name,
            constraint_type: kind, is_deferrable: "NO", initially_deferred: "NO", enforced: "YES",
        });
    }
}

pub(super) fn key_columns(objects: &Objects, out: &mut Rows<'_>) {
    let database = &objects.identity.database;
    for index in objects.keys() {
        for (column, position) in index.columns().into_iter().zip(1..) {
            row!(out, {
                constraint_catalog: database, constraint_schema: &index.relation.schema, constraint_name: &index.name,
                table_catalog: database, table_schema: &index.relation.schema, table_name: &index.relation.name,
                column_name: &column.name, ordinal_position: position,
            });
        }
    }
}

pub(super) fn table_privileges(objects: &Objects, out: &mut Rows<'_>) {
    let caller = &objects.identity;
    for table in objects.relations().map(|class| &class.relation) {
        for privilege in table.privileges() {
            row!(out, {
                grantor: &caller.user, grantee: &caller.user, privilege_type: *privilege, is_grantable: "NO",
                table_catalog: &caller.database, table_schema: &table.schema, table_name: &table.name,
                with_hierarchy: yes_or_no(*privilege == "SELECT"),
            });
        }
    }
}

pub(super) fn column_privileges(objects: &Objects, out: &mut Rows<'_>) {
    let caller = &objects.identity;
    for table in objects.relations().map(|class| &class.relation) {
        for privilege in table.privileges().iter().filter(|privilege| **privilege != "DELETE") {
            for column in &table.columns {
                row!(out, {
                    grantor: &caller.user, grantee: &caller.user, privilege_type: *privilege, is_grantable: "NO",
                    table_catalog: &caller.database, table_schema: &table.schema, table_name: &table.name, column_name: &column.name,
                });
            }
        }
    }
}
