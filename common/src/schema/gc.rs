//! Which cells go by themselves.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The garbage collection rule of a column family. Expired cells are invisible to readers, and compaction removes them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum GcRule {
    /// No cell expires.
    KeepAll,
    /// Keeps the newest n versions of each column; n is at least 1.
    MaxVersions(u32),
    /// Expires cells whose timestamp is more than this many seconds in the past.
    MaxAgeSeconds(u64),
    /// Expires a cell if any of these rules does.
    Union(Vec<GcRule>),
    /// Expires a cell only if all of these rules do.
    Intersection(Vec<GcRule>),
    /// As `max_age_seconds`, in microseconds.
    MaxAgeMicros(u64),
}

impl Default for GcRule {
    fn default() -> Self {
        Self::MaxVersions(1)
    }
}

impl GcRule {
    /// Whether a cell is condemned: `newer` live versions of its column lie before it, and it is `age_micros` old.
    #[must_use]
    pub fn condemns(&self, newer: u64, age_micros: i64) -> bool {
        match self {
            Self::KeepAll => false,
            Self::MaxVersions(n) => newer >= u64::from(*n),
            Self::MaxAgeSeconds(s) => age_micros > i64::try_from(s.saturating_mul(1_000_000)).unwrap_or(i64::MAX),
            Self::MaxAgeMicros(micros) => age_micros > i64::try_from(*micros).unwrap_or(i64::MAX),
            Self::Union(rules) => rules.iter().any(|r| r.condemns(newer, age_micros)),
            Self::Intersection(rules) => !rules.is_empty() && rules.iter().all(|r| r.condemns(newer, age_micros)),
        }
    }

    /// The age, in seconds, from which on it condemns even the newest version of a column; `None`: it never does.
    #[must_use]
    pub fn max_age(&self) -> Option<u64> {
        match self {
            Self::KeepAll | Self::MaxVersions(_) => None,
            Self::MaxAgeSeconds(age) => Some(*age),
            Self::MaxAgeMicros(micros) => Some(micros.div_ceil(1_000_000)),
            Self::Union(rules) => rules.iter().filter_map(Self::max_age).min(),
            Self::Intersection(rules) => rules.iter().map(Self::max_age).collect::<Option<Vec<_>>>()?.into_iter().max(),
        }
    }

    /// Whether it depends on how old a cell is.
    #[must_use]
    pub fn looks_at_age(&self) -> bool {
        match self {
            Self::KeepAll | Self::MaxVersions(_) => false,
            Self::MaxAgeSeconds(_) | Self::MaxAgeMicros(_) => true,
            Self::Union(rules) | Self::Intersection(rules) => rules.iter().any(Self::looks_at_age),
        }
    }

    /// Nested levels of unions and intersections; 0 for a simple rule.
    #[must_use]
    pub fn depth(&self) -> usize {
        self.operands().iter().map(|rule| rule.depth() + 1).max().unwrap_or(0)
    }

    /// The number of rules, this one and all nested ones.
    #[must_use]
    pub fn size(&self) -> usize {
        1 + self.operands().iter().map(Self::size).sum::<usize>()
    }

    /// An equivalent rule of at most two levels: the disjunctive normal form, with one term for each version count at which the
    /// maximum age falls. Ages are rounded up to whole seconds. An invalid rule is returned unchanged.
    #[must_use]
    pub fn flattened(&self) -> Self {
        if self.check().is_err() {
            return self.clone();
        }
        let mut counts = BTreeSet::from([0]);
        self.collect_version_counts(&mut counts);
        let (mut terms, mut previous) = (Vec::new(), Expiry::Never);
        for newer in counts {
            let expiry = self.expiry(newer);
            if expiry < previous {
                terms.push(expiry.rule(newer));
                previous = expiry;
            }
        }
        // `looks_at_age` decides which timestamps cells get, so a term that never matches preserves it.
        if self.looks_at_age() && !terms.iter().any(Self::looks_at_age) {
            terms.push(Self::Intersection(vec![Self::KeepAll, Self::MaxAgeSeconds(u64::from(u32::MAX))]));
        }
        if terms.len() > 1 { Self::Union(terms) } else { terms.pop().unwrap_or(Self::KeepAll) }
    }

    /// Whether it keeps every cell that `other` keeps. Ages are rounded up to whole seconds.
    #[must_use]
    pub fn keeps_all_of(&self, other: &Self) -> bool {
        let mut counts = BTreeSet::from([0]);
        self.collect_version_counts(&mut counts);
        other.collect_version_counts(&mut counts);
        counts.into_iter().all(|newer| self.expiry(newer) >= other.expiry(newer))
    }

    /// A rule that keeps the cells that either rule keeps.
    #[must_use]
    pub fn widened(&self, other: &Self) -> Self {
        match (self.keeps_all_of(other), other.keeps_all_of(self)) {
            (true, _) => self.clone(),
            (_, true) => other.clone(),
            _ => Self::Intersection(vec![self.clone(), other.clone()]).flattened(),
        }
    }

    fn operands(&self) -> &[Self] {
        match self {
            Self::Union(rules) | Self::Intersection(rules) => rules,
            _ => &[],
        }
    }

    fn collect_version_counts(&self, counts: &mut BTreeSet<u32>) {
        if let Self::MaxVersions(n) = self {
            counts.insert(*n);
        }
        self.operands().iter().for_each(|rule| rule.collect_version_counts(counts));
    }

    /// When a cell that has `newer` newer versions expires.
    fn expiry(&self, newer: u32) -> Expiry {
        match self {
            Self::MaxVersions(n) if newer >= *n => Expiry::Immediately,
            Self::KeepAll | Self::MaxVersions(_) => Expiry::Never,
            Self::MaxAgeSeconds(seconds) => Expiry::AfterSeconds(*seconds),
            Self::MaxAgeMicros(micros) => Expiry::AfterSeconds(micros.div_ceil(1_000_000)),
            Self::Union(rules) => rules.iter().map(|rule| rule.expiry(newer)).min().unwrap_or(Expiry::Never),
            Self::Intersection(rules) => rules.iter().map(|rule| rule.expiry(newer)).max().unwrap_or(Expiry::Never),
        }
    }

    pub(super) fn check(&self) -> Result<(), String> {
        match self {
            Self::MaxVersions(0) => Err("max_versions must be at least 1".into()),
            Self::Union(rules) | Self::Intersection(rules) if rules.is_empty() => {
                Err("union and intersection need at least one rule".into())
            }
            Self::Union(rules) | Self::Intersection(rules) => rules.iter().try_for_each(Self::check),
            _ => Ok(()),
        }
    }
}

/// When a cell expires, earliest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Expiry {
    Immediately,
    AfterSeconds(u64),
    Never,
}

impl Expiry {
    /// The rule that gives this expiry to cells with at least `newer` newer versions.
    fn rule(self, newer: u32) -> GcRule {
        match self {
            Self::Immediately => GcRule::MaxVersions(newer),
            Self::AfterSeconds(seconds) if newer == 0 => GcRule::MaxAgeSeconds(seconds),
            Self::AfterSeconds(seconds) => GcRule::Intersection(vec![GcRule::MaxVersions(newer), GcRule::MaxAgeSeconds(seconds)]),
            Self::Never => GcRule::KeepAll,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn rule() -> impl Strategy<Value = GcRule> {
        let leaf = prop_oneof![Just(GcRule::KeepAll), (1u32..5).prop_map(GcRule::MaxVersions), (0u64..5).prop_map(GcRule::MaxAgeSeconds)];
        leaf.prop_recursive(6, 40, 3, |inner| {
            let rules = prop::collection::vec(inner, 1..4);
            prop_oneof![rules.clone().prop_map(GcRule::Union), rules.prop_map(GcRule::Intersection)]
        })
    }

    proptest! {
        #[test]
        fn a_widened_rule_keeps_what_either_keeps(a in rule(), b in rule()) {
            let widened = a.widened(&b);
            prop_assert!(widened.keeps_all_of(&a) && widened.keeps_all_of(&b));
            for (newer, age) in (0..6).flat_map(|newer| (-1..12).map(move |halves| (newer, halves * 500_000))) {
                prop_assert_eq!(widened.condemns(newer, age), a.condemns(newer, age) && b.condemns(newer, age));
            }
        }

        #[test]
        fn a_flattened_rule_is_equivalent(rule in rule()) {
            let flat = rule.flattened();
            prop_assert!(flat.depth() <= 2 && flat.check().is_ok());
            prop_assert_eq!((flat.max_age(), flat.looks_at_age()), (rule.max_age(), rule.looks_at_age()));
            for newer in 0..6 {
                for age in (-1..12).map(|halves| halves * 500_000) {
                    prop_assert_eq!(flat.condemns(newer, age), rule.condemns(newer, age));
                }
            }
        }
    }
}
