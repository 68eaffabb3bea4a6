//! Garbage collection of ended tablets that are still partly pinned.
//!
//! The parts of a split tablet, a clone or a snapshot may keep a few SSTables of an ended tablet for years. Its other SSTables are
//! deleted here, as their pins end. The leader's procedures delete the tablet itself after the last pin.

use crate::server::in_flight::Task;
use crate::server::node::Node;
use crate::server::pins::NodePins;
use common::Result;
use common::ids::{Epoch, TabletId};
use common::time::Timing;
use std::collections::BTreeMap;
use std::sync::Arc;
use storage::procedures::Procedures;

/// Never returns.
pub(in crate::server) async fn run(node: Arc<Node>) {
    // The number of pinned SSTables of each tablet at its last collection. The store is listed again only when that changes.
    let mut collected: BTreeMap<TabletId, usize> = BTreeMap::new();
    loop {
        tokio::time::sleep(Timing::current().gc_interval).await;
        if node.leads_in().is_none() {
            continue;
        }
        let applied = node.state();
        let (index, tablets) = (applied.index(), applied.state.partly_pinned_tablets());
        collected.retain(|tablet, _| applied.state.ended.contains_key(tablet));
        drop(applied);
        for (tablet, epoch, pinned) in tablets {
            let task = Task::End(tablet, epoch);
            if collected.get(&tablet) == Some(&pinned) || !node.tasks.begin(task) {
                continue;
            }
            let result = collect(&node, index, tablet, epoch).await;
            node.tasks.end(task);
            if let Err(e) = result {
                tracing::warn!(tablet = tablet.0, error = %e, "cannot delete the unpinned SSTables of an ended tablet; will retry");
                continue;
            }
            collected.insert(tablet, pinned);
        }
    }
}

async fn collect(node: &Arc<Node>, index: u64, tablet: TabletId, epoch: Epoch) -> Result<()> {
    // A restore of the masters must know that the tablet has ended.
    node.checkpointer.wait(index).await?;
    Procedures::new(node.store.clone(), NodePins::new(node)).end_tablet(tablet, epoch).await.map(drop)
}
