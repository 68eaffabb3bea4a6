//! Bounds on the size and depth of a statement, so that planning it fits in [`STACK_BYTES`].

use crate::WarehouseDialect;
use crate::traversal::Visit;
use common::{Error, Reason, Result};
use datafusion::sql::sqlparser::ast::{Expr, Query, SetExpr, Statement, TableFactor, Visitor};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};
use std::ops::ControlFlow;

/// The stack of a thread that plans or runs SQL.
pub const STACK_BYTES: usize = 32 << 20;
/// Bytes of one statement. An `IN` list of 100,000 UUIDs has 4 MB.
pub const MAX_SQL_BYTES: usize = 16 << 20;
/// Tokens of one expression, such as 50,000 terms `k = 1 OR`. Even dropping its syntax tree recurses once for each operator,
/// so this is checked before parsing.
const MAX_CHAIN_TOKENS: usize = 200_000;
/// Depth of an expression once `AND` and `OR` chains are balanced, and of a chain of set operations.
const MAX_DEPTH: usize = 2000;
/// Table references of one statement: each is one more level of a left-deep join, or one more scan.
const MAX_TABLES: usize = 2000;

/// Levels of a type such as `int[][]` or `array<array<int>>`, for which the parser has no recursion limit.
const MAX_TYPE_NESTING: usize = 100;

/// Checks a statement before it is parsed.
pub(super) fn check_text(sql: &str) -> Result<()> {
    if sql.len() > MAX_SQL_BYTES {
        let (given, limit) = (sql.len(), MAX_SQL_BYTES >> 20);
        return Err(Reason::StatementTooComplex
            .error(format!("the SQL has {given} bytes, and the limit is {limit} MiB: load long lists into a table, and join it")));
    }
    if sql.len() <= MAX_CHAIN_TOKENS && sql.matches(['[', '<', '(']).count() <= MAX_TYPE_NESTING {
        return Ok(());
    }
    // The parser reports what does not tokenize.
    let Ok(tokens) = Tokenizer::new(&WarehouseDialect, sql).tokenize_with_location() else { return Ok(()) };
    check_types(&tokens)?;
    // `chain` counts tokens since the last comma, plus those of the enclosing expressions at each open bracket.
    let (mut enclosing, mut chain, mut set_operations) = (Vec::new(), 0, 0);
    for token in tokens {
        match &token.token {
            Token::Whitespace(_) => {}
            Token::Comma => chain = enclosing.last().copied().unwrap_or_default(),
            Token::LParen | Token::LBracket => {
                chain += 1;
                enclosing.push(chain);
            }
            Token::RParen | Token::RBracket => chain = enclosing.pop().unwrap_or(chain),
            Token::Word(word) if matches!(word.keyword, Keyword::UNION | Keyword::INTERSECT | Keyword::EXCEPT | Keyword::MINUS) => {
                set_operations += 1;
            }
            _ => chain += 1,
        }
        if set_operations > MAX_CHAIN_TOKENS / 4 {
            return Err(too_many_set_operations());
        }
        if chain > MAX_CHAIN_TOKENS {
            let line = token.span.start.line;
            return Err(Reason::StatementTooComplex
                .error(format!("line {line}: an expression has more than {MAX_CHAIN_TOKENS} tokens: write an IN list, or join a table")));
        }
    }
    Ok(())
}

/// Counts open parentheses, open `ARRAY<` and `STRUCT<`, and pairs of brackets in a row.
fn check_types(tokens: &[TokenWithSpan]) -> Result<()> {
    let (mut parentheses, mut angles, mut dimensions) = (0_usize, 0_usize, 0);
    let mut previous = &Token::EOF;
    for token in tokens.iter().map(|t| &t.token).filter(|token| !matches!(token, Token::Whitespace(_))) {
        match (previous, token) {
            (Token::RBracket, Token::LBracket) => dimensions += 1,
            (_, Token::LBracket) => dimensions = 0,
            (_, Token::LParen) => parentheses += 1,
            (_, Token::RParen) => parentheses = parentheses.saturating_sub(1),
            (Token::Word(word), Token::Lt) if matches!(word.keyword, Keyword::ARRAY | Keyword::STRUCT) => angles += 1,
            (_, Token::Gt) => angles = angles.saturating_sub(1),
            (_, Token::ShiftRight) => angles = angles.saturating_sub(2),
            _ => {}
        }
        if parentheses.max(angles).max(dimensions) > MAX_TYPE_NESTING {
            return Err(too_nested());
        }
        previous = token;
    }
    Ok(())
}

/// Checks a parsed statement whose chains are balanced.
pub(super) fn check_depth(statement: &Statement) -> Result<()> {
    statement.visit(&mut Depth::default()).break_value().map_or(Ok(()), Err)
}

/// The error for the parser's own limit.
pub(super) fn too_nested() -> Error {
    Reason::StatementTooComplex
        .error("parentheses, calls, types or subqueries are nested too deeply (the limit is about 50 levels): move inner parts to WITH")
}

fn too_many_set_operations() -> Error {
    Reason::StatementTooComplex
        .error(format!("more than {MAX_DEPTH} queries are combined by UNION, INTERSECT or EXCEPT: write rows as VALUES, or load a table"))
}

#[derive(Default)]
struct Depth {
    expressions: usize,
    tables: usize,
}

impl Visitor for Depth {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Error> {
        // A chain of `INTERSECT` can be the right side of a `UNION`.
        let mut pending = vec![(query.body.as_ref(), 0)];
        while let Some((set, depth)) = pending.pop() {
            if depth >= MAX_DEPTH {
                return ControlFlow::Break(too_many_set_operations());
            }
            if let SetExpr::SetOperation { left, right, .. } = set {
                pending.extend([(left.as_ref(), depth + 1), (right.as_ref(), depth + 1)]);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, _: &TableFactor) -> ControlFlow<Error> {
        self.tables += 1;
        if self.tables > MAX_TABLES {
            return ControlFlow::Break(
                Reason::StatementTooComplex
                    .error(format!("the SQL has more than {MAX_TABLES} table references: split it into derived tables")),
            );
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<Error> {
        self.expressions += 1;
        if self.expressions > MAX_DEPTH {
            return ControlFlow::Break(Reason::StatementTooComplex.error(format!(
                "an expression chains more than {MAX_DEPTH} operators other than AND and OR: group its terms with parentheses"
            )));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<Error> {
        self.expressions -= 1;
        ControlFlow::Continue(())
    }
}
