//! The leader's own work on procedures: manifests of new tablets, deletion of ended ones. Each piece can be done twice, and
//! by two leaders: manifests are created if absent, under epochs that Raft has given.

pub(super) mod recovery;

use super::in_flight::{MAX_CONCURRENT_TASKS, Task};
use super::node::Node;
use super::pins::NodePins;
use super::table_procedures;
use crate::entry::Change;
use crate::state::{ClusterState, Step, TabletProcedure, new_tablets};
use common::objects::Referrer;
use common::{Error, ErrorKind, Result};
use protocol::rpc::master::Procedure;
use std::sync::Arc;
use std::time::Duration;
use storage::procedures::{NewTablet, ObjectPins, Procedures};

/// The delay before a failed task is retried.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Begins what is due, while this node leads. What fails is repeated at a later look.
pub(super) fn start(node: &Arc<Node>) {
    if node.leads_in().is_none() {
        return;
    }
    let applied = node.state();
    let derive = applied.state.procedures.iter().filter(|(_, p)| p.step == Step::Deriving).map(|(id, _)| Task::Derive(*id));
    let end = applied.state.deletable_tablets().into_iter().map(|(tablet, epoch)| Task::End(tablet, epoch));
    let parts = table_procedures::flushed(node, &applied.state).into_iter().map(|(id, tablet)| Task::Part(id, tablet));
    // They may take hours, splits and merges may not wait for them.
    let tables = table_procedures::waiting(&applied.state).into_iter().take(MAX_CONCURRENT_TASKS / 2).map(Task::Table);
    let drops = table_procedures::dropped(&applied.state).into_iter().map(Task::Drop);
    for work in derive.chain(recovery::due(node)).chain(end).chain(parts).chain(tables).chain(drops) {
        if node.tasks.is_full() {
            return;
        }
        if !node.tasks.begin(work) {
            continue;
        }
        let node = node.clone();
        tokio::spawn(async move {
            if let Err(e) = run_task(&node, work).await {
                tracing::warn!(?work, error = %e, "procedure step failed; will retry");
                tokio::time::sleep(RETRY_DELAY).await;
            }
            node.tasks.end(work);
            node.wake.notify_one();
        });
    }
}

async fn run_task(node: &Arc<Node>, work: Task) -> Result<()> {
    let pins = NodePins::new(node);
    let procedures = Procedures::new(node.store.clone(), pins.clone());
    let applied = node.state();
    // What is deleted, and which tablets begin, must be known to whoever restores the state from its copy.
    if !matches!(work, Task::Part(..) | Task::Resync(_)) {
        node.checkpointer.wait(applied.index()).await?;
    }
    match work {
        Task::Part(id, tablet) => table_procedures::snapshot_tablet(node, id, tablet).await,
        Task::Table(id) => table_procedures::execute(node, id).await,
        Task::Drop(id) => table_procedures::drop_snapshot(node, id).await,
        Task::AbandonWal(tablet) => recovery::abandon_wal(node, &procedures, tablet).await,
        Task::Resync(table) => recovery::resync(node, table).await,
        Task::Derive(id) => {
            let Some(under_way) = applied.state.procedures.get(&id) else { return Ok(()) };
            let change = match derive(&procedures, &applied.state, under_way).await {
                Ok(()) => Change::Derived { procedure: id },
                Err(e) if is_final(&e) => {
                    tracing::warn!(procedure = %under_way.procedure, error = %e, "procedure failed");
                    Change::DeriveFailed { procedure: id, error: e.message }
                }
                Err(e) => return Err(e),
            };
            node.change(change).await
        }
        Task::End(tablet, epoch) => {
            if procedures.end_tablet(tablet, epoch).await? > 0 {
                return Err(Error::unavailable("cannot delete the tablet: some of its SSTables are pinned again"));
            }
            // A tablet that was never born may have left holds.
            pins.narrow(&Referrer::Tablet(tablet), &[]).await?;
            node.change(Change::TabletEnded(tablet)).await
        }
    }
}

/// Whether another attempt would end in the same way.
fn is_final(e: &Error) -> bool {
    matches!(e.kind, ErrorKind::FailedPrecondition | ErrorKind::InvalidArgument | ErrorKind::NotFound)
}

async fn derive(procedures: &Procedures, state: &ClusterState, under_way: &TabletProcedure) -> Result<()> {
    let old: Vec<_> = under_way.tablets().into_iter().filter_map(|id| Some((id, state.tablets.get(&id)?.clone()))).collect();
    let parts = new_tablets(under_way, &old);
    let new: Vec<_> = parts.into_iter().map(|(tablet, range, table)| NewTablet { tablet, table, range }).collect();
    match (&under_way.procedure, old.as_slice(), new.as_slice()) {
        (Procedure::Split { .. }, [(parent, was)], [_, _]) => procedures.split_tablet(*parent, was.epoch, &new).await,
        (Procedure::Merge { .. }, [(a, lower), (b, upper)], [into]) => {
            procedures.merge_tablets([(*a, lower.epoch), (*b, upper.epoch)], into).await
        }
        _ => Err(Error::internal(format!("procedure '{}' has no tablets to create", under_way.procedure))),
    }
}
