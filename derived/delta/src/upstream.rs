//! What an operator may ask of the operators below it during a step.

use crate::budget::Meter;
use crate::error::Result;
use crate::probe::Probe;
use crate::spans::Spans;
use crate::tree::NodeId;
use crate::weighted::Weighted;
use futures::future::BoxFuture;

pub(crate) trait Upstream: Sync {
    /// The consolidated changes of a node. Nodes are evaluated in the order of their ids, so only earlier nodes have theirs.
    fn changes(&self, node: NodeId) -> Weighted;

    /// Exactly the rows of a node at the new version that `probe` selects. Weights are positive, and identical rows can repeat.
    fn lookup<'a>(&'a self, node: NodeId, probe: &'a Probe) -> BoxFuture<'a, Result<Weighted>>;

    /// As [`Self::lookup`], for ranges.
    fn lookup_spans<'a>(&'a self, node: NodeId, spans: &'a Spans) -> BoxFuture<'a, Result<Weighted>>;

    /// Whether spans of `column` within keys of `columns` read only their own rows.
    fn is_ordered(&self, node: NodeId, columns: &[usize], column: usize) -> bool;

    /// A part of a node's new rows that is cheap to read, with a few rows for most keys of `probe`. It may be empty.
    fn some_matches<'a>(&'a self, node: NodeId, probe: &'a Probe) -> BoxFuture<'a, Result<Weighted>>;

    fn meter(&self) -> &Meter;
}
