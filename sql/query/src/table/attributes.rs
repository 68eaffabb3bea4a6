//! Attribute pushdown: tells table scans which entries of the map of undeclared attributes a query reads.
//!
//! ```sql
//! select attrs->>'plan' from orders  -- the scan reads only the attribute `plan`
//! ```
//!
//! It is a hint, so a tablet may return other entries too.

use super::TabletTable;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::datasource::provider_as_source;
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The most attribute names in a hint. A query that reads more gets whole maps.
const MAX_ATTRIBUTES: usize = 64;

/// The plan with the hint in each scan that returns rows without an access restriction.
pub(crate) fn push_attributes(plan: LogicalPlan) -> Result<LogicalPlan> {
    let Some(attributes) = attributes_read(&plan)? else { return Ok(plan) };
    Ok(plan.transform_up(|node| Ok(with_attributes(node, &attributes)))?.data)
}

fn with_attributes(node: LogicalPlan, attributes: &[String]) -> Transformed<LogicalPlan> {
    let LogicalPlan::TableScan(scan) = node else { return Transformed::no(node) };
    let Some(table) = TabletTable::behind(&scan.source).filter(|table| table.grouping.is_none() && table.restriction().is_none()) else {
        return Transformed::no(LogicalPlan::TableScan(scan));
    };
    let source = provider_as_source(Arc::new(TabletTable { attributes: attributes.to_vec(), ..table }));
    Transformed::yes(LogicalPlan::TableScan(TableScan { source, ..scan }))
}

/// The names of the undeclared attributes that the plan reads. `None` if it reads none, or may use one of their maps as a whole.
pub(crate) fn attributes_read(plan: &LogicalPlan) -> Result<Option<Vec<String>>> {
    let mut maps = BTreeSet::new();
    plan.apply(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && scan.projected_schema.fields().iter().any(|field| field.data_type().is_nested())
            && let Some(source) = TabletTable::behind(&scan.source)
        {
            let family = source.table.undeclared.and_then(|id| source.table.family_by_id(id));
            maps.extend(family.map(|family| family.name.clone()));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    let result = match plan {
        LogicalPlan::Explain(explain) => explain.plan.schema(),
        LogicalPlan::Analyze(analyze) => analyze.input.schema(),
        _ => plan.schema(),
    };
    if maps.is_empty() || result.fields().iter().any(|field| maps.contains(field.name())) {
        return Ok(None);
    }
    let mut uses = MapUses { maps, names: BTreeSet::new() };
    let is_understood = plan.apply(|node| uses.visit_node(node))? != TreeNodeRecursion::Stop;
    Ok((is_understood && (1..=MAX_ATTRIBUTES).contains(&uses.names.len())).then(|| uses.names.into_iter().collect()))
}

/// Collects the constants of `map->'name'` and `map->>'name'`. A visit stops at any other use of a column with the name of a map.
struct MapUses {
    maps: BTreeSet<String>,
    names: BTreeSet<String>,
}

impl MapUses {
    fn visit_node(&mut self, node: &LogicalPlan) -> Result<TreeNodeRecursion> {
        use LogicalPlan::{Aggregate, Analyze, Explain, Filter, Join, Limit, Projection, Sort, SubqueryAlias, TableScan, Window};
        match node {
            // A column that is only passed on keeps its name.
            Projection(_) => node.apply_exprs(|expr| match expr {
                Expr::Column(_) => Ok(TreeNodeRecursion::Continue),
                _ => self.visit_expr(expr),
            }),
            SubqueryAlias(alias) => {
                let mut fields = alias.schema.fields().iter().zip(alias.input.schema().fields());
                Ok(if fields.all(|(a, b)| a.name() == b.name()) { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
            }
            TableScan(_) | Filter(_) | Aggregate(_) | Window(_) | Join(_) | Sort(_) | Limit(_) | Explain(_) | Analyze(_) => {
                node.apply_exprs(|expr| self.visit_expr(expr))
            }
            _ => Ok(TreeNodeRecursion::Stop),
        }
    }

    fn visit_expr(&mut self, expr: &Expr) -> Result<TreeNodeRecursion> {
        let ended = expr.apply(|part| {
            if let Expr::ScalarFunction(call) = part
                && matches!(call.name(), "json_get" | "json_get_text")
                && let [Expr::Column(map), Expr::Literal(name, _)] = call.args.as_slice()
                && self.maps.contains(&map.name)
                && let Some(Some(name)) = name.try_as_str()
            {
                self.names.insert(name.to_owned());
                return Ok(TreeNodeRecursion::Jump);
            }
            let is_other_use = match part {
                Expr::Column(column) => self.maps.contains(&column.name),
                Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_) => true,
                _ => false,
            };
            Ok(if is_other_use { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        Ok(if ended == TreeNodeRecursion::Stop { ended } else { TreeNodeRecursion::Continue })
    }
}
