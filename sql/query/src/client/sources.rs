//! Query lineage: a plan goes in, and an edge to each stored table that it reads comes out.

use crate::authorization::MAX_CARRIERS;
use crate::table::{TabletTable, attributes_read};
use common::schema::{CopiedColumn, CopySource, Table, TableKind};
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Result, TableReference};
use datafusion::logical_expr::{LogicalPlan, LogicalPlanBuilder, TableScan};
use derived::analysis::lineage::{ColumnRef, of_columns};
use derived::analysis::partitioning::carriers;
use sql_dialect::plan_traversal::PlanNode;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The edges name each result column by its position.
pub(super) fn of(plan: LogicalPlan) -> Result<Vec<CopySource>> {
    let mut tables = BTreeMap::new();
    let plan = with_table_ids(plan, &mut tables)?;
    let (columns, attributes) = (of_columns(&plan), attributes_read(&plan)?);
    let edge = |(label, table): (&String, &Arc<Table>)| {
        let (mut edge, mut read) = (CopySource { table: Some(table.id), name: table.name.clone(), ..CopySource::default() }, Vec::new());
        edge.follow(table);
        for (at, sources) in columns.iter().enumerate() {
            for ColumnRef { column, .. } in sources.iter().filter(|source| source.table == *label) {
                let from = &mut edge.columns.entry(at.to_string()).or_default().from;
                match attributes.as_ref().filter(|_| table.spec.undeclared_family() == Some(column.as_str())) {
                    Some(names) => from.extend(names.iter().map(|name| [column.as_str(), name].join(CopiedColumn::MEMBER))),
                    None => _ = from.insert(column.clone()),
                }
                read.push(column.clone());
            }
        }
        // A column of another table can carry one that a join compares it with.
        let others =
            Vec::from_iter(table.arrow_schema().fields().iter().map(|field| field.name().clone()).filter(|name| !read.contains(name)));
        for column in read.into_iter().chain(others).take(MAX_CARRIERS) {
            let source = ColumnRef { table: label.clone(), column };
            edge.carriers.extend(carriers(&plan, &source).and_then(|found| Some((source.column, found.first()?.to_string()))));
        }
        edge
    };
    Ok(tables.iter().filter(|(_, table)| table.kind != TableKind::System).map(edge).collect())
}

/// Inlines views, and names each scan after its table's id, because a query can spell one table in several ways.
fn with_table_ids(plan: LogicalPlan, tables: &mut BTreeMap<String, Arc<Table>>) -> Result<LogicalPlan> {
    let rewrite = |node| {
        let LogicalPlan::TableScan(scan) = node else { return Ok(Transformed::no(node)) };
        if let Some(view) = scan.source.get_logical_plan() {
            let view = LogicalPlanBuilder::from(with_table_ids(view.into_owned(), tables)?);
            let view = if let Some(projection) = scan.projection.clone() { view.select(projection)? } else { view };
            return view.alias(scan.table_name.clone())?.build().map(Transformed::yes);
        }
        let Some(stored) = TabletTable::behind(&scan.source) else { return Ok(Transformed::no(LogicalPlan::TableScan(scan))) };
        let table_name = TableReference::partial("$stored", stored.table.id.to_string());
        tables.insert(table_name.to_string(), stored.table);
        Ok(Transformed::yes(LogicalPlan::TableScan(TableScan { table_name, ..scan })))
    };
    Ok(plan.transform_plans_up(rewrite)?.data)
}
