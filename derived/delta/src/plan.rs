//! Delta plans: the entry points of the crate.

use crate::budget::Budget;
use crate::clock::Binding;
use crate::cost::Costs;
use crate::error::{Result, Unsupported};
use crate::eval::Evaluator;
use crate::eval::{linear, ticks};
use crate::inputs::{Access, AccessPaths, Inputs, Path};
use crate::layout::{self, Layout};
use crate::lower::lower;
use crate::prepare::{Stream, prepare};
use crate::probe::Probe;
use crate::rows::pick;
use crate::state::{self, StateEdits, StateReader};
use crate::tree::{Edge, Operator, Tree, Window};
use crate::upstream::Upstream;
use crate::weighted::Weighted;
use boxed::boxed;
use common::schema::Table;
use common::time::Micros;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use futures::stream::{BoxStream, StreamExt};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Part of every stamp. Increase it when a rewrite changes the rows of a plan whose operators stay the same.
pub(crate) const RULES_VERSION: u32 = 1;
/// The rows that a key of an index is assumed to select, whether or not the index exists.
const ASSUMED_ROWS_PER_KEY: f64 = 10.0;

/// A query, prepared for computing the changes of its result from the changes of its inputs.
#[derive(Debug)]
pub struct DeltaPlan {
    pub(crate) tree: Tree,
    pub(crate) stamp: u64,
    /// The result columns by which the caller routinely [looks up](OpenStep::lookup) rows.
    result_lookup: Option<Vec<usize>>,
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

/// A step whose changes are computed, and whose result can still be looked up.
pub struct OpenStep<'a> {
    /// See [`Step::rows`].
    pub rows: Weighted,
    evaluator: Evaluator<'a>,
    tree: &'a Tree,
}

impl OpenStep<'_> {
    /// The rows of the new result that agree in `columns` with one of `samples`, which have the result's columns.
    ///
    /// # Errors
    /// As [`DeltaPlan::step`].
    pub async fn lookup(&self, samples: &RecordBatch, columns: &[usize]) -> Result<Weighted> {
        let probe = Probe::new(columns.to_vec(), &pick(samples, columns), samples.num_rows())?;
        self.evaluator.lookup(self.tree.root, &probe).await?.with_schema(self.rows.batch().schema_ref())
    }

    /// As [`DeltaPlan::next_tick`]. A step that has changed nothing also reads ahead, up to `horizon`, for the next row that crosses a bound.
    ///
    /// # Errors
    /// As [`DeltaPlan::step`].
    pub async fn next_tick(&self, now: Micros, horizon: Micros) -> Result<Micros> {
        ticks::next_crossing(self.tree, now, if self.evaluator.is_quiet() { horizon } else { now }, &self.evaluator).await
    }

    /// Ends the step.
    ///
    /// # Errors
    /// As [`DeltaPlan::step`].
    pub fn finish(self) -> Result<Step> {
        Ok(Step { rows: self.rows, rows_read: self.evaluator.meter().rows_read(), state: self.evaluator.finish()? })
    }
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
    pub fn of(optimized: &LogicalPlan, session: &SessionState, layout: Layout) -> Result<Self, Unsupported> {
        Self::of_streams(optimized, session, layout, &[])
    }

    /// As [`Self::of`], with the schemas of the input tables. Their keys and event times decide which aggregates move below a join.
    ///
    /// # Errors
    /// As [`Self::of`].
    pub fn of_inputs<'t>(
        optimized: &LogicalPlan,
        session: &SessionState,
        layout: Layout,
        inputs: impl IntoIterator<Item = &'t Table>,
    ) -> Result<Self, Unsupported> {
        Self::of_streams(optimized, session, layout, &inputs.into_iter().filter_map(Stream::of).collect::<Vec<_>>())
    }

    pub(crate) fn of_streams(
        optimized: &LogicalPlan,
        session: &SessionState,
        layout: Layout,
        streams: &[Stream],
    ) -> Result<Self, Unsupported> {
        let streams = if layout == Layout::Full { streams } else { &[] };
        let mut tree = lower(prepare(optimized.clone(), session, streams)?, session)?;
        layout::choose(&mut tree, layout);
        let mut plan = Self { tree, stamp: 0, result_lookup: None };
        plan.stamp = xxh3_64(format!("{RULES_VERSION} {} {plan:#}", state::FORMAT_VERSION).as_bytes());
        Ok(plan)
    }

    /// The same plan for a caller that routinely [looks up](OpenStep::lookup) the result by these columns, which may need indexes.
    #[must_use]
    pub fn with_result_lookup(self, result_lookup: Option<Vec<usize>>) -> Self {
        Self { result_lookup, ..self }
    }

    /// A hash of the operators and their ids. A step needs a result and a state that were made by a plan with the same stamp.
    #[must_use]
    pub fn stamp(&self) -> u64 {
        self.stamp
    }

    /// The same plan with the time that a rebuild gives to the clock. Steps take theirs from their inputs.
    #[must_use]
    pub fn at(mut self, time: Micros, session: &SessionState) -> Self {
        self.tree.binding = Some(Binding { time, properties: session.execution_props().clone() });
        self
    }

    /// The optimized plan of the whole result, with the tie-breaking and the exact sums of steps. It must not be optimized again.
    ///
    /// # Errors
    /// The clock cannot be replaced by its time.
    pub fn logical(&self) -> Result<LogicalPlan> {
        Ok(self.tree.substitute(self.tree.logical.clone(), |_, _| Ok(None))?)
    }

    /// The next time at which the clock may change the result.
    #[must_use]
    pub fn next_tick(&self, now: Micros) -> Micros {
        if self.tree.has_clock() { ticks::next_term_change(&self.tree, now) } else { Micros::MAX }
    }

    /// The changes of the result as the filters and projections above its last aggregate move from one time to another.
    ///
    /// They come in pages of stored groups, so memory does not limit their number. Later steps name the new time as
    /// [`crate::ClockMove::output`]. `None` if the plan has another form, or the move changes nothing there.
    pub fn move_output<'a>(&'a self, state: &'a dyn StateReader, times: [Micros; 2]) -> Option<BoxStream<'a, Result<Weighted>>> {
        let (chain, below) = self.tree.output_chain();
        chain.iter().flat_map(|node| &self.tree.nodes[*node].clock_uses).find_map(|usage| usage.first_change(&times))?;
        let moved = move |groups: Result<Weighted>| {
            let groups = groups?;
            let at = |time| chain.iter().rev().try_fold(groups.clone(), |rows, node| linear::apply(&self.tree.nodes[*node], &rows, time));
            at(times[1])?.minus(&at(times[0])?)?.with_schema(&self.schema())
        };
        Some(state::pages(&self.tree, below, state)?.map(moved).boxed())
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
            let of_result = self.result_lookup.iter().flat_map(|columns| costs.of(self.tree.root, columns).lookups);
            for (table, columns) in costs.step(&BTreeMap::from([(changed.clone(), 1)])).lookups.into_iter().chain(of_result) {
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
        self.open_step(session, inputs, state, budget).await?.finish()
    }

    /// As [`Self::step`], for a caller that also needs unchanged rows of the result.
    ///
    /// # Errors
    /// As [`Self::step`].
    #[boxed]
    pub async fn open_step<'a>(
        &'a self,
        session: &'a SessionState,
        inputs: &'a dyn Inputs,
        state: &'a dyn StateReader,
        budget: Budget,
    ) -> Result<OpenStep<'a>> {
        let mut evaluator = Evaluator::new(&self.tree, session, inputs, state, budget);
        let rows = evaluator.run().await?.with_schema(&self.schema())?;
        Ok(OpenStep { rows, evaluator, tree: &self.tree })
    }

    /// The query's columns, all nullable.
    #[must_use]
    pub fn schema(&self) -> SchemaRef {
        let fields = self.tree.logical.schema().fields().iter().map(|field| field.as_ref().clone().with_nullable(true));
        Arc::new(Schema::new(fields.collect::<Vec<_>>()))
    }
}

/// One line for each operator, after those of its inputs. The alternate form adds the column types.
impl fmt::Display for DeltaPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, node) in self.tree.nodes.iter().enumerate() {
            write!(f, "{id} {:?}: {}{}", node.operator.inputs(), node.description, if node.is_stateful { ", stored" } else { "" })?;
            match node.operator {
                Operator::Window(Window { edge: Some(Edge::First(rows)), .. }) => write!(f, ", first {rows} stored")?,
                Operator::Window(Window { edge: Some(Edge::Last), .. }) => write!(f, ", last stored")?,
                _ => node.arranged_by.iter().try_for_each(|column| write!(f, ", stored by c{column}"))?,
            }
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

    fn is_sliced(&self, table: &str) -> bool {
        self.0.is_sliced(table)
    }
}
