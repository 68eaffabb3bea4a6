//! The tables that a DDL statement's definitions depend on. The compiler gets only these, so unrelated objects cost it nothing.

use derived::{Artifact, Project};
use protocol::catalog::Catalog;
use protocol::environment::{NEXT, name_in};
use std::collections::{BTreeSet, HashSet};

/// The tables whose names occur in the project, and all that those read.
pub(super) fn tables(project: &Project, catalog: &Catalog) -> BTreeSet<String> {
    // A quoted YAML string has escapes for white space.
    let texts = Vec::from_iter(project.files().map(|(_, text)| text.replace("\\n", " ").replace("\\t", " ")));
    let words: HashSet<String> =
        texts.iter().flat_map(|text| text.split(is_separator)).flat_map(|word| [word.to_owned(), word.to_lowercase()]).collect();
    let datasets = words.iter().filter(|word| catalog.tables.in_dataset(word).next().is_some());
    let names = datasets.flat_map(|dataset| words.iter().map(move |word| format!("{dataset}.{word}")));
    let mut pending: Vec<String> =
        names.flat_map(|name| [name_in(NEXT, &name), name]).filter(|name| catalog.table(name).is_some()).collect();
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
