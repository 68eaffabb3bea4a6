//! The tables that a DDL statement's definitions depend on. The compiler gets only these, so unrelated objects cost it nothing.

use derived::{Artifact, Project};
use protocol::catalog::Catalog;
use std::collections::{BTreeSet, HashSet};

/// The tables whose names occur in the project, and all that those read.
pub(super) fn tables(project: &Project, catalog: &Catalog) -> BTreeSet<String> {
    let words: HashSet<String> = project.files().flat_map(|(_, text)| text.split(is_separator)).map(str::to_lowercase).collect();
    let is_named = |name: &&String| name.rsplit(is_separator).next().is_some_and(|last| words.contains(&last.to_lowercase()));
    let mut pending: Vec<String> = catalog.tables.iter().map(|table| &table.name).filter(is_named).cloned().collect();
    let mut related = BTreeSet::new();
    while let Some(name) = pending.pop() {
        if related.insert(name.clone()) {
            let artifact = catalog.definition(&name).and_then(|definition| Artifact::from_document(&definition.document).ok());
            pending.extend(artifact.iter().flat_map(Artifact::dependencies));
            pending.extend(catalog.table(&name).and_then(|table| table.spec.subject.as_ref()?.opt_out.clone()));
        }
    }
    related
}

fn is_separator(c: char) -> bool {
    !c.is_alphanumeric() && c != '_'
}
