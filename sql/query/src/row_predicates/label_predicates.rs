//! Label matcher pushdown: converts filters such as `labels->>'host' LIKE 'web%'` into predicates for the label index.

use super::text_predicates::{Subjects, argument};
use common::predicate::{Predicate, Test, TextRule, TextTest};
use common::schema::{Resolution, Table, TableKind};
use common::value::ValueType;
use datafusion::logical_expr::Expr;
use std::collections::BTreeMap;

/// The key part with the metric name.
pub(crate) const NAME: &str = "name";
/// The key part with the other labels.
pub(crate) const LABELS: &str = "labels";

/// Whether the table is a metrics table or a roll-up.
pub(crate) fn has_labels(table: &Table) -> bool {
    let has = |name, ty| table.key_part(name).is_some_and(|(_, part)| part.codec.ty == ty);
    let is_rollup = table.kind == TableKind::Derived && Resolution::split_name(&table.name).is_some();
    table.is_metrics() || (is_rollup && has(NAME, ValueType::String) && has(LABELS, ValueType::Json))
}

/// The predicate for a test of a label, or of the metric name if the test has no member.
pub(crate) fn predicate(test: TextTest) -> Predicate {
    Predicate { column: if test.member.is_some() { LABELS } else { NAME }.to_owned(), test: Test::Text(test) }
}

/// Predicates that hold exactly where the filter does.
pub(crate) fn conditions(table: &Table, filter: &Expr) -> Option<Vec<Predicate>> {
    if !has_labels(table) {
        return None;
    }
    let subjects = Subjects { text: Some(NAME), document: Some(LABELS) };
    let tests = subjects.test(filter).map(|test| vec![test]).or_else(|| contained(filter).filter(|_| table.is_metrics()))?;
    Some(tests.into_iter().map(predicate).collect())
}

/// The tests of `labels @> '{"a": "x"}'`.
fn contained(filter: &Expr) -> Option<Vec<TextTest>> {
    let pairs: BTreeMap<String, String> = serde_json::from_str(argument(filter, "jsonb_contains", LABELS)?).ok()?;
    Some(pairs.into_iter().map(|(name, value)| TextTest::new(Some(name), TextRule::In(vec![value]))).collect())
}
