//! Erasure in dead letters: finds the payloads that no subject column leads to.
//!
//! A connector labels its earlier letters when their table gets a subject. One that was removed or is not running has not done so.

use super::scope::Scope;
use cluster_client::Cluster;
use common::Result;
use common::row::{ReadSpec, Row};
use common::schema::{Column, Table};
use common::value::Value;
use futures::TryStreamExt;
use std::sync::Arc;

const DATASET: &str = "dead_letters.";

/// The dead-letter tables, and their copies, that have such a payload of an affected table.
pub(super) async fn unlabelled(cluster: &Arc<Cluster>, scope: &Scope, is_affected: &(impl Fn(&str) -> bool + Sync)) -> Result<Vec<String>> {
    let has_letters = |table: &Table| table.origins.iter().chain([&table.name]).any(|name| name.starts_with(DATASET));
    let tables: Vec<_> = cluster.catalog().tables.by_name().filter(|table| has_letters(table)).cloned().collect();
    let mut found = Vec::new();
    for table in tables {
        let (Some(payload), Some(subject)) = (table.column("payload"), table.column("subject")) else { continue };
        let is_erased = scope.raw.iter().any(|other| other.id == table.id);
        let has = |row: &Row, column: &Column| row.cells.iter().any(|cell| cell.qualifier == column.stored());
        let is_of_affected = |row: &Row| match table.key_schema().decode(&row.key).as_deref() {
            Ok([Some(Value::String(name)), ..]) => is_affected(name),
            _ => true,
        };
        let mut batches = cluster.read(&table, ReadSpec::default(), None);
        while let Some(rows) = batches.try_next().await? {
            if rows.iter().any(|row| has(row, payload) && !(is_erased && has(row, subject)) && is_of_affected(row)) {
                found.push(table.name.clone());
                break;
            }
        }
    }
    Ok(found)
}
