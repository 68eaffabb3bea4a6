//! The dialect in which all SQL is read: PostgreSQL's, with what the SQL of other warehouses has beside it.

use super::{operators, subqueries};
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, TrimWhereField};
use datafusion::sql::sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Token;
use std::any::TypeId;

const POSTGRES: PostgreSqlDialect = PostgreSqlDialect {};

/// PostgreSQL's operators bind as JSON needs it: `->` and `->>` tighter than comparisons. Left out of that dialect are names of
/// arguments that are expressions (each level of nested calls would be read twice as often as the one around it), and operators of
/// any characters, for which `a>=-1` is one.
///
/// All operators have PostgreSQL's precedence.
#[derive(Debug)]
pub struct WarehouseDialect;

macro_rules! has {
    ($($what:ident)*) => { $(fn $what(&self) -> bool { true })* };
}

/// Whether `?`, `?|` or `?&` follows. The tokenizer reads `?` as a placeholder unless it also reads the geometric operators.
fn at_existence_operator(parser: &Parser) -> bool {
    matches!(&parser.peek_token_ref().token, Token::Placeholder(text) if text == "?")
}

/// Reads `trim([both | leading | trailing] from x)`, if that follows. The parser requires characters before `from`.
fn trim_of_spaces(parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
    let keyword = |at: usize| if let Token::Word(word) = &parser.peek_nth_token_ref(at).token { word.keyword } else { Keyword::NoKeyword };
    if keyword(0) != Keyword::TRIM || parser.peek_nth_token_ref(1).token != Token::LParen {
        return None;
    }
    let (side, tokens) = match (keyword(2), keyword(3)) {
        (Keyword::FROM, _) => (TrimWhereField::Both, 3),
        (Keyword::BOTH, Keyword::FROM) => (TrimWhereField::Both, 4),
        (Keyword::LEADING, Keyword::FROM) => (TrimWhereField::Leading, 4),
        (Keyword::TRAILING, Keyword::FROM) => (TrimWhereField::Trailing, 4),
        _ => return None,
    };
    for _ in 0..tokens {
        parser.advance_token();
    }
    Some(parser.parse_expr().and_then(|text| {
        parser.expect_token(&Token::RParen)?;
        Ok(Expr::Trim { expr: Box::new(text), trim_where: Some(side), trim_what: None, trim_characters: None })
    }))
}

impl Dialect for WarehouseDialect {
    fn dialect(&self) -> TypeId {
        // What the parser does for PostgreSQL by name, it does here.
        TypeId::of::<PostgreSqlDialect>()
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        POSTGRES.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        POSTGRES.is_identifier_part(ch)
    }

    fn is_reserved_for_identifier(&self, word: Keyword) -> bool {
        POSTGRES.is_reserved_for_identifier(word)
    }

    fn get_next_precedence(&self, parser: &Parser) -> Option<Result<u8, ParserError>> {
        if at_existence_operator(parser) {
            return Some(Ok(self.prec_value(Precedence::PgOther)));
        }
        if let Some(precedence) = operators::next_precedence(parser) {
            return Some(Ok(self.prec_value(precedence)));
        }
        POSTGRES.get_next_precedence(parser)
    }

    fn parse_prefix(&self, parser: &mut Parser) -> Option<Result<Expr, ParserError>> {
        trim_of_spaces(parser).or_else(|| operators::prefix(parser)).or_else(|| subqueries::prefix(parser).transpose())
    }

    fn parse_infix(&self, parser: &mut Parser, left: &Expr, precedence: u8) -> Option<Result<Expr, ParserError>> {
        if !at_existence_operator(parser) {
            return operators::infix(parser, left, precedence).transpose();
        }
        parser.advance_token();
        let op = if parser.consume_token(&Token::Pipe) {
            BinaryOperator::QuestionPipe
        } else if parser.consume_token(&Token::Ampersand) {
            BinaryOperator::QuestionAnd
        } else {
            BinaryOperator::Question
        };
        Some(parser.parse_subexpr(precedence).map(|right| Expr::BinaryOp { left: Box::new(left.clone()), op, right: Box::new(right) }))
    }

    fn prec_value(&self, precedence: Precedence) -> u8 {
        POSTGRES.prec_value(precedence)
    }

    has! {
        allow_extract_custom
        allow_extract_single_quotes
        supports_array_typedef_with_brackets
        supports_bitwise_shift_operators
        supports_comma_separated_trim
        supports_empty_projections
        supports_explain_with_utility_options
        supports_filter_during_aggregation
        supports_group_by_expr
        supports_interval_options
        supports_nested_comments
        supports_notnull_operator
        supports_numeric_literal_underscores
        supports_settings
        supports_string_escape_constant
        supports_unicode_string_literal
    }

    // Not of PostgreSQL: `* EXCEPT (a)`, `* EXCLUDE (a)`, `* REPLACE (a + 1 AS a)`, `last_value(a IGNORE NULLS)`.
    has! {
        supports_named_fn_args_with_assignment_operator
        supports_select_wildcard_except
        supports_select_wildcard_exclude
        supports_select_wildcard_replace
        supports_window_function_null_treatment_arg
    }
}
