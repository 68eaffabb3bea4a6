//! The state of a rebuild: gives the queries to run, takes their rows, and returns state entries and the plan of the result.
//!
//! Each node with state has one query, and one more for each `DISTINCT` argument. The queries go from the inputs to the root. A node's
//! rows stay in memory and replace its subplan in later queries, so the inputs are read once. Rows that exceed the memory limit are
//! dropped, and later queries compute them again.

use super::aggregate::{StoredAggregate, count_payload};
use super::arrangement::Arrangement;
use super::edges::{Seeder, StoredEdges};
use super::format::seal;
use super::group::{Column, Group};
use super::probes;
use super::store::StateEntry;
use super::top_k::StoredTopK;
use super::values::strict_cast;
use crate::error::{Abandoned, Result};
use crate::rows::{batch_of, take_columns};
use crate::tree::{NodeId, Operator, Tree};
use crate::weighted::Weighted;
use bytes::Bytes;
use datafusion::arrow::array::{Array, AsArray, RecordBatch};
use datafusion::arrow::datatypes::{Field, Int64Type, Schema, SchemaRef};
use datafusion::common::DFSchemaRef;
use datafusion::datasource::{MemTable, provider_as_source};
use datafusion::execution::session_state::SessionState;
use datafusion::functions_aggregate::count::count_udaf;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, Projection, Sort, SortExpr, lit};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

/// A rebuild in progress. For each [`Self::next_query`], call [`Self::push`] with all its rows, and then [`Self::end_query`].
///
/// Its plans are optimized, and must not be optimized again. Entries come in no order, and each key once.
pub struct Rebuild<'t> {
    tree: &'t Tree,
    /// The first is the current one.
    queries: VecDeque<Query<'t>>,
    /// The rows of the current query's node. `None` once they have exceeded the limit.
    rows: Option<Vec<RecordBatch>>,
    rows_bytes: usize,
    /// The plans that read the rows of earlier nodes from memory.
    replacements: HashMap<NodeId, LogicalPlan>,
    free_bytes: usize,
}

enum Query<'t> {
    Groups { stored: StoredAggregate<'t>, is_sparse: bool },
    Values { stored: StoredAggregate<'t>, set: u8 },
    Candidates(NodeId, StoredTopK<'t>),
    Edges(Box<Seeder<'t>>),
    Arranged { rows: Arrangement<'t>, is_omitted: bool },
}

impl<'t> Rebuild<'t> {
    /// `nodes` have state, in the order of their ids. `has_small_groups` tells whether an aggregate's groups are cheap to read again.
    /// A node that `is_too_large` gets no arrangement.
    pub(crate) fn new(
        tree: &'t Tree,
        nodes: &[NodeId],
        has_small_groups: &dyn Fn(NodeId) -> bool,
        is_too_large: &dyn Fn(NodeId) -> bool,
        memory_bytes: usize,
    ) -> Result<Self> {
        let mut queries = VecDeque::new();
        for &id in nodes {
            match &tree.nodes[id].operator {
                Operator::Aggregate(aggregate) => {
                    let (stored, width) = (StoredAggregate::new(tree, id, aggregate)?, aggregate.groups.len());
                    let sets = stored.measures.value_sets.len() as u8;
                    let is_sparse = width > 0 && sets == 0 && !probes::is_read_whole(tree, id, width) && has_small_groups(id);
                    queries.push_back(Query::Groups { stored, is_sparse });
                    for set in 0..sets {
                        queries.push_back(Query::Values { stored: StoredAggregate::new(tree, id, aggregate)?, set });
                    }
                }
                Operator::TopK(top) => queries.push_back(Query::Candidates(id, StoredTopK::new(tree, id, top)?)),
                Operator::Window(window) => queries.push_back(Query::Edges(Box::new(Seeder::new(StoredEdges::new(tree, id, window)?)))),
                _ => queries.push_back(Query::Arranged { rows: Arrangement::new(tree, id)?, is_omitted: is_too_large(id) }),
            }
        }
        Ok(Self { tree, queries, rows: Some(Vec::new()), rows_bytes: 0, replacements: HashMap::new(), free_bytes: memory_bytes })
    }

    /// Lowers the bytes of memory that the rows of the current and later queries may take together.
    pub fn limit_memory(&mut self, bytes: usize) {
        self.free_bytes = self.free_bytes.min(bytes);
    }

    /// The query to run next. `None` once the state is complete.
    ///
    /// # Errors
    /// The query cannot be planned.
    pub fn next_query(&self, session: &SessionState) -> Result<Option<LogicalPlan>> {
        Ok(Some(match self.queries.front() {
            None => return Ok(None),
            Some(Query::Groups { stored, .. }) => {
                let logical = &stored.aggregate.logical;
                let input = Arc::new(self.substituted(&logical.input)?);
                LogicalPlan::Aggregate(Aggregate::try_new(input, logical.group_expr.clone(), stored.measures.calls(session)?)?)
            }
            Some(Query::Values { stored, set }) => {
                let (logical, argument) = (&stored.aggregate.logical, &stored.measures.value_sets[usize::from(*set)]);
                let groups = logical.group_expr.iter().cloned().chain([argument.value.clone().alias("__value")]).collect();
                let count = AggregateFunction::new_udf(count_udaf(), vec![lit(1_i64)], false, argument.filter.clone(), Vec::new(), None);
                let input = Arc::new(self.substituted(&logical.input)?);
                LogicalPlan::Aggregate(Aggregate::try_new(input, groups, vec![Expr::AggregateFunction(count).alias("__count")])?)
            }
            Some(Query::Edges(seeder)) => self.sorted(seeder.input())?,
            Some(Query::Arranged { is_omitted: true, .. }) => LogicalPlanBuilder::empty(false).build()?,
            Some(Query::Arranged { rows, .. }) => self.sorted((rows.id, rows.sort_keys()))?,
            // One more row than is kept tells whether the input has others.
            Some(Query::Candidates(_, stored)) => {
                let (logical, fetch) = (&stored.top.logical, Some(stored.capacity() + 1));
                LogicalPlan::Sort(Sort { expr: logical.expr.clone(), input: Arc::new(self.substituted(&logical.input)?), fetch })
            }
        }))
    }

    /// Takes rows of the current query, and returns entries.
    ///
    /// # Errors
    /// A sum is out of range. The query itself may have a result nevertheless.
    pub fn push(&mut self, batch: &RecordBatch) -> Result<Vec<StateEntry>> {
        match self.queries.front_mut().ok_or_else(no_query)? {
            Query::Edges(seeder) => seeder.push(batch).map(sealed),
            Query::Arranged { rows, .. } => rows.push(batch).map(sealed),
            Query::Groups { stored, is_sparse } => {
                let (entries, result) = groups(stored, *is_sparse, batch)?;
                self.rows_bytes += Weighted::uniform(result.clone(), 1).bytes();
                self.rows = self.rows.take().filter(|_| self.rows_bytes <= self.free_bytes);
                self.rows.iter_mut().for_each(|rows| rows.push(result.clone()));
                Ok(entries)
            }
            Query::Values { stored, set } => values(stored, *set, batch),
            Query::Candidates(..) => {
                self.rows.get_or_insert_default().push(batch.clone());
                Ok(Vec::new())
            }
        }
    }

    /// Leaves the rows of the current query to [`Self::entries_of`], in any process. Later queries compute them again.
    ///
    /// Returns the id of the query: the number of queries that are left, and whether it stores only large groups. `None`, without an
    /// effect, if its rows must be pushed.
    pub fn defer_query(&mut self) -> Option<(usize, bool)> {
        let is_sparse = match self.queries.front()? {
            Query::Groups { is_sparse, .. } => *is_sparse,
            Query::Values { .. } => false,
            Query::Candidates(..) | Query::Edges(_) | Query::Arranged { .. } => return None,
        };
        self.rows = None;
        Some((self.queries.len(), is_sparse))
    }

    /// The entries for rows of a query that another rebuild of the same plan has [deferred](Self::defer_query).
    ///
    /// # Errors
    /// As [`Self::push`].
    pub fn entries_of(&self, (left, is_sparse): (usize, bool), batch: &RecordBatch) -> Result<Vec<StateEntry>> {
        match self.queries.len().checked_sub(left).and_then(|at| self.queries.get(at)) {
            Some(Query::Groups { stored, .. }) => Ok(groups(stored, is_sparse, batch)?.0),
            Some(Query::Values { stored, set }) => values(stored, *set, batch),
            _ => Err(no_query()),
        }
    }

    /// Ends the current query, and returns its last entries.
    ///
    /// # Errors
    /// The first rows of a top-k node are too large.
    pub fn end_query(&mut self) -> Result<Vec<StateEntry>> {
        let (rows, bytes) = (self.rows.replace(Vec::new()), std::mem::take(&mut self.rows_bytes));
        match self.queries.pop_front().ok_or_else(no_query)? {
            Query::Groups { stored, is_sparse } => {
                if let Some(rows) = rows {
                    self.free_bytes = self.free_bytes.saturating_sub(bytes);
                    self.replacements.insert(stored.id, in_memory(stored.id, &stored.aggregate.logical.schema, &rows)?);
                }
                Ok(is_sparse.then(|| entry(stored.sparse_marker(), &[])).into_iter().collect())
            }
            Query::Values { .. } => Ok(Vec::new()),
            Query::Edges(seeder) => seeder.finish().map(sealed),
            Query::Arranged { rows, is_omitted: true } => Ok(vec![entry(rows.omission_marker(), &[])]),
            Query::Arranged { mut rows, .. } => Ok(sealed(rows.finish())),
            Query::Candidates(id, stored) => {
                let (rows, logical) = (rows.unwrap_or_default(), &stored.top.logical);
                // The sort stays, because a limit above it relies on the order.
                let input = Arc::new(in_memory(id, logical.input.schema(), &rows)?);
                self.replacements.insert(id, LogicalPlan::Sort(Sort { input, ..logical.clone() }));
                let rows = Weighted::concat(&self.tree.nodes[id].schema, rows.into_iter().map(|batch| Weighted::uniform(batch, 1)))?;
                Ok(vec![entry(stored.key(), &stored.candidates(&rows)?.write()?)])
            }
        }
    }

    /// The plan of the result. It reads from memory what the finished queries have computed.
    ///
    /// # Errors
    /// The plan cannot be rewritten.
    pub fn result_plan(&self) -> Result<LogicalPlan> {
        self.substituted(&self.tree.logical)
    }

    fn sorted(&self, (node, expr): (NodeId, Vec<SortExpr>)) -> Result<LogicalPlan> {
        let input = Arc::new(self.substituted(&self.tree.plan_of(node).ok_or_else(no_query)?)?);
        Ok(LogicalPlan::Sort(Sort { expr, input, fetch: None }))
    }

    fn substituted(&self, plan: &LogicalPlan) -> Result<LogicalPlan> {
        Ok(self.tree.substitute(plan.clone(), |node, _| Ok(self.replacements.get(&node).cloned()))?)
    }
}

fn no_query() -> Abandoned {
    Abandoned::Failed("the rebuild has no current query".into())
}

fn entry(key: Bytes, payload: &[u8]) -> StateEntry {
    let value = seal(&key, payload);
    (key, value)
}

fn sealed(payloads: impl IntoIterator<Item = (Bytes, Vec<u8>)>) -> Vec<StateEntry> {
    payloads.into_iter().map(|(key, payload)| entry(key, &payload)).collect()
}

/// The entries and the result rows of a batch of group columns and measures.
fn groups(stored: &StoredAggregate<'_>, is_sparse: bool, batch: &RecordBatch) -> Result<(Vec<StateEntry>, RecordBatch)> {
    let all = &stored.measures.all;
    let (groups, measures) = batch.columns().split_at(batch.num_columns().saturating_sub(all.len()));
    let measures =
        all.iter().zip(measures).map(|(measure, values)| strict_cast(values, &measure.column_type())).collect::<Result<Vec<_>>>()?;
    let sizes = measures[0].as_primitive::<Int64Type>().values().iter();
    let kept: Vec<u32> = (0..).zip(sizes).filter(|(_, rows)| StoredAggregate::is_stored(**rows, is_sparse)).map(|(row, _)| row).collect();
    let keys = stored.encode_groups(&take_columns(groups, &kept)?)?;
    let columns = all.iter().zip(take_columns(&measures, &kept)?).map(|(measure, values)| Column::new(measure, &values));
    let columns = columns.collect::<Result<Vec<_>>>()?;
    let mut entries = Vec::with_capacity(kept.len());
    for row in 0..kept.len() {
        let (key, group) = (keys.get(row), Group::of_measures(&stored.measures, &columns, row)?);
        entries.push(entry(stored.group_key(key), &StoredAggregate::payload(key, &group)));
    }
    Ok((entries, stored.result(groups.to_vec(), &measures, batch.num_rows())?))
}

/// The entries of a batch of group columns, a value and its count.
fn values(stored: &StoredAggregate<'_>, set: u8, batch: &RecordBatch) -> Result<Vec<StateEntry>> {
    let [groups @ .., values, counts] = batch.columns() else { return Err(no_query()) };
    let (keys, encoded, nulls) = (stored.encode_groups(groups)?, stored.encode_values(set, values)?, values.logical_nulls());
    let counts = counts.as_primitive::<Int64Type>().values().iter().enumerate();
    let present = counts.filter(|(row, count)| **count > 0 && nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*row)));
    Ok(present.map(|(row, count)| entry(stored.value_key(set, keys.get(row), encoded.get(row)), &count_payload(*count))).collect())
}

/// A plan with exactly this schema that reads `rows`.
fn in_memory(node: NodeId, schema: &DFSchemaRef, rows: &[RecordBatch]) -> Result<LogicalPlan> {
    // The plan's names are distinct only with their qualifiers.
    let fields: Vec<Field> =
        schema.fields().iter().enumerate().map(|(at, field)| Field::clone(field).with_name(format!("c{at}"))).collect();
    let stored: SchemaRef = Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()));
    let rows = rows.iter().map(|batch| batch_of(&stored, batch.columns().to_vec(), batch.num_rows())).collect::<Result<Vec<_>>>()?;
    let table = provider_as_source(Arc::new(MemTable::try_new(stored, vec![rows])?));
    let scan = LogicalPlanBuilder::scan(format!("__state_{node}"), table, None)?.build()?;
    let named = scan.schema().columns().into_iter().zip(schema.iter());
    let columns =
        named.map(|(column, (qualifier, field))| Expr::Column(column).alias_qualified(qualifier.cloned(), field.name())).collect();
    Ok(LogicalPlan::Projection(Projection::try_new_with_schema(columns, Arc::new(scan), schema.clone())?))
}
