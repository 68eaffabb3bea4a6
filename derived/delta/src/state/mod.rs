//! Stored state: the operators that keep rows between steps.

use crate::error::{Abandoned, Result};
use crate::probe::Probe;
use crate::tree::{Node, NodeId, Tree};
use crate::upstream::Upstream;
use crate::weighted::Weighted;
use async_trait::async_trait;
use bytes::Bytes;

/// Reads the state that the previous step or rebuild has left.
#[async_trait]
pub trait StateReader: Send + Sync {
    /// The value of each key.
    async fn get(&self, keys: &[Bytes]) -> common::Result<Vec<Option<Bytes>>>;

    /// The entries whose keys start with `prefix`, in key order.
    async fn range(&self, prefix: &[u8]) -> common::Result<Vec<(Bytes, Bytes)>>;
}

/// The changes that a step makes to the state.
#[derive(Debug, Default)]
pub struct StateEdits {}

/// Whether [`Store`] evaluates this node. Other aggregates and top-k nodes are recomputed from their inputs.
pub(crate) fn handles(_node: &Node) -> bool {
    false
}

/// The state during one step.
pub(crate) struct Store<'a> {
    _tree: &'a Tree,
    _reader: &'a dyn StateReader,
}

impl<'a> Store<'a> {
    pub fn new(tree: &'a Tree, reader: &'a dyn StateReader) -> Self {
        Self { _tree: tree, _reader: reader }
    }

    /// The changes of a node. It is called at most once, only if the input has changed, and before any lookup of the node.
    pub async fn changes(&self, node: NodeId, _upstream: &dyn Upstream) -> Result<Weighted> {
        Err(Abandoned::Failed(format!("node {node} has no state")))
    }

    /// The rows of a node at the new version: at least those that `probe` selects, each with its whole weight.
    pub async fn lookup(&self, node: NodeId, _probe: &Probe, _upstream: &dyn Upstream) -> Result<Weighted> {
        Err(Abandoned::Failed(format!("node {node} has no state")))
    }

    pub fn finish(self) -> Result<StateEdits> {
        Ok(StateEdits::default())
    }
}
