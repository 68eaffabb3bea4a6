//! Calls that reach a follower go on to the leader, once: so any master's address will do.

use super::node::{Node, stopped};
use common::grpc_status::{not_executed, was_not_executed};
use common::{Error, Result};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use protocol::rpc::Json;
use protocol::rpc::master_service::master_client::MasterClient;
use protocol::rpc::peer_check::is_wrong_cluster;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

/// Marks a call that has gone on once.
const FORWARDED: &str = "stele-forwarded";

type Answers = BoxStream<'static, Result<Json, Status>>;

/// The leader that a call should go on to; `None`: this node leads.
///
/// # Errors
/// `Unavailable` while no leader is known, or if the call was forwarded to this node and it no longer leads.
pub(super) fn leader(node: &Node, call: &MetadataMap) -> Result<Option<MasterClient<Channel>>> {
    if node.leads_in().is_some() {
        return Ok(None);
    }
    if call.contains_key(FORWARDED) {
        return Err(Error::unavailable("this master does not lead any more"));
    }
    let address = node.leader_address().ok_or_else(|| no_leader(node))?;
    node.clients.at(&address).map(Some)
}

fn no_leader(node: &Node) -> Error {
    let group = node.control.group();
    if group.is_quorum(|id| !node.links.is_lost(id)) {
        return Error::unavailable("this master does not lead: no leader is elected yet");
    }
    let lost = group.names(|id| node.links.is_lost(id));
    Error::unavailable(format!("no leader is elected, and this master reaches no quorum: check {lost}"))
}

fn marked<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(FORWARDED, tonic::metadata::MetadataValue::from_static("1"));
    request
}

/// The leader's failure as the caller sees it. If another cluster has taken the leader's address, the caller is not at fault.
fn relayed(status: Status) -> Status {
    if is_wrong_cluster(&status) || was_not_executed(&status) {
        return not_executed(Error::unavailable(format!("this master does not reach the leader: {}", status.message())));
    }
    status
}

/// A command and its answer.
pub(super) async fn submit(mut leader: MasterClient<Channel>, command: Json) -> Result<Json, Status> {
    Ok(leader.submit(marked(command)).await.map_err(relayed)?.into_inner())
}

/// A heartbeat stream, both ways.
pub(super) async fn heartbeat(node: &Node, mut leader: MasterClient<Channel>, reports: Streaming<Json>) -> Result<Answers, Status> {
    // What ends the stream on this side ends it on the other.
    let reports = reports.take_while(|report| std::future::ready(report.is_ok())).filter_map(|report| std::future::ready(report.ok()));
    Ok(answers(node, leader.heartbeat(marked(reports)).await.map_err(relayed)?.into_inner()))
}

/// A watch.
pub(super) async fn watch(node: &Node, mut leader: MasterClient<Channel>, request: Json) -> Result<Answers, Status> {
    Ok(answers(node, leader.watch(marked(request)).await.map_err(relayed)?.into_inner()))
}

/// The stream ends when this master stops, so that the caller moves to another master and does not delay the shutdown.
fn answers(node: &Node, stream: impl Stream<Item = Result<Json, Status>> + Send + 'static) -> Answers {
    let mut stop = node.stop.clone();
    stream.take_until(async move { stopped(&mut stop).await }).boxed()
}
