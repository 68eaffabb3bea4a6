//! Schema migration: compares the target table with the exported schema, and returns the DDL that makes them equal.
//!
//! DDL that loses values runs in the last transaction of a snapshot, so readers keep the old table until the new rows are there.

use super::names::{MAX_NAME_BYTES, list};
use super::queries::{exists, holds, query};
use crate::connect::Client;
use crate::input::sql_type;
use common::value::ValueType;
use connector_api::export::Schema;
use connector_api::{Failure, Result};
use postgres_protocol::escape::escape_identifier;
use std::collections::{BTreeMap, BTreeSet};

const DESCRIBE: &str = "select attname::text, format_type(atttypid, atttypmod), conname::text from pg_attribute
    left join pg_constraint on conrelid = attrelid and contype = 'p' and attnum = any (conkey)
    where attrelid = to_regclass($1) and attnum > 0 and not attisdropped";

/// A column of the target table.
struct Column {
    ty: String,
    /// The name of the primary key, if the column is in it.
    constraint: Option<String>,
}

/// The statements of each step.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Migration {
    /// Create the table, or add columns.
    pub at_once: Vec<String>,
    /// Change types and the key.
    pub before_merge: Vec<String>,
    /// The export's columns that are dropped after the merge.
    pub obsolete: Vec<String>,
}

impl Migration {
    /// Only the `managed` columns may lose values.
    pub async fn plan(client: &Client, table: &str, schema: &Schema, managed: &[String]) -> Result<Self> {
        if let Some((name, _)) = schema.columns.iter().find(|(name, _)| name.len() > MAX_NAME_BYTES) {
            return Err(Failure::incompatible(format!(
                "the name of column '{name}' exceeds PostgreSQL's {MAX_NAME_BYTES} bytes: rename it"
            )));
        }
        // PostgreSQL takes some different values of these types for equal, which would merge their rows.
        if let Some((name, ty)) = schema.key().iter().find(|(_, ty)| matches!(ty, ValueType::Json | ValueType::Interval)) {
            return Err(Failure::incompatible(format!("the key column '{name}' is of type {ty}: cast it to text")));
        }
        if !exists(client, table).await? {
            let columns = list(&schema.columns, ", ", |at, name| format!("{name} {}", sql_type(schema.columns[at].1)));
            return Ok(Self { at_once: vec![format!("create table {table} ({columns}, {})", primary_key(schema))], ..Self::default() });
        }
        let rows = query(client, DESCRIBE, &[table]).await?;
        let found: BTreeMap<String, _> = rows.iter().map(|row| (row.get(0), Column { ty: row.get(1), constraint: row.get(2) })).collect();
        for (name, _) in &schema.columns {
            let is_foreign = !managed.is_empty() && !managed.contains(name) && found.contains_key(name);
            let has_values = format!("exists (select from {table} where {} is not null)", escape_identifier(name));
            if is_foreign && holds(client, &has_values, &[]).await? {
                return Err(Failure::incompatible(format!("column '{name}' of {table} has values of someone else: rename or drop it")));
            }
        }
        Self::between(&found, table, schema, managed).map_err(|what| Failure::incompatible(format!("{table} {what}: alter or drop it")))
    }

    fn between(found: &BTreeMap<String, Column>, table: &str, schema: &Schema, managed: &[String]) -> Result<Self, String> {
        let (mut migration, alter) = (Self::default(), |action: String| format!("alter table {table} {action}"));
        let old_key: BTreeSet<_> = found.iter().filter(|(_, column)| column.constraint.is_some()).map(|(name, _)| name).collect();
        let mut has_new_key = old_key != schema.key().iter().map(|(name, _)| name).collect();
        if has_new_key && managed.is_empty() {
            return Err(format!("needs the {}", primary_key(schema)));
        }
        for (name, ty) in &schema.columns {
            let (quoted, ty) = (escape_identifier(name), sql_type(*ty));
            match found.get(name) {
                None => migration.at_once.push(alter(format!("add column {quoted} {ty}"))),
                Some(column) if column.ty == ty => {}
                Some(column) if !managed.contains(name) => return Err(format!("has {quoted} as {}, and needs it as {ty}", column.ty)),
                Some(column) => {
                    has_new_key |= column.constraint.is_some();
                    migration.before_merge.push(alter(format!("alter column {quoted} type {ty} using null")));
                }
            }
        }
        if has_new_key {
            let (steps, constraint) = (&mut migration.before_merge, found.values().find_map(|column| column.constraint.as_ref()));
            steps.insert(0, format!("truncate {table}"));
            steps.extend(constraint.map(|name| alter(format!("drop constraint {}", escape_identifier(name)))));
            steps.extend(old_key.iter().map(|name| alter(format!("alter column {} drop not null", escape_identifier(name)))));
            steps.push(alter(format!("add {}", primary_key(schema))));
        }
        let is_obsolete = |name: &&String| found.contains_key(*name) && schema.columns.iter().all(|(exported, _)| exported != *name);
        Ok(Self { obsolete: managed.iter().filter(is_obsolete).cloned().collect(), ..migration })
    }

    pub fn after_merge(&self, table: &str) -> Vec<String> {
        self.obsolete.iter().map(|name| format!("alter table {table} drop column {}", escape_identifier(name))).collect()
    }
}

fn primary_key(schema: &Schema) -> String {
    format!("primary key ({})", list(schema.key(), ", ", |_, name| name))
}
