//! Delta plans: the entry points of the crate.

use crate::budget::Budget;
use crate::cost::Costs;
use crate::error::{Result, Unsupported};
use crate::eval::Evaluator;
use crate::inputs::{Access, AccessPaths, Inputs, Path};
use crate::lower::lower;
use crate::prepare::prepare;
use crate::state::{self, StateEdits, StateReader};
use crate::tree::Tree;
use crate::upstream::Upstream;
use crate::weighted::Weighted;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Part of every stamp. Increase it when a rewrite changes the rows of a plan whose operators stay the same.
const RULES_VERSION: u32 = 1;
/// The rows that a key of an index is assumed to select, whether or not the index exists.
const ASSUMED_ROWS_PER_KEY: f64 = 10.0;

/// A query, prepared for computing the changes of its result from the changes of its inputs.
#[derive(Debug)]
pub struct DeltaPlan {
    pub(crate) tree: Tree,
    stamp: u64,
}

/// The outcome of one step.
#[derive(Debug)]
pub struct Step {
    /// The consolidated changes of the result, with the query's column names and types. All fields are nullable.
    pub rows: Weighted,
    /// The changes of the state, which must be published together with `rows`.
    pub state: StateEdits,
    /// The changes, looked-up rows and rows of state that the step has received.
    pub rows_read: u64,
}

/// Columns by which steps look up a table's rows, and for which its row key is of no use: a candidate for an index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WantedIndex {
    /// The table, as `dataset.name`.
    pub table: String,
    /// The columns, in the table's order.
    pub columns: Vec<String>,
    /// The input tables whose changes cause these lookups.
    pub causes: BTreeSet<String>,
}

impl DeltaPlan {
    /// Analyzes a plan that `session` has optimized. The result depends on no statistics.
    ///
    /// # Errors
    /// The reason why the query can only be recomputed.
    pub fn of(optimized: &LogicalPlan, session: &SessionState) -> Result<Self, Unsupported> {
        let mut tree = lower(prepare(optimized.clone(), session)?, session)?;
        for node in &mut tree.nodes {
            node.is_stateful = state::handles(node);
        }
        let mut plan = Self { tree, stamp: 0 };
        plan.stamp = xxh3_64(format!("{RULES_VERSION} {} {plan:#}", state::FORMAT_VERSION).as_bytes());
        Ok(plan)
    }

    /// A hash of the operators and their ids. A step needs a result and a state that were made by a plan with the same stamp.
    #[must_use]
    pub fn stamp(&self) -> u64 {
        self.stamp
    }

    /// The optimized plan of the whole result, with the tie-breaking and the exact sums of steps. It must not be optimized again.
    #[must_use]
    pub fn logical(&self) -> &LogicalPlan {
        &self.tree.logical
    }

    /// The columns that the plan reads, by table.
    #[must_use]
    pub fn tables(&self) -> BTreeMap<String, Vec<String>> {
        self.tree.tables()
    }

    /// The indexes that would spare steps a scan. Existing indexes are among them: only [`crate::Path::Key`] counts as served.
    #[must_use]
    pub fn lookups(&self, paths: &dyn AccessPaths) -> Vec<WantedIndex> {
        let indexed = EveryIndex(paths);
        let (costs, mut wanted) = (Costs::new(&self.tree, &indexed), BTreeMap::<_, BTreeSet<String>>::new());
        for changed in self.tables().into_keys() {
            for (table, columns) in costs.step(&BTreeMap::from([(changed.clone(), 1)])).lookups {
                if indexed.access(&table, &columns).path == Path::Index {
                    wanted.entry((table, columns)).or_default().insert(changed.clone());
                }
            }
        }
        wanted.into_iter().map(|((table, columns), causes)| WantedIndex { table, columns, causes }).collect()
    }

    /// The estimated number of rows that a step reads, given the number of changed row images of each table.
    #[must_use]
    pub fn estimate(&self, changed: &BTreeMap<String, u64>, paths: &dyn AccessPaths) -> u64 {
        Costs::new(&self.tree, paths).step(changed).read.fixed.ceil() as u64
    }

    /// Computes the changes of the result and of the state from the changes of the inputs.
    ///
    /// # Errors
    /// The reason why the table must be rebuilt instead.
    pub async fn step(&self, session: &SessionState, inputs: &dyn Inputs, state: &dyn StateReader, budget: Budget) -> Result<Step> {
        let mut evaluator = Evaluator::new(&self.tree, session, inputs, state, budget);
        let rows = evaluator.run().await?.with_schema(&self.schema())?;
        Ok(Step { rows, rows_read: evaluator.meter().rows_read(), state: evaluator.finish()? })
    }

    /// The query's columns, all nullable.
    fn schema(&self) -> SchemaRef {
        let fields = self.tree.logical.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }
}

/// One line for each operator, after those of its inputs. The alternate form adds the column types.
impl fmt::Display for DeltaPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, node) in self.tree.nodes.iter().enumerate() {
            write!(f, "{id} {:?}: {}{}", node.operator.inputs(), node.description, if node.is_stateful { ", stored" } else { "" })?;
            if f.alternate() {
                node.schema.fields().iter().try_for_each(|field| write!(f, " | {}", field.data_type()))?;
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

/// The access paths that tables would have with an index for every lookup that their row keys do not serve.
struct EveryIndex<'a>(&'a dyn AccessPaths);

impl AccessPaths for EveryIndex<'_> {
    fn access(&self, table: &str, columns: &[String]) -> Access {
        let access = self.0.access(table, columns);
        if access.path == Path::Key || columns.is_empty() {
            return access;
        }
        Access { path: Path::Index, rows_per_key: ASSUMED_ROWS_PER_KEY, ..access }
    }
}
