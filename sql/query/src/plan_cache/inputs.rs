//! The tables of a cached plan: checks that their names still mean the same, and binds the plan to the current session.
//!
//! A cached plan holds no table provider. Each use looks its names up as planning does, with the caller's rights and search path.
//! The providers that this returns carry the session's snapshot, access policy and read log.

use crate::table::TabletTable;
use common::ids::TableId;
use common::schema::Table;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{TableReference, internal_datafusion_err};
use datafusion::datasource::provider_as_source;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{LogicalPlan, TableScan, TableSource};
use sql_dialect::plan_traversal::PlanNode;
use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;

type Source = Arc<dyn TableSource>;

/// What one name of a statement stands for.
#[derive(PartialEq)]
struct Input {
    schema: SchemaRef,
    /// The table itself, or those that a view reads.
    tables: Vec<Arc<Table>>,
    /// The unbound plan of a view. It has the view's granted columns, and its value of `now()`.
    view: Option<LogicalPlan>,
}

/// All that a statement's plan takes from the catalog.
#[derive(PartialEq)]
pub(super) struct Inputs {
    names: Vec<TableReference>,
    inputs: Vec<Input>,
}

/// The providers of one session.
#[derive(Default)]
pub(super) struct Sources(HashMap<TableId, Source>);

impl Inputs {
    /// `None` unless the caller may read all names without restriction, and they are stored tables or views of those.
    pub(super) async fn look_up(session: &SessionState, names: &[TableReference]) -> Option<(Self, Sources)> {
        let (mut inputs, mut sources) = (Vec::new(), Sources::default());
        for name in names {
            let dataset = session.schema_for_ref(name.clone()).ok()?;
            let provider = dataset.table(name.table()).await.ok()??;
            inputs.push(sources.add_input(&provider_as_source(provider))?);
        }
        Some((Self { names: names.to_vec(), inputs }, sources))
    }

    pub(super) fn views(&self) -> impl Iterator<Item = &LogicalPlan> {
        self.inputs.iter().filter_map(|input| input.view.as_ref())
    }

    /// The session's providers, if every name still stands for the same.
    pub(super) async fn current(&self, session: &SessionState) -> Option<Sources> {
        let (found, sources) = Self::look_up(session, &self.names).await?;
        (found == *self).then_some(sources)
    }
}

impl Sources {
    fn add_input(&mut self, source: &Source) -> Option<Input> {
        let Some(view) = source.get_logical_plan() else {
            return Some(Input { schema: source.schema(), tables: vec![self.add(source)?], view: None });
        };
        let mut tables = Vec::new();
        let visited = view.apply_plans(|node| {
            if let LogicalPlan::TableScan(scan) = node {
                tables.push(self.add(&scan.source));
            }
            Ok(TreeNodeRecursion::Continue)
        });
        let tables = visited.ok().and(tables.into_iter().collect::<Option<Vec<_>>>())?;
        Some(Input { schema: source.schema(), tables, view: Some(unbind(view.into_owned())?) })
    }

    fn add(&mut self, source: &Source) -> Option<Arc<Table>> {
        let table = TabletTable::behind(source).filter(|table| table.restriction().is_none())?.table;
        self.0.insert(table.id, Arc::clone(source));
        Some(table)
    }

    /// Gives the scans of an unbound plan these providers.
    pub(super) fn bind(&self, plan: LogicalPlan) -> Option<LogicalPlan> {
        with_sources(plan, &|source| self.0.get(&(source.as_ref() as &dyn Any).downcast_ref::<Unbound>()?.table).cloned())
    }
}

/// Stands for a table in a cached plan. It cannot be scanned.
struct Unbound {
    table: TableId,
    schema: SchemaRef,
}

impl TableSource for Unbound {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }
}

/// The plan without its providers. `None` if it scans anything but stored tables.
pub(super) fn unbind(plan: LogicalPlan) -> Option<LogicalPlan> {
    with_sources(
        plan,
        &|source| Some(Arc::new(Unbound { table: TabletTable::behind(source)?.table.id, schema: source.schema() }) as Source),
    )
}

fn with_sources(plan: LogicalPlan, replacement: &dyn Fn(&Source) -> Option<Source>) -> Option<LogicalPlan> {
    let replaced = plan.transform_plans_up(|node| {
        let LogicalPlan::TableScan(scan) = node else { return Ok(Transformed::no(node)) };
        let source = replacement(&scan.source).ok_or_else(|| internal_datafusion_err!("the scan of {} is not cached", scan.table_name))?;
        Ok(Transformed::yes(LogicalPlan::TableScan(TableScan { source, ..scan })))
    });
    replaced.ok().map(|replaced| replaced.data)
}
