//! Regular expressions in Prometheus's dialect (RE2), translated for the `regex` crate.
//!
//! In RE2, `\d`, `\w`, `\s` and `\b` are ASCII, `\Q...\E` quotes text, a brace that starts no repetition is a literal,
//! and character classes have neither nesting nor set operators.

use crate::error::{Error, Result, excerpt};
use regex::{Regex, RegexBuilder};

const MAX_COMPILED_BYTES: usize = 2 << 20;

/// Compiles a pattern that must match a whole value. `.` also matches a newline.
pub fn anchored_regex(pattern: &str) -> Result<Regex> {
    let invalid = |reason: &str| Error::Invalid(format!("invalid regular expression {}: {reason}", excerpt(pattern.as_bytes())));
    let translated = translate(pattern).map_err(invalid)?;
    let regex = RegexBuilder::new(&format!("^(?s:{translated})$")).size_limit(MAX_COMPILED_BYTES).build();
    regex.map_err(|error| invalid(error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ")))
}

type Step<T> = std::result::Result<T, &'static str>;

fn take_char(rest: &mut &str) -> Option<char> {
    let first = rest.chars().next()?;
    *rest = &rest[first.len_utf8()..];
    Some(first)
}

fn copy(length: usize, rest: &mut &str, out: &mut String) {
    out.push_str(&rest[..length]);
    *rest = &rest[length..];
}

fn translate(mut rest: &str) -> Step<String> {
    let (mut out, mut depth) = (String::new(), 0usize);
    while let Some(next) = take_char(&mut rest) {
        match next {
            '\\' => translate_escape(&mut rest, &mut out)?,
            '[' => translate_class(&mut rest, &mut out)?,
            '{' if !is_repetition(rest) => out.push_str("\\{"),
            _ => {
                // An unbalanced parenthesis would escape from the anchors.
                depth = (depth + usize::from(next == '(')).checked_sub(usize::from(next == ')')).ok_or("unopened group")?;
                out.push(next);
            }
        }
    }
    Ok(out)
}

fn is_repetition(after_brace: &str) -> bool {
    let is_digit = |c: char| c.is_ascii_digit();
    let rest = after_brace.trim_start_matches(is_digit);
    rest.len() < after_brace.len() && rest.strip_prefix(',').unwrap_or(rest).trim_start_matches(is_digit).starts_with('}')
}

fn translate_escape(rest: &mut &str, out: &mut String) -> Step<()> {
    let octal_digits = rest.bytes().take(3).take_while(|byte| matches!(byte, b'0'..=b'7')).count();
    if octal_digits > 1 || rest.starts_with('0') {
        let code = rest.bytes().take(octal_digits).fold(0, |code, digit| code * 8 + u32::from(digit - b'0'));
        out.push_str(&format!("\\x{{{code:x}}}"));
        *rest = &rest[octal_digits..];
        return Ok(());
    }
    match take_char(rest).ok_or("trailing backslash")? {
        'd' => out.push_str("[0-9]"),
        'D' => out.push_str("[^0-9]"),
        'w' => out.push_str("[[:word:]]"),
        'W' => out.push_str("[[:^word:]]"),
        's' => out.push_str("[\\t\\n\\f\\r ]"),
        'S' => out.push_str("[^\\t\\n\\f\\r ]"),
        'b' => out.push_str("(?-u:\\b)"),
        'B' => out.push_str("(?-u:\\B)"),
        literal @ ('<' | '>') => out.push(literal),
        'Q' => {
            let (quoted, tail) = rest.split_once("\\E").unwrap_or((rest, ""));
            out.push_str(&regex::escape(quoted));
            *rest = tail;
        }
        other => {
            out.extend(['\\', other]);
            if matches!(other, 'p' | 'P' | 'x') && rest.starts_with('{') {
                copy(rest.find('}').ok_or("unclosed escape")? + 1, rest, out);
            }
        }
    }
    Ok(())
}

fn translate_class(rest: &mut &str, out: &mut String) -> Step<()> {
    out.push('[');
    copy(usize::from(rest.starts_with('^')), rest, out);
    loop {
        let is_character = translate_class_item(rest, out)?;
        if is_character && rest.starts_with('-') && !rest.starts_with("-]") {
            copy(1, rest, out);
            translate_class_item(rest, out)?;
        }
        if rest.starts_with(']') {
            copy(1, rest, out);
            return Ok(());
        }
    }
}

/// Returns whether the item is a single character, which can start a range.
fn translate_class_item(rest: &mut &str, out: &mut String) -> Step<bool> {
    let after_name = rest.strip_prefix("[:").map(|name| name.trim_start_matches(|c: char| c == '^' || c.is_ascii_lowercase()));
    if let Some(tail) = after_name.and_then(|tail| tail.strip_prefix(":]")) {
        copy(rest.len() - tail.len(), rest, out);
        return Ok(false);
    }
    match take_char(rest).ok_or("unclosed character class")? {
        '\\' => {
            let is_class = rest.starts_with(['d', 'D', 'w', 'W', 's', 'S', 'p', 'P']);
            return translate_escape(rest, out).map(|()| !is_class);
        }
        special @ ('[' | ']' | '&' | '~' | '-') => out.extend(['\\', special]),
        other => out.push(other),
    }
    Ok(true)
}

/// Takes the literal characters at the start of a pattern.
pub(crate) fn take_literal(rest: &mut &str) -> String {
    let mut literal = String::new();
    loop {
        let mut tail = *rest;
        let next = match take_char(&mut tail) {
            Some('\\') => take_char(&mut tail).filter(char::is_ascii_punctuation),
            other => other.filter(|c| !".+*?()|[{^$".contains(*c)),
        };
        match next {
            Some(next) if !tail.starts_with(['*', '?', '+', '{']) => literal.push(next),
            _ => return literal,
        }
        *rest = tail;
    }
}

/// The sorted alternatives of a pattern such as `a|b` or `(a|b)`, if all are literals.
pub(crate) fn alternatives(pattern: &str) -> Option<Vec<String>> {
    let group = pattern.strip_prefix("(?:").or_else(|| pattern.strip_prefix('('));
    let mut rest = group.map_or(Some(pattern), |group| group.strip_suffix(')'))?;
    let mut literals = vec![take_literal(&mut rest)];
    while !rest.is_empty() {
        rest = rest.strip_prefix('|')?;
        literals.push(take_literal(&mut rest));
    }
    literals.sort_unstable();
    literals.dedup();
    Some(literals)
}
