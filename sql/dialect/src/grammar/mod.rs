//! The SQL grammar: the parser dialect, and the syntax that DataFusion's planner does not know.
//!
//! - `dialect` is the dialect of both versions, and `operators` has the operator precedence of version 2.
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
use crate::version::SqlVersion;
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
    Ok(if dialect.0.is_v1() { tokens } else { tokens::rewrite(tokens) })
}

/// Statements that print as SQL of the same meaning.
pub(crate) fn parse_statements(version: SqlVersion, sql: &str) -> Result<Vec<Statement>, ParserError> {
    let dialect = WarehouseDialect(version);
    Parser::new(&dialect).with_tokens_with_locations(tokenize(&dialect, sql)?).parse_statements()
}

pub(crate) fn rewrite(statement: &mut Statement) -> common::Result<()> {
    quantifiers::rewrite(statement);
    statement.visit(&mut forms::Rewriter).break_value().map_or(Ok(()), Err)
}

/// The [`corrections`](crate::corrections) of a valid [`SqlVersion::V1`] query that only its text shows.
#[must_use]
pub fn syntax_corrections(sql: &str, recursion_limit: usize) -> Vec<&'static str> {
    let parse = |version| {
        let dialect = WarehouseDialect(version);
        Parser::new(&dialect).with_recursion_limit(recursion_limit).try_with_sql(sql).and_then(|mut parser| parser.parse_statement()).ok()
    };
    let (before, after) = (parse(SqlVersion::V1), parse(SqlVersion::V2));
    let mut found = Vec::new();
    if before != after {
        found.push("operator precedence");
    }
    if after.is_some_and(|mut statement| quantifiers::rewrite(&mut statement)) {
        found.push("ANY over a list with nulls");
    }
    found
}
