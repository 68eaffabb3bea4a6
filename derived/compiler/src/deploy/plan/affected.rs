//! The tables downstream of a change.

use super::{Change, Entry, Plan};
use crate::analysis::graph;
use crate::deploy::reader_index;
use protocol::catalog::Catalog;
use std::collections::{BTreeMap, BTreeSet};

/// Fills [`Entry::affects`] with the transitive dependents of each table whose rows change.
pub(super) fn fill(plan: &mut Plan, catalog: &Catalog) {
    let mut reads: Vec<(String, Vec<String>)> = plan.entries.iter().map(|e| (e.name.clone(), e.inputs.clone())).collect();
    let changes_rows = |entry: &Entry| matches!(entry.change, Change::Breaking | Change::Additive | Change::Changed | Change::Removed);
    if !plan.entries.iter().any(changes_rows) {
        return;
    }
    let mut known: BTreeSet<_> = reads.iter().map(|(name, _)| name.clone()).collect();
    let mut pending = known.clone();
    while let Some(input) = pending.pop_first() {
        for (name, reader) in reader_index::readers(catalog, &input) {
            if protocol::environment::of(&name).is_empty() && known.insert(name.clone()) {
                pending.insert(name.clone());
                reads.push((name, reader.inputs.into_iter().map(|i| i.name).collect()));
            }
        }
    }
    let inputs: BTreeMap<&str, Vec<&str>> =
        reads.iter().map(|(name, inputs)| (name.as_str(), inputs.iter().map(String::as_str).collect())).collect();
    let readers = graph::readers(&inputs);
    for entry in &mut plan.entries {
        if changes_rows(entry) {
            let reached = graph::reached(&[entry.name.as_str()], &readers);
            entry.affects = reached.into_iter().filter(|name| *name != entry.name).map(str::to_owned).collect();
        }
    }
}
