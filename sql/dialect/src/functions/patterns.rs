//! Pattern matching: translates PostgreSQL's regular expressions, `SIMILAR TO` and `LIKE` escapes, and defines the regex functions.
//!
//! Functions with DuckDB's or BigQuery's names take RE2 syntax, which needs no translation.

use super::row_function::Param::{Int, Key, Text};
use super::row_function::{MAX_RESULT_BYTES, Out, Returns, Row, RowFunction, function};
use crate::error::{sql_err, sql_error};
use datafusion::common::Result;
use regex::{Captures, Regex};
use std::cell::RefCell;
use std::rc::Rc;

/// The number of compiled expressions that a thread keeps.
const CACHED: usize = 32;
/// The names in `[[:name:]]`.
const CLASSES: [&str; 14] =
    ["alnum", "alpha", "ascii", "blank", "cntrl", "digit", "graph", "lower", "print", "punct", "space", "upper", "word", "xdigit"];

struct Compiled {
    pattern: String,
    flags: String,
    syntax: Syntax,
    regex: Rc<Regex>,
}

thread_local! {
    static CACHE: RefCell<Vec<Compiled>> = const { RefCell::new(Vec::new()) };
}

#[derive(Clone, Copy, PartialEq)]
enum Syntax {
    Postgres,
    Re2,
}

pub(super) fn functions() -> Vec<RowFunction> {
    vec![
        function("regex_pattern", &[Text], Returns::Text, |row| Ok(Out::text(operator_pattern(row.text(0))?))),
        function("like_escape", &[Text, Text], Returns::Text, |row| Ok(Out::text(like_pattern(row.text(0), escape(row.text(1))?)?))),
        function("similar_to_escape", &[Text, Text], Returns::Text, |row| {
            Ok(Out::text(similar_pattern(row.text(0), escape(row.text(1))?)))
        }),
        function("regexp_like", &[Text, Text, Text], Returns::Bool, |row| Ok(Out::Bool(postgres(row, 2)?.is_match(row.text(0)))))
            .requiring(2),
        function("regexp_match", &[Text, Text, Text], Returns::Texts, |row| {
            if row.text(2).contains('g') {
                return sql_err!(InvalidParameterValue, "regexp_match does not take the flag g: write regexp_matches");
            }
            Ok(postgres(row, 2)?.captures(row.text(0)).map_or(Out::Null, |found| Out::Texts(groups(&found))))
        })
        .requiring(2),
        function("regexp_match_list", &[Text, Text, Text], Returns::TextLists, |row| {
            let regex = postgres(row, 2)?;
            let limit = if row.text(2).contains('g') { usize::MAX } else { 1 };
            let lists = all_matches(&regex, row.text(0), 0).take(limit).map(|found| groups(&found)).collect();
            Ok(Out::TextLists(lists))
        })
        .requiring(2),
        function("regexp_substring", &[Text, Text], Returns::Text, |row| {
            Ok(group(postgres(row, 2)?.captures(row.text(0)), None).map_or(Out::Null, Out::text))
        }),
        function("regexp_count", &[Text, Text, Int, Text], Returns::Int, |row| {
            let regex = postgres(row, 3)?;
            let count = all_matches(&regex, row.text(0), start(row, 2)?).count();
            Ok(Out::count(count))
        })
        .requiring(2),
        function("regexp_substr", &[Text, Text, Int, Int, Text, Int], Returns::Text, |row| {
            let regex = postgres(row, 4)?;
            let found = all_matches(&regex, row.text(0), start(row, 2)?).nth(at_least(row, 3, 1)? - 1);
            Ok(group(found, Some(at_least(row, 5, 0)?)).map_or(Out::Null, Out::text))
        })
        .requiring(2),
        function("regexp_position", &[Text, Text, Int, Int, Int, Text, Int], Returns::Int, position).requiring(5),
        function("regexp_replace", &[Text, Text, Text, Key, Int, Text], Returns::Text, replace).requiring(3),
        function("regexp_split_to_array", &[Text, Text, Text], Returns::Texts, split).requiring(2),
        function("regexp_matches", &[Text, Text, Text], Returns::Bool, |row| Ok(Out::Bool(re2(row, 2)?.is_match(row.text(0)))))
            .requiring(2),
        function("regexp_full_match", &[Text, Text, Text], Returns::Bool, |row| {
            Ok(Out::Bool(compile(&format!(r"\A(?:{})\z", row.text(1)), row.text(2), Syntax::Re2)?.is_match(row.text(0))))
        })
        .requiring(2),
        function("regexp_extract", &[Text, Text, Int, Text], Returns::Text, |row| {
            let regex = re2(row, 3)?;
            Ok(Out::text(group(regex.captures(row.text(0)), Some(extracted_group(row, &regex)?)).unwrap_or_default()))
        })
        .requiring(2),
        function("regexp_extract_all", &[Text, Text, Int, Text], Returns::Texts, |row| {
            let regex = re2(row, 3)?;
            let number = extracted_group(row, &regex)?;
            let texts = regex.captures_iter(row.text(0)).map(|found| group(Some(found), Some(number)).map(str::to_owned)).collect();
            Ok(Out::Texts(texts))
        })
        .requiring(2),
    ]
}

/// `regexp_instr(text, pattern, start, n, endoption [, flags [, group]])`. DataFusion's function has no `endoption`.
fn position<'a>(row: &Row<'a>) -> Result<Out<'a>> {
    let (regex, text, end_option, number) = (postgres(row, 5)?, row.text(0), at_least(row, 4, 0)?, at_least(row, 6, 0)?);
    if end_option > 1 || row.text(5).contains('g') {
        return sql_err!(InvalidParameterValue, "regexp_instr takes 0 or 1 as its fifth argument, and not the flag g");
    }
    let number = if number == 1 && regex.captures_len() == 1 { 0 } else { number };
    let found = all_matches(&regex, text, start(row, 2)?).nth(at_least(row, 3, 1)? - 1).and_then(|found| found.get(number));
    Ok(Out::count(found.map_or(0, |found| text[..if end_option == 1 { found.end() } else { found.start() }].chars().count() + 1)))
}

fn postgres(row: &Row<'_>, flags: usize) -> Result<Rc<Regex>> {
    compile(row.text(1), row.text(flags), Syntax::Postgres)
}

fn re2(row: &Row<'_>, flags: usize) -> Result<Rc<Regex>> {
    compile(row.text(1), row.text(flags), Syntax::Re2)
}

fn compile(pattern: &str, flags: &str, syntax: Syntax) -> Result<Rc<Regex>> {
    CACHE.with_borrow_mut(|cache| {
        if let Some(found) = cache.iter().find(|old| old.pattern == pattern && old.flags == flags && old.syntax == syntax) {
            return Ok(found.regex.clone());
        }
        let source = with_flags(pattern, flags, syntax)?;
        let regex =
            Rc::new(Regex::new(&source).map_err(|e| sql_error!(InvalidRegularExpression, "invalid regular expression '{pattern}': {e}"))?);
        cache.truncate(CACHED - 1);
        cache.insert(0, Compiled { pattern: pattern.to_owned(), flags: flags.to_owned(), syntax, regex: regex.clone() });
        Ok(regex)
    })
}

fn with_flags(pattern: &str, flags: &str, syntax: Syntax) -> Result<String> {
    let (mut ignore_case, mut dot_all, mut lines, mut expanded, mut literal) = (false, syntax == Syntax::Postgres, false, false, false);
    for flag in flags.chars() {
        match flag {
            'g' => {}
            'i' | 'c' => ignore_case = flag == 'i',
            's' | 'w' => (dot_all, lines) = (true, flag == 'w'),
            'n' | 'm' | 'p' => (dot_all, lines) = (false, flag != 'p' && syntax == Syntax::Postgres),
            'x' | 't' => expanded = flag == 'x',
            'q' => literal = true,
            _ => {
                return sql_err!(
                    InvalidParameterValue,
                    "invalid regular expression flag '{flag}': write some of c, g, i, m, n, p, q, s, t, w and x"
                );
            }
        }
    }
    let modes = [(ignore_case, "(?i)"), (dot_all, "(?s)"), (lines, "(?m)"), (expanded, "(?x)")];
    let prefix: String = modes.into_iter().filter_map(|(on, mode)| on.then_some(mode)).collect();
    let body = match syntax {
        _ if literal => regex::escape(pattern),
        Syntax::Postgres => translate(pattern, !dot_all)?,
        Syntax::Re2 => pattern.to_owned(),
    };
    Ok(format!("{prefix}{body}"))
}

/// The pattern of `~` in the syntax of the `regex` crate. Most patterns stay as they are, so that DataFusion still simplifies them.
pub(super) fn operator_pattern(pattern: &str) -> Result<String> {
    let body = translate(pattern, false)?;
    Ok(if body.replace("\\\\", "").replace("\\.", "").contains('.') { format!("(?s){body}") } else { body })
}

fn translate(pattern: &str, by_line: bool) -> Result<String> {
    let (mut out, mut chars) = (String::new(), pattern.chars().peekable());
    let mut in_class = false;
    // The length of `out` before the first member of the class, and after the last `-` that can form a range.
    let (mut class_start, mut hyphen_end) = (0, 0);
    while let Some(c) = chars.next() {
        match c {
            '\\' => match chars.next() {
                Some('y') => out.push_str(r"\b"),
                Some('Y') => out.push_str(r"\B"),
                Some('m') => out.push_str(r"\b{start}"),
                Some('M') => out.push_str(r"\b{end}"),
                Some('Z') => out.push_str(r"\z"),
                Some('b' | 'B') => {
                    return sql_err!(
                        InvalidRegularExpression,
                        r"\b and \B are not word boundaries in PostgreSQL's pattern '{pattern}': write \y or \Y"
                    );
                }
                Some(other) if other.is_ascii_alphanumeric() => out.extend(['\\', other]),
                Some(' ') => out.push_str(r"\x20"),
                Some(other) => out.push_str(&regex::escape(&other.to_string())),
                None => out.push('\\'),
            },
            '[' if !in_class => {
                let ahead: String = chars.clone().take(6).collect();
                if ahead == "[:<:]]" || ahead == "[:>:]]" {
                    out.push_str(if ahead.contains('<') { r"\b{start}" } else { r"\b{end}" });
                    chars.nth(5);
                    continue;
                }
                in_class = true;
                out.push('[');
                let negated = chars.next_if_eq(&'^').is_some();
                out.push_str(if !negated {
                    ""
                } else if by_line {
                    r"^\n"
                } else {
                    "^"
                });
                class_start = out.len();
                out.push_str(chars.next_if_eq(&']').map_or("", |_| r"\]"));
            }
            '[' if chars.peek() == Some(&':') => {
                let name: String = chars.by_ref().take_while(|c| *c != ']').collect();
                if !CLASSES.contains(&name.trim_matches([':', '^'])) {
                    return sql_err!(InvalidRegularExpression, "unknown class [{name}] in '{pattern}': write one such as [:alpha:]");
                }
                out.extend(["[", name.as_str(), "]"]);
            }
            // A collating element or an equivalence class. In the C locale, both stand for their one character.
            '[' if matches!(chars.peek(), Some('.' | '=')) => match (chars.next(), chars.next(), chars.next(), chars.next()) {
                (open, Some(member), close, Some(']')) if open == close => out.push_str(&regex::escape(&member.to_string())),
                _ => {
                    return sql_err!(InvalidRegularExpression, "[. .] and [= =] take one character in '{pattern}': write the character");
                }
            },
            // As the end point of a range, a hyphen needs an escape: `--` subtracts classes in the `regex` crate.
            '-' if in_class => {
                if out.len() == hyphen_end || (out.len() == class_start && (by_line || chars.peek() == Some(&'-'))) {
                    out.push_str(r"\-");
                } else {
                    out.push('-');
                    hyphen_end = out.len();
                }
            }
            // These nest classes and combine them in the `regex` crate.
            '[' | '&' | '~' if in_class => out.extend(['\\', c]),
            ']' => {
                in_class = false;
                out.push(c);
            }
            '{' if !in_class && !chars.peek().is_some_and(char::is_ascii_digit) => out.push_str(r"\{"),
            _ => out.push(c),
        }
    }
    Ok(out)
}

fn escape(text: &str) -> Result<Option<char>> {
    if text.chars().count() > 1 {
        return sql_err!(InvalidEscapeSequence, "invalid escape string '{text}': write one character, or none");
    }
    Ok(text.chars().next())
}

/// A `LIKE` pattern with the backslash as its escape character.
fn like_pattern(pattern: &str, escape: Option<char>) -> Result<String> {
    let (mut out, mut chars) = (String::new(), pattern.chars());
    while let Some(c) = chars.next() {
        let escaped = Some(c) == escape;
        let Some(c) = (if escaped { chars.next() } else { Some(c) }) else {
            return sql_err!(InvalidEscapeSequence, "LIKE pattern '{pattern}' must not end with the escape character");
        };
        if c == '\\' || (escaped && matches!(c, '%' | '_')) {
            out.push('\\');
        }
        out.push(c);
    }
    Ok(out)
}

/// A `SIMILAR TO` pattern as one of PostgreSQL's regular expressions.
fn similar_pattern(pattern: &str, escape: Option<char>) -> String {
    let (mut out, mut chars, mut in_class) = (String::from("^(?:"), pattern.chars(), false);
    while let Some(c) = chars.next() {
        match c {
            _ if Some(c) == escape => out.extend(chars.next().filter(|next| *next != '"').into_iter().flat_map(|next| ['\\', next])),
            '\\' => out.push_str(r"\\"),
            '[' | ']' => {
                in_class = c == '[';
                out.push(c);
            }
            _ if in_class => out.push(c),
            '%' => out.push_str(".*"),
            '_' => out.push('.'),
            '.' | '^' | '$' => out.extend(['\\', c]),
            _ => out.push(c),
        }
    }
    out.push_str(")$");
    out
}

/// Successive matches from a byte offset. As in PostgreSQL, an empty match may directly follow another match.
fn all_matches<'r, 't>(regex: &'r Regex, text: &'t str, mut from: usize) -> impl Iterator<Item = Captures<'t>> + use<'r, 't> {
    std::iter::from_fn(move || {
        let found = (from <= text.len()).then(|| regex.captures_at(text, from))??;
        let whole = found.get(0)?;
        from = whole.end() + if whole.is_empty() { text[whole.end()..].chars().next().map_or(1, char::len_utf8) } else { 0 };
        Some(found)
    })
}

/// All groups of a match, or the whole match if the pattern has none.
fn groups(found: &Captures<'_>) -> Vec<Option<String>> {
    found.iter().skip(usize::from(found.len() > 1)).map(|group| group.map(|text| text.as_str().to_owned())).collect()
}

/// One group of a match. The default is the first, or the whole match if the pattern has none.
fn group(found: Option<Captures<'_>>, number: Option<usize>) -> Option<&str> {
    let found = found?;
    found.get(number.unwrap_or(usize::from(found.len() > 1))).map(|text| text.as_str())
}

/// Without a group number DuckDB returns the whole match and BigQuery the group, so the call must say which.
fn extracted_group(row: &Row<'_>, regex: &Regex) -> Result<usize> {
    if row.count() == 2 && regex.captures_len() > 1 {
        return sql_err!(
            InvalidParameterValue,
            "the pattern '{}' has a group: add the argument 1 to extract it, or 0 for the whole match",
            row.text(1)
        );
    }
    let number = at_least(row, 2, 0)?;
    if number >= regex.captures_len() {
        return sql_err!(InvalidParameterValue, "the pattern '{}' has no group {number}", row.text(1));
    }
    Ok(number)
}

/// An integer argument whose minimum is also its default.
fn at_least(row: &Row<'_>, arg: usize, least: usize) -> Result<usize> {
    let Some(value) = row.int(arg) else { return Ok(least) };
    let valid = usize::try_from(value).ok().filter(|value| *value >= least);
    valid.ok_or_else(|| {
        sql_error!(InvalidParameterValue, "argument {} of a regular expression function must be at least {least}, not {value}", arg + 1)
    })
}

/// The byte offset of the character position in an argument. It is beyond the text if the position is.
fn start(row: &Row<'_>, arg: usize) -> Result<usize> {
    let text = row.text(0);
    Ok(text.char_indices().map(|(at, _)| at).chain([text.len()]).nth(at_least(row, arg, 1)? - 1).unwrap_or(usize::MAX))
}

/// `regexp_replace(text, pattern, replacement [, flags])`, or with `start [, n [, flags]]` in place of the flags.
fn replace<'a>(row: &Row<'a>) -> Result<Out<'a>> {
    let flags = if row.int(3).is_some() { 5 } else { 3 };
    let (regex, text) = (postgres(row, flags)?, row.text(0));
    let nth = if row.count() > 4 { at_least(row, 4, 0)? } else { usize::from(!row.text(flags).contains('g')) };
    let (mut out, mut copied) = (String::new(), 0);
    for found in all_matches(&regex, text, start(row, 3)?).skip(nth.saturating_sub(1)).take(if nth == 0 { usize::MAX } else { 1 }) {
        let Some(whole) = found.get(0) else { continue };
        out.push_str(&text[copied..whole.start()]);
        copied = whole.end();
        let mut chars = row.text(2).chars().peekable();
        while let Some(c) = chars.next() {
            match chars.next_if(|next| c == '\\' && matches!(*next, '1'..='9' | '&' | '\\')) {
                None | Some('\\') => out.push(c),
                Some(number) => out.push_str(found.get(number.to_digit(10).unwrap_or(0) as usize).map_or("", |group| group.as_str())),
            }
            if out.len() > MAX_RESULT_BYTES {
                return sql_err!(ProgramLimitExceeded, "the result of regexp_replace is longer than 1 GiB: use a shorter replacement");
            }
        }
    }
    out.push_str(&text[copied..]);
    Ok(Out::text(out))
}

fn split<'a>(row: &Row<'a>) -> Result<Out<'a>> {
    let (regex, text) = (postgres(row, 2)?, row.text(0));
    let (mut parts, mut from) = (Vec::new(), 0);
    for found in all_matches(&regex, text, 0).filter_map(|found| found.get(0)) {
        // An empty match at either end, or directly after another match, does not split.
        if found.start() < text.len() && found.end() > from {
            parts.push(Some(text[from..found.start()].to_owned()));
            from = found.end();
        }
    }
    parts.push(Some(text[from..].to_owned()));
    Ok(Out::Texts(parts))
}

#[cfg(test)]
mod tests {
    use crate::testing::check;

    #[tokio::test]
    async fn bracket_expressions_are_those_of_posix() {
        check(&[
            ("select 'c d' ~ '[[:<:]]d', 'cd' ~ '[[:<:]]d', 'c d' ~ 'c[[:>:]]'", "true|false|true"),
            ("select 'a' ~ '[[.a.]]', 'a' ~ '[[=a=]]', '.' ~ '[[.a.]]', '-' ~ '[a[.-.]c]'", "true|true|false|true"),
            ("select ',' ~ '[+--]', '.' ~ '[--/]', '-' ~ '[a-]', '-' ~ '[--]', '-' ~ '[^--/]'", "true|true|true|true|false"),
            ("select regexp_like('B', '[^-a]', 'n')", "true"),
            ("select 'a' ~ '[[:foo:]]'", "error: unknown class"),
            ("select ' ' ~ '[[.space.]]'", "error: take one character"),
        ])
        .await;
    }
}
