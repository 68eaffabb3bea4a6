//! `CREATE TABLE … (LIKE t)`: a table goes in, and the actions that declare its columns come out.

use super::spec::visible_columns;
use super::syntax::{Action, ColumnDefinition, ColumnType, DefaultValue};
use common::schema::{Generated, TableSpec};

/// A copy of a serial column has a sequence of its own.
#[must_use]
pub fn like(source: &TableSpec, including: &[&str]) -> Vec<Action> {
    let includes = |part: &str| including.contains(&part);
    let column = |name: String| {
        let rule = source.constraints.get(&name).cloned().unwrap_or_default();
        let default = match rule.generated {
            Some(Generated::Serial) => (includes("identity") || (includes("defaults") && !rule.always))
                .then_some(DefaultValue::Identity { always: rule.always, start: rule.start }),
            generated => {
                generated.map(DefaultValue::Generated).or(rule.default.map(DefaultValue::Constant)).filter(|_| includes("defaults"))
            }
        };
        let not_null = rule.not_null || source.key.iter().any(|part| part.name == name && !part.nullable);
        Some(Action::AddColumn {
            column: ColumnDefinition { ty: ColumnType::of(source, &name)?, name, not_null, default },
            if_not_exists: false,
        })
    };
    let mut actions: Vec<_> = visible_columns(source).into_iter().filter_map(column).collect();
    let key: Option<Vec<_>> = source.unsalted_key().map(|part| (!part.hidden).then(|| (part.name.clone(), part.descending))).collect();
    actions.extend(key.filter(|key| !key.is_empty() && includes("indexes")).map(Action::AddPrimaryKey));
    for constraint in source.sql_constraints().filter(|rule| includes(if rule.is_unique() { "indexes" } else { "constraints" })) {
        let name = constraint.condition().map(|_| constraint.name.clone());
        actions.push(Action::AddConstraint {
            name,
            columns: constraint.columns.clone(),
            rule: constraint.rule.clone(),
            is_enforced: true,
            of_column: None,
            time_zone: constraint.time_zone.clone(),
        });
    }
    actions
}
