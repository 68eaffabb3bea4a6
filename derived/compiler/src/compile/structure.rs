//! The structure of a plan, in an encoding that no literal or name can imitate, and that does not depend on how DataFusion displays plans.
//!
//! Nodes and expressions come in pre-order. Each has its kind, its own attributes and the number of its children. Every item is preceded
//! by its length. A column is its position among those of the node's inputs.
//!
//! Deployed definitions hold the hash of this encoding, so it must not change. The rare attributes go into a second one, the *details*.

use datafusion::arrow::row::{RowConverter, SortField};
use datafusion::common::tree_node::TreeNodeRecursion::Continue;
use datafusion::common::{Result, ScalarValue};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Distinct, Expr, GroupingSet, LogicalPlan, SortExpr};
use sha2::{Digest, Sha256};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::collections::BTreeMap;

struct Encoder(Sha256);

#[derive(PartialEq)]
pub(super) struct Hashes {
    pub structure: String,
    /// Of the structure and the details.
    pub complete: String,
}

/// The hashes of a plan and of encoded settings.
pub(super) fn hashes(plan: &LogicalPlan, settings: &[u8]) -> Result<Hashes> {
    let (mut encoder, mut details) = (Encoder(Sha256::new()), Encoder(Sha256::new()));
    encoder.put(settings);
    plan.schema().fields().iter().for_each(|field| encoder.put(field.name()));
    plan.apply_plans(|node| {
        encoder.node(node);
        details.put(node_details(node)?);
        node.apply_exprs(|root| {
            root.apply(|expr| {
                details.put(expr_details(expr));
                encoder.expr(expr, node).map(|()| Continue)
            })
        })
    })?;
    let structure = hex::encode(encoder.0.finalize());
    details.put(&structure);
    Ok(Hashes { structure, complete: hex::encode(details.0.finalize()) })
}

fn node_details(node: &LogicalPlan) -> Result<String> {
    Ok(match node {
        // The arguments of a table function are only in its provider.
        LogicalPlan::TableScan(scan) if scan.table_name.table().ends_with("()") => format!("{:?}", source_as_provider(&scan.source)?),
        LogicalPlan::TableScan(scan) => format!("{:?}", scan.fetch),
        LogicalPlan::Join(join) => format!("{:?}", (join.null_equality, join.null_aware)),
        LogicalPlan::Sort(sort) => format!("{:?}", sort.fetch),
        LogicalPlan::Distinct(Distinct::On(distinct)) => {
            let order = Vec::from_iter(distinct.sort_expr.iter().flatten().map(|key| (key.asc, key.nulls_first)));
            format!("{:?}", (distinct.on_expr.len(), order))
        }
        LogicalPlan::Unnest(unnest) => format!("{:?}", (&unnest.list_type_columns, &unnest.struct_type_columns)),
        LogicalPlan::RecursiveQuery(query) => format!("{:?}", (&query.name, query.is_distinct)),
        LogicalPlan::EmptyRelation(empty) => empty.produce_one_row.to_string(),
        // An outer reference finds its column by name.
        LogicalPlan::SubqueryAlias(subquery) => subquery.alias.to_quoted_string(),
        LogicalPlan::Extension(_) => node.display().to_string(),
        _ => String::new(),
    })
}

fn expr_details(expr: &Expr) -> String {
    match expr {
        Expr::Alias(alias) => alias.name.clone(),
        Expr::Literal(_, Some(metadata)) => format!("{:?}", metadata.inner()),
        Expr::Cast(cast) => format!("{:?}", BTreeMap::from_iter(cast.field.metadata())),
        Expr::TryCast(cast) => format!("{:?}", BTreeMap::from_iter(cast.field.metadata())),
        Expr::Like(like) | Expr::SimilarTo(like) => format!("{:?}", like.escape_char),
        Expr::AggregateFunction(call) => format!("{:?}", call.params.null_treatment),
        Expr::WindowFunction(call) => format!("{:?} {}", call.params.null_treatment, call.params.window_frame),
        Expr::Exists(test) => test.negated.to_string(),
        Expr::InSubquery(test) => test.negated.to_string(),
        Expr::SetComparison(test) => format!("{:?}", (test.op, test.quantifier)),
        Expr::GroupingSet(GroupingSet::Rollup(_)) => "rollup".into(),
        Expr::GroupingSet(GroupingSet::Cube(_)) => "cube".into(),
        Expr::GroupingSet(GroupingSet::GroupingSets(sets)) => format!("{:?}", Vec::from_iter(sets.iter().map(Vec::len))),
        Expr::Unnest(unnest) => unnest.outer.to_string(),
        Expr::HigherOrderFunction(call) => call.func.name().into(),
        Expr::Lambda(lambda) => format!("{:?}", lambda.params),
        Expr::LambdaVariable(variable) => variable.name.clone(),
        _ => String::new(),
    }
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
