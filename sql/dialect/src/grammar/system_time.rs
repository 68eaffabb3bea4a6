//! `FOR SYSTEM_TIME AS OF`: a token rewrite that makes the clause a table hint, and the functions that take such hints out again.
//!
//! `t FOR SYSTEM_TIME AS OF x AS a` and `t AS a FOR SYSTEM_TIME AS OF x` both parse as
//! `t AS a WITH (system_time_as_of(CAST((x) AS TIMESTAMPTZ)))`. The parser's own support would reserve the aliases `at` and `changes`.

use super::dialect::WarehouseDialect;
use crate::traversal::VisitMut;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, TableFactor, VisitorMut};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use std::ops::ControlFlow;

const HINT: &str = "system_time_as_of";
/// The most clauses in one statement. Each costs a copy of the tokens after it.
const MAX_CLAUSES: usize = 64;

pub(super) fn rewrite(dialect: &WarehouseDialect, mut tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>, ParserError> {
    let keyword = |token: &TokenWithSpan| if let Token::Word(word) = &token.token { word.keyword } else { Keyword::NoKeyword };
    let is_clause = |start: &usize| {
        let mut words = tokens[*start..].iter().filter(|token| !matches!(token.token, Token::Whitespace(_))).map(keyword);
        keyword(&tokens[*start]) == Keyword::FOR && words.nth(1) == Some(Keyword::SYSTEM_TIME)
    };
    let starts: Vec<usize> = (0..tokens.len()).filter(is_clause).collect();
    if starts.len() > MAX_CLAUSES {
        return Err(ParserError::ParserError(format!("a statement may have at most {MAX_CLAUSES} FOR SYSTEM_TIME clauses")));
    }
    for start in starts.into_iter().rev() {
        let rest = tokens.split_off(start);
        // `substring(s FROM 1 FOR system_time)` names a column.
        let mut parser = Parser::new(dialect).with_tokens_with_locations(rest.clone());
        if !parser.parse_keywords(&[Keyword::FOR, Keyword::SYSTEM_TIME, Keyword::AS, Keyword::OF]) {
            tokens.extend(rest);
            continue;
        }
        let time = parser.index();
        parser.parse_expr()?;
        let alias = parser.index().min(rest.len());
        parser.maybe_parse_table_alias()?;
        let end = parser.index().clamp(alias, rest.len());
        let added = |text: &str| -> Result<Vec<TokenWithSpan>, ParserError> {
            Ok(Tokenizer::new(dialect, text).tokenize()?.into_iter().map(|token| TokenWithSpan::new(token, rest[0].span)).collect())
        };
        tokens.extend_from_slice(&rest[alias..end]);
        tokens.extend(added(&format!(" WITH ({HINT}(CAST(("))?);
        tokens.extend_from_slice(&rest[time..alias]);
        tokens.extend(added(") AS TIMESTAMPTZ))) ")?);
        tokens.extend_from_slice(&rest[end..]);
    }
    Ok(tokens)
}

/// Removes each `FOR SYSTEM_TIME AS OF` clause, and passes its table's name and its time to `visit`. The order is always the same.
pub fn take_system_times(statement: &mut Statement, visit: &mut dyn FnMut(&mut ObjectName, Expr)) {
    match statement {
        Statement::Statement(statement) => _ = statement.visit(&mut Taker(visit)),
        Statement::Explain(explain) => take_system_times(&mut explain.statement, visit),
        _ => {}
    }
}

struct Taker<'a>(&'a mut dyn FnMut(&mut ObjectName, Expr));

impl VisitorMut for Taker<'_> {
    type Break = ();

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Table { name, with_hints, .. } = table
            && let Some(time) = with_hints.first().and_then(time_of).cloned()
        {
            with_hints.clear();
            (self.0)(name, time);
        }
        ControlFlow::Continue(())
    }
}

fn time_of(hint: &Expr) -> Option<&Expr> {
    let Expr::Function(call) = hint else { return None };
    let FunctionArguments::List(list) = &call.args else { return None };
    match list.args.as_slice() {
        [FunctionArg::Unnamed(FunctionArgExpr::Expr(time))] if call.name.to_string() == HINT => Some(time),
        _ => None,
    }
}
