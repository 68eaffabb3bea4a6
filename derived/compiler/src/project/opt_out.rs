//! Opt-outs: rewrites a definition's SQL so that it reads each source through an anti join with that source's opt-out table.
//!
//! The opt-out table thereby becomes an ordinary input, whose changes are traced to windows and keys like any other's.

use super::graph::Graph;
use super::views;
use crate::artifact::{Artifact, Strategy};
use crate::compile::{Draft, InputTable, Planner};
use crate::definition::problem::Problem;
use crate::definition::{Late, Source};
use common::schema::{SubjectSpec, Table, TableSpec};
use protocol::environment;
use sql_dialect::parse::{redirect_views, with_views};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The sources among `reads` that have an opt-out table.
fn sources<'a>(reads: impl IntoIterator<Item = &'a String>, graph: &'a Graph) -> impl Iterator<Item = (&'a TableSpec, &'a SubjectSpec)> {
    let specs = reads.into_iter().filter_map(|name| graph.known.get(name)).map(|input| &input.table.spec);
    specs.filter_map(|spec| Some((spec, spec.subject.as_deref().filter(|subject| subject.opt_out.is_some())?)))
}

/// The known opt-out tables of these inputs.
pub(super) fn tables(inputs: &[Arc<InputTable>], graph: &Graph) -> Vec<Arc<InputTable>> {
    inputs.iter().filter_map(|input| graph.known.get(input.table.spec.subject.as_ref()?.opt_out.as_ref()?)).cloned().collect()
}

/// Checks the opt-out tables of the project's sources.
pub(super) fn check_sources(graph: &mut Graph) -> Vec<Problem> {
    let names = graph.sources.iter().filter_map(|source| source.spec.subject.as_ref()?.opt_out.clone());
    graph.unknown.extend(names.filter(|name| !graph.known.contains_key(name)));
    let check = |source: &Source| {
        let subject = source.spec.subject.as_ref()?;
        let error = filtered(&source.spec, &subject.column, subject.opt_out.as_ref()?, graph).err()?;
        Some(Problem::in_file(&source.file, format!("subject: {error}")))
    };
    graph.sources.iter().filter_map(check).collect()
}

/// The query for the rows of `source` whose subjects are not in the table `opt_out`.
fn filtered(source: &TableSpec, column: &str, opt_out: &str, graph: &Graph) -> Result<String, String> {
    let name = &source.name;
    let list = graph.known.get(opt_out).filter(|list| !list.derived && opt_out != name);
    let list = list.ok_or_else(|| format!("the opt-out table '{opt_out}' of {name} must be another source or a seed: declare it"))?;
    let first = list.table.spec.unsalted_key().next().filter(|part| Some(part.ty) == source.type_of(column));
    let first =
        first.ok_or_else(|| format!("the first key part of the opt-out table '{opt_out}' must have the type of {name}.{column}"))?;
    let quoted = |name: &str| format!("\"{}\"", name.replace('"', "\"\""));
    let table = |name: &str| name.split('.').map(quoted).collect::<Vec<_>>().join(".");
    Ok(format!(
        "SELECT _source.* FROM {} AS _source LEFT ANTI JOIN {} AS _opt_out ON _source.{} = _opt_out.{}",
        table(name),
        table(opt_out),
        quoted(column),
        quoted(&first.name)
    ))
}

/// The draft without opted-out subjects, or `None` if no opt-out applies. Its views must be inlined already.
///
/// # Errors
/// An opt-out table is missing or unsuitable, or the definition overrides how it is read.
pub(super) fn apply(draft: &Draft, graph: &Graph, planner: &Planner) -> Result<Option<Draft>, Problem> {
    let at = |key: &str, message: String| Problem::at_key(&draft.file, &draft.yaml, key, format!("{key}: {message}"));
    let mut entries = Vec::new();
    for (source, subject) in sources(&draft.parsed.reads, graph) {
        let Some(opt_out) = subject.opt_out_for(draft.definition.purpose.as_deref()) else { continue };
        if draft.definition.inputs.contains_key(opt_out) {
            return Err(at("inputs", format!("'{opt_out}' is an opt-out table, whose changes always apply: remove it here")));
        }
        entries.push((source.name.clone(), filtered(source, &subject.column, opt_out, graph).map_err(|e| at("sql", e))?));
    }
    if entries.is_empty() {
        return Ok(None);
    }
    let is_filtered = |name: &str| entries.iter().any(|(source, _)| source == name);
    let rewrite = |sql: &str| Ok(with_views(&entries, &redirect_views(sql, &is_filtered)?.sql));
    // With empty entries, the SQL reads a source only through a reference that was not redirected.
    let empty: Vec<_> = entries.iter().map(|(source, _)| (source.clone(), "SELECT 1".to_owned())).collect();
    let rest = redirect_views(&draft.parsed.sql, &is_filtered)
        .and_then(|rest| planner.read(&with_views(&empty, &rest.sql), draft.definition.window.is_some()));
    if let Some(name) = rest.iter().flat_map(|rest| &rest.reads).find(|name| is_filtered(name)) {
        return Err(at("sql", format!("the opt-out of '{name}' cannot be applied: read it as FROM {name}")));
    }
    views::rewritten(draft, &rewrite, planner).map(Some)
}

/// Records whose opt-outs a table is exempt from, so that its readers must be exempt too.
///
/// # Errors
/// The definition reads a table with opted-out subjects, and its purpose is not exempt.
pub(super) fn check_purpose(draft: &Draft, artifact: &Artifact, graph: &mut Graph) -> Result<(), Problem> {
    let purpose = draft.definition.purpose.as_deref();
    let mut exempt = BTreeSet::new();
    for input in &artifact.inputs {
        let inherited = graph.exempt.get(&input.name).into_iter().flatten();
        for (source, subject) in sources(inherited.chain([&input.name]), graph) {
            if subject.opt_out_for(purpose).is_none() {
                exempt.insert(source.name.clone());
            } else if input.derived {
                let message = format!(
                    "sql: {} includes subjects who opted out of {}: read that source instead, or declare an exempt purpose ({})",
                    input.name,
                    source.name,
                    subject.exempt.join(", ")
                );
                return Err(Problem::at_key(&draft.file, &draft.yaml, "sql", message));
            }
        }
    }
    graph.exempt.insert(artifact.name.clone(), exempt);
    Ok(())
}

/// The warning for a table whose stored rows a new opt-out does not change.
pub(super) fn warning(artifact: &Artifact) -> Option<String> {
    let keeps_rows = artifact.driver.is_some() || matches!(artifact.strategy, Strategy::Scd2(_) | Strategy::Append { late: Late::Ignore });
    keeps_rows.then(|| "its strategy keeps the rows that were stored before a subject opted out; only an erasure removes them".to_owned())
}

impl Artifact {
    /// Refuses a definition that was compiled before `input` got an opt-out. A rollback or a partial apply can leave one deployed.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn check_opt_out(&self, input: &Table) -> common::Result<()> {
        let reads = |name: &str| self.inputs.iter().any(|input| environment::split(&input.name).1 == name);
        let Some(subject) = input.spec.subject.as_ref().filter(|subject| !subject.opt_out.as_deref().is_none_or(reads)) else {
            return Ok(());
        };
        let purpose = crate::definition::parse(&self.file, &self.yaml).ok().and_then(|definition| definition.purpose);
        if subject.opt_out_for(purpose.as_deref()).is_none() {
            return Ok(());
        }
        let (name, source) = (&self.name, &input.name);
        Err(common::Error::invalid(format!("table '{name}' was deployed without the opt-out of '{source}': apply the project again")))
    }
}
