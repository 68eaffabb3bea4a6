//! The direct path for key lookups: SQL text and parameters go in, and one record batch comes out, without DataFusion's planner.
//!
//! ```sql
//! select at, kind from raw.events where user_id = $1 and at >= '2026-01-01' order by at desc limit 20
//! ```
//!
//! The batch has the schema and the rows that ordinary planning gives. The direct path never rejects a statement. If there is any
//! doubt, it returns nothing, and the caller plans the statement.
//!
//! - `lexer` splits a statement into its shape and its literals.
//! - `syntax` parses the shape, and `plan` binds it to a table. [`KeyLookups`] caches the plans by shape.
//! - `prepared` keeps a plan for a prepared statement, whose executions then skip the lexer too.
//! - `literal` converts literals and parameters to key values.
//! - `columns` builds the batch from stored rows.

mod columns;
mod lexer;
mod literal;
mod plan;
mod prepared;
mod syntax;
#[cfg(test)]
mod tests;

use crate::authorization::{Caller, ReadLog};
use cluster_client::Cluster;
pub use columns::columns_of_rows;
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::metrics::{Counter, counter};
use common::row::Row;
use common::schema::{Table, TableKind};
use common::version::VersionMap;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use lexer::Lexed;
use literal::Values;
use parking_lot::RwLock;
use plan::Plan;
pub use prepared::PreparedLookup;
use protocol::connectors::captured;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};
use tokio::sync::Semaphore;

/// The longest statement that is examined.
pub const MAX_SQL_BYTES: usize = 4 << 10;
/// The most rows of a result.
const MAX_ROWS: usize = 1000;
/// The most stored bytes of a result.
const MAX_RESULT_BYTES: usize = 1 << 20;
/// The size of the plan cache.
const MAX_PLANS: usize = 512;
/// Lookups that read at once. Further ones queue for a query worker.
const MAX_CONCURRENT_LOOKUPS: usize = 256;

static ANSWERED: LazyLock<Counter> = LazyLock::new(|| counter("stele_query_lookups", "SQL key lookups answered without a query worker"));

/// Applies a transaction's writes to the stored rows of a key range. `None` declines the lookup.
pub type OwnWrites<'a> = &'a (dyn Fn(&KeyRange, Vec<Row>) -> Option<Vec<Row>> + Sync);

/// Answers key lookups in this process. Time and memory of a lookup are bounded, so it needs no query worker.
#[derive(Debug)]
pub struct KeyLookups {
    /// By [`Lexed::shape`]. Held for one lookup or insertion.
    plans: RwLock<HashMap<String, Arc<Plan>>>,
    slots: Semaphore,
}

impl Default for KeyLookups {
    fn default() -> Self {
        Self { plans: RwLock::default(), slots: Semaphore::new(MAX_CONCURRENT_LOOKUPS) }
    }
}

/// Creates the series with the value 0.
pub fn register_metrics() {
    LazyLock::force(&ANSWERED);
}

impl KeyLookups {
    /// The whole result of `sql`, its forms and its table, or `None` if the statement must be planned. `version` is that of the request.
    /// `admit` can refuse the read of a principal before it starts.
    ///
    /// # Errors
    /// Those of a read that a retry would not overcome, such as `Corrupt`.
    pub async fn run(
        &self,
        cluster: &Cluster,
        caller: &Caller,
        sql: &str,
        params: &[ScalarValue],
        admit: fn(&ReadLog) -> Result<()>,
    ) -> Result<Option<(RecordBatch, Arc<Table>)>> {
        let Some(lexed) = lexer::lex(sql).filter(|lexed| lexed.uses_each_once(params.len())) else { return Ok(None) };
        let catalog = caller.catalog().unwrap_or_else(|| cluster.catalog());
        let Some((plan, table)) = self.plan(&lexed, sql, |name| catalog.table(name).cloned()) else { return Ok(None) };
        let batch = self.read(cluster, caller, (&plan, &table), Values { literals: &lexed.literals, params }, None, admit).await?;
        Ok(batch.map(|batch| (batch, table)))
    }

    /// Prepares `sql` if it is a key lookup. `find` resolves a table name as it is written, which may lack a dataset.
    pub fn prepare(&self, caller: &Caller, sql: &str, find: impl Fn(&str) -> Option<Arc<Table>>) -> Option<PreparedLookup> {
        let lexed = lexer::lex(sql)?;
        let (plan, table) = self.plan(&lexed, sql, find)?;
        // The plan may show columns that a policy hides.
        let is_restricted = caller.read(&table).ok()?.is_some_and(|access| access.is_restricted());
        if is_restricted { None } else { PreparedLookup::new(lexed, plan, table) }
    }

    /// As [`Self::run`], and counts the query. The result is also `None` if the table has changed.
    ///
    /// # Errors
    /// As there.
    pub async fn run_prepared(
        &self,
        cluster: &Cluster,
        caller: &Caller,
        lookup: &PreparedLookup,
        params: &[ScalarValue],
        own: Option<OwnWrites<'_>>,
        admit: fn(&ReadLog) -> Result<()>,
    ) -> Result<Option<RecordBatch>> {
        let catalog = caller.catalog().unwrap_or_else(|| cluster.catalog());
        let Some(table) = catalog.table_by_id(lookup.table().id).filter(|table| lookup.plan.is_bound_to(table)) else { return Ok(None) };
        let batch = self.read(cluster, caller, (&lookup.plan, table), Values { literals: &lookup.literals, params }, own, admit).await?;
        Ok(batch.inspect(|_| crate::metrics::count_success()))
    }

    async fn read(
        &self,
        cluster: &Cluster,
        caller: &Caller,
        (plan, table): (&Plan, &Arc<Table>),
        values: Values<'_>,
        own: Option<OwnWrites<'_>>,
        admit: fn(&ReadLog) -> Result<()>,
    ) -> Result<Option<RecordBatch>> {
        // Cached plans hold no rights. Only the scan operator enforces a policy.
        let access = match caller.read(table) {
            Ok(access) if !access.as_ref().is_some_and(|access| access.is_restricted()) => access,
            _ => return Ok(None),
        };
        let Some((spec, limit)) = plan.read(&cluster.catalog(), table, values.literals, values.params) else { return Ok(None) };
        if let Some(access) = access {
            let log = ReadLog::default();
            log.add(&access, |name| {
                table.key_part(name).is_some() || plan.compares(name) || plan.output.schema().fields().find(name).is_some()
            });
            admit(&log)?;
        }
        // Only a scan waits for a column's new type.
        if table.retypings() > 0 && !captured::uncopied_columns(&cluster.catalog(), table).is_empty() {
            return Ok(None);
        }
        let Ok(_slot) = self.slots.try_acquire() else { return Ok(None) };
        let own = own.and_then(|own| Some((own, spec.ranges.first()?.clone())));
        let Some(found) = cluster.read_small(table, spec, MAX_RESULT_BYTES).await? else { return Ok(None) };
        // A scan of a derived table that was never published does not ask its tablets.
        if table.kind == TableKind::Derived && found.version.as_ref().and_then(VersionMap::single) == Some(Seq::ZERO) {
            return Ok(None);
        }
        let rows = if let Some((own, range)) = own { own(&range, found.rows) } else { Some(found.rows) };
        let Some(batch) = rows.and_then(|rows| plan.result(table, &rows, limit)) else { return Ok(None) };

        ANSWERED.inc();
        Ok(Some(batch))
    }

    /// The plan of a statement and its table. A cached plan is used only while the catalog holds the table that it was bound to.
    fn plan(&self, lexed: &Lexed<'_>, sql: &str, find: impl Fn(&str) -> Option<Arc<Table>>) -> Option<(Arc<Plan>, Arc<Table>)> {
        let cached = self.plans.read().get(&lexed.shape).cloned();
        if let Some(plan) = cached {
            let table = find(&plan.table_name)?;
            if plan.is_bound_to(&table) {
                return Some((plan, table));
            }
        }
        let select = syntax::parse(&lexed.tokens)?;
        let table = find(&select.table)?;
        let plan = Arc::new(Plan::bind(&select, &table).filter(|_| select.agrees_with_parser(sql))?);
        let mut plans = self.plans.write();
        if plans.len() >= MAX_PLANS
            && let Some(evicted) = plans.keys().nth(plans.len() / 2).cloned()
        {
            plans.remove(&evicted);
        }
        plans.insert(lexed.shape.clone(), plan.clone());
        Some((plan, table))
    }
}
