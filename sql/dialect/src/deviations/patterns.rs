//! Deviations of regular expressions: PostgreSQL takes the longest alternative, and the `regex` crate takes the first.

use crate::trace::{call, literal_text};
use datafusion::logical_expr::Expr;

/// The functions whose result depends on the extent of a match. Their second argument is the pattern.
const EXTENT_FUNCTIONS: [&str; 7] =
    ["regexp_count", "regexp_match", "regexp_match_list", "regexp_replace", "regexp_split_to_array", "regexp_substr", "regexp_substring"];

/// A computed pattern may have any alternatives.
pub(super) fn rule(expr: &Expr) -> Option<&'static str> {
    let (_, args) = call(expr).filter(|(name, _)| EXTENT_FUNCTIONS.contains(name))?;
    literal_text(args.get(1)?).is_none_or(has_overlapping_alternatives).then_some("regex-alternation")
}

/// Whether two alternatives of one group may match at the same position.
fn has_overlapping_alternatives(pattern: &str) -> bool {
    // For each open group, the literal prefixes of its alternatives so far.
    let mut groups = vec![vec![literal_prefix(pattern)]];
    let (mut chars, mut in_class) = (pattern.chars(), false);
    while let Some(c) = chars.next() {
        match c {
            '\\' => {
                chars.next();
            }
            '[' | ']' => in_class = c == '[',
            _ if in_class => {}
            '(' => groups.push(vec![literal_prefix(chars.as_str().trim_start_matches("?:"))]),
            ')' if groups.len() > 1 => {
                groups.pop();
            }
            '|' => {
                let (Some(earlier), next) = (groups.last_mut(), literal_prefix(chars.as_str())) else { continue };
                if earlier.iter().any(|prefix| prefix.starts_with(next.as_str()) || next.starts_with(prefix.as_str())) {
                    return true;
                }
                earlier.push(next);
            }
            _ => {}
        }
    }
    false
}

/// The text that every match of the first alternative starts with. It is in lower case, because a flag may ignore case.
fn literal_prefix(pattern: &str) -> String {
    let (mut prefix, mut chars) = (String::new(), pattern.trim_start_matches('^').chars());
    while let Some(c) = chars.next() {
        match c {
            '\\' => match chars.next() {
                Some(escaped) if !escaped.is_alphanumeric() => prefix.push(escaped),
                _ => break,
            },
            '?' | '*' | '{' => {
                prefix.pop();
                break;
            }
            '|' | '(' | ')' | '[' | '.' | '+' | '^' | '$' => break,
            _ => prefix.push(c),
        }
    }
    prefix.to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alternatives_overlap_unless_their_literal_prefixes_differ() {
        for pattern in ["a|ab", "(http|https)", "x(?:a|A)", r"\d|\d\d", "a?b|b", "(a|b)|c", "a|"] {
            assert!(has_overlapping_alternatives(pattern), "{pattern}");
        }
        for pattern in ["", "ab?", "cat|dog", "(?:jpg|jpeg)$", r"\.com|\.org", "[a|a]", r"a\|a", "(a|b)(a|c)", "^ab|^ac"] {
            assert!(!has_overlapping_alternatives(pattern), "{pattern}");
        }
    }
}
