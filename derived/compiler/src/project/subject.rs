//! Subject inference: finds the output column that says whose data a derived table's row is, or checks the declared one.
//!
//! An erasure deletes rows by this column where it cannot recompute them, so the analysis is stricter than lineage. The column must be
//! an unchanged copy of an input's subject column, and the row must not exist without that input row.

use super::graph::Graph;
use crate::analysis::affected_rows::table_name;
use crate::artifact::{Artifact, Strategy};
use crate::compile::{Draft, Planner};
use crate::definition::DeclaredSubject;
use crate::definition::problem::Problem;
use common::schema::{SubjectSpec, TableSpec};
use datafusion::common::JoinType;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan};
use std::collections::BTreeSet;

/// Gives an artifact its inferred or declared subject.
///
/// # Errors
/// The declaration does not fit the table, or contradicts the inference.
pub(super) fn assign(artifact: &mut Artifact, draft: &Draft, planner: &Planner, graph: &Graph) -> Result<(), Problem> {
    let inputs: Vec<_> = draft.parsed.reads.iter().filter_map(|name| graph.known.get(name)).collect();
    let kinds: BTreeSet<&str> = inputs.iter().filter_map(|input| Some(input.table.spec.subject.as_ref()?.kind.as_str())).collect();
    if !draft.definition.is_view() && !kinds.is_empty() {
        let plans = planner.plan(&draft.parsed).map_err(|e| Problem::in_file(&draft.file, e.message))?;
        artifact.spec.subject = infer(artifact, &plans.analyzed, graph).map(Box::new);
    }
    let Some(declared) = &draft.definition.subject else { return Ok(()) };
    let wrong = |message: String| Problem::at_key(&draft.file, &draft.yaml, "subject", format!("subject: {message}"));
    let subject = Some(Box::new(check(declared, artifact, &kinds).map_err(wrong)?));
    let spec = TableSpec { subject, ..artifact.spec.clone() };
    spec.check_consistency().map_err(|e| Problem::at_key(&draft.file, &draft.yaml, "subject", e.message))?;
    artifact.spec = spec;
    if kinds.is_empty() && inputs.iter().all(|input| !input.derived) {
        artifact.warnings.push("no input has a subject, so runs can bring erased rows back: declare `subject` in the sources too".into());
    }
    Ok(())
}

/// The subject that a declaration means. `kinds` are those of the inputs.
fn check(declared: &DeclaredSubject, artifact: &Artifact, kinds: &BTreeSet<&str>) -> Result<SubjectSpec, String> {
    let DeclaredSubject { column, kind } = declared;
    if let Some(inferred) = artifact.spec.subject.as_deref() {
        if inferred.column == *column && kind.as_ref().is_none_or(|kind| *kind == inferred.kind) {
            return Ok(inferred.clone());
        }
        return Err(format!(
            "a table has one subject column, and '{}' is a copy of an input's, of the kind '{}': remove `subject`, or that column",
            inferred.column, inferred.kind
        ));
    }
    if artifact.columns.iter().all(|output| output.name != *column) {
        return Err(format!("the SQL has no column '{column}': name one of its output columns"));
    }
    if matches!(artifact.strategy, Strategy::Merge(_)) && artifact.spec.key.iter().all(|part| part.name != *column) {
        return Err(format!("a merge folds '{column}' over the rows of several subjects: name a column of the merge key"));
    }
    let kind = match (kind, Vec::from_iter(kinds.iter().copied()).as_slice()) {
        (Some(kind), _) => kind.clone(),
        (None, []) => "user".to_owned(),
        (None, [only]) => (*only).to_owned(),
        (None, several) => return Err(format!("the inputs have the kinds {}: add `kind`", several.join(", "))),
    };
    Ok(SubjectSpec { column: column.clone(), kind, opt_out: None, exempt: Vec::new() })
}

/// The first key part, or else the first column, that is a copy of a subject column. `plan` is the definition's analyzed plan.
fn infer(artifact: &Artifact, plan: &LogicalPlan, graph: &Graph) -> Option<SubjectSpec> {
    let spec = &artifact.spec;
    // The other columns of a merge are folded over the rows of several subjects.
    let columns = spec.columns.iter().filter(|_| !matches!(artifact.strategy, Strategy::Merge(_))).map(|column| &column.name);
    spec.key.iter().map(|part| &part.name).chain(columns).find_map(|name| {
        let at = artifact.columns.iter().position(|column| column.name == *name)?;
        let origin = origin(plan, at, graph).filter(|origin| Some(origin.ty) == spec.type_of(name))?;
        Some(SubjectSpec { column: name.clone(), kind: origin.kind.to_owned(), opt_out: None, exempt: Vec::new() })
    })
}

/// The kind and type of a subject column.
#[derive(Clone, Copy, PartialEq)]
struct SubjectColumn<'a> {
    kind: &'a str,
    ty: common::value::ValueType,
}

/// The subject column of which the column `at` of `plan` is a copy.
fn origin<'a>(plan: &LogicalPlan, at: usize, graph: &'a Graph) -> Option<SubjectColumn<'a>> {
    let through = |exprs: &[Expr], input: &LogicalPlan| origin(input, copied(exprs.get(at)?, input)?, graph);
    let field = plan.schema().fields().get(at)?;
    match plan {
        LogicalPlan::TableScan(scan) => {
            let spec = &graph.known.get(&table_name(scan))?.table.spec;
            let subject = spec.subject.as_ref().filter(|subject| subject.column == *field.name())?;
            Some(SubjectColumn { kind: &subject.kind, ty: spec.type_of(&subject.column)? })
        }
        LogicalPlan::Projection(projection) => through(&projection.expr, &projection.input),
        LogicalPlan::Aggregate(aggregate) => through(&aggregate.group_expr, &aggregate.input),
        LogicalPlan::Distinct(Distinct::On(distinct)) => through(&distinct.select_expr, &distinct.input),
        LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Filter(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Limit(_)
        | LogicalPlan::Window(_)
        | LogicalPlan::Distinct(Distinct::All(_)) => origin(plan.inputs().first()?, at, graph),
        LogicalPlan::Unnest(unnest) => origin(&unnest.input, *unnest.dependency_indices.get(at)?, graph),
        LogicalPlan::Union(union) => union.inputs.iter().map(|input| origin(input, at, graph)).reduce(|a, b| a.filter(|_| a == b))?,
        LogicalPlan::Join(join) => match (join.join_type, at.checked_sub(join.left.schema().fields().len())) {
            (JoinType::RightSemi | JoinType::RightAnti, _) => origin(&join.right, at, graph),
            (JoinType::Inner | JoinType::Left | JoinType::LeftSemi | JoinType::LeftAnti, None) => origin(&join.left, at, graph),
            (JoinType::Inner | JoinType::Right, Some(at)) => origin(&join.right, at, graph),
            _ => None,
        },
        _ => None,
    }
}

/// The position of the input column that `expr` copies.
fn copied(expr: &Expr, input: &LogicalPlan) -> Option<usize> {
    match expr {
        Expr::Alias(alias) => copied(&alias.expr, input),
        Expr::Column(column) => input.schema().maybe_index_of_column(column),
        _ => None,
    }
}
