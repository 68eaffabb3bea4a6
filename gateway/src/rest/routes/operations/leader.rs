//! Typed queries to the master leader. Each function sends one request, and returns the contents of its reply.

use crate::telemetry::ask;
use cluster_client::Cluster;
use common::{Error, Result};
use protocol::links::Fault;
use protocol::rpc::master::telemetry::{
    FinishedQuery, GatewayView, HeatMap, HeatQuery, HistoryPoint, HotKeyQuery, HotKeyView, TableQuery, TableSummary, TelemetryReply,
    TelemetryRequest,
};
use protocol::rpc::master::{Command, MasterNode, ProcedureView, Reply, ServerView};

fn wrong_reply(expected: &str) -> Error {
    Error::internal(format!("the master's reply does not contain {expected}"))
}

/// The master nodes.
pub async fn masters(cluster: &Cluster) -> Result<Vec<MasterNode>> {
    let Reply::Masters { nodes } = cluster.submit(Command::ListMasters).await? else { return Err(wrong_reply("masters")) };
    Ok(nodes)
}

/// The tablet servers that are live, or that tablets need.
pub async fn servers(cluster: &Cluster) -> Result<Vec<ServerView>> {
    let Reply::Servers { servers } = cluster.submit(Command::ListServers).await? else { return Err(wrong_reply("servers")) };
    Ok(servers)
}

/// The tablet servers that died recently and hold nothing.
pub async fn dead_servers(cluster: &Cluster) -> Result<Vec<ServerView>> {
    let reply = ask(cluster, TelemetryRequest::DeadServers).await?;
    let TelemetryReply::DeadServers { servers } = reply else { return Err(wrong_reply("dead servers")) };
    Ok(servers)
}

/// Broken links and wrong clocks.
pub async fn faults(cluster: &Cluster) -> Result<Vec<Fault>> {
    let TelemetryReply::Faults { faults } = ask(cluster, TelemetryRequest::Faults).await? else { return Err(wrong_reply("faults")) };
    Ok(faults)
}

/// Running and recently finished procedures, oldest first.
pub async fn procedures(cluster: &Cluster) -> Result<Vec<ProcedureView>> {
    let Reply::Procedures { procedures } = cluster.submit(Command::ListProcedures).await? else { return Err(wrong_reply("procedures")) };
    Ok(procedures)
}

/// The gateways.
pub async fn gateways(cluster: &Cluster) -> Result<Vec<GatewayView>> {
    let reply = ask(cluster, TelemetryRequest::Gateways).await?;
    let TelemetryReply::Gateways { gateways } = reply else { return Err(wrong_reply("gateways")) };
    Ok(gateways)
}

/// The recent and the slow SQL queries, newest first.
pub async fn query_history(cluster: &Cluster) -> Result<(Vec<FinishedQuery>, Vec<FinishedQuery>)> {
    let reply = ask(cluster, TelemetryRequest::QueryHistory).await?;
    let TelemetryReply::QueryHistory { recent, slow } = reply else { return Err(wrong_reply("a query history")) };
    Ok((recent, slow))
}

/// The length of a step in seconds, and the points of the history.
pub async fn history(cluster: &Cluster, window_seconds: u64) -> Result<(u64, Vec<HistoryPoint>)> {
    let reply = ask(cluster, TelemetryRequest::History { window_seconds }).await?;
    let TelemetryReply::History { step_seconds, points } = reply else { return Err(wrong_reply("a history")) };
    Ok((step_seconds, points))
}

/// A heat map.
pub async fn heat_map(cluster: &Cluster, query: HeatQuery) -> Result<HeatMap> {
    let TelemetryReply::HeatMap(map) = ask(cluster, TelemetryRequest::HeatMap(query)).await? else { return Err(wrong_reply("a heat map")) };
    Ok(map)
}

/// The hottest keys, hottest first.
pub async fn hot_keys(cluster: &Cluster, query: HotKeyQuery) -> Result<Vec<HotKeyView>> {
    let reply = ask(cluster, TelemetryRequest::HotKeys(query)).await?;
    let TelemetryReply::HotKeys { keys } = reply else { return Err(wrong_reply("hot keys")) };
    Ok(keys)
}

/// The number of matching tables, and a page of them.
pub async fn tables(cluster: &Cluster, query: TableQuery) -> Result<(u64, Vec<TableSummary>)> {
    let reply = ask(cluster, TelemetryRequest::Tables(query)).await?;
    let TelemetryReply::Tables { total, tables } = reply else { return Err(wrong_reply("tables")) };
    Ok((total, tables))
}
