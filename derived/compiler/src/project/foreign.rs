//! Inputs of another origin: lets a definition read the deployed tables and views that SQL or another project manages.

use super::deployed::Deployed;
use super::graph::Graph;
use super::nodes::{Node, NodeState};
use crate::artifact::Artifact;
use crate::compile::{InputTable, declared};
use crate::definition::parse;
use crate::definition::sql_object::{self, DEPLOYED_PREFIX, FILE_PREFIX, is_literal};
use common::ids::TableId;
use common::schema::{Origin, Table, TableKind};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Adds the deployed tables that the drafts read. Returns the file and the text of each deployed view, whose draft must be added.
pub(super) fn add_inputs(graph: &mut Graph, deployed: &Deployed, origin: Option<&Origin>) -> Vec<(String, String)> {
    let is_missing =
        |name: &&String| !graph.known.contains_key(*name) && !graph.drafts.contains_key(*name) && !graph.broken.contains_key(*name);
    let mut found = BTreeMap::new();
    for draft in graph.drafts.values() {
        let artifacts = draft.parsed.reads.iter().filter(is_missing).filter_map(|name| deployed.serving(name));
        let foreign = artifacts.filter(|input| is_literal(&draft.file) || input.spec.origin.as_ref() != origin);
        found.extend(foreign.map(|input| (input.name.clone(), input)));
    }
    let (views, tables): (Vec<_>, Vec<_>) = found.into_values().partition(|input| input.spec.is_view());
    tables.into_iter().for_each(|artifact| add_table(graph, artifact, deployed));
    views.iter().map(|view| (format!("{DEPLOYED_PREFIX}{}", view.name), view_yaml(view))).collect()
}

fn purpose(artifact: &Artifact) -> Option<String> {
    parse(&artifact.file, &artifact.yaml).ok()?.purpose
}

fn view_yaml(view: &Artifact) -> String {
    // The macros of its project are not known here.
    let sql = if view.spec.is_from_sql() || !sql_object::has_template_syntax(&view.source) { &view.source } else { &view.sql };
    let document = json!({ "name": view.name, "kind": "view", "purpose": purpose(view), "sql": sql });
    document.as_object().map(sql_object::to_yaml).unwrap_or_default()
}

/// The table of a deployed definition, as its readers see it.
pub(super) fn input_table(table: Table, artifact: &Artifact) -> InputTable {
    InputTable {
        windows: artifact.window.as_ref().filter(|_| table.time_column.is_some()).map(|window| window.windows.clone()),
        table,
        derived: true,
        appended: artifact.driver.is_some(),
        tags: declared(&artifact.name, artifact.columns.iter().map(|column| (column.name.as_str(), column.tags.as_slice()))),
        freshness: artifact.timing.freshness,
    }
}

fn add_table(graph: &mut Graph, artifact: Artifact, deployed: &Deployed) {
    let Ok(table) = Table::create(TableId(0), TableKind::Derived, artifact.spec.clone()) else { return };
    let Some(exempt) = exempt_sources(&artifact, graph, deployed) else { return };
    let input = input_table(table, &artifact);
    graph.exempt.insert(artifact.name.clone(), exempt);
    graph.known.insert(artifact.name.clone(), Arc::new(input));
    graph.foreign.push(Node { name: artifact.name.clone(), file: artifact.file.clone(), state: NodeState::Compiled(Arc::new(artifact)) });
}

/// The sources whose opted-out subjects a deployed table includes. `None` if that depends on a table that the author does not see.
fn exempt_sources(artifact: &Artifact, graph: &Graph, deployed: &Deployed) -> Option<BTreeSet<String>> {
    let (mut pending, mut seen, mut exempt) = (vec![artifact.clone()], BTreeSet::new(), BTreeSet::new());
    while let Some(reader) = pending.pop() {
        let Some(purpose) = purpose(&reader) else { continue };
        for input in &reader.inputs {
            if !input.derived {
                let subject = graph.known.get(&input.name)?.table.spec.subject.as_ref();
                exempt.extend(subject.filter(|subject| subject.exempt.contains(&purpose)).map(|_| input.name.clone()));
            } else if seen.insert(input.name.clone()) {
                pending.push(deployed.serving(&input.name)?);
            }
        }
    }
    Some(exempt)
}

/// Gives each compiled node its origin, and moves the deployed views to the graph. One that is invalid stays, to be reported.
pub(super) fn assign_origins(nodes: &mut Vec<Node>, graph: &mut Graph, project: Option<&Origin>) {
    graph.foreign.extend(nodes.extract_if(.., |node| node.file.starts_with(DEPLOYED_PREFIX) && node.artifact().is_some()));
    for node in nodes {
        let origin = if node.file.starts_with(FILE_PREFIX) { Some(&Origin::Sql) } else { project };
        if let (NodeState::Compiled(artifact), Some(origin)) = (&mut node.state, origin) {
            Arc::make_mut(artifact).spec.origin = Some(origin.clone());
        }
    }
}
