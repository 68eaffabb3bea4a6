//! Connects [`crate::telemetry`] to the server: answers requests, and runs the task that records on the leader and copies on a
//! follower. All work runs on blocking threads, so that it never delays Raft or a lease.

use crate::offload;
use crate::server::leader::faults;
use crate::server::node::Node;
use crate::state::Tablet;
use crate::telemetry::{Context, TabletUsage, list_tables};
use common::ids::TabletId;
use common::metrics::resources::{ResourceMonitor, Volumes};
use common::{Error, Result};
use protocol::rpc::Json;
use protocol::rpc::master::telemetry::{TelemetryReply, TelemetryRequest};
use protocol::rpc::master::{Command, Reply};
use std::sync::Arc;
use std::time::Duration;

/// The time between two requests of a follower that is up to date, or whose last request failed.
const COPY_INTERVAL: Duration = Duration::from_secs(2);
/// The time between two requests of a follower that is catching up.
const CATCH_UP_INTERVAL: Duration = Duration::from_millis(50);
/// The timeout of a follower's request.
const COPY_TIMEOUT: Duration = Duration::from_secs(5);

/// Answers a request. It needs no quorum, because telemetry is soft state.
///
/// # Errors
/// `Unavailable` if this node does not lead; `InvalidArgument` for a query that is out of range; `NotFound` for an unknown query id.
pub(in crate::server) async fn answer(node: &Arc<Node>, request: TelemetryRequest) -> Result<Reply> {
    let expensive = matches!(request, TelemetryRequest::HeatMap(_) | TelemetryRequest::HotKeys(_) | TelemetryRequest::Tables(_));
    // The permit moves to the blocking thread, which continues after the caller has given up.
    let permit = if expensive { Arc::clone(&node.telemetry_queries).acquire_owned().await.ok() } else { None };
    let reply = as_leader(node, move |node, context| {
        let _permit = permit;
        reply(node, request, context)
    });
    reply.await.map(Reply::Telemetry)
}

fn reply(node: &Node, request: TelemetryRequest, context: Context<'_>) -> Result<TelemetryReply> {
    let telemetry = &node.telemetry;
    Ok(match request {
        TelemetryRequest::ReportGateway(report) => TelemetryReply::Orders(telemetry.report_gateway(*report, context)?),
        TelemetryRequest::Gateways => TelemetryReply::Gateways { gateways: telemetry.gateways(context) },
        TelemetryRequest::CancelQuery { id } => telemetry.cancel_query(&id, context).map(|()| TelemetryReply::Accepted)?,
        TelemetryRequest::History { window_seconds } => telemetry.history(window_seconds, context)?,
        TelemetryRequest::HeatMap(query) => TelemetryReply::HeatMap(telemetry.heat_map(&query, context)?),
        TelemetryRequest::HotKeys(query) => TelemetryReply::HotKeys { keys: telemetry.hot_keys(&query, context)? },
        TelemetryRequest::Tables(query) => list_tables(context.state, &query, |id, tablet| usage(node, id, tablet)),
        TelemetryRequest::Derived { table } => TelemetryReply::Derived(telemetry.derived(table.as_deref(), context)),
        TelemetryRequest::Export { position, follower } => {
            if let Some((id, resources)) = follower {
                telemetry.record_master(id, *resources);
            }
            TelemetryReply::Exported { history: telemetry.export(position, context)? }
        }
        TelemetryRequest::ReportLinks(report) => TelemetryReply::Fitness { unfit: faults::record_gateway(node, report) },
        TelemetryRequest::Faults => TelemetryReply::Faults { faults: faults::list(node) },
        TelemetryRequest::QueryHistory => telemetry.query_history(context),
        TelemetryRequest::DeadServers => TelemetryReply::DeadServers { servers: super::dead_servers(node) },
    })
}

/// Encodes a reply. Heat maps and long lists are encoded on a blocking thread.
///
/// # Errors
/// `Internal` if it has no JSON form.
pub(in crate::server) async fn encode(node: &Node, reply: Reply) -> Result<Json> {
    let large = matches!(
        reply,
        Reply::Telemetry(TelemetryReply::HeatMap(_) | TelemetryReply::Tables { .. } | TelemetryReply::Derived(_)) | Reply::Tablets { .. }
    );
    offload::run(large && node.has_own_threads(), move || Json::of(&reply)).await
}

/// Takes the soft state's lock for one tablet, so that heartbeats never wait for a whole list.
fn usage(node: &Node, id: TabletId, tablet: &Tablet) -> TabletUsage {
    let soft_state = node.soft_state();
    let Some(report) = soft_state.report_on(id, tablet) else { return TabletUsage::default() };
    TabletUsage { bytes: report.bytes, load: report.load, storage: report.storage.unwrap_or_default() }
}

/// Never returns.
pub(in crate::server) async fn run(node: Arc<Node>) {
    let _metrics = crate::metrics::export_telemetry(Arc::clone(&node.telemetry));
    let _disk = crate::metrics::export_disk(node.policy.data_dir.clone());
    let volumes = Volumes { data: Some(node.policy.data_dir.clone()), store: None };
    let mut monitor = node.has_own_threads().then(|| ResourceMonitor::new(volumes));
    loop {
        if let Some(monitor) = &mut monitor {
            node.telemetry.record_master(node.id, monitor.sample());
        }
        let round = match node.leads_in() {
            Some(_) => as_leader(&node, |node, context| Ok(node.telemetry.advance(context))).await,
            None => copy_from_leader(&node).await,
        };
        let pause = round.unwrap_or_else(|e| {
            // This is normal during an election, and while the leader is of a release without telemetry.
            tracing::debug!(error = %e, "cannot update the telemetry; will retry");
            COPY_INTERVAL
        });
        let _ = tokio::time::timeout(pause, node.telemetry_arrived.notified()).await;
    }
}

/// Copies the next part of the leader's history. Returns the time until the next request.
async fn copy_from_leader(node: &Arc<Node>) -> Result<Duration> {
    let leader = node.leader_address().ok_or_else(|| Error::unavailable("no master leader is elected"))?;
    let position = off_thread(node, |node| node.telemetry.position()).await?;
    let follower = node.telemetry.master_resources(node.id).map(|resources| (node.id, Box::new(resources)));
    let command = Command::Telemetry(TelemetryRequest::Export { position, follower });
    let reply = tokio::time::timeout(COPY_TIMEOUT, node.clients.submit(&leader, &command)).await;
    let reply = reply.map_err(|_| Error::deadline(format!("master {leader} does not answer")))??;
    let Reply::Telemetry(TelemetryReply::Exported { history }) = reply else {
        return Err(Error::internal("unexpected reply to a request for the leader's telemetry"));
    };
    let more = off_thread(node, move |node| node.telemetry.import(history, node.now())).await?;
    Ok(if more { CATCH_UP_INTERVAL } else { COPY_INTERVAL })
}

async fn as_leader<T, F>(node: &Arc<Node>, work: F) -> Result<T>
where
    T: Send + 'static,
    F: FnOnce(&Node, Context<'_>) -> Result<T> + Send + 'static,
{
    off_thread(node, move |node| {
        let term = node.leads_in().ok_or_else(|| Error::unavailable("this master does not lead any more"))?;
        let applied = node.state();
        let storage = node.soft_state().storage_total(&applied.state);
        work(node, Context { term, state: &applied.state, storage, now: node.now() })
    })
    .await
}

/// Runs `work` on a blocking thread, or inline in a simulation.
pub(in crate::server) async fn off_thread<T, F>(node: &Arc<Node>, work: F) -> Result<T>
where
    T: Send + 'static,
    F: FnOnce(&Node) -> Result<T> + Send + 'static,
{
    let node = Arc::clone(node);
    offload::run(node.has_own_threads(), move || work(&node)).await
}
