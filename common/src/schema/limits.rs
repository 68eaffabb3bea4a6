//! Size limits of a table spec.
//!
//! They apply to new specs only. Tables that are already stored, and entries of the Raft log, are not checked against them.

use super::gc::GcRule;
use super::metrics::PROMQL_VERSION;
use super::spec::TableSpec;
use crate::Result;
use serde_json::Value;

/// Key parts and columns of one table. A table of this width takes about 5 MB of the catalog.
pub const MAX_COLUMNS: usize = 32_768;
/// Column families of one table.
pub const MAX_FAMILIES: usize = 16_384;
/// Nested `union` and `intersection` levels of a GC rule. Each takes two of the 127 levels that a JSON document may have.
pub const MAX_GC_RULE_DEPTH: usize = 32;
/// Rules in one GC rule, the nested ones included. Reads evaluate the rule for each cell.
pub const MAX_GC_RULE_SIZE: usize = 1_024;
/// Nested arrays and objects of one JSON value in `split_at`.
pub const MAX_SPLIT_VALUE_DEPTH: usize = 2 * MAX_GC_RULE_DEPTH;

impl TableSpec {
    /// Checks the size limits of a new spec.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the table, the limit and the value that exceeds it.
    pub fn check_limits(&self) -> Result<()> {
        check_spec(self).map_err(|e| self.invalid("name", &e))?;
        let mut rules = self.families.iter().filter_map(|(name, family)| Some((name, family.gc.as_ref()?)));
        rules.try_for_each(|(name, rule)| check_rule(rule).map_err(|e| self.invalid("families", &format!("family '{name}': {e}"))))
    }

    /// The deepest nesting of arrays and objects among the values of `split_at`; 0 if all are scalars.
    #[must_use]
    pub fn split_value_depth(&self) -> usize {
        self.split_at.iter().flatten().map(value_depth).max().unwrap_or(0)
    }
}

fn check_spec(spec: &TableSpec) -> Result<(), String> {
    let columns = spec.key.len() + spec.columns.len();
    if columns > MAX_COLUMNS {
        return Err(format!("{columns} columns and key parts; at most {MAX_COLUMNS} are allowed: leave rare attributes undeclared"));
    }
    let families = spec.family_names().len();
    if families > MAX_FAMILIES {
        return Err(format!("{families} families; at most {MAX_FAMILIES} are allowed: let columns with the same GC rule share a family"));
    }
    if let Some(version) = spec.metrics.as_ref().and_then(|metrics| metrics.promql_version).filter(|version| *version != PROMQL_VERSION) {
        return Err(format!("promql_version is {version}, but PromQL has only the results of Prometheus 3: remove the key, or write 3"));
    }
    let depth = spec.split_value_depth();
    if depth > MAX_SPLIT_VALUE_DEPTH {
        return Err(format!("split_at: a value is nested {depth} levels deep; at most {MAX_SPLIT_VALUE_DEPTH} are allowed"));
    }
    Ok(())
}

fn check_rule(rule: &GcRule) -> Result<(), String> {
    let (depth, size) = (rule.depth(), rule.size());
    if depth > MAX_GC_RULE_DEPTH {
        return Err(format!(
            "the GC rule is nested {depth} levels deep; at most {MAX_GC_RULE_DEPTH} are allowed: list the rules in one union or intersection"
        ));
    }
    if size > MAX_GC_RULE_SIZE {
        return Err(format!("the GC rule consists of {size} rules; at most {MAX_GC_RULE_SIZE} are allowed: remove the redundant ones"));
    }
    Ok(())
}

fn value_depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(value_depth).max().unwrap_or(0),
        Value::Object(members) => 1 + members.values().map(value_depth).max().unwrap_or(0),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::TableId;
    use crate::schema::{ColumnSpec, FamilySpec, Table, TableKind};
    use crate::value::ValueType;

    fn with_rule(rule: GcRule) -> TableSpec {
        TableSpec {
            families: [("f".into(), FamilySpec { gc: Some(rule), hidden: false, value_type: None })].into(),
            ..TableSpec::named("a.b")
        }
    }

    fn nested_rule(depth: usize) -> TableSpec {
        with_rule((0..depth).fold(GcRule::KeepAll, |rule, _| GcRule::Union(vec![rule])))
    }

    fn wide_rule(size: usize) -> TableSpec {
        with_rule(GcRule::Union(vec![GcRule::KeepAll; size - 1]))
    }

    fn nested_split(depth: usize) -> TableSpec {
        let value = (0..depth).fold(Value::Null, |value, _| Value::Array(vec![value]));
        TableSpec { split_at: vec![vec![value]], ..TableSpec::named("a.b") }
    }

    /// The two default families count towards `families`.
    fn wide(columns: usize, families: usize) -> TableSpec {
        let family = |i: usize| format!("f{}", i % (families - 2));
        let column = |i| ColumnSpec { name: format!("c{i}"), ty: ValueType::Int64, family: family(i), qualifier: None };
        TableSpec { columns: (0..columns).map(column).collect(), ..TableSpec::named("a.b") }
    }

    #[test]
    fn each_limit_is_inclusive_and_does_not_apply_to_stored_specs() {
        for (largest, too_large, message) in [
            (nested_rule(MAX_GC_RULE_DEPTH), nested_rule(MAX_GC_RULE_DEPTH + 1), "family 'f': the GC rule is nested 33 levels"),
            (wide_rule(MAX_GC_RULE_SIZE), wide_rule(MAX_GC_RULE_SIZE + 1), "1025 rules"),
            (nested_split(MAX_SPLIT_VALUE_DEPTH), nested_split(MAX_SPLIT_VALUE_DEPTH + 1), "split_at"),
            (wide(MAX_COLUMNS, 3), wide(MAX_COLUMNS + 1, 3), "32769 columns"),
            (wide(MAX_COLUMNS, MAX_FAMILIES), wide(MAX_COLUMNS, MAX_FAMILIES + 1), "16385 families"),
        ] {
            largest.check().unwrap();
            let e = too_large.check().unwrap_err();
            assert!(e.message.contains(message), "{e}");
            let stored = Table::create(TableId(1), TableKind::Raw, too_large.clone()).unwrap();
            stored.redeclared(&too_large).unwrap();
        }
    }
}
