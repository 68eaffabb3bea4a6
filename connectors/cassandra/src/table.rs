//! DDL of the exported table.

use crate::keyspace::{Column, Keyspace, quote};
use crate::options::Options;
use crate::types::Mapping;
use connector_api::export::{Schema, TargetConfig};
use connector_api::{Failure, Result};
use std::collections::BTreeSet;

const PARTITION_KEY: &str = "partition_key";

pub async fn create(keyspace: &Keyspace, config: &TargetConfig, options: &Options) -> Result<()> {
    let key: Vec<_> = config.schema.key().iter().map(|(name, _)| quote(name)).collect();
    let Some((partition, clustering)) = key.split_at_checked(options.partition_columns) else {
        return Err(Failure::incompatible(format!("option partition_columns exceeds the key: write at most {}", key.len())));
    };
    let key = [vec![format!("({})", partition.join(", "))], clustering.to_vec()].concat().join(", ");
    let columns = config.schema.columns.iter().map(|(name, ty)| format!("{} {}", quote(name), options.mapping.type_name(*ty)));
    let (table, columns) = (keyspace.qualify(&config.name), columns.collect::<Vec<_>>().join(", "));
    keyspace.query(&format!("CREATE TABLE IF NOT EXISTS {table} ({columns}, PRIMARY KEY ({key}))"), &[]).await.map(drop)
}

/// The statements that add the missing columns.
pub fn alterations(table: &str, existing: &[Column], schema: &Schema, mapping: Mapping) -> Result<Vec<String>> {
    let differs = |what: String| Failure::incompatible(format!("{table} has {what}: drop the table and resume the export, or change `to`"));
    let found: BTreeSet<_> = existing.iter().filter(|c| c.kind == PARTITION_KEY || c.kind == "clustering").map(|c| &c.name).collect();
    let key: BTreeSet<_> = schema.key().iter().map(|(name, _)| name).collect();
    if found != key {
        return Err(differs(format!("the key columns {found:?}, but the export has {key:?}")));
    }
    let mut statements = Vec::new();
    for (name, ty) in &schema.columns {
        let wanted = mapping.type_name(*ty);
        match existing.iter().find(|column| column.name == *name) {
            None => statements.push(format!("ALTER TABLE {table} ADD {} {wanted}", quote(name))),
            Some(column) if column.kind == "static" => return Err(differs(format!("the static column {name}"))),
            Some(column) if column.type_name == wanted => {}
            Some(column) => return Err(differs(format!("the column {name} as {}, but the export needs {wanted}", column.type_name))),
        }
    }
    Ok(statements)
}

/// The indexes in the schema of the partition key's columns.
pub fn partition_key(existing: &[Column], schema: &Schema) -> Vec<usize> {
    (0..schema.key_len).filter(|&i| existing.iter().any(|c| c.name == schema.columns[i].0 && c.kind == PARTITION_KEY)).collect()
}
