//! Stored state: the operators that keep rows between steps, as entries of a key-value store.
//!
//! - `aggregate` maintains groups. `measures` has what a group stores, `group` the arithmetic, and `probes` the order of its key.
//! - `top_k` maintains the first rows of a sort.
//! - `edges` maintains one end of each partition of a window.
//! - `arrangement` copies rows by a computed key.
//! - `build` computes the state of a rebuild.
//! - `cache` keeps entries and input rows in memory between steps.
//! - `store` reads and edits entries. `format` and `values` define their bytes.

mod aggregate;
mod arrangement;
mod build;
mod cache;
mod edges;
mod format;
mod group;
mod measures;
mod probes;
mod store;
mod top_k;
mod values;

pub use build::Rebuild;
pub use cache::{InputCache, StateCache};
pub(crate) use format::FORMAT_VERSION;
pub use format::is_intact;
pub use store::{MemoryState, StateEdit, StateEdits, StateEntry, StateReader};

use crate::budget::Meter;
use crate::error::{Abandoned, Result};
use crate::probe::Probe;
use crate::tree::{Aggregate, Edge, Node, NodeId, Operator, Tree, Window};
use crate::upstream::Upstream;
use crate::weighted::Weighted;
use aggregate::StoredAggregate;
use arrangement::Arrangement;
use edges::StoredEdges;
use futures::stream::{BoxStream, StreamExt};
use measures::Measures;
use store::Entries;
use top_k::StoredTopK;
use values::Codec;

/// Whether [`Store`] evaluates this node. Other aggregates and top-k nodes are recomputed from their inputs.
pub(crate) fn handles(node: &Node) -> bool {
    match &node.operator {
        Operator::Aggregate(aggregate) => StoredAggregate::is_possible(node, aggregate),
        Operator::TopK(top) => StoredTopK::is_possible(node, top),
        _ => false,
    }
}

/// Whether a stored aggregate reads a group again when it loses an extreme.
pub(crate) fn rereads_groups(aggregate: &Aggregate) -> bool {
    Measures::of(&aggregate.logical).is_some_and(|measures| measures.all.iter().any(|measure| measure.statistic.is_extreme()))
}

/// Whether a rebuild can compute the rows of a node, and entries can hold them.
pub(crate) fn can_store_rows(tree: &Tree, node: NodeId) -> bool {
    let fields = tree.nodes[node].schema.fields();
    !fields.is_empty() && fields.iter().all(|field| Codec::supports(field.data_type())) && tree.plan_of(node).is_some()
}

/// All rows of an aggregate that stores all its groups. `None` for any other node.
pub(crate) fn pages<'a>(tree: &'a Tree, node: NodeId, reader: &'a dyn StateReader) -> Option<BoxStream<'a, Result<Weighted>>> {
    let Operator::Aggregate(aggregate) = &tree.nodes[node].operator else { return None };
    let stored =
        StoredAggregate::new(tree, node, aggregate).ok().filter(|_| tree.nodes[node].is_stateful && !aggregate.groups.is_empty())?;
    Some(reader.scan(vec![format::prefix(node, format::Kind::Group, &[])]).map(move |entries| stored.rows_of(&entries?)).boxed())
}

/// The leading key columns of a handled node that are among `columns`. A lookup without any reads all of the node's state.
pub(crate) fn key_prefix(tree: &Tree, node: NodeId, columns: &[usize]) -> Vec<usize> {
    let Operator::Aggregate(aggregate) = &tree.nodes[node].operator else { return Vec::new() };
    probes::key_order(tree, node, aggregate.groups.len()).into_iter().take_while(|column| columns.contains(column)).collect()
}

/// The state during one step.
pub(crate) struct Store<'a> {
    tree: &'a Tree,
    entries: Entries<'a>,
}

impl<'a> Store<'a> {
    pub fn new(tree: &'a Tree, reader: &'a dyn StateReader) -> Self {
        Self { tree, entries: Entries::new(reader) }
    }

    /// The changes of a node. It is called at most once, only if the input has changed, and before any lookup of the node.
    pub async fn changes(&self, node: NodeId, upstream: &dyn Upstream) -> Result<Weighted> {
        match &self.tree.nodes[node].operator {
            Operator::Aggregate(aggregate) => StoredAggregate::new(self.tree, node, aggregate)?.changes(&self.entries, upstream).await,
            Operator::Window(window) => StoredEdges::new(self.tree, node, window)?.changes(&self.entries, upstream).await,
            Operator::TopK(top) => StoredTopK::new(self.tree, node, top)?.changes(&self.entries, upstream).await,
            _ => Err(no_state(node)),
        }
    }

    /// The rows of a node at the new version: at least those that `probe` selects, each with its whole weight.
    pub async fn lookup(&self, node: NodeId, probe: &Probe, upstream: &dyn Upstream) -> Result<Weighted> {
        match &self.tree.nodes[node].operator {
            Operator::Aggregate(aggregate) => {
                StoredAggregate::new(self.tree, node, aggregate)?.lookup(probe, &self.entries, upstream).await
            }
            Operator::TopK(top) => StoredTopK::new(self.tree, node, top)?.lookup(&self.entries, upstream).await,
            _ => Err(no_state(node)),
        }
    }

    /// The input rows that decide those rows of some partitions of a window which later operators see.
    pub async fn window_input(&self, node: NodeId, window: &Window, probe: &Probe, upstream: &dyn Upstream) -> Result<Weighted> {
        if matches!(window.edge, Some(Edge::First(_))) && window.partition.iter().all(|column| probe.columns().contains(column)) {
            return StoredEdges::new(self.tree, node, window)?.first_rows(probe, &self.entries, upstream).await;
        }
        upstream.lookup(window.input, probe).await
    }

    /// Applies the changes of a node to its arrangement, if it has one.
    pub async fn arrange(&self, node: NodeId, changes: &Weighted, meter: &Meter) -> Result<()> {
        if self.tree.nodes[node].arranged_by.is_empty() {
            return Ok(());
        }
        Arrangement::new(self.tree, node)?.apply(changes, &self.entries, meter).await
    }

    /// As [`Self::lookup`], if an arrangement of the node serves the probe.
    pub async fn lookup_arranged(&self, node: NodeId, probe: &Probe, meter: &Meter) -> Result<Option<Weighted>> {
        if self.tree.nodes[node].arranged_by.is_empty() {
            return Ok(None);
        }
        Arrangement::new(self.tree, node)?.lookup(probe, &self.entries, meter).await
    }

    pub fn finish(self) -> Result<StateEdits> {
        Ok(self.entries.finish())
    }
}

fn no_state(node: NodeId) -> Abandoned {
    Abandoned::Failed(format!("node {node} has no state"))
}
