//! The list of nodes under construction. Expressions that it takes are bound to positions.

use crate::clock;
use crate::error::Unsupported;
use crate::tree::{Node, NodeId, Operator, Scalar, column, column_name, position_of};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::common::{DFSchema, Result};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::execution_props::ExecutionProps;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{Expr, ExprSchemable, cast};
use datafusion::physical_expr::create_physical_expr;
use std::sync::Arc;

/// A step keeps the changes of every node. A hand-written query has some dozens.
const MAX_NODES: usize = 5000;

pub(super) struct Builder<'a> {
    pub nodes: Vec<Node>,
    session: &'a SessionState,
}

pub(super) fn fields_of(schema: &DFSchema) -> Vec<FieldRef> {
    schema.fields().to_vec()
}

/// A schema of nullable fields that are named after their positions.
pub(super) fn positional(fields: &[FieldRef]) -> SchemaRef {
    let rename = |(at, field): (usize, &FieldRef)| field.as_ref().clone().with_name(column_name(at)).with_nullable(true);
    Arc::new(Schema::new(fields.iter().enumerate().map(rename).collect::<Vec<_>>()))
}

pub(super) fn list(exprs: &[Expr]) -> String {
    exprs.iter().map(Expr::to_string).collect::<Vec<_>>().join(", ")
}

impl<'a> Builder<'a> {
    pub fn new(session: &'a SessionState) -> Self {
        Self { nodes: Vec::new(), session }
    }

    pub fn properties(&self) -> &'a ExecutionProps {
        self.session.execution_props()
    }

    pub fn fields(&self, node: NodeId) -> Vec<FieldRef> {
        self.nodes[node].schema.fields().to_vec()
    }

    pub fn schema(&self, node: NodeId) -> Result<DFSchema> {
        DFSchema::try_from(self.nodes[node].schema.clone())
    }

    pub fn add(&mut self, operator: Operator, fields: Vec<FieldRef>, description: String) -> Result<NodeId> {
        if self.nodes.len() == MAX_NODES {
            return Err(Unsupported::new(format!("its plan has more than {MAX_NODES} operators")).into());
        }
        let (is_stateful, clock_uses, inverses, arranged_by) = Default::default();
        self.nodes.push(Node { operator, schema: positional(&fields), description, is_stateful, clock_uses, inverses, arranged_by });
        Ok(self.nodes.len() - 1)
    }

    /// An expression with the clock reads it from one more column.
    pub fn compile(&self, logical: Expr, schema: &DFSchema) -> Result<Scalar> {
        let context = PhysicalPlanningContext::default();
        let physical = if clock::has_clock(&logical) {
            let fields = [fields_of(schema), vec![Arc::new(Field::new("", clock::TYPE, true))]].concat();
            let bound = clock::replaced(&logical, &column(fields.len() - 1))?;
            create_physical_expr(&bound, &DFSchema::try_from(positional(&fields))?, self.properties(), &context)?
        } else {
            create_physical_expr(&logical, schema, self.properties(), &context)?
        };
        Ok(Scalar { logical, physical })
    }

    pub fn filter(&mut self, input: NodeId, predicate: Expr) -> Result<NodeId> {
        let description = format!("filter {predicate}");
        let predicate = self.compile(predicate, &self.schema(input)?)?;
        self.add(Operator::Filter { input, predicate }, self.fields(input), description)
    }

    /// A projection with these fields, or `input` itself if that changes nothing.
    pub fn project(&mut self, input: NodeId, exprs: Vec<Expr>, fields: Vec<FieldRef>) -> Result<NodeId> {
        if positional(&fields) == self.nodes[input].schema && exprs.iter().enumerate().all(|(at, expr)| position_of(expr) == Some(at)) {
            return Ok(input);
        }
        let (schema, description) = (self.schema(input)?, format!("project {}", list(&exprs)));
        let exprs = exprs.into_iter().zip(&fields).map(|(expr, field)| as_type(expr, field.data_type(), &schema));
        let columns = exprs.map(|expr| self.compile(expr?, &schema)).collect::<Result<_>>()?;
        self.add(Operator::Project { input, columns }, fields, description)
    }

    /// The columns at these positions.
    pub fn select(&mut self, input: NodeId, columns: &[usize]) -> Result<NodeId> {
        let fields = self.fields(input);
        self.project(input, columns.iter().map(|&at| column(at)).collect(), columns.iter().map(|&at| fields[at].clone()).collect())
    }

    /// Appends those of `values` that are not columns yet. Returns the node, and the position of each value in it.
    pub fn extend(&mut self, input: NodeId, values: Vec<Expr>) -> Result<(NodeId, Vec<usize>)> {
        let (schema, mut fields) = (self.schema(input)?, self.fields(input));
        let (mut exprs, mut positions): (Vec<Expr>, _) = ((0..fields.len()).map(column).collect(), Vec::new());
        for value in values {
            positions.push(position_of(&value).unwrap_or(exprs.len()));
            if position_of(&value).is_none() {
                fields.push(value.to_field(&schema)?.1);
                exprs.push(value);
            }
        }
        Ok((self.project(input, exprs, fields)?, positions))
    }

    /// The first columns of `input`, with the types and the metadata of `fields`.
    pub fn conform(&mut self, input: NodeId, fields: Vec<FieldRef>) -> Result<NodeId> {
        self.project(input, (0..fields.len()).map(column).collect(), fields)
    }

    pub fn union(&mut self, inputs: Vec<NodeId>, fields: Vec<FieldRef>) -> Result<NodeId> {
        let inputs = inputs.into_iter().map(|input| self.conform(input, fields.clone())).collect::<Result<_>>()?;
        self.add(Operator::Union(inputs), fields, "union".into())
    }
}

/// Casts an expression unless it has the type already. Keys are compared as bytes, so their types must be the same to the last detail.
pub(super) fn as_type(expr: Expr, ty: &DataType, schema: &DFSchema) -> Result<Expr> {
    Ok(if expr.get_type(schema)? == *ty { expr } else { cast(expr, ty.clone()) })
}
