//! `system.tables`: one row per table, with the metadata of its definition and its published state.

use super::{definitions, flags, list, numbers, record_batch, texts, times};
use common::Result;
use common::schema::{Origin, Table, TableKind};
use datafusion::arrow::array::RecordBatch;
use derived::Artifact;
use protocol::catalog::{Catalog, Definition, RefreshState};
use protocol::environment;
use std::collections::HashMap;

pub(super) struct Row<'a> {
    table: &'a Table,
    defined: Option<(&'a Definition, Artifact)>,
    published: Option<&'a RefreshState>,
    tablets: usize,
    origin: Option<String>,
}

impl Row<'_> {
    fn artifact(&self) -> Option<&Artifact> {
        self.defined.as_ref().map(|(_, artifact)| artifact)
    }

    fn definition(&self) -> Option<&Definition> {
        self.defined.as_ref().map(|(definition, _)| *definition)
    }
}

pub(super) fn rows(catalog: &Catalog) -> Vec<Row<'_>> {
    let mut defined: HashMap<_, _> = definitions(catalog).map(|(d, artifact)| (d.table, (d, artifact))).collect();
    let tables = catalog.tables.by_name().map(|table| Row {
        defined: defined.remove(&table.id),
        published: catalog.published(table.id).filter(|p| p.version.0 > 0),
        tablets: catalog.tablets_of(table.id).len(),
        origin: origin(table, catalog),
        table,
    });
    tables.collect()
}

pub(super) fn batch(rows: &[Row<'_>]) -> Result<RecordBatch> {
    record_batch([
        ("table_name", texts(rows, |r| Some(r.table.name.clone()))),
        ("environment", texts(rows, |r| Some(environment::of(&r.table.name).to_owned()))),
        ("kind", texts(rows, |r| Some(kind(r.table.kind).to_owned()))),
        ("description", texts(rows, |r| r.table.spec.description.clone())),
        ("owner", texts(rows, |r| r.artifact()?.owner.clone())),
        ("tags", texts(rows, |r| list(&r.artifact()?.tags))),
        ("strategy", texts(rows, |r| Some(r.artifact()?.strategy.name().to_owned()))),
        ("window", texts(rows, |r| serde_json::to_string(&r.artifact()?.window.as_ref()?.windows).ok())),
        ("time_column", texts(rows, |r| r.table.time_column.clone())),
        ("unique", texts(rows, |r| list(&r.artifact()?.unique))),
        ("file", texts(rows, |r| Some(r.artifact()?.file.clone()))),
        ("fingerprint", texts(rows, |r| Some(r.definition()?.fingerprint.clone()))),
        ("paused", flags(rows, |r| Some(r.definition()?.paused))),
        ("applied_at", times(rows, |r| Some(r.definition()?.applied_at))),
        ("version", numbers(rows, |r| Some(r.published?.version.0))),
        ("published_at", times(rows, |r| Some(r.published?.published_at))),
        ("tablets", numbers(rows, |r| (r.tablets > 0).then_some(r.tablets as u64))),
        ("origin", texts(rows, |r| r.origin.clone())),
    ])
}

fn origin(table: &Table, catalog: &Catalog) -> Option<String> {
    match catalog.origin_of(&table.name) {
        Some(Origin::Sql) => Some("sql".into()),
        Some(Origin::Project(name)) => Some(format!("project:{name}")),
        None => (table.kind == TableKind::Derived || catalog.declaration(table.id).is_some()).then(|| "project".into()),
    }
}

fn kind(kind: TableKind) -> &'static str {
    match kind {
        TableKind::Raw => "raw",
        TableKind::Derived => "derived",
        TableKind::System => "system",
    }
}
