//! Proves that a starting master has the object store of the running masters, and not a copy, which has the same identity.
//!
//! It writes a random mark to its store, and asks the others whether theirs has it. If none answers, it starts and keeps asking.

use crate::raft::{NodeId, frame, read};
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
use tokio::sync::watch;

/// A master that takes longer does not count.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay between the questions of a master that has had no answer.
const RETRY_DELAY: Duration = Duration::from_secs(1);

fn path_of(mark: u64) -> Path {
    Path::from(format!("cluster/probes/mark-{mark:016x}"))
}

/// The answer of the running master `id`. It does not vouch for itself, as it may be among its own peers under another name.
pub(crate) async fn sees(store: &SharedStore, mark: u64, id: NodeId) -> Result<bool> {
    match get_opt(store, &path_of(mark)).await? {
        Some(author) if author == id.to_string().as_bytes() => Err(Error::unavailable("this master has written the mark itself")),
        found => Ok(found.is_some()),
    }
}

/// A mark in the store that no other master has looked for yet.
pub(crate) struct Question {
    store: SharedStore,
    net: SharedNet,
    location: String,
    peers: BTreeSet<String>,
    mark: u64,
}

/// Returns the question if no master has answered it.
///
/// It must precede the claim of the data folder. After a claim in a copy, the real store would take the folder for an old one.
///
/// # Errors
/// `FailedPrecondition` if some masters answer, and none sees the mark; `Unavailable`.
pub(crate) async fn check(store: &SharedStore, net: &SharedNet, config: &MasterConfig) -> Result<Option<Question>> {
    let mut peers = claimed_addresses(store).await?;
    peers.extend(config.masters.iter().cloned());
    peers.remove(&config.advertise.clone().unwrap_or_else(|| config.listen.to_string()));
    if peers.is_empty() {
        return Ok(None);
    }
    let question = Question { store: store.clone(), net: net.clone(), location: config.store.clone(), peers, mark: nonce() as u64 };
    let path = path_of(question.mark);
    store.put(&path, PutPayload::from_static(b"mark")).await.map_err(|e| failed("create", &path, &e))?;
    let Some(verdict) = question.verdict().await else { return Ok(Some(question)) };
    question.remove_mark().await;
    verdict.map(|()| None)
}

impl Question {
    /// Asks until a master answers, or until `stop`. It reports a copy to `fenced`.
    pub(crate) async fn repeat(self, id: NodeId, mut stop: watch::Receiver<bool>, fenced: watch::Sender<Option<Error>>) {
        let answered = async {
            let path = path_of(self.mark);
            while self.store.put(&path, PutPayload::from(id.to_string())).await.is_err() {
                tokio::time::sleep(RETRY_DELAY).await;
            }
            loop {
                tokio::time::sleep(RETRY_DELAY).await;
                if let Some(verdict) = self.verdict().await {
                    return verdict.err();
                }
            }
        };
        let refusal = tokio::select! {
            refusal = answered => refusal,
            _ = stop.wait_for(|stop| *stop) => None,
        };
        self.remove_mark().await;
        if refusal.is_some() {
            fenced.send_replace(refusal);
        }
    }

    /// `None` if no master answers.
    async fn verdict(&self) -> Option<Result<()>> {
        let questions: Vec<_> = self.peers.iter().map(|address| ask(&self.net, address, self.mark)).collect();
        let answers = join_all(questions).await;
        if answers.contains(&Some(true)) {
            return Some(Ok(()));
        }
        let (address, _) = self.peers.iter().zip(&answers).find(|(_, answer)| answer.is_some())?;
        let problem =
            format!("object store '{}' is a copy of the cluster's store, as master {address} does not see its writes", self.location);
        Some(Err(Error::refused(format!("{problem}: give all masters the same `store`")).with_reason(Reason::CopiedStore)))
    }

    async fn remove_mark(&self) {
        let _ = delete_objects(&self.store, &[path_of(self.mark)]).await;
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

/// `None` from a master that is down or lacks the store.
async fn ask(net: &SharedNet, address: &str, mark: u64) -> Option<bool> {
    let (mut client, question) = (RaftClient::new(channel::lazy(net, address).ok()?), frame(&mark).ok()?);
    read(tokio::time::timeout(ANSWER_TIMEOUT, client.sees_mark(question)).await.ok()?.ok()?.get_ref()).ok()
}
