//! Stored state: the operators that keep rows between steps, as entries of a key-value store.
//!
//! - `aggregate` maintains groups. `measures` has what a group stores, `group` the arithmetic, and `probes` the order of its key.
//! - `top_k` maintains the first rows of a sort.
//! - `build` computes the state of a rebuild.
//! - `store` reads and edits entries. `format` and `values` define their bytes.

mod aggregate;
mod build;
mod format;
mod group;
mod measures;
mod probes;
mod store;
mod top_k;
mod values;

pub use build::Rebuild;
pub(crate) use format::FORMAT_VERSION;
pub use format::is_intact;
pub use store::{MemoryState, StateEdit, StateEdits, StateEntry, StateReader};

use crate::error::{Abandoned, Result};
use crate::probe::Probe;
use crate::tree::{Node, NodeId, Operator, Tree};
use crate::upstream::Upstream;
use crate::weighted::Weighted;
use aggregate::StoredAggregate;
use store::Entries;
use top_k::StoredTopK;

/// Whether [`Store`] evaluates this node. Other aggregates and top-k nodes are recomputed from their inputs.
pub(crate) fn handles(node: &Node) -> bool {
    match &node.operator {
        Operator::Aggregate(aggregate) => StoredAggregate::is_possible(node, aggregate),
        Operator::TopK(top) => StoredTopK::is_possible(node, top),
        _ => false,
    }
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

    pub fn finish(self) -> Result<StateEdits> {
        Ok(self.entries.finish())
    }
}

fn no_state(node: NodeId) -> Abandoned {
    Abandoned::Failed(format!("node {node} has no state"))
}
