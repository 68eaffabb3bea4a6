//! The reverse dependencies of deployed definitions. The index follows the catalog by its differences, so a document is decoded once.

use crate::artifact::Artifact;
use crate::definition::Expired;
use parking_lot::Mutex;
use protocol::catalog::{Catalog, changed_keys};
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, LazyLock};

/// Held only for an update and a lookup.
static INDEX: LazyLock<Mutex<Index>> = LazyLock::new(Mutex::default);

#[derive(Default)]
struct Index {
    /// It has only definitions.
    catalog: Catalog,
    dependencies: HashMap<String, Vec<String>>,
    /// An input and its reader.
    edges: BTreeSet<(String, String)>,
    /// The definitions with `expired: keep`.
    totals: HashMap<String, Arc<Artifact>>,
}

impl Index {
    fn follow(&mut self, catalog: &Catalog) {
        for reader in changed_keys(&self.catalog.definitions, &catalog.definitions) {
            for input in self.dependencies.remove(reader).unwrap_or_default() {
                self.edges.remove(&(input, reader.clone()));
            }
            self.totals.remove(reader);
            if let Some(artifact) = decoded(catalog, reader) {
                let inputs = artifact.dependencies();
                if artifact.expired == Some(Expired::Keep) {
                    self.totals.insert(reader.clone(), Arc::new(artifact));
                }
                self.edges.extend(inputs.iter().map(|input| (input.clone(), reader.clone())));
                self.dependencies.insert(reader.clone(), inputs);
            }
        }
        self.catalog.definitions = catalog.definitions.clone();
    }
}

fn decoded(catalog: &Catalog, name: &str) -> Option<Artifact> {
    Artifact::from_document(&catalog.definition(name)?.document).ok()
}

/// The definitions of all environments that read a table or view, directly or through views. Each has its name in the catalog.
#[must_use]
pub fn readers(catalog: &Catalog, input: &str) -> Vec<(String, Artifact)> {
    let names = find(catalog, input, |_, name| Some(name.clone()));
    names.into_iter().filter_map(|name| decoded(catalog, &name).map(|reader| (name, reader))).collect()
}

/// The [`readers`] that are lifetime totals. The index keeps them decoded, so a write may call this.
#[must_use]
pub fn totals(catalog: &Catalog, input: &str) -> Vec<(String, Arc<Artifact>)> {
    find(catalog, input, |index, name| index.totals.get(name).map(|reader| (name.clone(), reader.clone())))
}

fn find<T>(catalog: &Catalog, input: &str, pick: impl Fn(&Index, &String) -> Option<T>) -> Vec<T> {
    let mut index = INDEX.lock();
    index.follow(catalog);
    let edges = index.edges.range((input.to_owned(), String::new())..).take_while(|(name, _)| name == input);
    edges.filter_map(|(_, reader)| pick(&index, reader)).collect()
}
