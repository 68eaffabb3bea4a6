//! View expansion: a draft that reads views goes in, and a draft that reads only stored tables comes out.

use super::graph::Graph;
use crate::compile::{Draft, Planner};
use crate::definition::problem::Problem;
use common::{Error, Result};
use sql_dialect::parse::{RUN_TIME, redirect_views, replace, with_views};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The limit on the SQL of the views that one definition reads. A view counts once for each path that leads to it.
const MAX_EXPANDED_BYTES: usize = 1 << 20;
/// The limit on a chain of views that read each other.
const MAX_DEPTH: usize = 32;

/// The views that `draft` reads, directly or through other views. Each follows the views that it reads.
///
/// All inputs of `draft` must have compiled, which rules out cycles and bounds the depth.
pub(super) fn read_by(draft: &Draft, graph: &Graph) -> Vec<Arc<Draft>> {
    let mut found = Vec::new();
    collect(draft, graph, &mut BTreeSet::from([draft.definition.name.clone()]), &mut found);
    found
}

fn collect(draft: &Draft, graph: &Graph, seen: &mut BTreeSet<String>, found: &mut Vec<Arc<Draft>>) {
    for view in draft.parsed.reads.iter().filter_map(|name| graph.drafts.get(name)).filter(|input| input.definition.is_view()) {
        if seen.insert(view.definition.name.clone()) {
            collect(view, graph, seen, found);
            found.push(view.clone());
        }
    }
}

/// Inlines `views`, as [`read_by`] returns them, into the SQL of `draft`.
///
/// # Errors
/// The expansion exceeds a limit, or is invalid.
pub(super) fn inline(draft: &Draft, views: &[Arc<Draft>], planner: &Planner) -> Result<Draft, Problem> {
    let inlined = rewritten(draft, &|sql| expand(sql, views), planner)?;
    Ok(Draft { views: views.iter().map(|view| view.definition.name.clone()).collect(), ..inlined })
}

/// The draft with rewritten SQL.
///
/// # Errors
/// The rewrite fails, or its result is invalid.
pub(super) fn rewritten(draft: &Draft, rewrite: &dyn Fn(&str) -> Result<String>, planner: &Planner) -> Result<Draft, Problem> {
    let invalid = |e: Error| Problem::at_key(&draft.file, &draft.yaml, "sql", format!("sql: {}", e.message));
    let sql = rewrite(&draft.parsed.sql).map_err(invalid)?;
    Ok(Draft {
        file: draft.file.clone(),
        yaml: draft.yaml.clone(),
        definition: draft.definition.clone(),
        sql_file: draft.sql_file.clone(),
        lines_before: draft.lines_before,
        source: draft.source.clone(),
        parsed: planner.read(&sql, draft.definition.window.is_some()).map_err(invalid)?,
        untested: draft.untested.as_deref().map(rewrite).transpose().map_err(invalid)?,
        embeds_tests: draft.embeds_tests,
        totals_window: draft.totals_window.clone(),
        views: draft.views.clone(),
    })
}

/// The size of the views behind a query.
#[derive(Clone, Copy, Default)]
struct Expansion {
    bytes: usize,
    depth: usize,
}

impl Expansion {
    fn of(references: &[String], views: &BTreeMap<&str, Self>) -> Self {
        let add = |sum: Self, view: &Self| Self { bytes: sum.bytes.saturating_add(view.bytes), depth: sum.depth.max(view.depth) };
        references.iter().filter_map(|name| views.get(name.as_str())).fold(Self::default(), add)
    }
}

fn expand(sql: &str, views: &[Arc<Draft>]) -> Result<String> {
    let is_view = |name: &str| views.iter().any(|view| view.definition.name == name);
    let (mut entries, mut sizes) = (Vec::new(), BTreeMap::new());
    for view in views {
        // The reader decides whether the clock is its scheduled time or its window's end.
        let text = replace(&view.parsed.sql, |name| (name == RUN_TIME).then(|| "now()".to_owned()));
        let query = redirect_views(&text, &is_view)?;
        let inner = Expansion::of(&query.references, &sizes);
        sizes.insert(view.definition.name.as_str(), Expansion { bytes: inner.bytes.saturating_add(text.len()), depth: inner.depth + 1 });
        entries.push((view.definition.name.clone(), query.sql));
    }
    let query = redirect_views(sql, &is_view)?;
    let Expansion { bytes, depth } = Expansion::of(&query.references, &sizes);
    let excess = match () {
        () if bytes > MAX_EXPANDED_BYTES => format!("expand to {bytes} bytes of SQL, and the limit is {MAX_EXPANDED_BYTES}"),
        () if depth > MAX_DEPTH => format!("are nested {depth} deep, and the limit is {MAX_DEPTH}"),
        () => return Ok(with_views(&entries, &query.sql)),
    };
    Err(Error::invalid(format!("the views that it reads {excess}: make one of them a table")))
}
