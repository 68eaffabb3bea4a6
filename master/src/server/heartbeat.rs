use super::assignment_stream::AssignmentStream;
use super::node::{Node, stopped};
use crate::entry::Change;
use crate::policy::{assess, can_hand_over, handover_pending, server_name, suspects, wal_replicas};
use crate::raft::Applied;
use common::identity::tenure::server_identity;
use common::{Error, Reason, Result};
use protocol::rpc::Json;
use protocol::rpc::master::{Assignments, Report};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::{Status, Streaming};

/// A tablet server waits 1.5 s for its answer.
const STORE_CHECK_TIMEOUT: Duration = Duration::from_secs(1);

type Down = mpsc::Sender<Result<Json, Status>>;

/// Serves one heartbeat stream until either side ends it.
pub(super) async fn serve(node: Arc<Node>, mut reports: Streaming<Json>, down: Down) {
    if let Err(e) = exchange(&node, &mut reports, &down).await {
        let _ = down.send(Err(e.into())).await;
    }
}

/// Answers each report at once, and sends new orders at once when a change of state makes some.
async fn exchange(node: &Node, reports: &mut Streaming<Json>, down: &Down) -> Result<()> {
    let mut applied = node.applied.clone();
    let mut stop = node.stop.clone();
    let mut seals = node.fencing.seals.subscribe();
    let mut stream: Option<AssignmentStream> = None;
    loop {
        let assignments = tokio::select! {
                    () = stopped(&mut stop) => return Err(Error::unavailable("this master is shutting down")),
                    report = reports.message() => match report.map_err(Error::from)? {
                        Some(report) => Some(answer(node, report.parse()?, &mut stream).await?),
                        None => return Ok(()),
                    },
                    changed = applied.changed() => {
                        changed.map_err(|_| Error::unavailable("this master is shutting down"))?;
                        let newest = applied.borrow_and_update().clone();
                        push(node, &newest, stream.as_mut())
                    }
        _ = seals.changed() => stream.as_mut().zip(node.leads_in()).map(|(stream, term)| next_message(node, stream, &node.state(), term)),
                };
        let Some(assignments) = assignments else { continue };
        if down.send(Ok(Json::of(&assignments)?)).await.is_err() || assignments.fenced {
            return Ok(());
        }
    }
}

/// The answer to a report, after a confirmation of leadership that began after the report came.
async fn answer(node: &Node, report: Report, stream: &mut Option<AssignmentStream>) -> Result<Assignments> {
    let (server, incarnation, sequence, has) = (report.server, report.incarnation, report.sequence, report.order_version);
    crate::upgrade::check_server(&report)?;
    check_store(node, &report).await?;
    if node.state().state.has_forgotten(server) {
        // Its present incarnation is recorded as dead, because its WAL may be fenced. The server then starts a new one.
        node.change(Change::RecallServer { server, incarnation }).await?;
    }
    let heard = record_report(node, report)?;
    node.read_index.confirm_leadership().await?;
    let term = node.leads_in().ok_or_else(|| Error::unavailable("this master does not lead any more"))?;
    let applied = node.state();
    if !stream.as_ref().is_some_and(|t| t.is(server, incarnation)) {
        *stream = None;
    }
    let stream = stream.get_or_insert_with(|| AssignmentStream::new(server, incarnation, &applied.state));
    stream.acknowledge(has);
    (stream.answers, stream.heard) = (sequence, heard);
    Ok(next_message(node, stream, &applied, term))
}

/// Refuses a new incarnation whose claim is not in the leader's store. A leader that is cut off from the store admits it.
async fn check_store(node: &Node, report: &Report) -> Result<()> {
    let (server, incarnation) = (report.server, report.incarnation);
    let is_started = node.state().state.servers.get(&server).is_some_and(|known| known.incarnation >= incarnation);
    let is_new = !is_started && node.leads_in().is_some() && node.soft_state().report_of(server, incarnation).is_none();
    let Some(claim) = report.claim.as_ref().filter(|_| is_new) else { return Ok(()) };
    match tokio::time::timeout(STORE_CHECK_TIMEOUT, claim.is_in(node.store.clone(), &server_identity(server))).await {
        Ok(Ok(true)) => {}
        Ok(Ok(false)) => {
            let message = format!(
                "the object store of tablet server {server} is a copy of the cluster's store, as its writes do not appear in the \
                 master leader's: set `store` to the masters' store"
            );
            return Err(Error::refused(message).with_reason(Reason::CopiedStore));
        }
        _ => tracing::warn!(server = server.0, "cannot check that a starting tablet server uses this master's object store"),
    }
    Ok(())
}

/// The stream's next message, with what a departing server needs to know.
fn next_message(node: &Node, stream: &mut AssignmentStream, applied: &Applied, term: u64) -> Assignments {
    let mut assignments = stream.assignments(applied, term);
    let (server, incarnation) = stream.owner();
    let soft_state = node.soft_state();
    // Read under the lock: this state has all that the leader loop decided before it noticed the departure.
    let newest = node.state();
    assignments.wal = wal_replicas::orders(&newest.state, &soft_state, &node.fencing.seals.borrow(), server);
    assignments.wal.prefetch = suspects::to_prefetch(&newest.state, &soft_state, node.now());
    assignments.others = can_hand_over(&newest.state, &soft_state, server);
    assignments.assessment = assess(&soft_state, server, node.now());
    let is_dead = newest.state.servers.get(&server).is_some_and(|known| known.incarnation == incarnation && !known.live);
    if is_dead || soft_state.revoked_at(server, incarnation).is_some() {
        assignments.lease_ms = 0;
    }
    if soft_state.is_leaving(server, incarnation) {
        assignments.assigning = handover_pending(&newest.state, &soft_state, server, incarnation);
    }
    assignments
}

/// Records a report, and returns the newest one whose tablets are known. This must not wait for a leadership check: a slow disk
/// on the leader must not make a server look dead.
fn record_report(node: &Node, mut report: Report) -> Result<Option<u64>> {
    let (applied, now) = (node.state(), node.now());
    if !applied.state.servers.contains_key(&report.server) {
        return Err(Error::refused(format!(
            "tablet server {} is not registered in this cluster: its data folder belongs to another one",
            report.server
        )));
    }
    let Some(term) = node.leads_in() else { return Ok(None) };
    node.cluster_clock.record(server_name(report.server, &report.address), report.wall);
    let telemetry = report.telemetry.take();
    let has_telemetry = telemetry.is_some();
    node.telemetry.record_heartbeat(&report, telemetry, now);
    if has_telemetry {
        node.telemetry_arrived.notify_one();
    }
    let mut soft_state = node.soft_state();
    soft_state.lead(term, &applied.state, now);
    let heard = soft_state.record_report(report, now);
    drop(soft_state);
    node.wake.notify_one();
    Ok(heard)
}

/// Orders that nobody has asked for, if the change means anything to this server. They extend no lease.
fn push(node: &Node, applied: &Applied, stream: Option<&mut AssignmentStream>) -> Option<Assignments> {
    let term = node.leads_in()?;
    let stream = stream?;
    stream.has_updates(applied).then(|| next_message(node, stream, applied, term))
}
