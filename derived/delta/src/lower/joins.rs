//! Joins of every type as joins of the five [`JoinKind`]s, on keys that are columns.

use super::builder::{Builder, as_type, fields_of, positional};
use super::scope::{Scope, bind};
use crate::tree::{Join, JoinKind, NodeId, Operator, column};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::common::{DFSchema, JoinType, NullEquality, Result, ScalarValue};
use datafusion::logical_expr::{self as logical, Expr, ExprSchemable, lit};
use std::sync::Arc;

/// An input of a logical join.
pub(super) struct Side<'a> {
    pub node: NodeId,
    /// Bound to `node`.
    pub keys: Vec<Expr>,
    pub scope: Scope<'a>,
}

/// A node, and the positions of its join keys.
type Keyed = (NodeId, Vec<usize>);

pub(super) fn lower(builder: &mut Builder<'_>, join: &logical::Join, left: Side<'_>, right: Side<'_>) -> Result<NodeId> {
    let (left_keyed, right_keyed) = with_keys(builder, (left.node, left.keys), (right.node, right.keys))?;
    let (left_width, right_width) = (builder.fields(left_keyed.0).len(), builder.fields(right_keyed.0).len());
    let null_safe = join.null_equality == NullEquality::NullEqualsNull;
    // Returns the join, and the positions at which the logical left and right columns start in a pair.
    let oriented = |builder: &mut Builder<'_>, kind: JoinKind, is_mirrored: bool| -> Result<(NodeId, usize, usize)> {
        let (left_at, right_at) = if is_mirrored { (right_width, 0) } else { (0, left_width) };
        let position =
            |part: &Expr| left.scope.position(part).map(|at| left_at + at).or_else(|| right.scope.position(part).map(|at| right_at + at));
        let filter = join.filter.as_ref().map(|filter| bind(filter, position)).transpose()?;
        let (first, second) = if is_mirrored { (&right_keyed, &left_keyed) } else { (&left_keyed, &right_keyed) };
        Ok((add(builder, kind, first.clone(), second.clone(), null_safe, filter)?, left_at, right_at))
    };
    let columns = |start: usize, scope: &Scope<'_>| (start..start + scope.width()).map(column).collect::<Vec<_>>();
    let (kind, is_mirrored) = kind_of(join.join_type);
    let (node, left_at, right_at) = oriented(builder, kind, is_mirrored)?;
    let (kept, kept_width) = if is_mirrored { (&right.scope, right_width) } else { (&left.scope, left_width) };
    let output = match kind {
        JoinKind::Inner | JoinKind::Left => [columns(left_at, &left.scope), columns(right_at, &right.scope)].concat(),
        JoinKind::Semi | JoinKind::Anti => columns(0, kept),
        JoinKind::Mark => [columns(0, kept), vec![column(kept_width)]].concat(),
    };
    let fields = fields_of(&join.schema);
    let node = builder.project(node, output, fields.clone())?;
    if join.join_type != JoinType::Full {
        return Ok(node);
    }
    let (unmatched, ..) = oriented(builder, JoinKind::Anti, true)?;
    let nulls = fields[..left.scope.width()].iter().map(|field| ScalarValue::try_from(field.data_type()).map(lit));
    let padded = [nulls.collect::<Result<Vec<_>>>()?, columns(0, &right.scope)].concat();
    let unmatched = builder.project(unmatched, padded, fields.clone())?;
    builder.union(vec![node, unmatched], fields)
}

/// The kind of a join, and whether its inputs change places. A full join lacks its unmatched right rows.
fn kind_of(join_type: JoinType) -> (JoinKind, bool) {
    match join_type {
        JoinType::Inner => (JoinKind::Inner, false),
        JoinType::Left | JoinType::Full => (JoinKind::Left, false),
        JoinType::Right => (JoinKind::Left, true),
        JoinType::LeftSemi => (JoinKind::Semi, false),
        JoinType::RightSemi => (JoinKind::Semi, true),
        JoinType::LeftAnti => (JoinKind::Anti, false),
        JoinType::RightAnti => (JoinKind::Anti, true),
        JoinType::LeftMark => (JoinKind::Mark, false),
        JoinType::RightMark => (JoinKind::Mark, true),
    }
}

/// All pairs of rows.
pub(super) fn cross(builder: &mut Builder<'_>, left: NodeId, right: NodeId) -> Result<NodeId> {
    add(builder, JoinKind::Inner, (left, Vec::new()), (right, Vec::new()), false, None)
}

/// The rows in which `value` equals the first column of a row of `values`. They can have more columns than `rows`.
pub(super) fn having_value(builder: &mut Builder<'_>, rows: NodeId, value: Expr, values: NodeId) -> Result<NodeId> {
    let (left, right) = with_keys(builder, (rows, vec![value]), (values, vec![column(0)]))?;
    add(builder, JoinKind::Semi, left, right, false, None)
}

/// Makes the keys of both sides columns, of the left side's types.
fn with_keys(builder: &mut Builder<'_>, left: (NodeId, Vec<Expr>), right: (NodeId, Vec<Expr>)) -> Result<(Keyed, Keyed)> {
    let (left_schema, right_schema) = (builder.schema(left.0)?, builder.schema(right.0)?);
    let right_keys = right.1.into_iter().zip(&left.1).map(|(key, other)| as_type(key, &other.get_type(&left_schema)?, &right_schema));
    let right_keys = right_keys.collect::<Result<Vec<_>>>()?;
    Ok((builder.extend(left.0, left.1)?, builder.extend(right.0, right_keys)?))
}

fn add(builder: &mut Builder<'_>, kind: JoinKind, left: Keyed, right: Keyed, null_safe: bool, filter: Option<Expr>) -> Result<NodeId> {
    let ((left, left_keys), (right, right_keys)) = (left, right);
    let pair = [builder.fields(left), builder.fields(right)].concat();
    let pair_schema = positional(&pair);
    let (equals, condition) = (if null_safe { "<=>" } else { "=" }, filter.as_ref().map(|filter| format!(" and {filter}")));
    let description = format!("{kind:?} join on {left_keys:?} {equals} {right_keys:?}{}", condition.unwrap_or_default());
    let filter = filter.map(|filter| builder.compile(filter, &DFSchema::try_from(pair_schema.clone())?)).transpose()?;
    let fields = match kind {
        JoinKind::Inner | JoinKind::Left => pair,
        JoinKind::Semi | JoinKind::Anti => builder.fields(left),
        JoinKind::Mark => [builder.fields(left), vec![Arc::new(Field::new("mark", DataType::Boolean, true))]].concat(),
    };
    builder.add(Operator::Join(Join { kind, left, right, left_keys, right_keys, null_safe, filter, pair_schema }), fields, description)
}
