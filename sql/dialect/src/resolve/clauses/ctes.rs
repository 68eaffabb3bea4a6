//! Common table expressions: their scopes, their order, and the rules for recursion.

use super::tables::rename_columns;
use crate::resolve::binder::Binder;
use crate::resolve::nodes::{self, contains, ident, normalized, query_in};
use crate::resolve::provider::table_references;
use crate::resolve::scope::{Cte, Output};
use crate::traversal::{Visit, visit_relations};
use common::{Error, Reason, Result};
use datafusion::common::TableReference;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{self, Expr, GroupByExpr, Query, SetExpr, SetOperator, SetQuantifier, With};
use std::collections::{BTreeSet, HashSet};
use std::ops::ControlFlow;

impl Binder<'_> {
    /// Binds the CTEs, and leaves them in scope.
    pub(super) fn with(&mut self, with: &mut With) -> Result<()> {
        let mut names = HashSet::new();
        if let Some(name) = with.cte_tables.iter().map(|cte| normalized(&cte.alias.name)).find(|name| !names.insert(name.clone())) {
            return Err(Reason::DuplicateAlias.error(format!("WITH query name \"{name}\" specified more than once: rename one")));
        }
        if !with.recursive {
            return with.cte_tables.iter_mut().try_for_each(|cte| self.plain_cte(cte));
        }
        // Under `RECURSIVE`, a CTE may read a later one. The planner needs them in the order of their dependencies.
        let mut waiting: Vec<_> =
            with.cte_tables.drain(..).map(|cte| (bare_tables(&cte.query), normalized(&cte.alias.name), cte)).collect();
        while !waiting.is_empty() {
            let ready = waiting.iter().position(|(reads, own, _)| reads.iter().all(|name| name == own || !names.contains(name)));
            let mutual =
                || Reason::FeatureNotSupported.error("mutual recursion between WITH queries is not supported: combine them in one");
            let (reads, name, mut cte) = waiting.remove(ready.ok_or_else(mutual)?);
            names.remove(&name);
            if reads.contains(&name) {
                self.recursive_cte(&mut cte)?;
            } else {
                super::search_cycle::check_absent(&cte)?;
                // The planner takes any union here for a recursion, and ignores its other clauses.
                if matches!(*cte.query.body, SetExpr::SetOperation { .. }) {
                    cte.query = nodes::query(SetExpr::Query(cte.query));
                }
                self.plain_cte(&mut cte)?;
            }
            with.cte_tables.push(cte);
        }
        Ok(())
    }

    fn plain_cte(&mut self, cte: &mut ast::Cte) -> Result<()> {
        super::search_cycle::check_absent(cte)?;
        let mut columns = self.subquery(&mut cte.query)?;
        self.fix_wildcards(&cte.alias);
        rename_columns(&mut cte.alias, &mut columns)?;
        self.declare(cte, Some(columns));
        Ok(())
    }

    fn declare(&mut self, cte: &mut ast::Cte, columns: Option<Vec<Output>>) {
        let name = normalized(&cte.alias.name);
        let hides_another = self.ctes.iter().any(|other| other.planned == name);
        let planned = if hides_another { format!("__with{}", self.ctes.len()) } else { name.clone() };
        cte.alias.name = ident(&planned);
        self.ctes.push(Cte { name, planned, columns });
    }

    fn recursive_cte(&mut self, cte: &mut ast::Cte) -> Result<()> {
        let (name, at) = (normalized(&cte.alias.name), self.ctes.len());
        self.declare(cte, None);
        self.search_and_cycle(&name, cte)?;
        if cte.query.order_by.is_some() || is_limited(&cte.query) {
            return Err(Reason::FeatureNotSupported.error(format!(
                "ORDER BY, LIMIT and OFFSET are not supported in the recursive query \"{name}\": move them to the query that reads it"
            )));
        }
        while let (None, SetExpr::Query(inner)) = (&cte.query.with, cte.query.body.as_ref())
            && inner.order_by.is_none()
            && !is_limited(inner)
        {
            cte.query = inner.clone();
        }
        let is_all = matches!(*cte.query.body, SetExpr::SetOperation { set_quantifier: SetQuantifier::All, .. });
        let SetExpr::SetOperation { op: SetOperator::Union, left, right, .. } = cte.query.body.as_mut() else {
            return Err(invalid_recursion(&name, "must have the form: first term UNION [ALL] recursive term"));
        };
        // The planner ignores a `WITH` in front of the union, so each term gets its own copy.
        if let Some(with) = cte.query.with.take() {
            for term in [&mut *left, &mut *right] {
                **term = SetExpr::Query(Box::new(Query { with: Some(with.clone()), ..*nodes::query(term.as_ref().clone()) }));
            }
        }
        let mut columns: Vec<_> = self.body(left)?.into_iter().map(|output| Output { ty: output.ty.or_text(), ..output }).collect();
        rename_columns(&mut cte.alias, &mut columns)?;
        self.ctes[at].columns = Some(columns.clone());
        let later = self.body(right)?;
        let planned = &self.ctes[at].planned;
        if contains(right, |expr| query_in(expr).is_some_and(|query| count_reads(query, planned) > 0)) {
            return Err(invalid_recursion(&name, "cannot read itself in a subquery of an expression: join it instead"));
        }
        if count_reads(right, planned) > 1 {
            return Err(invalid_recursion(&name, "cannot read itself more than once"));
        }
        if let SetExpr::Select(select) = right.as_ref()
            && is_all
            && select.having.is_none()
            && matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty())
            && !contains(&select.projection, |expr| query_in(expr).is_some())
            && contains(&select.projection, |expr| matches!(expr, Expr::Function(call) if call.over.is_none() && self.is_aggregate(call)))
        {
            return Err(invalid_recursion(&name, "never ends, because an aggregate always returns a row: aggregate its result instead"));
        }
        let united = self.unite(&mut [(left, columns.clone()), (right, later)])?;
        check_types(&name, &columns, &united)
    }
}

/// The first term decides the column types, so the planner would cut the fractions off later rows.
fn check_types(name: &str, first: &[Output], united: &[Output]) -> Result<()> {
    let is_cut =
        |(first, all): &(&Output, &Output)| first.ty.numeric_rank().is_some_and(|(rank, _)| rank == 0) && first.ty.is_coarser_than(&all.ty);
    let Some((column, all)) = first.iter().zip(united).find(is_cut) else { return Ok(()) };
    let ty = all.ty.sql().unwrap_or_default();
    Err(Reason::DatatypeMismatch.error(format!(
        "column \"{}\" of the recursive query \"{name}\" is an integer in the first term, but {ty} overall: cast the first term to {ty}",
        column.name
    )))
}

fn invalid_recursion(name: &str, rule: &str) -> Error {
    Reason::InvalidRecursion.error(format!("the recursive query \"{name}\" {rule}"))
}

fn is_limited(query: &Query) -> bool {
    query.limit_clause.is_some() || query.fetch.is_some()
}

/// The unqualified table names that a query reads and does not define itself.
fn bare_tables(query: &Query) -> BTreeSet<String> {
    let statement = Statement::Statement(Box::new(ast::Statement::Query(Box::new(query.clone()))));
    let bare = |name: TableReference| name.schema().is_none().then(|| name.table().to_owned());
    table_references(&statement).into_iter().flatten().filter_map(bare).collect()
}

/// How often a bound node reads the CTE with this planned name.
fn count_reads(node: &impl Visit, planned: &str) -> usize {
    let mut count = 0;
    let _ = visit_relations(node, |name| {
        count += usize::from(matches!(name.0.as_slice(), [part] if part.as_ident().is_some_and(|part| part.value == planned)));
        ControlFlow::<()>::Continue(())
    });
    count
}
