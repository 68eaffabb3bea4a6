//! The tables and functions of one statement. The binder and DataFusion's planner share them, so each table is looked up once.

use crate::declared;
use crate::numeric::typed_series;
use crate::parts::type_planner;
use crate::traversal::Visit;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::catalog::TableFunctionArgs;
use datafusion::common::{DFSchema, DataFusionError, Result, TableReference, plan_datafusion_err};
use datafusion::config::ConfigOptions;
use datafusion::datasource::cte_worktable::CteWorkTable;
use datafusion::datasource::provider_as_source;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::planner::{ContextProvider, ExprPlanner, RelationPlanner, TypePlanner};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{AggregateUDF, Expr, HigherOrderUDF, ScalarUDF, TableSource, WindowUDF};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::sql::parser::Statement;
use datafusion::sql::planner::object_name_to_table_reference;
use datafusion::sql::sqlparser::ast::{Query, TableFactor, Visitor};
use std::collections::{BTreeSet, HashMap};
use std::ops::ControlFlow;
use std::sync::{Arc, LazyLock};

/// A session does not expose its type planner. All sessions of version 2 have this one.
static TYPES: LazyLock<Arc<dyn TypePlanner>> = LazyLock::new(|| type_planner(crate::parts().type_planners));

/// The tables that a statement reads, without its CTEs and table functions.
///
/// # Errors
/// A name has too many parts.
pub fn table_references(statement: &Statement) -> Result<BTreeSet<TableReference>> {
    let mut finder = TableFinder::default();
    match statement {
        Statement::Statement(sql) => sql.visit(&mut finder).break_value().map_or(Ok(finder.found), Err),
        Statement::Explain(explain) => table_references(&explain.statement),
        _ => Ok(finder.found),
    }
}

#[derive(Default)]
struct TableFinder {
    /// For each enclosing query, its CTEs and how many of them are in scope. The visitor meets their queries first, and in order.
    ctes: Vec<(Vec<String>, usize)>,
    found: BTreeSet<TableReference>,
}

impl Visitor for TableFinder {
    type Break = DataFusionError;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<DataFusionError> {
        let ctes = query.with.iter().flat_map(|with| &with.cte_tables);
        let names: Vec<String> = ctes.map(|cte| super::nodes::normalized(&cte.alias.name)).collect();
        let in_scope = if query.with.as_ref().is_some_and(|with| with.recursive) { names.len() } else { 0 };
        self.ctes.push((names, in_scope));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<DataFusionError> {
        self.ctes.pop();
        if let Some((_, in_scope)) = self.ctes.last_mut() {
            *in_scope += 1;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<DataFusionError> {
        let TableFactor::Table { name, args: None, .. } = table else { return ControlFlow::Continue(()) };
        let name = object_name_to_table_reference(name.clone(), true).map_or_else(ControlFlow::Break, ControlFlow::Continue)?;
        let mut ctes = self.ctes.iter().flat_map(|(names, in_scope)| names.iter().take(*in_scope));
        if name.schema().is_some() || !ctes.any(|cte| cte == name.table()) {
            self.found.insert(name);
        }
        ControlFlow::Continue(())
    }
}

pub(super) struct Provider<'a> {
    pub state: &'a SessionState,
    tables: HashMap<TableReference, Arc<dyn TableSource>>,
    /// The columns of each table's primary key.
    pub keys: HashMap<TableReference, Vec<String>>,
}

impl<'a> Provider<'a> {
    pub(super) async fn load(state: &'a SessionState, statement: &Statement) -> Result<Self> {
        let (mut tables, mut keys) = (HashMap::new(), HashMap::new());
        for name in table_references(statement)? {
            if let Ok(dataset) = state.schema_for_ref(name.clone())
                && let Some(table) = dataset.table(name.table()).await?
            {
                keys.insert(name.clone(), declared::primary_key(table.as_ref()));
                tables.insert(name.clone(), declared::source(&name, table)?);
            }
        }
        Ok(Self { state, tables, keys })
    }

    pub(super) fn simplifier(&self) -> ExprSimplifier {
        let context = SimplifyContext::builder().with_config_options(self.state.config_options().clone());
        ExprSimplifier::new(context.with_query_execution_start_time(self.state.execution_props().query_execution_start_time).build())
    }
}

impl ContextProvider for Provider<'_> {
    fn get_table_source(&self, name: TableReference) -> Result<Arc<dyn TableSource>> {
        let defaults = &self.options().catalog;
        let table = self.tables.get(&name).cloned();
        table.ok_or_else(|| plan_datafusion_err!("table '{}' not found", name.resolve(&defaults.default_catalog, &defaults.default_schema)))
    }

    fn get_table_function_source(&self, name: &str, args: Vec<Expr>) -> Result<Arc<dyn TableSource>> {
        let function = self.state.table_functions().get(&name.to_ascii_lowercase());
        let function = function.ok_or_else(|| plan_datafusion_err!("table function '{name}' not found"))?;
        let simplifier = self.simplifier();
        let constants = args.iter().map(|arg| simplifier.simplify(simplifier.coerce(arg.clone(), &DFSchema::empty())?));
        let constants = constants.collect::<Result<Vec<_>>>()?;
        let rows = function.create_table_provider_with_args(TableFunctionArgs::new(&constants, self.state))?;
        Ok(provider_as_source(typed_series(name, &args, rows)))
    }

    fn create_cte_work_table(&self, name: &str, schema: SchemaRef) -> Result<Arc<dyn TableSource>> {
        Ok(provider_as_source(Arc::new(CteWorkTable::new(name, schema))))
    }

    fn get_expr_planners(&self) -> &[Arc<dyn ExprPlanner>] {
        self.state.expr_planners()
    }

    fn get_relation_planners(&self) -> &[Arc<dyn RelationPlanner>] {
        self.state.relation_planners()
    }

    fn get_type_planner(&self) -> Option<Arc<dyn TypePlanner>> {
        Some(TYPES.clone())
    }

    fn get_function_meta(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        self.state.scalar_functions().get(name).cloned()
    }

    fn get_higher_order_meta(&self, name: &str) -> Option<Arc<HigherOrderUDF>> {
        self.state.higher_order_functions().get(name).cloned()
    }

    fn get_aggregate_meta(&self, name: &str) -> Option<Arc<AggregateUDF>> {
        self.state.aggregate_functions().get(name).cloned()
    }

    fn get_window_meta(&self, name: &str) -> Option<Arc<WindowUDF>> {
        self.state.window_functions().get(name).cloned()
    }

    fn get_variable_type(&self, _: &[String]) -> Option<DataType> {
        None
    }

    fn options(&self) -> &ConfigOptions {
        self.state.config_options()
    }

    fn udf_names(&self) -> Vec<String> {
        self.state.scalar_functions().keys().cloned().collect()
    }

    fn higher_order_function_names(&self) -> Vec<String> {
        self.state.higher_order_functions().keys().cloned().collect()
    }

    fn udaf_names(&self) -> Vec<String> {
        self.state.aggregate_functions().keys().cloned().collect()
    }

    fn udwf_names(&self) -> Vec<String> {
        self.state.window_functions().keys().cloned().collect()
    }
}
