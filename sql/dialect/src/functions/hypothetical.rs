//! Hypothetical-set aggregates: `rank(5) WITHIN GROUP (ORDER BY x)` becomes a count of the rows that sort before 5.

use super::calls::{arguments, call, name_of, unnamed};
use crate::grammar::template::expand;
use crate::traversal::{Visit, visit_expressions};
use common::{Reason, Result};
use datafusion::sql::sqlparser::ast::{Expr, Function, OrderByExpr, Select, Value};
use std::ops::ControlFlow;

/// Each key is one more level of the condition.
const MAX_KEYS: usize = 32;

/// The replacement of a call, if it is such an aggregate.
pub(super) fn rewrite(function: &Function) -> Result<Option<Expr>> {
    let (name, keys) = (name_of(&function.name), &function.within_group);
    // `$1` selects the rows of the group, `$2` those before the hypothetical row, and `$3` has the sort keys.
    let template = match name.as_str() {
        _ if keys.is_empty() => return Ok(None),
        "rank" => "(1 + count(*) filter (where $1 and $2))",
        "dense_rank" => "(1 + count(distinct $3) filter (where $1 and $2))",
        "percent_rank" => "(cast(count(*) filter (where $1 and $2) as float8) / greatest(count(*) filter (where $1), 1))",
        "cume_dist" => "(cast(1 + count(*) filter (where $1 and $2) as float8) / (1 + count(*) filter (where $1)))",
        _ => return Ok(None),
    };
    let Some(values) = arguments(function).filter(|values| values.len() == keys.len() && keys.len() <= MAX_KEYS && function.over.is_none())
    else {
        return Err(Reason::UndefinedFunction.error(format!(
            "{name} WITHIN GROUP takes one value for each of at most {MAX_KEYS} sort keys, and no OVER: write {name}(5) WITHIN GROUP (ORDER BY x)"
        )));
    };
    let truth = |value| Expr::value(Value::Boolean(value));
    let before = keys.iter().zip(values).try_rfold(truth(name == "cume_dist"), |on_tie, (key, value)| precedes(key, value, &on_tie))?;
    let row = call("struct", keys.iter().map(|key| unnamed(key.expr.clone())).collect());
    expand(template, &[function.filter.as_deref().unwrap_or(&truth(true)), &before, &row]).map(Some)
}

/// The count reads the hypothetical value from each input row, where grouping sets have not replaced it by null yet.
pub(super) fn check_grouping(select: &Select) -> Result<()> {
    let reads_column = |expr: &Expr| {
        matches!(expr, Expr::Function(call) if !call.within_group.is_empty()
            && matches!(name_of(&call.name).as_str(), "rank" | "dense_rank" | "percent_rank" | "cume_dist")
            && contains(&call.args, |part| matches!(part, Expr::Identifier(_) | Expr::CompoundIdentifier(_))))
    };
    if contains(&select.group_by, |key| matches!(key, Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_)))
        && contains(select, reads_column)
    {
        return Err(Reason::FeatureNotSupported
            .error("under grouping sets, a rank WITHIN GROUP takes only constants: write a UNION ALL of the sets"));
    }
    Ok(())
}

fn contains(node: &impl Visit, test: impl Fn(&Expr) -> bool) -> bool {
    visit_expressions(node, |part| if test(part) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }).is_break()
}

/// The condition that `key` sorts before `value`, or equals it while `on_tie` holds.
fn precedes(key: &OrderByExpr, value: &Expr, on_tie: &Expr) -> Result<Expr> {
    let is_descending = key.options.asc == Some(false);
    let (less, null) = (if is_descending { ">" } else { "<" }, if key.options.nulls_first.unwrap_or(is_descending) { "$1" } else { "$2" });
    expand(&format!("case when $1 is not distinct from $2 then $3 else {null} is null or $1 {less} $2 end"), &[&key.expr, value, on_tie])
}
