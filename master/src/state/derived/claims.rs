//! Claims: a runner's exclusive right to compute some windows of a derived table.
//!
//! Granting a claim allocates a run id and fixes the base version. A claim that ends without a publish aborts its run. This
//! module also queues run records for `system.runs`.

use crate::state::tables::environment_clones;
use crate::state::{AbortedRun, Claim, ClusterState, Definition};
use common::ids::{ClaimId, Seq, TableId};
use common::time::Micros;
use common::version::RangeSet;
use common::{Error, Result};
use protocol::catalog::RunRecord;
use protocol::catalog::erasure::{ERASURE_RUNNER, RESTORE_STEP, RestoreStep};
use protocol::rpc::master::Reply;

/// Run records queued for `system.runs`. Beyond this the oldest are dropped, so that an unwritable table blocks no run.
const MAX_QUEUED_RUN_RECORDS: usize = 10_000;

/// A runner's request for a claim.
pub(crate) struct ClaimRequest<'a> {
    pub(crate) table: TableId,
    pub(crate) fingerprint: &'a str,
    pub(crate) windows: &'a RangeSet,
    pub(crate) whole: bool,
    pub(crate) runner: &'a str,
    pub(crate) short_ttl: bool,
}

/// Gives a claim with its run and base version.
///
/// # Errors
/// `NotFound`, `InvalidArgument` for a claim of nothing, `FailedPrecondition` if the definition is another one or
/// rests, if the table waits for its clone, or another live claim overlaps.
pub(crate) fn claim(state: &mut ClusterState, request: &ClaimRequest<'_>, at: Micros) -> Result<Reply> {
    check_fingerprint(state, request.table, request.fingerprint)?;
    if !request.whole && request.windows.is_empty() {
        return Err(Error::invalid(format!("the claim on table {} has no windows", request.table)));
    }
    let is_deleting = state.records.get(RESTORE_STEP).is_some_and(|step| step.parse::<RestoreStep>().ok() == Some(RestoreStep::Deleting));
    let applies_ledger = request.runner == ERASURE_RUNNER && (is_deleting || state.is_quarantined(request.table));
    if is_deleting && !applies_ledger {
        return Err(Error::refused(format!("table {} waits until the restored cluster has deleted erased subjects", request.table)));
    }
    if let Some((name, _)) = definition_of(state, request.table).filter(|(_, d)| d.paused && !applies_ledger) {
        return Err(Error::refused(format!("table '{name}' is paused")));
    }
    if state.derived.get(&request.table).is_some_and(|d| d.unverified) {
        return Err(Error::refused(format!(
            "table {} waits until all its tablets are open: the masters' state was restored, or a WAL was given up",
            request.table
        )));
    }
    environment_clones::check_made(state, request.table)?;
    let mut others = state.claims.iter().filter(|(_, c)| c.table == request.table);
    if let Some((id, other)) = others.find(|(_, c)| c.overlaps(request.windows, request.whole)) {
        return Err(Error::refused(format!("windows are claimed already: claim {id} of run {} by '{}'", other.run, other.runner)));
    }
    let base = state.derived.get(&request.table).map(|d| d.version).unwrap_or_default();
    let (id, run) = (state.ids.claim(), state.ids.run());
    let claim = Claim {
        table: request.table,
        run,
        fingerprint: request.fingerprint.to_owned(),
        windows: if request.whole { RangeSet::all() } else { request.windows.clone() },
        whole: request.whole,
        base,
        runner: request.runner.to_owned(),
        since: at,
        short_ttl: request.short_ttl,
    };
    state.claims.insert(id, claim);
    Ok(Reply::Claimed { claim: id, run, base })
}

/// The definition that makes a table, under the table's name.
fn definition_of(state: &ClusterState, table: TableId) -> Option<(&str, &Definition)> {
    let name = state.tables.get(&table)?.name.as_str();
    Some((name, state.definitions.get(name).filter(|d| d.table == table)?))
}

/// Refuses work on another definition than the applied one.
///
/// # Errors
/// `NotFound` if no definition makes the table (any more), `FailedPrecondition` for another fingerprint.
pub(crate) fn check_fingerprint(state: &ClusterState, table: TableId, fingerprint: &str) -> Result<()> {
    match definition_of(state, table) {
        // An index has no definition. It is replaced rather than changed.
        None if state.is_index(table) => Ok(()),
        None => Err(Error::not_found(format!("no definition makes table {table}: it was replaced or removed"))),
        Some((_, d)) if d.fingerprint == fingerprint => Ok(()),
        Some((name, d)) => Err(Error::refused(format!(
            "the definition of '{name}' has changed: its fingerprint is {}, not {fingerprint}; compile it again",
            d.fingerprint
        ))),
    }
}

/// Takes out a claim whose run was published.
pub(crate) fn end(state: &mut ClusterState, id: ClaimId) {
    if let Some(claim) = state.claims.remove(&id) {
        forget_before_bases(state, claim.table);
    }
}

/// Forgets what was published up to the oldest base of the table's live claims: no check needs it.
fn forget_before_bases(state: &mut ClusterState, table: TableId) {
    let oldest = state.claims.values().filter(|c| c.table == table).map(|c| c.base).min().unwrap_or(Seq::MAX);
    if let Some(derived) = state.derived.get_mut(&table) {
        derived.since_base.retain(|(_, version)| *version > oldest);
    }
}

/// Ends a claim and aborts its run, so that tablets drop its staged rows; nothing if it has ended.
pub(crate) fn abort(state: &mut ClusterState, id: ClaimId, at: Micros) {
    let Some(claim) = state.claims.get(&id) else { return };
    let (table, run) = (claim.table, claim.run);
    if let Some(derived) = state.derived.get_mut(&table) {
        derived.aborted.push(AbortedRun { run, at });
    }
    end(state, id);
}

/// Aborts every run of a table.
pub(crate) fn abort_all(state: &mut ClusterState, table: TableId, at: Micros) {
    let of_table: Vec<_> = state.claims.iter().filter(|(_, c)| c.table == table).map(|(id, _)| *id).collect();
    of_table.into_iter().for_each(|id| abort(state, id, at));
}

/// Ends a claim at its runner's wish. Repeating it, also after the claim has expired, only adds the record.
///
/// # Errors
/// `InvalidArgument` for the record of a run that was never given.
pub(crate) fn abandon(state: &mut ClusterState, id: ClaimId, record: Option<&RunRecord>, at: Micros) -> Result<()> {
    let run = state.claims.get(&id).map(|c| c.run);
    abort(state, id, at);
    let Some(record) = record else { return Ok(()) };
    let run = run.unwrap_or(record.run);
    if !state.ids.has_run(run) {
        return Err(Error::invalid(format!("run {run} was never started")));
    }
    log_run(state, RunRecord { run, ..record.clone() });
    Ok(())
}

/// Queues a run record, once a run: what is said first counts, so a runner that does not know that its
/// publish arrived cannot call it failed.
pub(crate) fn log_run(state: &mut ClusterState, record: RunRecord) {
    if state.outbox.contains_key(&record.run) {
        return;
    }
    state.outbox.insert(record.run, record);
    while state.outbox.len() > MAX_QUEUED_RUN_RECORDS {
        let Some(oldest) = state.outbox.keys().next().copied() else { return };
        state.outbox.remove(&oldest);
    }
}
