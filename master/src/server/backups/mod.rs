//! The leader's work on cluster backups.
//!
//! - `requests` checks the locations in operators' requests.
//! - `schedule` begins scheduled backups and expiries.
//! - `versions` polls the versions of raw tables.
//! - `archive` runs continuous backup.
//! - `points` records the restore points between backups.
//! - `ledger` copies erasures and token changes to every repository.
//! - `cut` takes a consistent cut of the cluster.
//! - `procedures` runs backups, verifications and deletions.
//! - `repair` writes damaged SSTables back from the repositories.

mod archive;
mod cut;
pub(super) mod ledger;
mod points;
mod procedures;
mod repair;
pub(super) mod requests;
mod schedule;
mod versions;

use super::node::{Node, until_stopped};
use common::threads::Pool;
use std::sync::Arc;

/// The threads that copy and verify backups.
const COPY_THREADS: usize = 2;

/// Runs until the master stops.
pub(super) async fn run(node: Arc<Node>) {
    // Copies give way to requests, and stay off the threads that renew leases.
    let pool = Pool::low_priority(node.threads, "stele-backup", COPY_THREADS);
    let copier = node.clone();
    let copies = async move {
        until_stopped(&copier, async { tokio::join!(procedures::run_writes(&copier), procedures::run_verifications(&copier)) }).await
    };
    let copies = match &pool {
        Ok(pool) => pool.spawn(copies),
        Err(_) => tokio::spawn(copies),
    };
    until_stopped(&node, async {
        tokio::join!(schedule::run(&node), points::run(&node), archive::run(&node), ledger::run(&node), repair::run(&node))
    })
    .await;
    let _ = copies.await;
}
