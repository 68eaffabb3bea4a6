//! Parsing and routing: SQL text goes in, and the syntax tree of a catalog query comes out.
//!
//! - `tokens` bounds a statement's depth and normalizes the syntax that the parser library lacks.
//! - `dialect` configures the parser and bounds its backtracking.
//! - `routing` tells catalog queries from other statements, and `names` folds identifiers.

mod dialect;
pub(crate) mod names;
mod routing;
mod tokens;

use crate::error::{Error, Result};
use crate::limits::NESTING;
use common::Reason;
use dialect::CatalogDialect;
pub(crate) use routing::{may_be_catalog_query, sequence_query};
use sqlparser::ast::Query;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan, Tokenizer};

pub(crate) struct Parsed {
    pub query: Box<Query>,
    /// False if it only calls system functions.
    pub reads_catalogs: bool,
}

/// Returns `None` if the statement is not a catalog query.
pub(crate) fn parse(sql: &str) -> Option<Result<Parsed>> {
    let dialect = CatalogDialect::for_statement(sql);
    let tokens = tokens::normalize(Tokenizer::new(&dialect, sql).tokenize_with_location().ok()?);
    let owns_errors = routing::selects_from_catalog(&tokens);
    let query = match parse_query(&dialect, tokens) {
        Ok(query) => query,
        Err(error) => return owns_errors.then_some(Err(error)),
    };
    Some(routing::reads_catalogs(&query)?.map(|reads_catalogs| Parsed { query, reads_catalogs }))
}

fn parse_query(dialect: &CatalogDialect, tokens: Vec<TokenWithSpan>) -> Result<Box<Query>> {
    tokens::check_depth(&tokens)?;
    let mut parser = Parser::new(dialect).with_recursion_limit(NESTING.0).with_tokens_with_locations(tokens);
    let parsed = parser.parse_query().and_then(|query| {
        while parser.consume_token(&Token::SemiColon) {}
        parser.expect_token(&Token::EOF).map(|_| query)
    });
    parsed.map_err(|error| Error::new(Reason::SyntaxError, error.to_string().replace("sql parser error", "syntax error")))
}
