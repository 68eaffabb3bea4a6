//! Planning of aggregations and binary operators.

use super::operation::{Operation, Transform};
use super::planner::Planner;
use crate::error::{Result, unsupported};
use crate::labels::Grouping;
use crate::operators::aggregate::{Aggregator, Fold};
use crate::operators::binary::Binary;
use crate::operators::join::Join;
use crate::operators::rank::Order;
use crate::operators::sets::SetOperator;
use crate::syntax::{BinaryExpr, Call, Expr, LabelList, Operator};
use crate::time::Grid;
use series_model::{MatchOp, NAME_LABEL};

impl Planner<'_> {
    pub(super) fn aggregate(&mut self, call: &Call, by: &LabelList, grid: Grid) -> Result<()> {
        let (parameter, input, first) = (&call.arguments[0], &call.arguments[call.arguments.len() - 1], self.instructions.len());
        self.expression(input, grid)?;
        if by.is_inclusive && by.names.iter().any(|name| name == NAME_LABEL) {
            self.expect_names(first);
        }
        let transform = match call.name {
            "count_values" => Transform::CountValues(self.label_name(parameter)?, grouping(by)),
            "topk" => Transform::FirstK(Order::Descending, grouping(by)),
            "bottomk" => Transform::FirstK(Order::Ascending, grouping(by)),
            "limitk" => Transform::FirstK(Order::Unchanged, grouping(by)),
            "quantile" => Transform::Quantile(grouping(by)),
            name => return fold(name).map(|fold| self.emit_fold(Box::new(Aggregator::new(fold, grouping(by), grid.len)), grid)),
        };
        self.emit_with(Operation::Transform(transform), parameter.is_scalar().then_some(parameter).as_slice(), grid)
    }

    /// Pushes the aggregation into a scan, unless the scan must keep its series to find duplicate labels.
    fn emit_fold(&mut self, aggregator: Box<Aggregator>, grid: Grid) {
        if let Some(Operation::Scan(selection, call, slot @ None)) = self.instructions.last_mut().map(|last| &mut last.operation)
            && (call.keeps_name || selection.matchers.iter().any(|matcher| matcher.name() == NAME_LABEL && matcher.op() == MatchOp::Equal))
        {
            *slot = Some(aggregator);
        } else {
            self.emit(Operation::Transform(Transform::Aggregate(aggregator)), 0, grid);
        }
    }

    pub(super) fn negation(&mut self, input: &Expr, grid: Grid) -> Result<()> {
        self.expression(input, grid)?;
        self.emit(Operation::Constant(-1.0), 0, grid);
        let multiplication = Binary { operator: Operator::Multiply, is_filter: false, is_swapped: false };
        self.emit(Operation::Transform(Transform::WithScalar(multiplication)), 1, grid);
        Ok(())
    }

    pub(super) fn binary(&mut self, BinaryExpr { operator, left, right, modifiers, .. }: &BinaryExpr, grid: Grid) -> Result<()> {
        let has_scalar = left.is_scalar() || right.is_scalar();
        let is_swapped = if has_scalar { !right.is_scalar() } else { modifiers.is_group_right };
        for operand in if is_swapped { [right, left] } else { [left, right] } {
            self.expression(operand, grid)?;
        }
        let binary = Binary { operator: *operator, is_filter: operator.is_comparison() && !modifiers.returns_bool, is_swapped };
        let on = grouping(&modifiers.on);
        let operation = match operator {
            Operator::And => Operation::Set(SetOperator::And, on),
            Operator::Or => Operation::Set(SetOperator::Or, on),
            Operator::Unless => Operation::Set(SetOperator::Unless, on),
            _ if has_scalar => Operation::Transform(Transform::WithScalar(binary)),
            _ => Operation::Join(Join { operator: binary, on, copied: modifiers.copied.clone() }),
        };
        self.emit(operation, usize::from(has_scalar), grid);
        Ok(())
    }
}

fn grouping(list: &LabelList) -> Grouping {
    Grouping::new(list.names.clone(), list.is_inclusive)
}

fn fold(name: &str) -> Result<Fold> {
    Ok(match name {
        "sum" => Fold::Sum,
        "avg" => Fold::Avg,
        "min" => Fold::Min,
        "max" => Fold::Max,
        "count" => Fold::Count,
        "group" => Fold::Group,
        "stddev" => Fold::Stddev,
        "stdvar" => Fold::Stdvar,
        _ => return Err(unsupported(format_args!("the experimental aggregation {name}"))),
    })
}
