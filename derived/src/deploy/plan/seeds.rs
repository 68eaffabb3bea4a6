//! Seeds that an environment has for itself, or that are to take the place of production's: what reads them is built beside production
//! as well.

use super::PlanOptions;
use crate::project::Compiled;
use protocol::catalog::Catalog;
use protocol::environment::split;
use std::collections::BTreeSet;

/// The seeds that have tables beside production's once the plan is carried out. Those that are not wanted any more go into
/// `remove`; what the project does not say anything of stays.
pub(super) fn apart(compiled: &Compiled, catalog: &Catalog, wanted: PlanOptions<'_>, remove: &mut Vec<String>) -> BTreeSet<String> {
    let said: BTreeSet<&str> = compiled.seeds.iter().map(|s| s.spec.name.as_str()).collect();
    let mut apart: BTreeSet<String> = wanted.seeds.iter().filter(|name| said.contains(name.as_str())).cloned().collect();
    for (table, _) in catalog.seeds_of(wanted.aside()) {
        let name = split(&table.name).1;
        if !wanted.prune && !said.contains(name.as_str()) {
            apart.insert(name);
        } else if !apart.contains(&name) {
            remove.push(table.name.clone());
        }
    }
    apart
}
