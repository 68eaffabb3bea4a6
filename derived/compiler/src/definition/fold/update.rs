//! Part updates: a stored part and the rows that leave and enter it go in, and the new part comes out, without reading its other rows.

use super::part::order;
use super::{MergeRules, Part, Rule, Values};
use common::value::Value;
use std::cmp::Ordering;

impl MergeRules {
    /// The part that `old` becomes when it loses the rows of the part `removed`, and gains those of `added`.
    ///
    /// `None` if that depends on its other rows. This is so for rules that need an order, for sums of floats, for a removed extreme, and
    /// where no row may be left.
    #[must_use]
    pub fn updated(&self, old: &Part, removed: Option<&Part>, added: Option<&Part>) -> Option<Part> {
        let value = |part: Option<&Part>, at: usize| part.and_then(|part| part.0.get(at)?.clone());
        let one = |(at, rule): (usize, Rule)| match rule {
            Rule::Latest | Rule::First | Rule::Coalesce => None,
            Rule::Min | Rule::Max => extreme(rule, value(Some(old), at), value(removed, at), value(added, at)),
            Rule::Sum | Rule::Count => total(rule, value(Some(old), at), value(removed, at), value(added, at)),
        };
        let values: Values = self.columns.iter().map(|column| column.rule).enumerate().map(one).collect::<Option<_>>()?;
        let shows_a_row = |(rule, value): (Rule, &Option<Value>)| value.as_ref().is_some_and(|n| rule != Rule::Count || !is_zero(n));
        (added.is_some() || self.columns.iter().map(|column| column.rule).zip(&values).any(shows_a_row)).then_some(Part(values))
    }
}

/// The new minimum or maximum; `None` if it is unknown.
fn extreme(rule: Rule, old: Option<Value>, removed: Option<Value>, added: Option<Value>) -> Option<Option<Value>> {
    let beyond = if rule == Rule::Max { Ordering::Greater } else { Ordering::Less };
    let reaches_old = |value: &Option<Value>| value.is_some() && order(old.as_ref(), value.as_ref()) != beyond;
    if reaches_old(&removed) && !reaches_old(&added) {
        return None;
    }
    rule.join(old, added).ok()
}

/// The new sum or count; `None` if it is unknown.
fn total(rule: Rule, old: Option<Value>, removed: Option<Value>, added: Option<Value>) -> Option<Option<Value>> {
    if [&old, &removed, &added].into_iter().flatten().any(|value| !matches!(value, Value::Int64(_) | Value::Decimal { .. })) {
        return None;
    }
    let rest = match removed {
        None => old,
        Some(removed) => {
            let rest = rule.join(Some(old?), Some(negated(removed)?)).ok()?;
            // A sum of zero may have no values left, which makes it null.
            if rule == Rule::Sum && added.is_none() && rest.as_ref().is_some_and(is_zero) {
                return None;
            }
            rest
        }
    };
    rule.join(rest, added).ok()
}

fn negated(value: Value) -> Option<Value> {
    match value {
        Value::Int64(n) => n.checked_neg().map(Value::Int64),
        Value::Decimal { units, precision, scale } => Some(Value::Decimal { units: units.checked_neg()?, precision, scale }),
        _ => None,
    }
}

fn is_zero(value: &Value) -> bool {
    matches!(value, Value::Int64(0) | Value::Decimal { units: 0, .. })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::fold::MergeColumn;
    use proptest::prelude::*;

    const RULES: [Rule; 7] = [Rule::Min, Rule::Max, Rule::Sum, Rule::Count, Rule::Latest, Rule::First, Rule::Coalesce];

    fn rules(rules: &[Rule]) -> MergeRules {
        let columns = rules.iter().map(|&rule| MergeColumn { name: format!("{rule:?}"), rule }).collect();
        MergeRules { key: Vec::new(), order_by: None, columns }
    }

    fn part(rules: &MergeRules, values: &[Option<i64>]) -> Option<Part> {
        let rows = values.iter().map(|value| (None, vec![value.map(Value::Int64); rules.columns.len()]));
        rules.part(rows.collect()).unwrap()
    }

    fn values() -> impl Strategy<Value = Vec<Option<i64>>> {
        prop::collection::vec(prop::option::of(-2i64..3), 0..4)
    }

    proptest! {
        #[test]
        fn an_updated_part_is_that_of_the_new_rows(
            chosen in prop::sample::subsequence(RULES.to_vec(), 0..3),
            (kept, removed, added) in (values(), values(), values()),
        ) {
            let rules = rules(&chosen);
            let (old, new) = (part(&rules, &[&kept[..], &removed].concat()), part(&rules, &[&kept[..], &added].concat()));
            let (removed, added) = (part(&rules, &removed), part(&rules, &added));
            if let Some(updated) = old.and_then(|old| rules.updated(&old, removed.as_ref(), added.as_ref())) {
                prop_assert_eq!(Some(updated), new);
            }
        }
    }

    #[test]
    fn counts_exact_sums_and_kept_extremes_need_no_other_rows() {
        let rules = rules(&RULES[..4]);
        let of = |values: &[i64]| part(&rules, &values.iter().copied().map(Some).collect::<Vec<_>>());
        let updated = |removed: &[i64], added: &[i64]| rules.updated(&of(&[1, 5, 9]).unwrap(), of(removed).as_ref(), of(added).as_ref());
        assert_eq!(updated(&[], &[12]), of(&[1, 5, 9, 12]));
        assert_eq!(updated(&[5], &[]), of(&[1, 9]));
        assert_eq!(updated(&[9], &[10]), of(&[1, 5, 10]));
        assert_eq!(updated(&[9], &[8]), None);
        assert_eq!(updated(&[], &[i64::MAX]), None);
    }

    #[test]
    fn a_sum_of_floats_is_never_updated() {
        let float = Part(vec![Some(Value::Float64(0.5))]);
        assert_eq!(rules(&[Rule::Sum]).updated(&float, None, Some(&float)), None);
    }
}
