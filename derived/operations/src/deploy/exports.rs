//! The rules of a plan that concern only exports.

use derived::Problem;
use derived::project::Compiled;
use protocol::connectors::{Connector, ConnectorKind};
use std::collections::BTreeMap;

/// The exports of the definitions that compile, with their files.
pub(super) fn declared(compiled: &Compiled) -> impl Iterator<Item = (&str, &Connector)> {
    compiled.artifacts().flat_map(|a| compiled.exports.get(&a.name).into_iter().flatten().map(|export| (a.file.as_str(), export)))
}

/// Whether the project has the definition of an export's table. The export is then removed unless that definition lists it.
pub(super) fn is_redefined(compiled: &Compiled, deployed: &Connector) -> bool {
    let is_defined = |table: &String| compiled.artifacts().any(|a| a.name == *table || a.renamed_from.as_ref() == Some(table));
    deployed.id.kind == ConnectorKind::Export && deployed.tables.iter().any(|link| is_defined(&link.table))
}

/// A problem for each export that has the target of another one.
pub(super) fn shared_targets(compiled: &Compiled) -> Vec<Problem> {
    let (mut writers, mut problems) = (BTreeMap::new(), Vec::new());
    for (file, export) in declared(compiled) {
        let address = export.connection.address().unwrap_or_default();
        for link in &export.tables {
            if let Some(other) = writers.insert((address.to_string(), address.options.clone(), &link.remote), &export.id) {
                let message = format!("{other} and {} both write '{}' in {address}: give one another `to`", export.id, link.remote);
                problems.push(Problem::in_file(file, message));
            }
        }
    }
    problems
}
