//! The structure of a plan, in an encoding that no literal or name can imitate, and that does not depend on how DataFusion displays plans.
//!
//! Nodes and expressions come in pre-order. Each has its kind, its own attributes and the number of its children. Every item is preceded
//! by its length. A column is its position among those of the node's inputs.

use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::tree_node::TreeNodeRecursion::Continue;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, LogicalPlan, SortExpr};
use sha2::{Digest, Sha256};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};

struct Encoder(Sha256);

/// The hash of a plan and of encoded settings.
pub(super) fn hash(plan: &LogicalPlan, settings: &[u8]) -> Result<String> {
    let mut encoder = Encoder(Sha256::new());
    encoder.put(settings);
    plan.schema().fields().iter().for_each(|field| encoder.put(field.name()));
    plan.apply_plans(|node| {
        encoder.node(node);
        node.apply_exprs(|root| root.apply(|expr| encoder.expr(expr, node).map(|()| Continue)))
    })?;
    Ok(hex::encode(encoder.0.finalize()))
}

impl Encoder {
    fn put(&mut self, item: impl AsRef<[u8]>) {
        self.0.update((item.as_ref().len() as u64).to_be_bytes());
        self.0.update(item);
    }

    fn tagged(&mut self, kind: &str, numbers: &[usize]) {
        self.put(kind);
        self.put(Vec::from_iter(numbers.iter().flat_map(|number| (*number as u64).to_be_bytes())));
    }

    fn order(&mut self, keys: &[SortExpr]) {
        keys.iter().for_each(|key| self.tagged("key", &[key.asc.into(), key.nulls_first.into()]));
    }

    fn node(&mut self, node: &LogicalPlan) {
        self.tagged("node", &[node.inputs().len(), node.schema().fields().len()]);
        node.schema().fields().iter().for_each(|field| self.put(field.data_type().to_string()));
        match node {
            LogicalPlan::TableScan(scan) => {
                self.put(scan.table_name.to_quoted_string());
                scan.projected_schema.fields().iter().for_each(|field| self.put(field.name()));
            }
            LogicalPlan::Projection(_) => self.put("project"),
            LogicalPlan::Filter(_) => self.put("filter"),
            LogicalPlan::Window(_) => self.put("window"),
            LogicalPlan::Distinct(_) => self.put("distinct"),
            LogicalPlan::Union(_) => self.put("union"),
            LogicalPlan::Values(_) => self.put("values"),
            LogicalPlan::Aggregate(aggregate) => self.tagged("aggregate", &[aggregate.group_expr.len()]),
            LogicalPlan::Join(join) => self.tagged(&join.join_type.to_string(), &[join.on.len()]),
            LogicalPlan::Limit(limit) => self.tagged("limit", &[limit.skip.is_some().into()]),
            LogicalPlan::Unnest(unnest) => self.tagged("unnest", &[unnest.options.preserve_nulls().into()]),
            LogicalPlan::Sort(sort) => self.order(&sort.expr),
            _ => self.put("other"),
        }
    }

    fn expr(&mut self, expr: &Expr, node: &LogicalPlan) -> Result<()> {
        let mut children = 0;
        expr.apply_children(|_| {
            children += 1;
            Ok(Continue)
        })?;
        self.tagged(expr.variant_name(), &[children]);
        match expr {
            Expr::Column(column) => {
                match node.inputs().iter().enumerate().find_map(|(side, input)| Some([side, input.schema().maybe_index_of_column(column)?]))
                {
                    Some(position) => self.tagged("column", &position),
                    None => self.put(column.quoted_flat_name()),
                }
            }
            Expr::OuterReferenceColumn(_, column) => self.put(column.quoted_flat_name()),
            Expr::Literal(value, _) => self.literal(value)?,
            Expr::BinaryExpr(binary) => self.put(binary.op.to_string()),
            Expr::Cast(cast) => self.put(cast.field.data_type().to_string()),
            Expr::TryCast(cast) => self.put(cast.field.data_type().to_string()),
            Expr::Case(case) => self.tagged("case", &[case.expr.is_some().into()]),
            Expr::Between(between) => self.tagged("between", &[between.negated.into()]),
            Expr::InList(list) => self.tagged("in", &[list.negated.into()]),
            Expr::Like(like) | Expr::SimilarTo(like) => self.tagged("like", &[like.negated.into(), like.case_insensitive.into()]),
            Expr::ScalarFunction(call) => self.put(call.name()),
            Expr::AggregateFunction(call) => {
                self.tagged(call.func.name(), &[call.params.args.len(), call.params.distinct.into()]);
                self.order(&call.params.order_by);
            }
            Expr::WindowFunction(call) => {
                self.tagged(call.fun.name(), &[call.params.args.len(), call.params.partition_by.len(), call.params.distinct.into()]);
                self.order(&call.params.order_by);
            }
            _ => {}
        }
        Ok(())
    }

    fn literal(&mut self, value: &ScalarValue) -> Result<()> {
        self.put(value.data_type().to_string());
        match RowConverter::new(vec![SortField::new(value.data_type())]) {
            Ok(converter) => self.put(converter.convert_columns(&[value.to_array()?])?.row(0)),
            Err(_) => self.put(value.to_string()),
        }
        Ok(())
    }
}
