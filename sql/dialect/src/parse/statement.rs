//! From text to a statement. Wherever SQL runs it is read here: in one dialect, and with what the planner lacks written in what
//! it has.

use super::{chains, limits, lists, macros, times, unsupported};
use crate::WarehouseDialect;
use crate::messages::{MissingSyntax, missing_syntax, refusal};
use crate::traversal::VisitMut;
use common::{Error, Reason, Result};
use datafusion::error::DataFusionError;
use datafusion::execution::session_state::SessionState;
use datafusion::sql::parser::{DFParserBuilder, Statement};
use datafusion::sql::sqlparser::ast::{Expr, Query, Select, Statement as SqlStatement, TableFactor, VisitorMut};
use std::ops::ControlFlow;

/// Reads one statement for [`crate::resolve::plan`], which lowers it once its names are resolved.
///
/// # Errors
/// `InvalidArgument`: it does not parse, is not one, or has something that cannot be computed, with what to write instead.
pub fn parse(state: &SessionState, sql: &str) -> Result<Statement> {
    let mut has_time = false;
    let statement = parse_with(state, sql, |statement| crate::grammar::take_system_times(statement, &mut |_, _| has_time = true))?;
    if has_time {
        return Err(Reason::FeatureNotSupported.error(
            "FOR SYSTEM_TIME AS OF is for queries, not for definitions: remove it, or restore the table as of that time and read the copy",
        ));
    }
    Ok(statement)
}

/// As [`parse`]. `prepare` may change the statement as it was written, before any rewrite. The caller must
/// [take](crate::take_system_times) its `FOR SYSTEM_TIME AS OF` clauses.
///
/// # Errors
/// As [`parse`].
pub fn parse_with(state: &SessionState, sql: &str, prepare: impl FnOnce(&mut Statement)) -> Result<Statement> {
    let mut statement = parse_as_written(state, sql)?;
    prepare(&mut statement);
    Ok(statement)
}

/// Rewrites the constructs that DataFusion's planner lacks, or rejects them.
pub(crate) fn lower(state: &SessionState, statement: &mut Statement) -> Result<()> {
    if let Some(sql) = inner(statement) {
        crate::rewrite(sql)?;
        if let ControlFlow::Break(wrong) = sql.visit(&mut StatementRewriter(state)) {
            return Err(wrong);
        }
    }
    Ok(())
}

/// Reads one statement of bounded depth, without the rewrites of [`parse`].
pub fn parse_as_written(state: &SessionState, sql: &str) -> Result<Statement> {
    limits::check_text(sql)?;
    let limit = state.config_options().sql_parser.recursion_limit.get();
    let dialect = WarehouseDialect;
    let tokens = crate::grammar::tokenize(&dialect, sql).map_err(|e| unread(&e.into()))?;
    let parser = DFParserBuilder::new(tokens).with_dialect(&dialect).with_recursion_limit(limit).build();
    let mut statements = parser.and_then(|mut parser| parser.parse_statements()).map_err(|e| unread(&e))?;
    let (Some(mut statement), None) = (statements.pop_front(), statements.pop_front()) else {
        return Err(Reason::SyntaxError.error("expected exactly one statement: write one SELECT"));
    };
    if let Some(sql) = inner(&mut statement) {
        chains::balance(sql);
        limits::check_depth(sql)?;
        crate::grammar::flatten_sets(sql)?;
    }
    Ok(statement)
}

fn unread(error: &DataFusionError) -> Error {
    let refusal = refusal(error);
    let advice = match missing_syntax(error) {
        Some(MissingSyntax::FrameExclusion) => unsupported::FRAME_EXCLUSION,
        Some(MissingSyntax::AsofJoin) => unsupported::ASOF,
        None if refusal.has_reason(Reason::StatementTooComplex) => return limits::too_nested(),
        None => return refusal,
    };
    refusal.context(advice).with_reason(Reason::FeatureNotSupported)
}

fn inner(statement: &mut Statement) -> Option<&mut SqlStatement> {
    match statement {
        Statement::Statement(sql) => Some(sql),
        Statement::Explain(explain) => inner(&mut explain.statement),
        _ => None,
    }
}

/// Rewrites or rejects the constructs that DataFusion's planner does not support.
struct StatementRewriter<'a>(&'a SessionState);

impl VisitorMut for StatementRewriter<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        refuse(unsupported::in_query(query))
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        refuse(unsupported::in_select(select))
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Error> {
        if let Err(wrong) = lists::in_from(table) {
            return ControlFlow::Break(wrong);
        }
        if let TableFactor::UNNEST { array_exprs, .. } = table
            && array_exprs.len() > 1
            && let Err(wrong) = crate::relational::distinguish_lists(array_exprs)
        {
            return ControlFlow::Break(wrong);
        }
        refuse(unsupported::in_table(table))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        let provided = macros::is_provided(self.0, expr);
        refuse(unsupported::in_expr(expr, provided))?;
        if provided {
            return ControlFlow::Continue(());
        }
        match macros::written(expr).transpose().or_else(|| times::written(expr).transpose()).transpose() {
            Ok(Some(written)) => *expr = written,
            Ok(None) => {}
            Err(wrong) => return ControlFlow::Break(wrong),
        }
        ControlFlow::Continue(())
    }
}

fn refuse(why: Option<String>) -> ControlFlow<Error> {
    why.map_or(ControlFlow::Continue(()), |why| ControlFlow::Break(Reason::FeatureNotSupported.error(why)))
}
