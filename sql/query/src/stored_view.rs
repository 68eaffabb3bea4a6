//! Deployed views: plans the stored SQL of a view, so that DataFusion inlines it into the query that reads it.

use crate::error::from_datafusion;
use access_policy::TableAccess;
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use datafusion::catalog::{CatalogProvider, CatalogProviderList, MemoryCatalogProviderList};
use datafusion::datasource::ViewTable;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use derived::Artifact;
use protocol::catalog::Catalog;
use sql_dialect::parse::at_run_time;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Plans the views of one session.
#[derive(Clone)]
pub(super) struct ViewPlanner {
    /// Returns a session without tables.
    pub new_session: Arc<dyn Fn() -> Result<SessionState> + Send + Sync>,
    /// The value of `now()` in views.
    pub now: Micros,
}

impl std::fmt::Debug for ViewPlanner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ViewPlanner").field("now", &self.now).finish_non_exhaustive()
    }
}

impl ViewPlanner {
    /// Plans `view` over `tables`. A view of an environment reads that environment's tables, or else production's.
    pub(super) async fn plan(&self, view: &Table, catalog: &Catalog, tables: Arc<dyn CatalogProvider>) -> Result<ViewTable> {
        let definition = catalog.definition(&view.name).ok_or_else(|| Error::not_found(format!("view '{}' is retired", view.name)))?;
        let resolve = |input: &str| catalog.resolve(definition.environment(), input).map_or_else(|| input.to_owned(), |t| t.name.clone());
        let artifact = Artifact::from_document(&definition.document)?.placed(&definition.name, resolve)?;
        check_opt_outs(&artifact, "", catalog)?;
        let plan = self.plan_sql(&view.name, &at_run_time(&artifact.sql, self.now), tables).await?;
        Ok(ViewTable::new(plan, Some(artifact.source)))
    }

    /// Plans the SQL of the view `name` over `tables`.
    pub(super) async fn plan_sql(&self, name: &str, sql: &str, tables: Arc<dyn CatalogProvider>) -> Result<LogicalPlan> {
        let mut session = (self.new_session)()?;
        let catalogs = MemoryCatalogProviderList::new();
        catalogs.register_catalog(session.config_options().catalog.default_catalog.clone(), tables);
        session.register_catalog_list(Arc::new(catalogs));
        let in_view = |e: Error| e.context(format!("view '{name}'"));
        let statement = sql_dialect::parse::parse(&session, sql).map_err(in_view)?;
        Ok(sql_dialect::resolve::plan(&session, statement, &[]).await.map_err(|e| in_view(from_datafusion(&e)))?.plan)
    }
}

/// These tables, with each view replaced by the stored tables that it reads.
///
/// # Errors
/// If the definition of a view does not decode.
pub fn stored_tables(catalog: &Catalog, mut tables: Vec<Arc<Table>>) -> Result<Vec<Arc<Table>>> {
    let mut found = BTreeMap::new();
    while let Some(table) = tables.pop() {
        let view = catalog.definition(&table.name).filter(|_| table.spec.is_view());
        if let (None, Some(view)) = (found.insert(table.id, table.clone()), view) {
            let artifact = Artifact::from_document(&view.document)?;
            tables.extend(artifact.inputs.iter().filter_map(|input| catalog.resolve(view.environment(), &input.name)).cloned());
        }
    }
    Ok(found.into_values().filter(|table| !table.spec.is_view()).collect())
}

/// Removes the columns of a view that are not granted.
pub(super) fn granted(view: ViewTable, access: &TableAccess) -> Result<ViewTable> {
    let plan = view.logical_plan();
    let columns = plan.schema().iter().filter(|(_, field)| access.is_granted(field.name())).map(Expr::from);
    let projected = LogicalPlanBuilder::from(plan.clone()).project(columns).and_then(LogicalPlanBuilder::build);
    Ok(ViewTable::new(projected.map_err(|e| from_datafusion(&e))?, None))
}

/// Refuses a view that would show subjects who have opted out.
fn check_opt_outs(view: &Artifact, environment: &str, catalog: &Catalog) -> Result<()> {
    view.inputs.iter().filter_map(|input| catalog.resolve(environment, &input.name)).try_for_each(|input| view.check_opt_out(input))
}

/// Whether a view can be planned, which listings such as `information_schema.tables` do.
pub(super) fn is_usable(view: &Table, catalog: &Catalog) -> bool {
    catalog.definition(&view.name).is_some_and(|definition| {
        let has_opt_outs = catalog
            .tables
            .irregular()
            .filter(|table| table.is_listed())
            .any(|table| table.spec.subject.as_ref().is_some_and(|subject| subject.opt_out.is_some()));
        let check = |view| check_opt_outs(&view, definition.environment(), catalog);
        !has_opt_outs || Artifact::from_document(&definition.document).and_then(check).is_ok()
    })
}
