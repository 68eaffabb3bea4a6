//! Parsing with `promql-parser`. The text is first checked against limits, and rewritten where the parser handles it badly.
//!
//! - Raw strings become quoted strings, because the lexer takes their backslashes for escapes.
//! - Durations are checked and normalized, because the parser panics on huge numbers and ignores components above 32 bits.
//! - `=~` and `!~` become `=` with a marker before the pattern. The parser would compile each pattern, in Rust's syntax instead of RE2's.

use crate::error::{Error, Result, unsupported};
use crate::time::{DAY, MILLISECOND, parse_duration};
use lrpar::{Lexeme, Lexer};
use promql_parser::label;
use promql_parser::parser::token::{self, TokenId, TokenType};
use promql_parser::parser::value::ValueType;
use promql_parser::parser::{self, Expr, Function, VectorSelector};
use series_model::{MatchOp, Matcher, NAME_LABEL};
use std::ops::Range;
use std::sync::LazyLock;

const MAX_QUERY_BYTES: usize = 128 << 10;
/// Bounds the depth of the syntax tree, over which the parser and the planner recurse.
const MAX_OPERATORS: usize = 1000;
const MAX_NESTING: i32 = 128;
const MAX_PATTERNS: usize = 128;

// Unicode reserves noncharacters for such internal use.
const REGEX_MARKER: char = '\u{fdd0}';
const NOT_REGEX_MARKER: char = '\u{fdd1}';

/// The parser knows only the name that Prometheus 3 gives this function.
static HOLT_WINTERS: LazyLock<std::result::Result<(), String>> = LazyLock::new(|| {
    let arguments = vec![ValueType::Matrix, ValueType::Scalar, ValueType::Scalar];
    parser::register_extra_functions(vec![Function::new("holt_winters", arguments, 0, ValueType::Vector, false)])
});

type Token = (TokenId, Range<usize>);

pub(crate) fn parse(text: &str) -> Result<Expr> {
    check_limit(text.len(), MAX_QUERY_BYTES, "bytes")?;
    HOLT_WINTERS.clone().map_err(parse_error)?;
    let text = &quote_raw_strings(text);
    let lexer = parser::lexer(text).map_err(parse_error)?;
    let tokens: Vec<Token> = lexer.iter().flatten().map(|lexeme| (lexeme.tok_id(), lexeme.span().start()..lexeme.span().end())).collect();
    check_tokens(text, &tokens)?;
    parser::parse(&rewrite(text, &tokens)?).map_err(parse_error)
}

fn quote_raw_strings(text: &str) -> String {
    // `open` is the character that began the current string or comment.
    let (mut out, mut chars, mut open) = (String::with_capacity(text.len()), text.chars(), None);
    while let Some(next) = chars.next() {
        match (open, next) {
            (None | Some('`'), '`') => out.push('"'),
            (Some('`'), '"' | '\\' | '\n') => out.extend(next.escape_default()),
            (Some('"' | '\''), '\\') => out.extend([next].into_iter().chain(chars.next())),
            _ => out.push(next),
        }
        open = match (open, next) {
            (None, '"' | '\'' | '`' | '#') => Some(next),
            (Some('#'), '\n' | '\r') | (Some('"'), '"') | (Some('\''), '\'') | (Some('`'), '`') => None,
            _ => open,
        };
    }
    out
}

fn parse_error(message: String) -> Error {
    let hint = if message == "invalid promql query" { ": look for a missing operand, operator, comma or quote" } else { "" };
    Error::Invalid(format!("parse error: {}{hint}", message.replace([REGEX_MARKER, NOT_REGEX_MARKER], "")))
}

fn check_limit(count: usize, limit: usize, unit: &str) -> Result<()> {
    if count > limit {
        return Err(Error::Invalid(format!("the query has {count} {unit}, and the limit is {limit}: split it into smaller queries")));
    }
    Ok(())
}

fn check_tokens(text: &str, tokens: &[Token]) -> Result<()> {
    let (mut operators, mut patterns, mut depth, mut deepest) = (0, 0, 0, 0);
    for (id, span) in tokens {
        match *id {
            token::T_ANCHORED | token::T_SMOOTHED => return Err(unsupported(format_args!("the modifier {}", &text[span.clone()]))),
            token::T_EQL_REGEX | token::T_NEQ_REGEX => patterns += 1,
            token::T_IDENTIFIER if text.get(span.clone()) == Some("label_replace") => patterns += 1,
            token::T_LEFT_PAREN => (operators, depth, deepest) = (operators + 1, depth + 1, deepest.max(depth + 1)),
            token::T_RIGHT_PAREN => depth -= 1,
            id => operators += usize::from(TokenType::new(id).is_operator()),
        }
    }
    check_limit(deepest as usize, MAX_NESTING as usize, "levels of nesting")?;
    check_limit(operators, MAX_OPERATORS, "operators and parentheses")?;
    check_limit(patterns, MAX_PATTERNS, "regular expressions")
}

fn rewrite(text: &str, tokens: &[Token]) -> Result<String> {
    let (mut out, mut copied, mut expects_duration) = (String::with_capacity(text.len()), 0, false);
    let mut replace = |span: Range<usize>, replacement: String| {
        out.extend([&text[copied..span.start], &replacement]);
        copied = span.end;
    };
    for (index, (id, span)) in tokens.iter().enumerate() {
        match (*id, tokens.get(index + 1)) {
            (token::T_EQL_REGEX | token::T_NEQ_REGEX, Some((token::T_STRING, pattern))) => {
                let marker = if *id == token::T_EQL_REGEX { REGEX_MARKER } else { NOT_REGEX_MARKER };
                replace(span.start..pattern.start + 1, format!("={}{marker}", &text[pattern.start..=pattern.start]));
            }
            (token::T_STRING, _) => check_markers(&text[span.clone()])?,
            (token::T_DURATION, _) => replace(span.clone(), normalize_duration(&text[span.clone()])?),
            (token::T_NUMBER, _) if expects_duration => replace(span.clone(), normalize_duration(&text[span.clone()])?),
            _ => {}
        }
        expects_duration = match *id {
            token::T_OFFSET => index > 0 && ends_operand(tokens[index - 1].0),
            token::T_LEFT_BRACKET | token::T_COLON => true,
            token::T_ADD | token::T_SUB => expects_duration,
            _ => false,
        };
    }
    Ok(out + &text[copied..])
}

/// Elsewhere, `offset` is a metric name.
fn ends_operand(id: TokenId) -> bool {
    let token = TokenType::new(id);
    token.is_set_operator() || !(token.is_operator() || matches!(id, token::T_LEFT_PAREN | token::T_COMMA))
}

fn check_markers(literal: &str) -> Result<()> {
    if promql_parser::util::unquote_string(literal).is_ok_and(|text| text.starts_with([REGEX_MARKER, NOT_REGEX_MARKER])) {
        return Err(unsupported("a string that begins with U+FDD0 or U+FDD1"));
    }
    Ok(())
}

fn normalize_duration(text: &str) -> Result<String> {
    Ok(match parse_duration(text)? {
        0 => "0".to_owned(),
        duration => format!("{}d{}ms", duration / DAY, duration % DAY / MILLISECOND),
    })
}

/// The matchers of a selector from [`parse`], including its metric name.
pub(crate) fn matchers(selector: &VectorSelector) -> Result<Vec<Matcher>> {
    if !selector.matchers.or_matchers.is_empty() {
        return Err(unsupported("`or` between label matchers"));
    }
    let name = selector.name.iter().map(|name| Ok(Matcher::equal(NAME_LABEL, name)));
    let matchers = name.chain(selector.matchers.matchers.iter().map(matcher)).collect::<Result<Vec<_>>>()?;
    if matchers.iter().all(Matcher::matches_empty) {
        return Err(parse_error("vector selector must contain at least one non-empty matcher".into()));
    }
    Ok(matchers)
}

fn matcher(parsed: &label::Matcher) -> Result<Matcher> {
    let mut rest = parsed.value.chars();
    let (op, value) = match rest.next() {
        Some(REGEX_MARKER) => (MatchOp::Regex, rest.as_str()),
        Some(NOT_REGEX_MARKER) => (MatchOp::NotRegex, rest.as_str()),
        _ if parsed.op == label::MatchOp::Equal => (MatchOp::Equal, parsed.value.as_str()),
        _ => (MatchOp::NotEqual, parsed.value.as_str()),
    };
    Matcher::new(&parsed.name, op, value).map_err(|error| parse_error(error.to_string()))
}

/// Parses a `match[]` parameter.
pub fn parse_selector(text: &str) -> Result<Vec<Matcher>> {
    match parse(text)? {
        Expr::VectorSelector(selector @ VectorSelector { offset: None, at: None, .. }) => matchers(&selector),
        _ => Err(parse_error(r#"expected only a series selector, such as up{job="api"}"#.into())),
    }
}

/// Pretty-prints a query.
pub fn format_query(text: &str) -> Result<String> {
    Ok(parse(text)?.prettify().replace(&format!("=\"{REGEX_MARKER}"), "=~\"").replace(&format!("=\"{NOT_REGEX_MARKER}"), "!~\""))
}
