//! Widening analysis: two versions of a role, a rule or a table spec go in, and the access that is gained comes out.
//!
//! The analysis fails closed: a change that it cannot prove to be narrowing counts as widening.

use crate::condition::{Condition, Operator};
use crate::grant::{Grant, Object, Right};
use crate::kept::{Safeguards, Tags};
use crate::mask::Mask;
use crate::policy::{Policy, Role};
use common::schema::{SubjectSpec, TableSpec};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// An effect of a change that shows or allows more than before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Widening {
    /// Such as `role eu gains all rows of shop.orders`.
    pub effect: String,
    /// Whether `apply` asks first. It does not for the grants of a cluster's first policy.
    pub confirm: bool,
}

impl Policy {
    /// The members, rights, grants and masks that roles gain in `new`. Rows are compared by table, with [`Safeguards`].
    #[must_use]
    pub fn gains(&self, new: &Self) -> Vec<String> {
        let absent = Role::default();
        new.roles.iter().flat_map(|(name, role)| role_gains(name, self.roles.get(name).unwrap_or(&absent), role)).collect()
    }
}

fn role_gains(name: &str, old: &Role, new: &Role) -> Vec<String> {
    // Without `..`, so that a new key must be graded here.
    let Role { description: _, members, rights, grants, masks } = new;
    let joined = members.difference(&old.members).filter(|_| !old.members.contains("*"));
    let mut gains: Vec<_> = joined
        .map(|member| match member.as_str() {
            "*" => format!("every principal joins role {name}"),
            _ => format!("{member:?} joins role {name}"),
        })
        .collect();
    if old.rights.contains(&Right::Admin) {
        return gains;
    }
    gains.extend(rights.difference(&old.rights).map(|right| format!("role {name} gains the right {right}")));
    gains.extend(grants.iter().filter_map(|grant| uncovered(grant, &old.grants)).map(|grant| format!("role {name} gains {grant}")));
    for tag in masks.keys().chain(old.masks.keys()).collect::<BTreeSet<_>>() {
        let mask = |role: &Role| role.masks.get(tag).or_else(|| role.masks.get("*")).copied().unwrap_or(Mask::Null);
        let (was, is) = (mask(old), mask(new));
        if is.and(was) != is {
            let tags = if tag == "*" { "all other tags".to_owned() } else { format!("the tag {tag}") };
            gains.push(format!("role {name} sees {tags} as {is} instead of {was}"));
        }
    }
    gains
}

/// The grant with only the rights that `earlier` does not give in full. `None` if there are none.
fn uncovered(grant: &Grant, earlier: &[Grant]) -> Option<Grant> {
    let Grant { on, rights, columns, environments } = grant;
    let is_covered = |right: &Right, environment: &str| {
        // A pattern that matches the text of another pattern matches all of its names.
        let covering: Vec<_> =
            earlier.iter().filter(|old| old.rights.contains(right) && old.covers(Object { environment, table: on })).collect();
        let is_listed = |column: &String| covering.iter().flat_map(|old| &old.columns).any(|listed| listed.contains(column));
        covering.iter().any(|old| old.columns.is_none()) || columns.as_ref().is_some_and(|columns| columns.iter().all(is_listed))
    };
    let rights: BTreeSet<_> = rights.iter().filter(|right| !environments.iter().all(|name| is_covered(right, name))).copied().collect();
    (!rights.is_empty()).then(|| Grant { rights, ..grant.clone() })
}

/// Whether every row that passes `narrow` provably passes `wide`.
#[must_use]
pub fn implies(narrow: &Condition, wide: &Condition) -> bool {
    match (narrow, wide) {
        _ if narrow == wide => true,
        (Condition::Any(terms), _) => terms.iter().all(|term| implies(term, wide)),
        (_, Condition::All(terms)) => terms.iter().all(|term| implies(narrow, term)),
        (Condition::All(terms), _) if terms.iter().any(|term| implies(term, wide)) => true,
        (_, Condition::Any(terms)) => terms.iter().any(|term| implies(narrow, term)),
        (Condition::Column(a, Operator::In(some)), Condition::Column(b, Operator::In(all))) => {
            a == b && some.iter().all(|value| all.contains(value))
        }
        _ => false,
    }
}

impl Safeguards {
    /// Whether any role may see a row under `new` that it does not see now.
    #[must_use]
    pub fn loses_rows(&self, new: &Self) -> bool {
        self.rows.is_some() && new.rows.as_ref().is_none_or(|rules| rules.iter().any(|(role, rule)| !implies(rule, &self.rows_of(role))))
    }
}

/// The tags of `old` that `new` lacks.
#[must_use]
pub fn lost_tags(old: &Tags, new: &Tags) -> Tags {
    let lost = |column: &String, tags: &BTreeSet<String>| new.get(column).map_or_else(|| tags.clone(), |kept| tags - kept);
    old.iter().map(|(column, tags)| (column.clone(), lost(column, tags))).filter(|(_, lost)| !lost.is_empty()).collect()
}

/// One sentence for each column of `table` that loses a tag.
#[must_use]
pub fn tag_losses(table: &str, old: &Tags, new: &Tags) -> Vec<String> {
    let sentence = |(column, lost): (String, BTreeSet<String>)| {
        let lost = lost.into_iter().collect::<Vec<_>>().join(", ");
        match new.get(&column).is_some_and(|kept| !kept.is_empty()) {
            true => format!("{column} loses the tag {lost} in {table}"),
            false => format!("{column} is no longer masked in {table}: it loses the tag {lost}"),
        }
    };
    lost_tags(old, new).into_iter().map(sentence).collect()
}

/// The protection that a raw table loses with a new spec.
#[must_use]
pub fn spec_losses(old: &TableSpec, new: &TableSpec) -> Vec<String> {
    let old = &old.with_column_changes(new);
    let tags = |spec: &TableSpec| -> Tags {
        spec.notes.iter().map(|(column, note)| (column.clone(), note.tags.iter().cloned().collect())).collect()
    };
    let (name, declared) = (&new.name, tags(new));
    let mut losses = tag_losses(name, &tags(old), &declared);
    for (column, path) in new.from.iter().filter(|(column, path)| old.from.get(*column) != Some(*path)) {
        for (tagged, needed) in declared.iter().filter(|(_, tags)| !tags.is_empty()) {
            let is_inside = format!("{path}.").starts_with(&format!("{}.", new.from.get(tagged).unwrap_or(tagged)));
            if is_inside && !declared.get(column).is_some_and(|own| own.is_superset(needed)) {
                losses.push(format!("{column} copies {tagged} without its tags in {name}"));
            }
        }
    }
    losses.extend(old.subject.iter().flat_map(|subject| subject_losses(name, subject, new.subject.as_deref())));
    losses
}

fn subject_losses(table: &str, old: &SubjectSpec, new: Option<&SubjectSpec>) -> Vec<String> {
    let SubjectSpec { column, kind, opt_out, exempt } = old;
    let Some(new) = new.filter(|new| new.column == *column && new.kind == *kind) else {
        return vec![format!("{table} loses its subject {column}: erasures of a {kind} no longer find its rows by that column")];
    };
    let Some(list) = opt_out else { return Vec::new() };
    if new.opt_out != *opt_out {
        return vec![format!("the opt-outs of {list} no longer apply to {table}")];
    }
    let added = new.exempt.iter().filter(|purpose| !exempt.contains(purpose));
    added.map(|purpose| format!("the opt-outs of {list} no longer apply to {table} for the purpose {purpose}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Literal;

    fn grant(on: &str, columns: &[&str], environment: &str) -> Grant {
        let columns = (!columns.is_empty()).then(|| columns.iter().map(ToString::to_string).collect());
        Grant { on: on.into(), rights: [Right::Read].into(), columns, environments: [environment.to_owned()].into() }
    }

    #[test]
    fn a_grant_widens_unless_earlier_ones_cover_it() {
        let earlier = [grant("shop.o*", &[], "prod"), grant("hr.pay", &["id"], "prod"), grant("hr.pay", &["team"], "*")];
        for (new, widens) in [
            (grant("shop.orders", &["id"], "prod"), false),
            (grant("shop.or*", &[], "prod"), false),
            (grant("hr.pay", &["id", "team"], "prod"), false),
            (grant("shop.*", &[], "prod"), true),
            (grant("shop.orders", &[], "*"), true),
            (grant("hr.pay", &[], "prod"), true),
            (grant("hr.pay", &["id"], "dev"), true),
        ] {
            assert_eq!(uncovered(&new, &earlier).is_some(), widens, "{new}");
        }
    }

    #[test]
    fn removing_a_mask_widens_where_the_default_is_more_permissive() {
        let role =
            |masks: &[(&str, Mask)]| Role { masks: masks.iter().map(|(tag, mask)| ((*tag).into(), *mask)).collect(), ..Role::default() };
        let (strict, open) = (role(&[("*", Mask::Clear), ("payment", Mask::Hash)]), role(&[("*", Mask::Clear)]));
        assert_eq!(role_gains("a", &strict, &open), ["role a sees the tag payment as clear instead of hash"]);
        assert!(role_gains("a", &open, &strict).is_empty() && role_gains("a", &strict, &Role::default()).is_empty());
    }

    #[test]
    fn only_a_provably_narrower_rule_implies_another() {
        let any_of = |column: &str, values: &[&str]| {
            Condition::Column(column.into(), Operator::In(values.iter().map(|value| Literal::Text((*value).into())).collect()))
        };
        let (eu, both, sam) = (any_of("region", &["eu"]), any_of("region", &["eu", "uk"]), any_of("seller", &["sam"]));
        let (and, or) = (Condition::all([eu.clone(), sam.clone()]), Condition::any([both.clone(), sam]));
        let ascending = [Condition::FALSE, and, eu, both, or, Condition::TRUE];
        for (a, narrow) in ascending.iter().enumerate() {
            for (b, wide) in ascending.iter().enumerate() {
                assert_eq!(implies(narrow, wide), a <= b, "{narrow:?} {wide:?}");
            }
        }
    }
}
