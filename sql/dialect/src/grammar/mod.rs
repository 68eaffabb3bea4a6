//! The SQL grammar: the parser dialect, and the syntax that DataFusion's planner does not know.
//!
//! - `dialect` is the dialect, and `operators` has the operator precedence.
//! - `tokens` and `subqueries` add what the parser library lacks, and `grouping` expands grouping sets.
//! - `system_time` reads `FOR SYSTEM_TIME AS OF`.
//! - `forms` rewrites syntax such as `COLLATE` and `BETWEEN SYMMETRIC`, and `quantifiers` rewrites `ANY(list)`.
//! - `hints` rejects unsupported functions and types with an alternative.
//! - `template` constructs syntax nodes.

mod dialect;
mod forms;
mod grouping;
mod hints;
mod operators;
mod quantifiers;
mod subqueries;
mod system_time;
pub(crate) mod template;
#[cfg(test)]
mod tests;
mod tokens;

use crate::traversal::VisitMut;
use datafusion::sql::sqlparser::ast::Statement;
use datafusion::sql::sqlparser::keywords::ALL_KEYWORDS;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::{TokenWithSpan, Tokenizer};
pub use dialect::WarehouseDialect;
pub(crate) use grouping::{distinct_sets, flatten_sets, sets_of};
pub use system_time::take_system_times;
pub(crate) use tokens::{ASOF_KIND, BREADTH_FIRST, CYCLE, DEPTH_FIRST, EXCLUDED_GROUP, EXCLUDED_ROW, EXCLUDED_TIES, JOIN_ALIAS, WITH_TIES};

/// An identifier as SQL, with quotes if it may need them.
#[must_use]
pub fn quoted(name: &str) -> String {
    let is_word = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    let is_keyword = name != "public" && ALL_KEYWORDS.contains(&name.to_ascii_uppercase().as_str());
    if is_word && !is_keyword { name.to_owned() } else { format!("\"{}\"", name.replace('"', "\"\"")) }
}

/// The tokens for a parser of this dialect.
pub(crate) fn tokenize(dialect: &WarehouseDialect, sql: &str) -> Result<Vec<TokenWithSpan>, ParserError> {
    let tokens = system_time::rewrite(dialect, Tokenizer::new(dialect, sql).tokenize_with_location()?)?;
    Ok(tokens::rewrite(tokens))
}

/// Statements that print as SQL of the same meaning.
pub(crate) fn parse_statements(sql: &str) -> Result<Vec<Statement>, ParserError> {
    Parser::new(&WarehouseDialect).with_tokens_with_locations(tokenize(&WarehouseDialect, sql)?).parse_statements()
}

pub(crate) fn rewrite(statement: &mut Statement) -> common::Result<()> {
    quantifiers::rewrite(statement);
    statement.visit(&mut forms::Rewriter).break_value().map_or(Ok(()), Err)
}
