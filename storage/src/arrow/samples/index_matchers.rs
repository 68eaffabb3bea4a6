//! Index selection: converts a scan's text conditions into matchers for the label index. They may match more series, never fewer.

use crate::arrow::check::Check;
use common::predicate::{TextRule, TextTest};
use series_model::{MatchOp, Matcher, NAME_LABEL};

/// The matchers for the conditions on the columns `name` and `labels`.
pub(super) fn index_matchers(of_name: &[Check], of_labels: &[Check]) -> Vec<Matcher> {
    let names = tests(of_name).filter(|test| test.member.is_none()).filter_map(|test| matcher(NAME_LABEL, test));
    let labels = tests(of_labels).filter_map(|test| matcher(test.member.as_deref().filter(|label| *label != NAME_LABEL)?, test));
    names.chain(labels).collect()
}

/// The index cannot find series without a label.
fn tests(checks: &[Check]) -> impl Iterator<Item = &TextTest> {
    checks.iter().filter_map(|check| if let Check::Text(test) = check { Some(test) } else { None }).filter(|test| !test.accepts_null)
}

fn matcher(label: &str, test: &TextTest) -> Option<Matcher> {
    match &test.rule {
        TextRule::In(values) if !test.negated && !values.is_empty() => Some(Matcher::one_of(label, values)),
        TextRule::Matches(pattern) if !test.negated && is_portable(pattern.as_str()) => {
            Matcher::new(label, MatchOp::Regex, format!(".*(?:{}).*", pattern.as_str())).ok()
        }
        _ => None,
    }
}

/// Whether a pattern matches at least the same in Prometheus's dialect, which has ASCII classes and no nested sets.
fn is_portable(pattern: &str) -> bool {
    let has_class_escape =
        pattern.split('\\').skip(1).any(|rest| rest.starts_with(|c: char| c.is_ascii_alphanumeric() || "<>".contains(c)));
    let has_other_flags = pattern.split("(?").skip(1).any(|rest| !rest.trim_start_matches(['s', 'i']).starts_with([':', ')']));
    let is_plain_set =
        |rest: &str| rest.trim_start_matches('^').split_once(']').is_some_and(|(set, _)| !set.is_empty() && !set.contains('\\'));
    let has_set_syntax = !pattern.split('[').skip(1).all(is_plain_set) || ["&&", "--", "~~"].iter().any(|op| pattern.contains(op));
    let has_loose_count = pattern.contains('{') && (pattern.contains(char::is_whitespace) || pattern.contains("{,"));
    !(has_class_escape || has_other_flags || has_set_syntax || has_loose_count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::predicate::Pattern;
    use proptest::prelude::*;

    const TOKENS: [&str; 20] =
        ["a", "é", "1", ".", "*", "|", "^", "$", "[", "]", "[^", "&&", "\\w", "\\.", "(?i)", "(?x)", " ", "{1}", "{ 1}", "\\b"];

    proptest! {
        #[test]
        fn a_matcher_accepts_all_that_its_condition_does(
            tokens in prop::collection::vec(prop::sample::select(&TOKENS[..]), 1..6),
            values in prop::collection::vec("[aAé1. \n]{1,3}", 20),
        ) {
            let Ok(pattern) = Pattern::try_from(tokens.concat()) else { return Ok(()) };
            let test = TextTest::new(None, TextRule::Matches(pattern));
            let Some(matcher) = matcher("label", &test) else { return Ok(()) };
            prop_assert!(values.iter().all(|value| matcher.matches(value) || !test.accepts(Some(value))));
        }
    }
}
