//! Options of DataFusion's window and aggregate calls that have no accessor, and show only in `Debug` output.
//!
//! No other module reads such output. Each probe gives `None` if its field is absent, and its callers then assume the worst.

use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::window::{StandardWindowExpr, WindowExpr};
use std::fmt::Debug;

/// How often a field has another value than `unset`.
fn times_set(value: &dyn Debug, field: &str, unset: &str) -> Option<usize> {
    let (text, label) = (format!("{value:?}"), format!(" {field}: "));
    text.contains(&label).then(|| text.split(&label).skip(1).filter(|value| !value.starts_with(unset)).count())
}

/// Only aggregates can have a filter.
fn filters(call: &dyn WindowExpr) -> Option<usize> {
    if call.as_any().is::<StandardWindowExpr>() { Some(0) } else { times_set(&call, "filter", "None") }
}

pub(super) fn may_have_filter(call: &dyn WindowExpr) -> bool {
    filters(call) != Some(0)
}

pub(super) fn may_ignore_nulls(call: &dyn WindowExpr) -> bool {
    times_set(&call, "ignore_nulls", "false") != Some(0)
}

/// The options of a window function that protobuf drops.
pub(crate) fn of_window(call: &dyn WindowExpr) -> Option<[usize; 3]> {
    Some([times_set(&call, "ignore_nulls", "false")?, times_set(&call, "is_reversed", "false")?, filters(call)?])
}

/// Whether an aggregate has sort keys. The accessor hides those of one that sorts its own values.
pub(crate) fn is_sorted(call: &AggregateFunctionExpr) -> Option<bool> {
    times_set(call, "order_bys", "[]").map(|times| times > 0)
}

#[cfg(test)]
mod tests {
    use super::times_set;

    #[test]
    fn an_absent_field_is_not_taken_for_an_unset_one() {
        let call = format_args!("Call {{ filter: Some(1), limit: None }}");
        assert_eq!(["filter", "limit", "renamed"].map(|field| times_set(&call, field, "None")), [Some(1), Some(0), None]);
    }
}
