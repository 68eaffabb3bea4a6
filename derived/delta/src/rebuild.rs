//! Rebuilds: computes the state of a delta plan from all rows of its inputs, and chooses which groups it stores.

use crate::cost::Costs;
use crate::error::Result;
use crate::inputs::AccessPaths;
use crate::plan::DeltaPlan;
use crate::state::{MemoryState, Rebuild};
use crate::tree::{Node, NodeId, Operator};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::collect;

/// The most rows of an input that are copied without a declaration: to an automatic index, or by a computed key.
pub const MAX_COPIED_ROWS: u64 = 100_000_000;

impl DeltaPlan {
    /// Whether steps keep state. Otherwise a rebuild only has to run [`Self::logical`].
    #[must_use]
    pub fn has_state(&self) -> bool {
        self.tree.nodes.iter().any(Node::has_state)
    }

    /// Starts a rebuild, which holds at most `memory_bytes` of intermediate results.
    ///
    /// With `paths`, an aggregate whose groups are small and can be read by row key stores only its large groups. Without, all are stored.
    ///
    /// # Errors
    /// The reason why the table can have no state.
    pub fn rebuild(&self, paths: Option<&dyn AccessPaths>, memory_bytes: usize) -> Result<Rebuild<'_>> {
        let nodes: Vec<NodeId> = (0..self.tree.nodes.len()).filter(|&node| self.tree.nodes[node].has_state()).collect();
        // Windows are built separately, so they cannot share that choice. A tick can need all groups.
        let costs = paths.filter(|_| self.tree.windowed.is_empty() && !self.tree.has_clock()).map(|paths| Costs::new(&self.tree, paths));
        let has_small_groups = |node: NodeId| match (&costs, &self.tree.nodes[node].operator) {
            (Some(costs), Operator::Aggregate(aggregate)) => costs.has_small_groups(aggregate),
            _ => false,
        };
        let is_too_large =
            |node: NodeId| paths.is_some_and(|paths| Costs::new(&self.tree, paths).of(node, &[]).read.fixed > MAX_COPIED_ROWS as f64);
        Rebuild::new(&self.tree, &nodes, &has_small_groups, &is_too_large, memory_bytes)
    }

    /// Runs a whole rebuild in this process. Returns the plan of the result, which must not be optimized again, and the state.
    ///
    /// # Errors
    /// The reason why the table can have no state.
    pub async fn rebuild_in_memory(
        &self,
        session: &SessionState,
        paths: Option<&dyn AccessPaths>,
        memory_bytes: usize,
    ) -> Result<(LogicalPlan, MemoryState)> {
        let (mut rebuild, mut state) = (self.rebuild(paths, memory_bytes)?, MemoryState::default());
        while let Some(query) = rebuild.next_query(session)? {
            let physical = session.query_planner().create_physical_plan(&query, session).await?;
            for batch in collect(physical, session.task_ctx()).await? {
                state.0.extend(rebuild.push(&batch)?);
            }
            state.0.extend(rebuild.end_query()?);
        }
        Ok((rebuild.result_plan()?, state))
    }
}
