//! Rewrites the placeholders in SQL text. The values of parameters never become text.

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;

/// The keywords that an operand can follow.
const BEFORE_OPERAND: &str = "all and between both by case distinct else escape first for from groups having ilike in leading like limit \
                              next not offset on or placing qualify range rows select then to trailing when where zone";

/// Turns the `?` of JDBC and DB-API into `$1`, `$2`, and so on. After an operand, `?` stays the JSON operator.
pub fn number(sql: &str) -> String {
    let (mut numbered, mut rest, mut previous, mut count) = (String::with_capacity(sql.len()), sql, "(", 0);
    while let Some(length) = token_length(rest) {
        let (token, after) = rest.split_at(length);
        if token == "?" && precedes_operand(previous) {
            count += 1;
            let space = |is_needed: bool| if is_needed { " " } else { "" };
            numbered += &format!("{}${count}{}", space(numbered.ends_with(is_word)), space(after.starts_with(is_word)));
            previous = "$";
        } else {
            numbered += token;
            if !(token.trim().is_empty() || token.starts_with("--") || token.starts_with("/*")) {
                previous = token;
            }
        }
        rest = after;
    }
    numbered
}

/// Casts each `$n` that is a number or a time to the type of its value.
pub fn with_casts(sql: &str, values: &[ScalarValue]) -> String {
    let type_of = |token: &str| sql_type(&values.get(token.strip_prefix('$')?.parse::<usize>().ok()?.checked_sub(1)?)?.data_type());
    let (mut typed, mut rest) = (String::with_capacity(sql.len()), sql);
    while let Some(length) = token_length(rest) {
        let (token, after) = rest.split_at(length);
        match type_of(token) {
            Some(ty) => typed += &format!("({token}::{ty})"),
            None => typed += token,
        }
        rest = after;
    }
    typed
}

fn sql_type(ty: &DataType) -> Option<&'static str> {
    match ty {
        DataType::Duration(_) | DataType::Interval(_) => Some("interval"),
        DataType::Timestamp(..) => Some("timestamp"),
        DataType::Date32 | DataType::Date64 => Some("date"),
        _ if ty.is_floating() => Some("double precision"),
        _ => ty.is_integer().then_some("bigint"),
    }
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '$')
}

fn precedes_operand(token: &str) -> bool {
    let ends_operand = token.ends_with(|c| is_word(c) || matches!(c, ')' | ']' | '}' | '\'' | '"' | '`'));
    // `@?` is one operator.
    (!ends_operand && token != "@") || BEFORE_OPERAND.split(' ').any(|keyword| keyword.eq_ignore_ascii_case(token))
}

/// The length of the word, quoted text, comment or other character at the start. What is not closed extends to the end.
fn token_length(text: &str) -> Option<usize> {
    let first = text.chars().next()?;
    let through = |from: usize, end: &str| text[from..].find(end).map(|at| from + at + end.len());
    let length = match (text.as_bytes(), dollar_quote(text)) {
        (_, Some(quote)) => through(quote.len(), quote),
        ([b'\'' | b'"' | b'`', ..], _) => through(1, &text[..1]),
        ([b'e' | b'E', b'\'', ..], _) => escaped_string_length(text.as_bytes()),
        ([b'-', b'-', ..], _) => through(2, "\n"),
        ([b'/', b'*', ..], _) => comment_length(text.as_bytes()),
        _ if is_word(first) => text.find(|c| !is_word(c)),
        _ => Some(first.len_utf8()),
    };
    Some(length.unwrap_or(text.len()))
}

/// The `$tag$` at the start.
fn dollar_quote(text: &str) -> Option<&str> {
    let after = text.strip_prefix('$')?.trim_start_matches(|c| c != '$' && is_word(c)).strip_prefix('$')?;
    Some(&text[..text.len() - after.len()])
}

fn escaped_string_length(text: &[u8]) -> Option<usize> {
    let mut at = 2;
    loop {
        at += match text.get(at..)? {
            [b'\\', ..] | [b'\'', b'\'', ..] => 2,
            [b'\'', ..] => return Some(at + 1),
            _ => 1,
        };
    }
}

/// Block comments nest.
fn comment_length(text: &[u8]) -> Option<usize> {
    let (mut at, mut depth) = (2, 1);
    while depth > 0 {
        (at, depth) = match text.get(at..at + 2)? {
            b"/*" => (at + 2, depth + 1),
            b"*/" => (at + 2, depth - 1),
            _ => (at + 1, depth),
        };
    }
    Some(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_question_marks_in_place_of_an_operand_are_numbered() {
        assert_eq!(number("select ?||? where j ? ? and a in (?,?) LIMIT?"), "select $1||$2 where j ? $3 and a in ($4,$5) LIMIT $6");
        assert_eq!(number("select /* é */ ? -- x\n, ?"), "select /* é */ $1 -- x\n, $2");
        for kept in ["'(?''(?'", r#""(?""#, r"e'\'(?'", "$a$ $$(? $a$", "-- (?", "/* /* */ (? */", "f(j) ?| k", "$1 ? 'k'", "'(?", "e'\\"] {
            assert_eq!(number(kept), kept);
        }
    }
}
