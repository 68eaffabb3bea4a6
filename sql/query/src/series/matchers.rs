//! Conversions between label matchers, scan predicates and key ranges.

use crate::row_predicates::label_predicates::{self, LABELS, NAME};
use access_policy::TableAccess;
use cluster_client::rows::ranges::{self, KeyPartConstraint, MAX_KEY_RANGES};
use common::key::KeyRange;
use common::predicate::{Comparison, Predicate, Test, TextRule, TextTest};
use common::schema::Table;
use common::value::Value;
use common::{Error, Result};
use series_model::{MatchOp, Matcher, NAME_LABEL, anchored_regex};

/// The row keys that the matchers of the metric name allow.
pub(super) fn key_ranges(table: &Table, matchers: &[Matcher]) -> Result<Vec<KeyRange>> {
    let keys = table.key_schema();
    let leads = keys.unsalted().first().is_some_and(|part| part.name == NAME);
    let of_name = || matchers.iter().filter(|matcher| leads && matcher.name() == NAME_LABEL);
    if let Some(names) = of_name().filter_map(Matcher::literals).find(|names| names.len() <= MAX_KEY_RANGES) {
        let names = names.iter().filter(|name| of_name().all(|matcher| matcher.matches(name)));
        return ranges::key_ranges(keys, &[KeyPartConstraint::OneOf(names.map(|name| Some(Value::String(name.clone()))).collect())]);
    }
    let prefix = of_name().map(Matcher::prefix).max_by_key(|prefix| prefix.len());
    Ok(vec![prefix.map_or_else(|| keys.data_range(), |prefix| KeyRange::prefix(&[keys.prefix().as_slice(), prefix.as_bytes()].concat()))])
}

/// The predicate that holds for the same series.
pub(super) fn predicate(matcher: &Matcher) -> Result<Predicate> {
    let rule = match (matcher.literals(), matcher.op()) {
        (Some(values), _) => TextRule::one_of(values.to_vec()),
        (None, MatchOp::Equal | MatchOp::NotEqual) => TextRule::In(vec![matcher.value().to_owned()]),
        (None, MatchOp::Regex | MatchOp::NotRegex) => {
            let regex = anchored_regex(matcher.value()).map_err(|e| Error::invalid(e.to_string()))?;
            TextRule::Matches(regex.as_str().to_owned().try_into()?)
        }
    };
    let member = (matcher.name() != NAME_LABEL).then(|| matcher.name().to_owned());
    let negated = matches!(matcher.op(), MatchOp::NotEqual | MatchOp::NotRegex);
    Ok(label_predicates::predicate(TextTest { member, rule, negated, accepts_null: matcher.matches_empty() }))
}

/// Matchers for exactly the visible series, if the row policy only lists metric names and label values.
pub(super) fn of_policy(access: &TableAccess) -> Option<Vec<Matcher>> {
    access.is_pushed_down().then(|| access.predicates().map(of_predicate).collect())?
}

fn of_predicate(Predicate { column, test }: &Predicate) -> Option<Matcher> {
    let (label, values) = match (column.as_str(), test) {
        (NAME, Test::Compare(Comparison::Eq, value)) => (NAME_LABEL, vec![value.to_text()]),
        (NAME, Test::In(values)) => (NAME_LABEL, values.iter().map(Value::to_text).collect()),
        (LABELS, Test::Text(test)) if !test.accepts_null => {
            (test.member.as_deref().filter(|label| *label != NAME_LABEL)?, test.listed()?.to_vec())
        }
        _ => return None,
    };
    // A matcher of the empty value would also select the series without the label.
    (!values.is_empty() && !values.iter().any(String::is_empty)).then(|| Matcher::one_of(label, &values))
}
