//! `stele.v1.Raft`: what the other nodes of the group say.

use crate::raft::{Addressed, LOG_FORMAT, NodeId, PeerLinks, Raft, frame, read};
use crate::{offload, store_proof};
use common::envelope::AsJson;
use common::store::SharedStore;
use openraft::error::RaftError;
use protocol::rpc::Frame;
use protocol::rpc::raft_service::raft_server::Raft as Rpc;
use serde::de::DeserializeOwned;
use std::sync::Arc;
use tonic::{Request, Response, Status};

/// Hands messages on to the local node.
#[derive(Clone)]
pub(super) struct PeerService {
    pub(super) id: NodeId,
    pub(super) raft: Raft,
    pub(super) links: Arc<PeerLinks>,
    pub(super) store: SharedStore,
}

impl PeerService {
    /// What this node is asked.
    ///
    /// # Errors
    /// `Unavailable` if another one is: who was at this address before is out of reach.
    fn question<T: DeserializeOwned>(&self, frame: &Frame) -> Result<T, Status> {
        let Addressed { to, question } = read(frame)?;
        if to == self.id { Ok(question) } else { Err(Status::unavailable(format!("this is master node {}, not {to}", self.id))) }
    }
}

#[async_trait::async_trait]
impl Rpc for PeerService {
    async fn append(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        let (service, message) = (self.clone(), request.into_inner());
        let large = message.record.len() > offload::LARGE_BYTES;
        let append = offload::run(large, move || Ok(service.question(&message))).await??;
        Ok(Response::new(frame(&self.raft.append_entries(append).await)?))
    }

    async fn vote(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        Ok(Response::new(frame(&self.raft.vote(self.question(request.get_ref())?).await)?))
    }

    async fn snapshot(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        Ok(Response::new(frame(&self.raft.install_snapshot(self.question(request.get_ref())?).await)?))
    }

    async fn elect(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.question::<()>(request.get_ref())?;
        let started: Result<(), RaftError<NodeId>> = self.raft.trigger().elect().await.map_err(RaftError::Fatal);
        Ok(Response::new(frame(&started)?))
    }

    async fn links(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.question::<()>(request.get_ref())?;
        Ok(Response::new(frame(&AsJson(self.links.report()))?))
    }

    async fn sees_mark(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        let mark = read(request.get_ref())?;
        Ok(Response::new(frame(&store_proof::sees(&self.store, mark, self.id).await?)?))
    }

    async fn log_format(&self, request: Request<Frame>) -> Result<Response<Frame>, Status> {
        self.question::<()>(request.get_ref())?;
        Ok(Response::new(frame(&LOG_FORMAT)?))
    }
}

#[cfg(test)]
mod tests;
