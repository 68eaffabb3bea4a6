//! Lowering: turns a prepared logical plan into the operator tree.
//!
//! - `builder` adds nodes, and `scope` binds expressions to column positions.
//! - `joins` reduces all joins to five kinds.
//! - `constants` recognizes the subplans that read no table.
//! - `monotone` and `window_shapes` find the few rows that an expression or a window function depends on.

mod builder;
mod constants;
mod joins;
mod monotone;
mod scope;
mod window_shapes;

use crate::clock::has_clock;
use crate::error::Unsupported;
use crate::tree::{Aggregate, Call, NodeId, Operator, Scan, SortKey, TopK, Tree, Window};
use builder::{Builder, fields_of};
use datafusion::arrow::compute::SortOptions;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema, Result};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::logical_plan::SkipType;
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{self as logical, Expr, LogicalPlan, TableScan};
use datafusion::physical_expr::aggregate::LoweredAggregateBuilder;
use datafusion::physical_planner::create_window_expr_with_name;
use joins::Side;
use scope::{Scope, subqueries_of};
use sql_dialect::plan_traversal::TreeNode;
use std::collections::HashMap;

pub(crate) fn lower(plan: LogicalPlan, session: &SessionState) -> Result<Tree> {
    let mut lowering = Lowering { builder: Builder::new(session), shared: HashMap::new(), subplans: HashMap::new() };
    let root = lowering.plan(&plan)?;
    let Lowering { mut builder, shared: mut origins, subplans } = lowering;
    (0..builder.nodes.len()).try_for_each(|node| find_thresholds(&mut builder, node))?;
    let nodes = builder.nodes;
    origins.retain(|_, node| matches!(nodes[*node].operator, Operator::Aggregate(_) | Operator::TopK(_)));
    Ok(Tree { nodes, root, logical: plan, origins, windowed: HashMap::new(), subplans, binding: None })
}

fn find_thresholds(builder: &mut Builder<'_>, id: NodeId) -> Result<()> {
    let (input, exprs): (_, Vec<&Expr>) = match &builder.nodes[id].operator {
        Operator::Filter { input, predicate } => (builder.schema(*input)?, vec![&predicate.logical]),
        Operator::Project { input, columns } => (builder.schema(*input)?, columns.iter().map(|column| &column.logical).collect()),
        _ => return Ok(()),
    };
    // Keys pass through a reversible cast as they are.
    let computed = exprs.iter().enumerate().filter(|(_, expr)| !matches!(expr, Expr::Cast(cast) if cast.expr.try_as_col().is_some()));
    let inverses = computed.filter_map(|(at, expr)| Some((at, monotone::inverse(builder, expr, &input)?))).collect();
    builder.nodes[id].clock_uses = monotone::clock_uses(builder, &exprs, &input)?;
    builder.nodes[id].inverses = inverses;
    Ok(())
}

struct Lowering<'a> {
    builder: Builder<'a>,
    /// The subplans that read tables or keep state. An equal one, such as a CTE that is used twice, gets the same node.
    shared: HashMap<LogicalPlan, NodeId>,
    subplans: HashMap<NodeId, LogicalPlan>,
}

impl Lowering<'_> {
    /// A node with the columns of `plan`.
    fn plan(&mut self, plan: &LogicalPlan) -> Result<NodeId> {
        use LogicalPlan as Plan;
        let is_shared = matches!(plan, Plan::TableScan(_) | Plan::Aggregate(_) | Plan::Window(_))
            || matches!(plan, Plan::Sort(sort) if sort.fetch.is_some());
        if is_shared && let Some(node) = self.shared.get(plan) {
            return Ok(*node);
        }
        let node = crate::stack::grow(|| self.operator(plan))?;
        self.subplans.entry(node).or_insert_with(|| plan.clone());
        if is_shared {
            self.shared.insert(plan.clone(), node);
        }
        Ok(node)
    }

    fn operator(&mut self, plan: &LogicalPlan) -> Result<NodeId> {
        if let Some(description) = constants::describe(plan)? {
            return self.builder.add(Operator::Constant(Box::new(plan.clone())), fields_of(plan.schema()), description);
        }
        match plan {
            LogicalPlan::TableScan(scan) => self.scan(scan),
            LogicalPlan::SubqueryAlias(alias) => self.plan(&alias.input),
            LogicalPlan::Filter(filter) => {
                let input = self.plan(&filter.input)?;
                self.filter(input, filter.input.schema(), &split_conjunction(&filter.predicate))
            }
            LogicalPlan::Projection(projection) => {
                let (input, scope) = self.scope(&projection.input, &projection.expr)?;
                self.builder.project(input, scope.bind_all(&projection.expr)?, fields_of(&projection.schema))
            }
            LogicalPlan::Union(union) => {
                let inputs = union.inputs.iter().map(|input| self.plan(input)).collect::<Result<_>>()?;
                self.builder.union(inputs, fields_of(&union.schema))
            }
            LogicalPlan::Unnest(unnest) => {
                let lists: Vec<_> = unnest.list_type_columns.iter().map(|(column, list)| (column, list.depth)).collect();
                let description = format!("unnest {lists:?} {:?}", unnest.struct_type_columns);
                let operator = Operator::Unnest { input: self.plan(&unnest.input)?, logical: Box::new(unnest.clone()) };
                self.builder.add(operator, fields_of(&unnest.schema), description)
            }
            LogicalPlan::Join(join) => self.join(join),
            LogicalPlan::Aggregate(aggregate) => self.aggregate(aggregate),
            LogicalPlan::Window(window) => self.window(window),
            LogicalPlan::Sort(sort) => self.sort(sort),
            LogicalPlan::Limit(limit) => self.offset(limit),
            LogicalPlan::RecursiveQuery(_) => Err(Unsupported::new("it has a recursive query").into()),
            other => Err(Unsupported::new(format!("the operator '{}' has no delta rule", other.display())).into()),
        }
    }

    /// A node with the columns of `input`, followed by the values of the scalar subqueries in `exprs`.
    fn scope<'p>(&mut self, input: &'p LogicalPlan, exprs: impl IntoIterator<Item = &'p Expr>) -> Result<(NodeId, Scope<'p>)> {
        let node = self.plan(input)?;
        self.attach(node, input.schema(), exprs)
    }

    fn attach<'p>(&mut self, node: NodeId, schema: &'p DFSchema, exprs: impl IntoIterator<Item = &'p Expr>) -> Result<(NodeId, Scope<'p>)> {
        let (mut node, mut scope) = (node, Scope::new(schema));
        for subquery in subqueries_of(exprs)? {
            let value = self.single_row(&subquery.subquery)?;
            scope.add_subquery(subquery);
            node = joins::cross(&mut self.builder, node, value)?;
        }
        Ok((node, scope))
    }

    fn single_row(&mut self, subquery: &LogicalPlan) -> Result<NodeId> {
        let rows = self.plan(subquery)?;
        self.builder.add(Operator::SingleRow(rows), fields_of(subquery.schema()), "single row".into())
    }

    fn scan(&mut self, scan: &TableScan) -> Result<NodeId> {
        if scan.fetch.is_some() {
            return Err(Unsupported::new("it has a LIMIT without ORDER BY").into());
        }
        let name = &scan.table_name;
        let table = name.schema().map_or_else(|| name.table().to_owned(), |dataset| format!("{dataset}.{}", name.table()));
        let filters = scan.filters.iter().map(unqualified).collect::<Result<Vec<_>>>()?;
        let shown: Vec<&str> = scan.projected_schema.fields().iter().map(|field| field.name().as_str()).collect();
        let tested: Vec<&str> = filters.iter().flat_map(Expr::column_refs).map(|column| column.name.as_str()).collect();
        let stored = scan.source.schema();
        let read = stored.fields().iter().filter(|field| [&shown, &tested].iter().any(|names| names.contains(&field.name().as_str())));
        let schema = DFSchema::from_unqualified_fields(read.cloned().collect(), HashMap::new())?;
        let columns: Vec<String> = schema.fields().iter().map(|field| field.name().clone()).collect();
        let description = format!("scan {table} {columns:?}");
        let is_fixed = |filter: &&Expr| !has_clock(filter) && subqueries_of([*filter]).is_ok_and(|found| found.is_empty());
        let pushed = filters.iter().filter(is_fixed).cloned().collect();
        let node = self.builder.add(Operator::Scan(Scan { table, columns, filters: pushed }), fields_of(&schema), description)?;
        let node = self.filter(node, &schema, &filters.iter().flat_map(split_conjunction).collect::<Vec<_>>())?;
        let shown = shown.iter().map(|name| schema.index_of_column(&Column::new_unqualified(*name))).collect::<Result<Vec<_>>>()?;
        self.builder.select(node, &shown)
    }

    /// Conditions with subqueries come last, so that a changed subquery is tested against fewer rows.
    fn filter(&mut self, input: NodeId, schema: &DFSchema, conditions: &[&Expr]) -> Result<NodeId> {
        let (plain, nested): (Vec<&Expr>, Vec<&Expr>) =
            conditions.iter().copied().partition(|condition| subqueries_of([*condition]).is_ok_and(|found| found.is_empty()));
        let mut node = match conjunction(Scope::new(schema).bind_all(plain)?) {
            Some(predicate) => self.builder.filter(input, predicate)?,
            None => input,
        };
        for condition in nested {
            node = match scope::compared_to_subquery(condition) {
                // As a join key, a new value of the subquery is looked up.
                Some((value, subquery)) => {
                    let (rows, scope) = self.attach(node, schema, [value])?;
                    let found = self.single_row(&subquery.subquery)?;
                    joins::having_value(&mut self.builder, rows, scope.bind(value)?, found)?
                }
                None => {
                    let (rows, scope) = self.attach(node, schema, [condition])?;
                    self.builder.filter(rows, scope.bind(condition)?)?
                }
            };
            node = self.builder.select(node, &(0..schema.fields().len()).collect::<Vec<_>>())?;
        }
        Ok(node)
    }

    fn join(&mut self, join: &logical::Join) -> Result<NodeId> {
        let (left_keys, right_keys): (Vec<&Expr>, Vec<&Expr>) = join.on.iter().map(|(left, right)| (left, right)).unzip();
        let (node, scope) = self.scope(&join.left, left_keys.iter().copied().chain(&join.filter))?;
        let left = Side { node, keys: scope.bind_all(left_keys)?, scope };
        let (node, scope) = self.scope(&join.right, right_keys.iter().copied())?;
        let right = Side { node, keys: scope.bind_all(right_keys)?, scope };
        joins::lower(&mut self.builder, join, left, right)
    }

    fn aggregate(&mut self, aggregate: &logical::Aggregate) -> Result<NodeId> {
        let (input, scope) = (self.plan(&aggregate.input)?, Scope::new(aggregate.input.schema()));
        let (input, groups) = self.builder.extend(input, scope.bind_all(&aggregate.group_expr)?)?;
        let (schema, context) = (self.builder.schema(input)?, PhysicalPlanningContext::default());
        let bound = scope.bind_all(&aggregate.aggr_expr)?;
        let call = |expr: &Expr| {
            let builder = LoweredAggregateBuilder::new(expr, &schema, schema.as_arrow(), self.builder.properties(), &context);
            builder.build().map(|lowered| Call { function: lowered.aggregate, filter: lowered.filter })
        };
        let calls = bound.iter().map(call).collect::<Result<_>>()?;
        let description = format!("aggregate by {groups:?}: {}", builder::list(&bound));
        let operator = Operator::Aggregate(Aggregate { input, groups, calls, logical: aggregate.clone() });
        self.builder.add(operator, fields_of(&aggregate.schema), description)
    }

    fn window(&mut self, window: &logical::Window) -> Result<NodeId> {
        let (input, scope) = self.scope(&window.input, &window.window_expr)?;
        let bound = scope.bind_all(&window.window_expr)?;
        let Some(Expr::WindowFunction(first)) = bound.first() else {
            return Err(Unsupported::new("a window has no function").into());
        };
        let (input, partition) = self.builder.extend(input, first.params.partition_by.clone())?;
        let (schema, context) = (self.builder.schema(input)?, PhysicalPlanningContext::default());
        let call = |expr: &Expr| create_window_expr_with_name(expr, "window", &schema, self.builder.properties(), &context);
        let calls = bound.iter().map(call).collect::<Result<Vec<_>>>()?;
        let shapes = bound.iter().zip(&calls).map(|(call, physical)| window_shapes::shape(call, physical, schema.inner())).collect();
        let operator = Operator::Window(Window { input, partition, calls, order: first.params.order_by.clone(), shapes, edge: None });
        let (own, all) = (window.input.schema().fields().len(), schema.fields().len());
        let fields = [fields_of(&schema), fields_of(&window.schema).split_off(own)].concat();
        let node = self.builder.add(operator, fields, format!("window {}", builder::list(&bound)))?;
        self.builder.select(node, &(0..own).chain(all..all + bound.len()).collect::<Vec<_>>())
    }

    /// A table has no row order, so a sort without a limit is nothing.
    fn sort(&mut self, sort: &logical::Sort) -> Result<NodeId> {
        let input = self.plan(&sort.input)?;
        let Some(fetch) = sort.fetch else { return Ok(input) };
        let order = sort_keys(sort)?;
        let description = format!("first {fetch} by {}", describe_order(&order));
        self.builder.add(Operator::TopK(TopK { input, order, fetch, logical: sort.clone() }), fields_of(sort.input.schema()), description)
    }

    /// The top-k below an offset has applied its count already.
    fn offset(&mut self, limit: &logical::Limit) -> Result<NodeId> {
        let (LogicalPlan::Sort(sort), SkipType::Literal(skip)) = (limit.input.as_ref(), limit.get_skip_type()?) else {
            return Err(Unsupported::new("it has a LIMIT without ORDER BY").into());
        };
        let (input, order) = (self.plan(&limit.input)?, sort_keys(sort)?);
        let description = format!("skip {skip} by {}", describe_order(&order));
        self.builder.add(Operator::Offset { input, order, skip }, fields_of(sort.input.schema()), description)
    }
}

fn sort_keys(sort: &logical::Sort) -> Result<Vec<SortKey>> {
    let key = |key: &logical::SortExpr| {
        let column = key.expr.try_as_col().ok_or_else(|| Unsupported::new("a sort key is not a column"))?;
        let options = SortOptions { descending: !key.asc, nulls_first: key.nulls_first };
        Ok(SortKey { column: sort.input.schema().index_of_column(column)?, options })
    };
    sort.expr.iter().map(key).collect()
}

fn describe_order(order: &[SortKey]) -> String {
    order.iter().map(|key| format!("{} {}", key.column, key.options)).collect::<Vec<_>>().join(", ")
}

fn unqualified(expr: &Expr) -> Result<Expr> {
    let renamed = expr.clone().transform_up(|part| match part {
        Expr::Column(column) => Ok(Transformed::yes(Expr::Column(Column::new_unqualified(column.name)))),
        other => Ok(Transformed::no(other)),
    });
    Ok(renamed?.data)
}
