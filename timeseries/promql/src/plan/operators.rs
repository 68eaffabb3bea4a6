//! Planning of aggregations and binary operators.

use super::operation::{Operation, Transform};
use super::planner::{Planner, label_name, wrong_type};
use crate::error::{Result, unsupported};
use crate::labels::Grouping;
use crate::operators::aggregate::{Aggregator, Fold};
use crate::operators::binary::{Binary, Join, Kernel};
use crate::operators::rank::Order;
use crate::operators::sets::SetOperator;
use crate::time::Grid;
use promql_parser::parser::token::{self, TokenType};
use promql_parser::parser::value::ValueType;
use promql_parser::parser::{AggregateExpr, BinaryExpr, Expr, LabelModifier, VectorMatchCardinality};
use series_model::{MatchOp, NAME_LABEL};

impl Planner {
    pub(super) fn aggregate(&mut self, aggregate: &AggregateExpr, grid: Grid) -> Result<()> {
        let AggregateExpr { op, expr, param, modifier } = aggregate;
        let grouping = grouping(modifier.as_ref(), true);
        let Some(parameter) = param.as_deref() else {
            self.expression(expr, grid)?;
            self.emit_fold(Aggregator::new(fold(*op)?, grouping), grid);
            return Ok(());
        };
        let transform = match op.id() {
            token::T_COUNT_VALUES => return self.transform(Transform::CountValues(label_name(parameter)?, grouping), expr, &[], grid),
            _ if !is_scalar(parameter) => return Err(wrong_type(parameter, "a scalar")),
            token::T_TOPK => Transform::FirstK(Order::Descending, grouping),
            token::T_BOTTOMK => Transform::FirstK(Order::Ascending, grouping),
            token::T_LIMITK => Transform::FirstK(Order::Unchanged, grouping),
            token::T_QUANTILE => Transform::Quantile(grouping),
            _ => return Err(unsupported(format_args!("the aggregation {op}"))),
        };
        self.transform(transform, expr, &[parameter], grid)
    }

    /// Pushes the aggregation into a scan, unless the scan must keep its series to find duplicate labels.
    fn emit_fold(&mut self, aggregator: Aggregator, grid: Grid) {
        if let Some(Operation::Scan(selection, call, slot @ None)) = self.instructions.last_mut().map(|last| &mut last.operation)
            && (call.keeps_name || selection.matchers.iter().any(|matcher| matcher.name() == NAME_LABEL && matcher.op() == MatchOp::Equal))
        {
            *slot = Some(aggregator);
        } else {
            self.emit(Operation::Transform(Transform::Aggregate(aggregator)), 0, grid);
        }
    }

    pub(super) fn binary(&mut self, binary: &BinaryExpr, grid: Grid) -> Result<()> {
        let scalars = usize::from(is_scalar(&binary.lhs) || is_scalar(&binary.rhs));
        let is_swapped = match &binary.modifier {
            Some(modifier) if scalars == 0 => matches!(modifier.card, VectorMatchCardinality::OneToMany(_)),
            _ => is_scalar(&binary.lhs) && !is_scalar(&binary.rhs),
        };
        for operand in if is_swapped { [&binary.rhs, &binary.lhs] } else { [&binary.lhs, &binary.rhs] } {
            self.expression(operand, grid)?;
        }
        self.emit(binary_operation(binary, scalars > 0, is_swapped)?, scalars, grid);
        Ok(())
    }
}

fn is_scalar(expr: &Expr) -> bool {
    expr.value_type() == ValueType::Scalar
}

fn grouping(modifier: Option<&LabelModifier>, is_inclusive_by_default: bool) -> Grouping {
    let names = modifier.map(|modifier| modifier.labels().labels.clone()).unwrap_or_default();
    Grouping::new(names, modifier.map_or(is_inclusive_by_default, LabelModifier::is_include))
}

fn fold(op: TokenType) -> Result<Fold> {
    Ok(match op.id() {
        token::T_SUM => Fold::Sum,
        token::T_AVG => Fold::Avg,
        token::T_MIN => Fold::Min,
        token::T_MAX => Fold::Max,
        token::T_COUNT => Fold::Count,
        token::T_GROUP => Fold::Group,
        token::T_STDDEV => Fold::Stddev,
        token::T_STDVAR => Fold::Stdvar,
        _ => return Err(unsupported(format_args!("the aggregation {op}"))),
    })
}

fn binary_operation(binary: &BinaryExpr, has_scalar: bool, is_swapped: bool) -> Result<Operation> {
    let modifier = binary.modifier.clone().unwrap_or_default();
    if modifier.fill_values.lhs.or(modifier.fill_values.rhs).is_some() {
        return Err(unsupported("the modifier fill"));
    }
    let on = grouping(modifier.matching.as_ref(), false);
    let kernel = match binary.op.id() {
        token::T_LAND => return Ok(Operation::Set(SetOperator::And, on)),
        token::T_LOR => return Ok(Operation::Set(SetOperator::Or, on)),
        token::T_LUNLESS => return Ok(Operation::Set(SetOperator::Unless, on)),
        _ => kernel(binary.op, modifier.return_bool)?,
    };
    // Prometheus 2.42 keeps the metric name after `atan2`.
    let operator = Binary { kernel, is_swapped, keeps_name: matches!(kernel, Kernel::Filter(_)) || binary.op.id() == token::T_ATAN2 };
    Ok(if has_scalar {
        Operation::Transform(Transform::WithScalar(operator))
    } else {
        Operation::Join(Join { operator, on, copied: modifier.card.labels().map(|copied| copied.labels.clone()) })
    })
}

fn kernel(op: TokenType, returns_bool: bool) -> Result<Kernel> {
    let comparison = if returns_bool { Kernel::Test } else { Kernel::Filter };
    Ok(match op.id() {
        token::T_ADD => Kernel::Arithmetic(|a, b| a + b),
        token::T_SUB => Kernel::Arithmetic(|a, b| a - b),
        token::T_MUL => Kernel::Arithmetic(|a, b| a * b),
        token::T_DIV => Kernel::Arithmetic(|a, b| a / b),
        token::T_MOD => Kernel::Arithmetic(|a, b| a % b),
        token::T_POW => Kernel::Arithmetic(f64::powf),
        token::T_ATAN2 => Kernel::Arithmetic(f64::atan2),
        token::T_EQLC => comparison(f64::eq),
        token::T_NEQ => comparison(f64::ne),
        token::T_LSS => comparison(f64::lt),
        token::T_LTE => comparison(f64::le),
        token::T_GTR => comparison(f64::gt),
        token::T_GTE => comparison(f64::ge),
        _ => return Err(unsupported(format_args!("the operator {op}"))),
    })
}
