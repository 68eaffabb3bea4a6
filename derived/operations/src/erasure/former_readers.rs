//! Former readers: derived tables outside the scope of an erasure that may have been computed from its tables earlier.
//!
//! A table whose former inputs are incomplete may have old versions of the subjects' rows, and so may its readers. These versions are
//! listed and not purged, because a purge ends a history for good.

use super::receipt::Remainder;
use super::scope::Scope;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::time::Micros;
use derived::Artifact;
use protocol::catalog::Catalog;
use protocol::catalog::erasure::upstream;
use std::collections::BTreeSet;
use std::sync::Arc;

const CONDITION: &str = "if an earlier definition, here or upstream, read an affected table";

/// One entry for each table whose old versions can be read, after one for the old data of all of them.
pub(super) fn list(catalog: &Catalog, scope: &Scope, now: Micros) -> Vec<Remainder> {
    let mut seen: BTreeSet<TableId> = scope.derived.iter().map(|derived| derived.table.id).collect();
    let mut found = Vec::new();
    // The retired definition of an in-place change shares its table with a current one.
    for definition in catalog.definitions.values().chain(catalog.retired.values()) {
        let Some(table) = catalog.table_by_id(definition.table).filter(|table| !table.spec.is_view() && seen.insert(table.id)) else {
            continue;
        };
        let is_untraced = |read: &Arc<Table>| read.kind == TableKind::Derived && read.former_inputs.is_incomplete;
        if !upstream(catalog, table.id).into_iter().any(is_untraced) {
            continue;
        }
        if found.is_empty() {
            let what = "old rows in files and change feeds, and rows that are not recomputed";
            found.push(entry("other derived tables", what, "those rows are recomputed and compacted".to_owned()));
        }
        found.extend(old_versions(table, &definition.document, now));
    }
    found
}

fn old_versions(table: &Table, document: &str, now: Micros) -> Option<Remainder> {
    if Artifact::from_document(document).ok().is_none_or(|artifact| artifact.keeps_earlier_rows()) {
        return Some(entry(&table.name, "scd2 versions or kept windows", "the table is rebuilt or dropped".to_owned()));
    }
    let history = table.stored_history(now)?;
    Some(entry(&table.name, "its history, which FOR SYSTEM_TIME AS OF reads", now.after(history).to_rfc3339()))
}

fn entry(name: &str, what: &str, until: String) -> Remainder {
    Remainder { kind: "former_reader".into(), name: name.to_owned(), detail: format!("{what}, {CONDITION}"), until }
}
