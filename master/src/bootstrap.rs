//! Cluster bootstrap (`stele master init`): writes a new cluster identity to a data folder and an object store.
//!
//! Bootstrap is an explicit step that happens once. A master that finds no identity in either location may only be
//! misconfigured, so `stele master` refuses to start.

use crate::identity::{self, Membership};
use crate::raft::Disk;
use common::identity::is_uninitialized_folder;
use common::{Error, Result, store};
use protocol::config::MasterConfig;

/// Bootstraps a cluster on `config.store`, with `config.data_dir` as the folder of its first master. Idempotent. Returns the
/// cluster id.
///
/// # Errors
/// `FailedPrecondition` if the store or the folder belongs to another cluster, the settings name masters to join, or the store
/// ignores create-if-absent; `Unavailable`, `Corrupt`.
pub async fn bootstrap_cluster(config: &MasterConfig) -> Result<String> {
    if !config.masters.is_empty() {
        return Err(Error::refused("`masters` names an existing cluster: to join it, start a master with that setting on an empty folder"));
    }
    let disk = Disk::open(&config.data_dir)?;
    identity::check_store_folder(&disk, config).await?;
    let store = store::open(&config.store)?;
    store::prove_create_if_absent(&store).await?;
    match identity::verify_or_create(&disk, &store, false).await? {
        Membership::Member(cluster, _) | Membership::New(cluster) => Ok(cluster.cluster),
    }
}

/// Refuses to start a master whose cluster was never bootstrapped.
///
/// # Errors
/// `FailedPrecondition` if folder and store are both of no cluster, or the store ignores create-if-absent; `Unavailable`, `Corrupt`.
pub async fn check_bootstrapped(config: &MasterConfig) -> Result<()> {
    if !config.masters.is_empty() || identity::read_folder(&Disk::open(&config.data_dir)?)?.is_some() {
        return Ok(());
    }
    if !is_uninitialized_folder(&config.store) {
        let store = store::open(&config.store)?;
        store::prove_create_if_absent(&store).await?;
        if identity::read_store(&store).await?.is_some() {
            // What is wrong with that, its start says.
            return Ok(());
        }
    }
    Err(Error::refused(
        "neither `store` nor `data_dir` belongs to a cluster: create one with `stele master init` and the same settings, or correct them",
    ))
}
