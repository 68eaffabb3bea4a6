//! Plan equivalence by hash consing: gives the same number to subplans that return the same rows, whatever their names.
//!
//! Columns are compared by position. A subplan has no number if it has a volatile function, an outer reference, or an operator that
//! is not listed here.

use crate::table::TabletTable;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Expr, Join, LogicalPlan, TableScan, ident};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::collections::HashMap;
use std::sync::Arc;

/// Identifies a node while its plan is borrowed.
pub(super) fn address(plan: &LogicalPlan) -> usize {
    std::ptr::from_ref(plan).addr()
}

/// The plans of the subqueries in a node's expressions. They have the addresses that they have in the node.
pub(super) fn subqueries(plan: &LogicalPlan) -> Vec<Arc<LogicalPlan>> {
    let mut found = Vec::new();
    let _ = plan.apply_subplans(|node| {
        if let LogicalPlan::Subquery(subquery) = node {
            found.push(Arc::clone(&subquery.subquery));
        }
        Ok(TreeNodeRecursion::Continue)
    });
    found
}

#[derive(PartialEq, Eq, Hash)]
struct Signature {
    /// The kind of operator, and its options.
    operator: String,
    exprs: Vec<Expr>,
    inputs: Vec<usize>,
    /// The type of each column, and whether it is nullable.
    columns: Vec<(DataType, bool)>,
}

/// The numbers of the subplans of one plan.
#[derive(Default)]
pub(super) struct Signatures {
    numbers: HashMap<Signature, usize>,
    by_address: HashMap<usize, usize>,
}

impl Signatures {
    pub(super) fn of(plan: &LogicalPlan) -> Self {
        let mut all = Self::default();
        all.add(plan);
        all
    }

    pub(super) fn number(&self, plan: &LogicalPlan) -> Option<usize> {
        self.by_address.get(&address(plan)).copied()
    }

    fn add(&mut self, plan: &LogicalPlan) {
        subqueries(plan).iter().for_each(|subquery| self.add(subquery));
        plan.inputs().into_iter().for_each(|input| self.add(input));
        let number = match plan {
            LogicalPlan::SubqueryAlias(alias) => self.number(&alias.input),
            _ => self.signature(plan).map(|signature| {
                let next = self.numbers.len();
                *self.numbers.entry(signature).or_insert(next)
            }),
        };
        self.by_address.extend(number.map(|number| (address(plan), number)));
    }

    fn signature(&self, plan: &LogicalPlan) -> Option<Signature> {
        let inputs = plan.inputs().into_iter().map(|input| self.number(input)).collect::<Option<_>>()?;
        let (operator, exprs) = match plan {
            LogicalPlan::TableScan(scan) => self.scan(scan)?,
            LogicalPlan::Join(join) => self.join(join)?,
            _ => {
                let (operator, schema): (_, &DFSchema) = (operator(plan)?, plan.inputs().into_iter().next()?.schema());
                (operator, plan.expressions().into_iter().map(|expr| self.normalized(expr, &[schema])).collect::<Option<_>>()?)
            }
        };
        let columns = plan.schema().fields().iter().map(|field| (field.data_type().clone(), field.is_nullable())).collect();
        Some(Signature { operator, exprs, inputs, columns })
    }

    fn scan(&self, scan: &TableScan) -> Option<(String, Vec<Expr>)> {
        let source = match TabletTable::behind(&scan.source) {
            Some(table) => table.identity(),
            None => format!("{:p}", Arc::as_ptr(&source_as_provider(&scan.source).ok()?).cast::<()>()),
        };
        // Filters may use columns that the scan does not return.
        let filters = scan.filters.iter().map(|filter| self.renamed(filter.clone(), &|expr| Some(expr.try_as_col()?.name.clone())));
        Some((format!("scan {source} {:?} {:?}", scan.projection, scan.fetch), filters.collect::<Option<_>>()?))
    }

    fn join(&self, join: &Join) -> Option<(String, Vec<Expr>)> {
        let (left, right): (&DFSchema, &DFSchema) = (join.left.schema(), join.right.schema());
        let keys = join.on.iter().flat_map(|(l, r)| [self.normalized(l.clone(), &[left]), self.normalized(r.clone(), &[right])]);
        let filter = join.filter.iter().map(|filter| self.normalized(filter.clone(), &[left, right]));
        let operator = format!("join {:?} {:?} {} {}", join.join_type, join.null_equality, join.null_aware, join.on.len());
        Some((operator, keys.chain(filter).collect::<Option<_>>()?))
    }

    /// The expression with each column named by its input and its position there.
    fn normalized(&self, expr: Expr, inputs: &[&DFSchema]) -> Option<Expr> {
        self.renamed(expr, &|expr| {
            let column = expr.try_as_col()?;
            let mut found = inputs.iter().enumerate().filter_map(|(input, schema)| Some((input, schema.maybe_index_of_column(column)?)));
            found.next().filter(|_| found.next().is_none()).map(|(input, position)| format!("{input}.{position}"))
        })
    }

    /// The expression without aliases, with columns named by `name`, and with numbers for its subqueries.
    fn renamed(&self, expr: Expr, name: &dyn Fn(&Expr) -> Option<String>) -> Option<Expr> {
        let mut is_known = !expr.is_volatile();
        let renamed = expr.transform_up(|expr| {
            let replacement = match expr {
                Expr::Alias(alias) if alias.metadata.as_ref().is_none_or(|metadata| metadata.is_empty()) => Some(*alias.expr),
                Expr::Column(_) => name(&expr).map(ident),
                Expr::ScalarSubquery(query) => self.number(&query.subquery).map(|number| ident(format!("\0subquery {number}"))),
                Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_) | Expr::OuterReferenceColumn(..) => None,
                other => return Ok(Transformed::no(other)),
            };
            is_known &= replacement.is_some();
            Ok(Transformed::yes(replacement.unwrap_or_default()))
        });
        renamed.ok().filter(|_| is_known).map(|renamed| renamed.data)
    }
}

/// Everything that defines an operator besides its expressions and inputs.
fn operator(plan: &LogicalPlan) -> Option<String> {
    Some(match plan {
        LogicalPlan::Projection(_) => "projection".to_owned(),
        LogicalPlan::Filter(_) => "filter".to_owned(),
        LogicalPlan::Window(_) => "window".to_owned(),
        LogicalPlan::Union(_) => "union".to_owned(),
        LogicalPlan::Aggregate(aggregate) => format!("aggregate {}", aggregate.group_expr.len()),
        LogicalPlan::Limit(limit) => format!("limit {}", limit.skip.is_some()),
        LogicalPlan::Sort(sort) => {
            format!("sort {:?} {:?}", sort.expr.iter().map(|key| (key.asc, key.nulls_first)).collect::<Vec<_>>(), sort.fetch)
        }
        _ => return None,
    })
}
