//! SQL copies: the tables that hold values of an affected table, and in which an erasure may not find the subjects' rows.
//!
//! The lineage records only the overwrites that a gateway knows of. A copy is therefore proved clean only if its subject is in its key.

use super::receipt::Remainder;
use super::scope::{Scope, add_readers};
use common::Result;
use common::schema::{CopySource, Table, TableKind};
use protocol::catalog::Catalog;
use std::collections::BTreeSet;

/// One entry for each copy that is known to have lost its subjects, and for each derived table downstream of one.
pub(super) fn list(catalog: &Catalog, scope: &Scope) -> Result<Vec<Remainder>> {
    let entry = |table: &Table, detail: String, until: &str| Remainder {
        kind: "copy".into(),
        name: table.name.clone(),
        detail,
        until: until.into(),
    };
    let (mut found, mut copies) = (Vec::new(), BTreeSet::new());
    for copy in catalog.tables.all().filter(|table| table.kind == TableKind::Raw) {
        let missed = copy.lineage.sources.iter().filter(|source| is_carried(catalog, scope, copy, source) == Some(false));
        let names: BTreeSet<_> = missed.map(|source| if source.name.is_empty() { "a dropped table" } else { &source.name }).collect();
        if !names.is_empty() {
            let detail = format!("values that SQL has copied from {}", Vec::from_iter(names).join(", "));
            found.push(entry(copy, detail, "it declares an unchanged copy of their subject column as its subject, or is dropped"));
            copies.insert(copy.id);
        }
    }
    let mut downstream = copies.clone();
    add_readers(catalog, &mut downstream)?;
    let readers = downstream.difference(&copies).filter_map(|id| catalog.table_by_id(*id)).filter(|reader| !reader.spec.is_view());
    found.extend(readers.map(|reader| entry(reader, "results of a copy that is listed here".into(), "an erasure reaches that copy")));
    Ok(found)
}

/// One entry for each copy that was searched by a subject column outside its key, which a write can change without a record.
pub(super) fn unproved(catalog: &Catalog, scope: &Scope) -> Vec<Remainder> {
    let entry = |copy: &Table| {
        let column = &copy.column(&copy.spec.subject.as_ref()?.column)?.name;
        let has_subjects = copy.lineage.sources.iter().any(|source| is_carried(catalog, scope, copy, source) == Some(true));
        has_subjects.then(|| Remainder {
            kind: "changed_subjects".into(),
            name: copy.name.clone(),
            detail: format!(
                "rows were deleted by {column}, but a copied row whose {column} was changed stays, in this table and downstream"
            ),
            until: "such rows are deleted, or the table is dropped".into(),
        })
    };
    catalog.tables.all().filter(|table| table.kind == TableKind::Raw).filter_map(|table| entry(table)).collect()
}

/// Whether the copy's subject column leads to the values from a source. `None` if those are of no subject of an erased kind.
fn is_carried(catalog: &Catalog, scope: &Scope, copy: &Table, source: &CopySource) -> Option<bool> {
    let (mut source, stored) = (source.clone(), source.table.and_then(|id| catalog.tables.stored(id)));
    stored.iter().for_each(|table| source.follow(table));
    let declared = stored.into_iter().chain(catalog.table(&source.name)).find_map(|table| table.spec.subject.as_ref());
    let known = source.subject_kind.iter().map(|kind| (kind, source.subject_column.as_ref()));
    let mut subjects = known.chain(declared.map(|subject| (&subject.kind, Some(&subject.column))));
    let (kind, column) = subjects.find(|(kind, _)| scope.kinds.contains(*kind))?;
    let own = copy.spec.subject.as_ref().filter(|own| own.kind == *kind);
    let is_carried = own.is_some_and(|own| source.carried_by(&own.column).any(|from| column.is_none_or(|column| column == from)));
    (!source.filters.is_empty() && !source.columns.is_empty()).then_some(is_carried)
}
