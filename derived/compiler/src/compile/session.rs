//! DataFusion as a compiler: one session that knows schemas only, statements, and resolved plans.

use super::pruning::PruneColumns;
use crate::analysis::bounds::{END_FUNCTION, START_FUNCTION};
use common::schema::Table;
use common::{Error, Result};
use datafusion::arrow::datatypes::{DataType, SchemaRef, TimeUnit};
use datafusion::catalog::{CatalogProvider, MemoryCatalogProvider, MemorySchemaProvider};
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::{ColumnarValue, Expr, LogicalPlan, Volatility, create_udf};
use datafusion::optimizer::Optimizer;
use datafusion::prelude::SessionContext;
use datafusion::sql::parser::Statement;
use datafusion::sql::sqlparser::ast::{SetExpr, Statement as SqlStatement};
use futures::FutureExt;
use sql_dialect::declared::{self, Annotations};
use sql_dialect::parse::{
    RUN_TIME, WINDOW_END, WINDOW_START, parse, parse_as_written, placeholders, refusal, replace, without_clocks, without_semicolon,
};
use sql_dialect::plan_traversal::{PlanNode, TreeNode};
use sql_dialect::resolve;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// Makes an empty session with the gateway's dialect and functions. Its tables are not used.
pub type NewSession<'a> = &'a dyn Fn() -> Result<SessionContext>;

/// A definition's SQL, parsed but not yet planned.
#[derive(Clone, Debug)]
pub(crate) struct ParsedSql {
    /// Without a semicolon at its end.
    pub sql: String,
    /// Tables that it reads, `dataset.name`.
    pub reads: BTreeSet<String>,
    /// It uses window ends.
    pub uses_window: bool,
    /// It uses the scheduled time.
    pub uses_run_time: bool,
    /// With functions in place of window ends.
    statement: Statement,
}

/// A resolved plan.
#[derive(Debug)]
pub(crate) struct Plans {
    /// Before analysis, which forgets SQL types.
    pub planned: LogicalPlan,
    /// Types resolved, nothing moved.
    pub analyzed: LogicalPlan,
    /// Without columns that nothing reads: what decides the rows, and no more.
    pub pruned: LogicalPlan,
}

/// Reads and resolves SQL. A session's state takes longer to make than a definition to compile, so there is one for all.
pub(crate) struct Planner {
    state: SessionState,
    catalog: Arc<MemoryCatalogProvider>,
    /// Tables that the catalog has.
    schemas: HashMap<String, (SchemaRef, Annotations)>,
    pruning: Optimizer,
}

impl std::fmt::Debug for Planner {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Planner").field("tables", &self.schemas.len()).finish_non_exhaustive()
    }
}

impl Planner {
    /// A planner with the dialect and the functions of a session.
    pub fn new(session: &SessionContext) -> Self {
        let catalog = Arc::new(MemoryCatalogProvider::new());
        let pruning = Optimizer::with_rules(vec![Arc::new(PruneColumns)]);
        Self { state: compiler_state(session, &catalog), catalog, schemas: HashMap::new(), pruning }
    }

    /// A planner on the same tables for which the time of a run is an input, and `sql` in the form that it reads.
    pub fn with_clock(&self, sql: &str) -> (String, Self) {
        let (sql, state) = delta::with_clock(sql, &self.state);
        (sql, Self { state, catalog: self.catalog.clone(), schemas: HashMap::new(), pruning: self.pruning.clone() })
    }

    /// Its session.
    pub fn session(&self) -> &SessionState {
        &self.state
    }

    /// Lets SQL read a table, or read it as it is now.
    ///
    /// # Errors
    /// `Internal` if the table has no dataset.
    pub fn register(&mut self, table: &Table) -> Result<()> {
        let new = (table.arrow_schema(), declared::annotations(&table.spec));
        if self.schemas.get(&table.name) == Some(&new) {
            return Ok(());
        }
        let (dataset, name) =
            table.name.split_once('.').ok_or_else(|| Error::internal(format!("table '{}' has no dataset", table.name)))?;
        let schema = match self.catalog.schema(dataset) {
            Some(schema) => schema,
            None => {
                let schema = Arc::new(MemorySchemaProvider::new());
                self.catalog.register_schema(dataset, schema.clone()).map_err(|e| refusal(&e))?;
                schema
            }
        };
        schema.deregister_table(name).map_err(|e| refusal(&e))?;
        let empty = declared::in_memory(&table.spec, new.0.clone(), Vec::new()).map_err(|e| refusal(&e))?;
        schema.register_table(name.into(), Arc::new(empty)).map_err(|e| refusal(&e))?;
        self.schemas.insert(table.name.clone(), new);
        Ok(())
    }

    /// Reads one SELECT. What tells the time in it means the window's end, or without windows the scheduled time.
    ///
    /// # Errors
    /// A sentence: it is not one SELECT, or reads what has no `dataset.name`.
    pub fn read(&self, sql: &str, windowed: bool) -> Result<ParsedSql> {
        let sql = without_semicolon(sql.trim().trim_end_matches(';').trim_end());
        let sql = without_clocks(sql, if windowed { WINDOW_END } else { RUN_TIME });
        let (uses_window, uses_run_time) = check_placeholders(&sql, windowed)?;
        let statement = parse(&self.state, &with_functions(&sql))?;
        check_select(&statement)?;
        let mut reads = BTreeSet::new();
        for reference in resolve::table_references(&statement).map_err(|e| refusal(&e))? {
            match (reference.catalog(), reference.schema(), reference.table()) {
                (None, Some(dataset), name) => {
                    reads.insert(format!("{dataset}.{name}"));
                }
                _ => return Err(Error::invalid(format!("table '{reference}': write dataset.name"))),
            }
        }
        Ok(ParsedSql { sql, reads, uses_window, uses_run_time, statement })
    }

    /// Resolves SQL against the schemas of the tables that are [registered](Self::register).
    ///
    /// # Errors
    /// What does not resolve, as DataFusion says it.
    pub fn plan(&self, parsed: &ParsedSql) -> Result<Plans> {
        let planned = self.planned(parsed)?;
        let analyzed = self.analyzed(planned.clone())?;
        let pruned = self.pruning.optimize(analyzed.clone(), &self.state, |_, _| {}).map_err(|e| refusal(&e))?;
        let plans = Plans { planned, analyzed, pruned };
        if needs_decorrelation(&plans.analyzed)? && needs_decorrelation(&self.optimized(&plans)?)? {
            return Err(Error::invalid(
                "cannot decorrelate a subquery: compare its columns with those of the outer query using only =, \
                 write EXISTS for an IN that may be null, or join the tables",
            ));
        }
        Ok(plans)
    }

    fn planned(&self, parsed: &ParsedSql) -> Result<LogicalPlan> {
        let planned = resolve::plan(&self.state, parsed.statement.clone(), &[]).now_or_never();
        let plan = planned.ok_or_else(|| Error::internal("planning against schemas alone waited for something"))?;
        Ok(plan.map_err(|e| refusal(&e))?.plan)
    }

    fn analyzed(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        self.state.analyzer().execute_and_check(plan, self.state.config_options(), |_, _| {}).map_err(|e| refusal(&e))
    }

    /// The constructs of a query whose values can differ from PostgreSQL's.
    ///
    /// # Errors
    /// As [`Self::plan`].
    pub fn deviations(&self, parsed: &ParsedSql) -> Result<Vec<sql_dialect::Deviation>> {
        let Statement::Statement(written) = parse_as_written(&self.state, &parsed.sql)? else { return Err(one_select("DDL")) };
        let planned = self.planned(parsed)?;
        Ok(sql_dialect::deviations(&written, &planned, &self.analyzed(planned.clone())?))
    }

    /// A plan as it would run. It takes longer than all else here, so it is made only for who asks.
    ///
    /// # Errors
    /// What does not resolve, as DataFusion says it.
    pub fn optimized(&self, plans: &Plans) -> Result<LogicalPlan> {
        self.state.optimizer().optimize(plans.analyzed.clone(), &self.state, |_, _| {}).map_err(|e| refusal(&e))
    }
}

/// The SQL with functions in place of window ends and the scheduled time.
fn with_functions(sql: &str) -> String {
    if !sql.contains('$') {
        return sql.to_owned();
    }
    replace(sql, |name| match name {
        WINDOW_START => Some(format!("{START_FUNCTION}()")),
        WINDOW_END | RUN_TIME => Some(format!("{END_FUNCTION}()")),
        _ => None,
    })
}

/// The state of a session that has the placeholder functions for window ends, and the tables of `catalog`.
fn compiler_state(session: &SessionContext, catalog: &Arc<MemoryCatalogProvider>) -> SessionState {
    for name in [START_FUNCTION, END_FUNCTION] {
        let timestamp = DataType::Timestamp(TimeUnit::Microsecond, None);
        let never =
            Arc::new(|_: &[ColumnarValue]| datafusion::common::exec_err!("a window's end is not known when a definition is compiled"));
        // Volatile, so that no rule evaluates it.
        session.register_udf(create_udf(name, Vec::new(), timestamp, Volatility::Volatile, never));
    }
    session.register_catalog(session.state().config_options().catalog.default_catalog.clone(), catalog.clone());
    session.state()
}

/// Whether a plan has a subquery that must become a join before it can execute.
fn needs_decorrelation(plan: &LogicalPlan) -> Result<bool> {
    let mut found = false;
    let look = |node: &LogicalPlan| {
        node.apply_exprs(|e| {
            found |= e.exists(|e| Ok(matches!(e, Expr::OuterReferenceColumn(..) | Expr::Exists(_) | Expr::InSubquery(_))))?;
            Ok(TreeNodeRecursion::Continue)
        })
    };
    plan.apply_plans(look).map_err(|e| refusal(&e))?;
    Ok(found)
}

/// Whether the SQL uses window ends, and the scheduled time; it may use no other placeholder.
fn check_placeholders(sql: &str, windowed: bool) -> Result<(bool, bool)> {
    let (mut uses_window, mut uses_run_time) = (false, false);
    if !sql.contains('$') {
        return Ok((false, false));
    }
    for (_, name) in placeholders(sql) {
        match name.as_str() {
            WINDOW_START | WINDOW_END => uses_window = true,
            RUN_TIME if windowed => {
                return Err(Error::invalid("run_time is available only in a table without a window: write {{ window.end }}"));
            }
            RUN_TIME => uses_run_time = true,
            other => {
                return Err(Error::invalid(format!(
                    "parameter '{other}' is unknown: write {{{{ window.start }}}} and {{{{ window.end }}}}, or a variable"
                )));
            }
        }
    }
    Ok((uses_window, uses_run_time))
}

fn check_select(statement: &Statement) -> Result<()> {
    let Statement::Statement(inner) = statement else { return Err(one_select("DDL")) };
    let SqlStatement::Query(query) = inner.as_ref() else {
        return Err(one_select(inner.to_string().split_whitespace().next().unwrap_or_default()));
    };
    match query.body.as_ref() {
        SetExpr::Insert(_) | SetExpr::Update(_) if query.locks.is_empty() => Err(one_select("a change of data")),
        _ => Ok(()),
    }
}

fn one_select(found: &str) -> Error {
    Error::invalid(format!("a derived table's SQL is one SELECT (WITH is allowed), found {found}: remove the rest"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_semicolon_before_a_final_comment_is_dropped() {
        let planner = Planner::new(&crate::testing::session().unwrap());
        for sql in ["select ';' as s; -- the end", "select ';' as s ;; /* the; end */\n", "select ';' as s;"] {
            assert_eq!(planner.read(sql, true).unwrap().sql, "select ';' as s");
        }
        assert!(planner.read("select 1; select 2; -- the end", true).is_err());
    }

    #[test]
    fn distinct_on_may_have_more_columns_than_its_input() {
        let planner = Planner::new(&crate::testing::session().unwrap());
        let rows = "(select 1 as k, 2 as x, 3 as y, 4 as z) t";
        for sql in [
            format!("select distinct on (k) k, x, y, z, x + 1 as w from {rows} order by k, x"),
            // The inherited order adds a hidden column.
            format!("select x from (select distinct on (k) * from {rows} order by k, x) d where y = z"),
            // The input is too narrow only after the first pass.
            format!("select c from (select distinct on (k) k, k + 1 as a, k + 2 as b, k + 3 as c from {rows}) d"),
        ] {
            let plans = planner.plan(&planner.read(&sql, false).unwrap()).unwrap();
            assert_eq!(plans.pruned.schema().columns(), plans.analyzed.schema().columns(), "{sql}");
        }
    }

    #[test]
    fn functions_in_place_of_window_ends_keep_places() {
        assert_eq!(WINDOW_START.len(), START_FUNCTION.len() + "()".len());
        assert_eq!(WINDOW_END.len(), END_FUNCTION.len() + "()".len());
    }
}
