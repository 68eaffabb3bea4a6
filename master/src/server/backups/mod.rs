//! The leader's work on cluster backups.
//!
//! - `requests` checks the locations in operators' requests.
//! - `schedule` begins scheduled backups and expiries.
//! - `points` records the restore points between backups.
//! - `ledger` copies erasures and token changes to every repository.
//! - `cut` takes a consistent cut of the cluster.
//! - `procedures` runs backups, verifications and deletions.
//! - `repair` writes damaged SSTables back from the repositories.

mod cut;
pub(super) mod ledger;
mod points;
mod procedures;
mod repair;
pub(super) mod requests;
mod schedule;

use super::node::{Node, stopped};
use std::sync::Arc;

/// Runs until the master stops.
pub(super) async fn run(node: Arc<Node>) {
    let mut stop = node.stop.clone();
    let work = async {
        tokio::join!(
            schedule::run(&node),
            points::run(&node),
            ledger::run(&node),
            repair::run(&node),
            procedures::run_writes(&node),
            procedures::run_verifications(&node)
        )
    };
    tokio::select! {
        () = stopped(&mut stop) => {}
        _ = Box::pin(work) => {}
    }
}
