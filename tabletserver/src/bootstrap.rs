//! Opens the object store, and checks that store, data folder and masters belong to one cluster.

use crate::heartbeat;
use crate::identity::DataDir;
use common::identity::{CHECKPOINT_PREFIX, ClusterId, IDENTITY_OBJECT, is_uninitialized_folder};
use common::ids::ServerId;
use common::register::Register;
use common::store::{self, SharedStore};
use common::{Error, Result};
use protocol::config::TabletServerConfig;
use protocol::rpc::peer_check;
use protocol::runtime::RuntimeEnv;
use std::time::Duration;
use tokio::time::Instant;

/// A new server that starts together with its cluster waits this long for the masters to bootstrap it.
const INIT_TIMEOUT: Duration = Duration::from_secs(60);
const INIT_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The store and its cluster. A folder store without an identity is neither created nor modified.
///
/// # Errors
/// `FailedPrecondition` if the store has no identity or is unsound, or if the data folder or a master belongs to another cluster.
pub async fn open_store(config: &TabletServerConfig, env: &RuntimeEnv, data: &DataDir) -> Result<(SharedStore, ClusterId)> {
    let (store, cluster) = initialized_store(config, env, data.identity()?.is_none()).await?;
    data.check_cluster(&cluster)?;
    peer_check::check_masters(&env.net, &config.masters, &cluster).await?;
    store::prove_create_if_absent(&store).await?;
    Ok((store, cluster))
}

/// Gets an id for a new server, and proves that `store` is the masters' own and not a copy, which has the same identity.
///
/// The leader answers a registration only after it has written a new metadata checkpoint. That checkpoint must appear in `store`.
///
/// # Errors
/// `FailedPrecondition` if it does not; `Unavailable` if the store or the masters are out of reach.
pub async fn register(config: &TabletServerConfig, env: &RuntimeEnv, store: &SharedStore) -> Result<ServerId> {
    let checkpoints = Register::new(store.clone(), CHECKPOINT_PREFIX.into());
    let before = checkpoints.newest().await?.map(|checkpoint| checkpoint.number);
    let server = heartbeat::register(&env.net, &config.masters).await?;
    if before.is_some() && checkpoints.newest().await?.map(|checkpoint| checkpoint.number) == before {
        return Err(Error::refused(format!(
            "object store '{}' is a copy of the cluster's store, as the masters' writes do not appear in it: set `store` to the masters' store",
            config.store
        )));
    }
    Ok(server)
}

async fn initialized_store(config: &TabletServerConfig, env: &RuntimeEnv, new_server: bool) -> Result<(SharedStore, ClusterId)> {
    let deadline = Instant::now() + INIT_TIMEOUT;
    let mut running_master = None;
    loop {
        if let Some(found) = try_store(config, env).await? {
            return Ok(found);
        }
        // A master runs only after its store has an identity, so a read that follows its answer is final.
        if running_master.is_some() || !new_server || Instant::now() >= deadline {
            return Err(no_identity(&config.store, running_master));
        }
        running_master = peer_check::identify(&env.net, &config.masters).await.pop();
        tokio::time::sleep(INIT_POLL_INTERVAL).await;
    }
}

async fn try_store(config: &TabletServerConfig, env: &RuntimeEnv) -> Result<Option<(SharedStore, ClusterId)>> {
    if env.store.is_none() && is_uninitialized_folder(&config.store) {
        return Ok(None);
    }
    let store = env.open_store(&config.store)?;
    let Some(cluster) = ClusterId::of_store(&store).await? else {
        // A missing or unsuitable bucket looks like an empty one; the proof names that cause.
        store::prove_create_if_absent(&store).await?;
        return Ok(None);
    };
    Ok(Some((store, cluster)))
}

fn no_identity(url: &str, master: Option<(&str, ClusterId)>) -> Error {
    let remedy = match master {
        Some((address, cluster)) => format!("set `store` to the store of master {address} (cluster {cluster})"),
        None => "set `store` to the masters' store, or first start masters with `bootstrap` or run `stele master init`".to_owned(),
    };
    Error::refused(format!("object store '{url}' belongs to no cluster, as it has no `{IDENTITY_OBJECT}`: {remedy}"))
}
