//! Proves that a starting master has the object store of the running masters, and not a copy, which has the same identity.
//!
//! It writes a random mark to its store, and asks the others whether theirs has it.

use crate::raft::{frame, read};
use common::identity::tenure::{TENURE_PREFIX, Tenure};
use common::store::{SharedStore, delete_objects, failed, get_opt, nonce};
use common::{Error, Reason, Result};
use futures::future::join_all;
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutPayload};
use protocol::config::MasterConfig;
use protocol::rpc::channel;
use protocol::rpc::net::SharedNet;
use protocol::rpc::raft_service::raft_client::RaftClient;
use std::collections::BTreeSet;
use std::time::Duration;

/// A master that takes longer does not count.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

fn path_of(mark: u64) -> Path {
    Path::from(format!("cluster/probes/mark-{mark:016x}"))
}

/// The answer of a running master.
pub(crate) async fn sees(store: &SharedStore, mark: u64) -> Result<bool> {
    Ok(get_opt(store, &path_of(mark)).await?.is_some())
}

/// It must precede the claim of the data folder. After a claim in a copy, the real store would take the folder for an old one.
///
/// # Errors
/// `FailedPrecondition` if some masters answer, and none sees the mark; `Unavailable`.
pub(crate) async fn check(store: &SharedStore, net: &SharedNet, config: &MasterConfig) -> Result<()> {
    let mut peers = claimed_addresses(store).await?;
    peers.extend(config.masters.iter().cloned());
    peers.remove(&config.advertise.clone().unwrap_or_else(|| config.listen.to_string()));
    if peers.is_empty() {
        return Ok(());
    }
    let mark = nonce() as u64;
    let path = path_of(mark);
    store.put(&path, PutPayload::from_static(b"mark")).await.map_err(|e| failed("create", &path, &e))?;
    let questions: Vec<_> = peers.iter().map(|address| ask(net, address, mark)).collect();
    let answers = join_all(questions).await;
    let _ = delete_objects(store, &[path]).await;
    match peers.iter().zip(&answers).find(|(_, answer)| **answer == Some(false)) {
        Some((address, _)) if !answers.contains(&Some(true)) => {
            let problem =
                format!("object store '{}' is a copy of the cluster's store, as master {address} does not see its writes", config.store);
            Err(Error::refused(format!("{problem}: give all masters the same `store`")).with_reason(Reason::CopiedStore))
        }
        _ => Ok(()),
    }
}

/// Where each master has last run. The first master of a group may have no `masters`.
async fn claimed_addresses(store: &SharedStore) -> Result<BTreeSet<String>> {
    let (folder, mut addresses) = (Path::from(TENURE_PREFIX), BTreeSet::new());
    let listed = store.list_with_delimiter(Some(&folder)).await.map_err(|e| failed("list", &folder, &e))?;
    for register in listed.common_prefixes {
        if let Some(name) = register.filename().filter(|name| name.starts_with("master-"))
            && let Ok(tenure) = Tenure::open(store.clone(), name.to_owned(), None).await
        {
            addresses.extend(tenure.last_address().map(str::to_owned));
        }
    }
    Ok(addresses)
}

/// `None` from a master that is down, lacks the store, or runs an older release.
async fn ask(net: &SharedNet, address: &str, mark: u64) -> Option<bool> {
    let (mut client, question) = (RaftClient::new(channel::lazy(net, address).ok()?), frame(&mark).ok()?);
    read(tokio::time::timeout(ANSWER_TIMEOUT, client.sees_mark(question)).await.ok()?.ok()?.get_ref()).ok()
}
