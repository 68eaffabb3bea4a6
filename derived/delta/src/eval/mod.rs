//! The evaluator of one step: computes the changes of each node from those of its inputs, and serves lookups at the new version.
//!
//! Tables are read at the new version only. The old rows of a node are its new rows minus its changes.
//!
//! - `tables` reads the input tables. `cache` keeps the rows that lookups have found.
//! - `linear` has the operators that apply to changes as they do to rows. `ticks` moves them through time.
//! - `matching` pairs the rows of a join, and `joins` has its delta rule and its lookups.

mod cache;
mod joins;
pub(crate) mod linear;
mod matching;
mod tables;
pub(crate) mod ticks;

use crate::budget::{Budget, Meter};
use crate::cost::Costs;
use crate::error::{Abandoned, Result};
use crate::inputs::{ClockMove, Inputs};
use crate::probe::Probe;
use crate::recompute;
use crate::spans::Spans;
use crate::state::{StateEdits, StateReader, Store};
use crate::tree::{Node, NodeId, Operator, Tree, Window, position_of};
use crate::upstream::Upstream;
use crate::weighted::Weighted;
use cache::LookupCache;
use common::time::Micros;
use datafusion::execution::session_state::SessionState;
use futures::FutureExt;
use futures::future::BoxFuture;
use joins::Joiner;
use tables::Tables;

/// Changes with more deletes than one in this many rows are always consolidated.
const MIN_ROWS_PER_DELETE: usize = 8;

pub(crate) struct Evaluator<'a> {
    tree: &'a Tree,
    session: &'a SessionState,
    tables: Tables<'a>,
    store: Store<'a>,
    costs: Costs<'a>,
    meter: Meter,
    clock: ClockMove,
    /// The rows of windows and unions. Both can look up one node twice, so a stack of them would otherwise take exponential time.
    computed: LookupCache<'a>,
    /// The changes of the nodes that have been evaluated, by id. They are consolidated, unless [`Self::tidy`] has spared that.
    changes: Vec<Weighted>,
}

impl<'a> Evaluator<'a> {
    pub fn new(tree: &'a Tree, session: &'a SessionState, inputs: &'a dyn Inputs, state: &'a dyn StateReader, budget: Budget) -> Self {
        let (tables, store, costs) = (Tables::new(tree, session, inputs), Store::new(tree, state), Costs::new(tree, inputs));
        let (meter, clock) = (Meter::new(budget), inputs.clock());
        Self { tree, session, tables, store, costs, meter, clock, computed: LookupCache::new(tree), changes: Vec::new() }
    }

    /// Evaluates all nodes, and returns the changes of the root. Lookups are valid from then on.
    pub async fn run(&mut self) -> Result<Weighted> {
        self.tables.read_changes(&self.meter).await?;
        for node in 0..self.tree.nodes.len() {
            let changes = self.evaluate(node).await?.with_schema(&self.tree.nodes[node].schema)?;
            if !changes.is_empty() {
                self.meter.hold(changes.bytes())?;
                self.store.arrange(node, &changes, &self.meter).await?;
            }
            self.changes.push(changes);
        }
        Ok(self.changes[self.tree.root].clone())
    }

    /// The changes of the state.
    pub fn finish(self) -> Result<StateEdits> {
        self.store.finish()
    }

    /// Whether no node has changed.
    pub fn is_quiet(&self) -> bool {
        self.changes.iter().all(Weighted::is_empty)
    }

    /// The old and the new time of a node.
    fn times(&self, id: NodeId) -> [Micros; 2] {
        match self.clock.output {
            _ if self.tree.nodes[id].clock_uses.is_empty() => [self.clock.to; 2],
            Some(time) if self.tree.output_chain().0.contains(&id) => [time; 2],
            _ => [self.clock.from, self.clock.to],
        }
    }

    /// Applies a filter or a projection at its new time.
    fn linear(&self, id: NodeId, rows: &Weighted) -> Result<Weighted> {
        linear::apply(&self.tree.nodes[id], rows, self.times(id)[1])
    }

    /// Consolidates the changes of a scan, a filter or a projection, unless few of them can cancel and all their readers add up equal rows
    /// anyway. That is the usual case for a stream of inserts.
    fn tidy(&self, id: NodeId, changes: Weighted) -> Result<Weighted> {
        let adds_up = |reader: &Node| match &reader.operator {
            Operator::Filter { .. } | Operator::Project { .. } => true,
            Operator::Aggregate(_) => reader.is_stateful,
            Operator::Window(window) => window.edge.is_some(),
            _ => false,
        };
        let mut readers = self.tree.nodes.iter().filter(|node| node.operator.inputs().contains(&id));
        let is_spared = id != self.tree.root
            && self.tree.nodes[id].arranged_by.is_empty()
            && readers.all(adds_up)
            && changes.weights().iter().filter(|weight| **weight < 0).count() * MIN_ROWS_PER_DELETE < changes.len();
        if is_spared { Ok(changes) } else { changes.consolidate() }
    }

    /// The changes of a node.
    async fn evaluate(&self, id: NodeId) -> Result<Weighted> {
        let (node, times) = (&self.tree.nodes[id], self.times(id));
        match &node.operator {
            Operator::Scan(scan) => self.tidy(id, self.tables.changes(scan, &node.schema)?),
            Operator::Filter { input, .. } | Operator::Project { input, .. } if times[0] != times[1] => {
                self.tidy(id, ticks::changes(node, *input, times, self).await?)
            }
            operator if operator.inputs().iter().all(|&input| self.changes[input].is_empty()) => Ok(Weighted::empty(node.schema.clone())),
            _ if node.is_stateful => self.store.changes(id, self).await?.consolidate(),
            Operator::Constant(_) => Ok(Weighted::empty(node.schema.clone())),
            Operator::Filter { input, .. } | Operator::Project { input, .. } => self.tidy(id, self.linear(id, &self.changes[*input])?),
            Operator::Unnest { input, logical } => {
                linear::unnest(logical, &node.schema, &self.changes[*input], self.session, &self.meter).await?.consolidate()
            }
            Operator::Union(inputs) => {
                Weighted::concat(&node.schema, inputs.iter().map(|&input| self.changes[input].clone()))?.consolidate()
            }
            Operator::Join(join) => Joiner::new(self.tree, id, join, self).changes(&self.costs).await?.consolidate(),
            Operator::Aggregate(aggregate) => self.difference(id, aggregate.input, &aggregate.groups).await,
            Operator::Window(window) if window.edge.is_some() => self.store.changes(id, self).await,
            Operator::Window(window) => self.difference(id, window.input, &window.partition).await,
            Operator::TopK(top) => self.difference(id, top.input, &[]).await,
            Operator::Offset { input, .. } | Operator::SingleRow(input) => self.difference(id, *input, &[]).await,
        }
    }

    /// Recomputes the groups that the changes of `input` touch, at both versions, and subtracts.
    async fn difference(&self, node: NodeId, input: NodeId, group: &[usize]) -> Result<Weighted> {
        let changes = &self.changes[input];
        let new = self.lookup(input, &Probe::of(changes, group)?).await?;
        let old = new.minus(changes)?.into_relation()?;
        self.recompute(node, &new)?.minus(&self.recompute(node, &old)?)
    }

    /// The rows of a node, given whole groups of its input.
    fn recompute(&self, id: NodeId, rows: &Weighted) -> Result<Weighted> {
        let node = &self.tree.nodes[id];
        match &node.operator {
            Operator::Aggregate(aggregate) => {
                self.meter.fits(rows.expanded_bytes())?;
                recompute::aggregate(aggregate, &node.schema, rows)
            }
            Operator::Window(window) => {
                self.meter.fits(rows.expanded_bytes())?;
                recompute::window(window, &node.schema, rows)
            }
            Operator::TopK(top) => recompute::first_rows(rows, &top.order, 0, top.fetch),
            Operator::Offset { order, skip, .. } => recompute::first_rows(rows, order, *skip, usize::MAX),
            Operator::SingleRow(_) => recompute::single_row(&node.schema, rows),
            _ => Err(Abandoned::Failed(format!("'{}' has no groups", node.description))),
        }
    }

    /// At least the rows that `probe` selects, each with its whole weight.
    async fn candidates(&self, id: NodeId, probe: &Probe) -> Result<Weighted> {
        let node = &self.tree.nodes[id];
        if let Some(rows) = self.store.lookup_arranged(id, probe, &self.meter).await? {
            return Ok(rows);
        }
        match &node.operator {
            _ if node.is_stateful => self.store.lookup(id, probe, self).await,
            Operator::Scan(scan) => self.tables.lookup(id, scan, probe, &self.meter).await,
            Operator::Constant(plan) => self.tables.constant(id, plan, &self.meter).await,
            Operator::Filter { input, .. } => self.linear(id, &self.lookup(*input, probe).await?),
            Operator::Project { input, columns } => {
                if let Some(spans) =
                    linear::input_spans(node, columns, probe, |keys, column| self.costs.prefers_spans(*input, keys, column))
                {
                    return self.linear(id, &self.lookup_spans(*input, &spans).await?);
                }
                let (schema, mut parts) = (&self.tree.nodes[*input].schema, Vec::new());
                let probes = linear::input_probes(columns, schema, probe)?;
                for (at, probe) in probes.iter().enumerate() {
                    let found = self.lookup(*input, probe).await?;
                    parts.push(probes[..at].iter().try_fold(found, |found, earlier| earlier.reject(&found))?);
                }
                self.linear(id, &Weighted::concat(schema, parts)?)
            }
            Operator::Unnest { input, logical } => {
                let rows = self.lookup(*input, &probe.renamed(|column| self.tree.copied_column(id, column))?).await?;
                linear::unnest(logical, &node.schema, &rows, self.session, &self.meter).await
            }
            Operator::Union(inputs) => {
                let probe = probe.in_column_order(|_| true)?;
                let (missing, mut parts) = (self.computed.missing(id, &probe)?, Vec::new());
                for input in inputs {
                    parts.push(self.lookup(*input, &missing).await?);
                }
                self.computed.add(id, &missing, &Weighted::concat(&node.schema, parts)?, &self.meter)?;
                Ok(self.computed.rows(id, &probe))
            }
            Operator::Join(join) => Joiner::new(self.tree, id, join, self).lookup(probe, &self.costs).await,
            Operator::Aggregate(aggregate) => {
                let groups = probe.renamed(|column| aggregate.groups.get(column).copied())?;
                self.recompute(id, &self.lookup(aggregate.input, &groups).await?)
            }
            Operator::Window(window) => {
                let partitions = self.partitions(window, probe).await?.in_column_order(|_| true)?;
                let missing = self.computed.missing(id, &partitions)?;
                let rows = self.recompute(id, &self.store.window_input(id, window, &missing, self).await?)?;
                self.computed.add(id, &missing, &rows, &self.meter)?;
                Ok(self.computed.rows(id, &partitions))
            }
            Operator::TopK(top) => self.recompute(id, &self.lookup(top.input, &Probe::all()).await?),
            Operator::Offset { input, .. } | Operator::SingleRow(input) => self.recompute(id, &self.lookup(*input, &Probe::all()).await?),
        }
    }

    /// At least the rows that `spans` selects. `None` if only its keys can be looked up.
    async fn span_candidates(&self, id: NodeId, spans: &Spans) -> Result<Option<Weighted>> {
        let node = &self.tree.nodes[id];
        Ok(Some(match &node.operator {
            Operator::Scan(scan) => self.tables.lookup_spans(id, scan, spans, &self.meter).await?,
            Operator::Filter { input, .. } => self.linear(id, &self.lookup_spans(*input, spans).await?)?,
            Operator::Project { input, columns } => {
                let Some(spans) = spans.renamed(|column| position_of(&columns[column].logical)) else { return Ok(None) };
                self.linear(id, &self.lookup_spans(*input, &spans).await?)?
            }
            Operator::Union(inputs) => {
                let mut parts = Vec::new();
                for input in inputs {
                    parts.push(self.lookup_spans(*input, spans).await?);
                }
                Weighted::concat(&node.schema, parts)?
            }
            Operator::Join(join) => return Joiner::new(self.tree, id, join, self).lookup_spans(spans).await,
            Operator::Window(window) => {
                let Some(spans) = spans.renamed(|column| (column < self.tree.width(window.input)).then_some(column)) else {
                    return Ok(None);
                };
                self.lookup(id, &Probe::of(&self.lookup_spans(window.input, &spans).await?, &window.partition)?).await?
            }
            _ => return Ok(None),
        }))
    }

    /// Selects the partitions that can have a row of `probe`.
    async fn partitions(&self, window: &Window, probe: &Probe) -> Result<Probe> {
        if !self.costs.finds_partitions(window, probe.columns(), probe.len() as f64) {
            return probe.renamed(|column| window.partition.contains(&column).then_some(column));
        }
        let rows = probe.renamed(|column| (column < self.tree.width(window.input)).then_some(column))?;
        Probe::of(&self.lookup(window.input, &rows).await?, &window.partition)
    }
}

impl Upstream for Evaluator<'_> {
    fn changes(&self, node: NodeId) -> Weighted {
        self.changes[node].clone()
    }

    fn lookup<'a>(&'a self, node: NodeId, probe: &'a Probe) -> BoxFuture<'a, Result<Weighted>> {
        let lookup = async move {
            let schema = &self.tree.nodes[node].schema;
            if probe.is_empty() {
                return Ok(Weighted::empty(schema.clone()));
            }
            let rows = self.candidates(node, probe).await?.with_schema(schema)?;
            // A filter returns exactly the selected rows already.
            let is_exact =
                matches!(self.tree.nodes[node].operator, Operator::Filter { .. }) && self.tree.nodes[node].arranged_by.is_empty();
            if is_exact { Ok(rows) } else { probe.select(&rows) }
        };
        crate::stack::grow_polls(lookup.boxed())
    }

    fn lookup_spans<'a>(&'a self, node: NodeId, spans: &'a Spans) -> BoxFuture<'a, Result<Weighted>> {
        let lookup = async move {
            let schema = &self.tree.nodes[node].schema;
            if spans.ranges.iter().all(|range| range.is_empty()) {
                return Ok(Weighted::empty(schema.clone()));
            }
            let rows = match self.span_candidates(node, spans).await? {
                Some(rows) => rows.with_schema(schema)?,
                None => self.lookup(node, &spans.probe()?).await?,
            };
            spans.partition(&rows, true)
        };
        crate::stack::grow_polls(lookup.boxed())
    }

    fn is_ordered(&self, node: NodeId, columns: &[usize], column: usize) -> bool {
        self.costs.is_ordered(node, columns, column)
    }

    fn some_matches<'a>(&'a self, id: NodeId, probe: &'a Probe) -> BoxFuture<'a, Result<Weighted>> {
        let lookup = async move {
            let node = &self.tree.nodes[id];
            match &node.operator {
                Operator::Scan(scan) => self.tables.some_matches(id, scan, probe, &self.meter).await,
                Operator::Filter { input, .. } => self.linear(id, &self.some_matches(*input, probe).await?),
                Operator::Project { input, columns } => {
                    match linear::input_probes(columns, &self.tree.nodes[*input].schema, probe)?.pop() {
                        Some(probe) => self.linear(id, &self.some_matches(*input, &probe).await?),
                        None => Ok(Weighted::empty(node.schema.clone())),
                    }
                }
                _ => Ok(Weighted::empty(node.schema.clone())),
            }
        };
        crate::stack::grow_polls(lookup.boxed())
    }

    fn meter(&self) -> &Meter {
        &self.meter
    }
}
