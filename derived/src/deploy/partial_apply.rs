//! What of a plan can be carried out although some definitions are wrong: a broken file holds up what reads it, and nothing else.

use super::plan::{Change, Plan};
use crate::artifact::Artifact;
use protocol::catalog::Catalog;
use std::collections::BTreeSet;

/// Takes out of a plan what has to wait for wrong definitions: what reads them, and tables that would lose columns, or the name,
/// which they, as they serve now, may read.
///
/// Where something else than definitions is wrong, or something is to be retired, all of it has to wait.
pub fn hold_back(plan: &mut Plan, catalog: &Catalog) {
    let failed = plan.entries.iter().filter(|e| e.change == Change::Failed).count();
    if plan.problems.len() != failed || !plan.remove.is_empty() {
        plan.create.clear();
        plan.change.clear();
        plan.put.clear();
        plan.remove.clear();
        return;
    }
    let mut waiting: BTreeSet<String> = BTreeSet::new();
    loop {
        let read = read_by(&waiting, catalog);
        let before = waiting.len();
        for entry in &plan.entries {
            let is_wrong = matches!(entry.change, Change::Failed | Change::Blocked);
            let stays = |name: &String| read.contains(name) || waiting.contains(name);
            let is_needed =
                (entry.change == Change::Breaking && read.contains(&entry.name)) || entry.renamed_from.as_ref().is_some_and(stays);
            if is_wrong || is_needed || entry.inputs.iter().any(|input| waiting.contains(input)) {
                waiting.insert(entry.name.clone());
            }
        }
        if waiting.len() == before {
            break;
        }
    }
    plan.put.retain(|put| !waiting.contains(&put.artifact.name));
    for entry in plan.entries.iter_mut().filter(|e| e.change != Change::Failed && waiting.contains(&e.name)) {
        entry.change = Change::Blocked;
    }
}

/// What these tables read as they serve now.
fn read_by(names: &BTreeSet<String>, catalog: &Catalog) -> BTreeSet<String> {
    let serving = names.iter().filter_map(|name| Artifact::from_document(&catalog.definition(name)?.document).ok());
    serving.flat_map(|artifact| artifact.inputs).map(|input| input.name).collect()
}
