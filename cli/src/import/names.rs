//! Maps dbt's relations to valid and distinct Stele table names. The schema becomes the dataset, and the database is dropped.

use super::manifest::{Dbt, Node};
use super::tokens::tokenize;
use super::warehouse::Warehouse;
use std::collections::{BTreeMap, BTreeSet};

/// With a dot and a numeric suffix, both lengths fit into the 128 bytes of a table name.
const MAX_DATASET_BYTES: usize = 40;
const MAX_NAME_BYTES: usize = 80;
/// Datasets that queries resolve to built-in tables.
const RESERVED_DATASETS: [&str; 2] = ["system", "information_schema"];

/// The Stele names of a project's nodes.
#[derive(Debug, Default)]
pub struct Names {
    /// The table of each node, by id.
    tables: BTreeMap<String, String>,
    /// The view through which models read a table, by the table's name.
    views: BTreeMap<String, String>,
    /// The node that owns each warehouse relation, by the relation's path.
    owners: BTreeMap<Vec<String>, String>,
    /// The same by schema and name. `None` if several databases have such a relation.
    short_owners: BTreeMap<Vec<String>, Option<String>>,
    /// The owner of each source that only names another node's relation.
    aliases: BTreeMap<String, String>,
    taken: BTreeSet<String>,
}

impl Names {
    /// Names all models, snapshots, seeds and sources.
    pub fn of(dbt: &Dbt) -> Self {
        let mut names = Self::default();
        let mut unnamed = Vec::new();
        for (id, node) in ["model", "snapshot", "seed", "source"].into_iter().flat_map(|kind| dbt.of_type(kind)) {
            if node.setting("materialized") != Some("ephemeral") {
                let path = relation_path(node, dbt.warehouse);
                if let Some(owner) = names.owners.get(&path).filter(|_| node.resource_type == "source") {
                    names.aliases.insert(id.clone(), owner.clone());
                    continue;
                }
                let short = path[path.len().saturating_sub(2)..].to_vec();
                names.short_owners.entry(short).and_modify(|owner| *owner = None).or_insert_with(|| Some(id.clone()));
                names.owners.insert(path, id.clone());
            }
            unnamed.push((id, node));
        }
        // A name that is valid as it is wins against one that only becomes equal to it.
        unnamed.sort_by_key(|(_, node)| sanitize(node.identifier(), MAX_NAME_BYTES) != node.identifier());
        for (id, node) in unnamed {
            let table = names.allocate(node.schema.as_deref().unwrap_or("main"), node.identifier());
            names.tables.insert(id.clone(), table);
        }
        names
    }

    /// Reserves an unused `dataset.name` that is close to the given one.
    pub fn allocate(&mut self, dataset: &str, name: &str) -> String {
        let mut dataset = sanitize(dataset, MAX_DATASET_BYTES);
        if RESERVED_DATASETS.contains(&dataset.as_str()) {
            dataset.push('_');
        }
        let base = format!("{dataset}.{}", sanitize(name, MAX_NAME_BYTES));
        let (mut table, mut number) = (base.clone(), 1);
        while !self.taken.insert(table.clone()) {
            number += 1;
            table = format!("{base}_{number}");
        }
        table
    }

    /// Reserves the name of a view that models read instead of `table`.
    pub fn allocate_view(&mut self, table: &str) -> String {
        let (dataset, name) = table.split_once('.').unwrap_or(("main", table));
        let view = self.allocate(dataset, &format!("{name}_columns"));
        self.views.insert(table.into(), view.clone());
        view
    }

    /// The node that owns the relation of `id`: itself, unless it is a source that names another node's relation.
    pub fn owner<'a>(&'a self, id: &'a str) -> &'a str {
        self.aliases.get(id).map_or(id, String::as_str)
    }

    /// The table of a node.
    pub fn table(&self, id: &str) -> Option<&str> {
        self.tables.get(self.owner(id)).map(String::as_str)
    }

    /// The table or view that SQL reads for a node.
    pub fn read_as(&self, id: &str) -> Option<&str> {
        self.table(id).map(|table| self.views.get(table).map_or(table, String::as_str))
    }

    /// The node whose relation has exactly this path, or this schema and name.
    pub fn resolve(&self, path: &[String]) -> Option<&str> {
        self.owners.get(path).or_else(|| self.short_owners.get(path)?.as_ref()).map(String::as_str)
    }

    /// The table of each node, by id.
    pub fn tables(&self) -> BTreeMap<&str, &str> {
        self.tables.keys().chain(self.aliases.keys()).filter_map(|id| Some((id.as_str(), self.table(id)?))).collect()
    }
}

fn relation_path(node: &Node, warehouse: Warehouse) -> Vec<String> {
    let tokens = node.relation_name.as_deref().and_then(|name| tokenize(name, warehouse).ok()).unwrap_or_default();
    if !tokens.is_empty() && tokens.iter().all(|token| token.is_name() || token.is(".")) {
        return tokens.iter().filter(|token| token.is_name()).map(|token| token.folded(warehouse)).collect();
    }
    let parts = [node.database.as_deref(), node.schema.as_deref(), Some(node.identifier())];
    parts.into_iter().flatten().map(|part| warehouse.fold(part, true)).collect()
}

/// Lower-case letters, digits and `_`, not starting with a digit. The result is also safe as a file name.
fn sanitize(text: &str, max_bytes: usize) -> String {
    let mut word: String = text.chars().map(|c| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '_' }).collect();
    if !word.starts_with(|c: char| c.is_ascii_lowercase() || c == '_') {
        word.insert(0, '_');
    }
    word.truncate(max_bytes);
    word
}
