//! The gRPC service of the control plane. A follower forwards each call to the leader. `operator` prepares the commands of operators.

mod operator;

use super::node::Node;
use super::{admin, forward, heartbeat, watch};
use common::grpc_status::not_executed;
use futures::stream::BoxStream;
use protocol::rpc::Json;
use protocol::rpc::master::WatchRequest;
use protocol::rpc::master_service::master_server::Master as Rpc;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// Messages buffered for a slow reader. Only the newest state is sent, so a few are enough.
const MAX_QUEUED_MESSAGES: usize = 2;

/// `stele.v1.Master`.
#[derive(Clone)]
pub(super) struct Service {
    pub(super) node: Arc<Node>,
}

type Answers = BoxStream<'static, Result<Json, Status>>;

#[async_trait::async_trait]
impl Rpc for Service {
    type HeartbeatStream = Answers;
    type WatchStream = Answers;

    async fn submit(&self, request: Request<Json>) -> Result<Response<Json>, Status> {
        let admitted = self.node.transfer_gate.read().await;
        if let Some(leader) = forward::leader(&self.node, request.metadata()).map_err(not_executed)? {
            drop(admitted);
            return forward::submit(leader, request.into_inner()).await.map(Response::new);
        }
        let command = crate::upgrade::decode_command(&request.into_inner())?;
        let reply = operator::execute(&self.node, command).await?;
        Ok(Response::new(admin::telemetry::encode(&self.node, reply).await?))
    }

    async fn heartbeat(&self, request: Request<Streaming<Json>>) -> Result<Response<Answers>, Status> {
        if let Some(leader) = forward::leader(&self.node, request.metadata()).map_err(not_executed)? {
            return forward::heartbeat(&self.node, leader, request.into_inner()).await.map(Response::new);
        }
        let (down, answers) = mpsc::channel(MAX_QUEUED_MESSAGES);
        tokio::spawn(heartbeat::serve(self.node.clone(), request.into_inner(), down));
        Ok(Response::new(Box::pin(ReceiverStream::new(answers))))
    }

    async fn watch(&self, request: Request<Json>) -> Result<Response<Answers>, Status> {
        if let Some(leader) = forward::leader(&self.node, request.metadata()).map_err(not_executed)? {
            return forward::watch(&self.node, leader, request.into_inner()).await.map(Response::new);
        }
        let request = request.into_inner().parse::<WatchRequest>()?;
        let (down, answers) = mpsc::channel(MAX_QUEUED_MESSAGES);
        tokio::spawn(watch::serve(self.node.clone(), request, down));
        Ok(Response::new(Box::pin(ReceiverStream::new(answers))))
    }
}
