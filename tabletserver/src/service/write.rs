//! Writes: who may write what; the engine validates each row against limits, range and schema.

mod load;

use crate::heat::Access;
use crate::host::Host;
use bytes::Bytes;
use common::ids::FamilyId;
use common::ids::Seq;
use common::key::KeyRange;
use common::row::packed::PackedRows;
use common::row::{Committed, Mutation, RowMutation};
use common::schema::{Table, TableKind};
use common::{Error, Result, limits};
use futures::future::{BoxFuture, join_all};
use protocol::rpc::local_write::{self, LocalWriter};
use protocol::rpc::tablet::{
    DeleteRangeRequest, DeleteRangeResponse, RowResult, WriteRequest, WriteResponse, WriteTabletsRequest, WriteTabletsResponse, required,
};
use std::sync::Arc;
use storage::Tablet;
use tracing::Instrument;

impl LocalWriter for Host {
    fn write_rows(self: Arc<Self>, request: WriteRequest) -> BoxFuture<'static, Result<WriteResponse>> {
        Box::pin(async move {
            let span = tracing::debug_span!(target: "stele_trace", "tablet.write", tablet = request.target.map(|target| target.tablet));
            let target = request.target;
            let written = write(&self, request).instrument(span).await?;
            self.acknowledge(target, written).await
        })
    }
}

/// Runs the writes concurrently, so that they share a commit of the WAL. Each has the span and the metrics of a `Write` call.
pub async fn write_tablets(host: &Arc<Host>, request: WriteTabletsRequest) -> WriteTabletsResponse {
    let written = join_all(request.writes.into_iter().map(|write| local_write::write(host.clone(), write))).await;
    WriteTabletsResponse { outcomes: written.into_iter().map(Into::into).collect() }
}

/// Writes rows; the results are in the order of the request.
pub async fn write(host: &Arc<Host>, request: WriteRequest) -> Result<WriteResponse> {
    if request.writer_epoch == 0 {
        return write_admitted(host, request).await;
    }
    let (fence, host) = (host.registry.fence(&required(request.target, "target")?)?, host.clone());
    Box::pin(fence.admit(request.writer_epoch, async move { write_admitted(&host, request).await })).await
}

async fn write_admitted(host: &Host, request: WriteRequest) -> Result<WriteResponse> {
    // The audit log must go on, or nobody could drop a table.
    let tablet = if request.internal { host.tablet(request.target)? } else { host.writable_tablet(request.target)? };
    let table = tablet.table();
    check_writer(&table, request.internal)?;
    let request_id = request_id(&request.request_id)?;
    let hidden = if request.internal { Vec::new() } else { hidden_families(&table) };
    if request.load_fence > 0 {
        Box::pin(tablet.fence_loads(request.load_fence)).await.map_err(|e| host.refuse(&tablet, e))?;
        // The fence has made the transactions overdue that staged rows before it.
        host.settle(&tablet, &[KeyRange::ALL], Seq::MAX).await?;
    }
    let (overwrites, inserts) = (!request.columnar.is_empty(), !request.new_columnar.is_empty());
    if overwrites || inserts {
        if !request.rows.is_empty() || !request.packed.is_empty() || (overwrites && inserts) {
            return Err(Error::invalid("a write request has both columnar and other rows: send one of them"));
        }
        let stored = Box::pin(load::load(host, &tablet, &request, &hidden, request_id)).await?;
        return Ok(WriteResponse { results: stored.into_iter().map(|committed| result(Ok(committed))).collect() });
    }
    if request.checked_version > 0 {
        tablet.check_ledger(request.checked_version)?;
    }
    if request.packed.is_empty() {
        check_size(request.rows.iter().map(|row| row.mutations.len()).sum())?;
        let rows = request.rows.into_iter().map(|row| RowMutation::try_from(row).and_then(|row| check_families(row, &table, &hidden)));
        return write_rows(host, &tablet, rows.collect(), request_id).await;
    }
    if !request.rows.is_empty() {
        return Err(Error::invalid("a write request has both rows and packed rows: send one of them"));
    }
    let rows = PackedRows::decode(&request.packed)?;
    check_size(rows.mutation_count())?;
    if rows.is_empty() || rows.columns().iter().any(|(family, _)| hidden.contains(family)) {
        let rows = rows.mutations().into_iter().map(|row| check_families(row, &table, &hidden));
        return write_rows(host, &tablet, rows.collect(), request_id).await;
    }
    let meter = host.registry.meter(tablet.id());
    meter.written(rows.len(), || Some(Bytes::copy_from_slice(rows.row(rows.len() / 2).head.key)));
    host.heat.record(&tablet, &meter.traffic, Access::Write, rows.iter().map(|row| (row.head.key, row.payload)));
    let written = tablet.write_packed(&rows, request_id).await.map_err(|e| host.refuse(&tablet, e))?;
    Ok(WriteResponse { results: written.into_iter().map(result).collect() })
}

/// Writes the rows that have passed the server's checks, and reports the others.
async fn write_rows(
    host: &Host,
    tablet: &Tablet,
    checked: Vec<Result<RowMutation>>,
    request_id: Option<[u8; 16]>,
) -> Result<WriteResponse> {
    let (mut rows, mut refused) = (Vec::with_capacity(checked.len()), Vec::new());
    for (at, row) in checked.into_iter().enumerate() {
        match row {
            Ok(row) => rows.push(row),
            Err(e) => refused.push((at, RowResult::refused(&e))),
        }
    }
    let sent = rows.len();
    let meter = host.registry.meter(tablet.id());
    meter.written(sent, || rows.get(sent / 2).map(|row| row.key.clone()));
    let sizes = rows.iter().map(|row| (&row.key[..], row.key.len() + payload_bytes(&row.mutations)));
    host.heat.record(tablet, &meter.traffic, Access::Write, sizes);
    tablet.supersede(&mut rows).await.map_err(|e| host.refuse(tablet, e))?;
    let written = if rows.is_empty() { Vec::new() } else { tablet.write(rows, request_id).await.map_err(|e| host.refuse(tablet, e))? };
    if written.len() != sent {
        return Err(Error::internal(format!("{sent} rows were written with {} results", written.len())));
    }
    let mut results: Vec<_> = written.into_iter().map(result).collect();
    // In ascending order, so that each lands where its row was.
    refused.into_iter().for_each(|(at, result)| results.insert(at, result));
    Ok(WriteResponse { results })
}

/// Deletes the rows of a range.
pub async fn delete_range(host: &Arc<Host>, request: DeleteRangeRequest) -> Result<DeleteRangeResponse> {
    if request.writer_epoch == 0 {
        return delete_admitted(host, request).await;
    }
    let (fence, host) = (host.registry.fence(&required(request.target, "target")?)?, host.clone());
    fence.admit(request.writer_epoch, async move { delete_admitted(&host, request).await }).await
}

async fn delete_admitted(host: &Host, request: DeleteRangeRequest) -> Result<DeleteRangeResponse> {
    let tablet = host.tablet(request.target)?;
    check_writer(&tablet.table(), false)?;
    let (range, id) = (KeyRange::from(required(request.range, "range")?), request_id(&request.request_id)?);
    let meter = host.registry.meter(tablet.id());
    meter.written(1, || Some(range.start.clone()));
    host.heat.record(&tablet, &meter.traffic, Access::Write, std::iter::once((&range.start[..], range.start.len())));
    let done = if request.erasure { tablet.erase_range(range, id).await } else { tablet.delete_range(range, id).await };
    let done = done.map_err(|e| host.refuse(&tablet, e))?;
    Ok(DeleteRangeResponse { seq: done.seq.0, timestamp: done.timestamp.0 })
}

/// Bytes of the qualifiers and values of `mutations`.
pub(super) fn payload_bytes(mutations: &[Mutation]) -> usize {
    let bytes = |mutation: &Mutation| match mutation {
        Mutation::Set { qualifier, value, .. } => qualifier.len() + value.len(),
        Mutation::Combine { qualifier, .. } => qualifier.len() + size_of::<i64>(),
        Mutation::DeleteColumn { qualifier, .. } => qualifier.len(),
        Mutation::DeleteFamily { .. } | Mutation::DeleteRow => 0,
    };
    mutations.iter().map(bytes).sum()
}

fn result(written: Result<Committed>) -> RowResult {
    match written {
        Ok(done) => RowResult { seq: done.seq.0, timestamp: done.timestamp.0, error: Default::default() },
        Err(e) => RowResult::refused(&e),
    }
}

pub(super) fn check_writer(table: &Table, internal: bool) -> Result<()> {
    let (name, kind) = (&table.name, table.kind);
    match kind {
        TableKind::Raw => Ok(()),
        TableKind::System if internal => Ok(()),
        TableKind::System => Err(Error::refused(format!("table '{name}' is written by Stele alone"))),
        // Its seqs are its versions: a write of its own would take the number of a published run.
        TableKind::Derived => Err(Error::refused(format!("table '{name}' is derived: its rows come from runs of its definition alone"))),
    }
}

fn check_size(mutations: usize) -> Result<()> {
    if mutations > limits::MAX_MUTATIONS_PER_REQUEST {
        return Err(Error::invalid(format!(
            "a write of {mutations} mutations; at most {} are allowed: send smaller batches",
            limits::MAX_MUTATIONS_PER_REQUEST
        )));
    }
    Ok(())
}

pub(super) fn request_id(bytes: &[u8]) -> Result<Option<[u8; 16]>> {
    match bytes {
        [] => Ok(None),
        id => id.try_into().map(Some).map_err(|_| Error::invalid(format!("a request id of {} bytes; it must have 16", id.len()))),
    }
}

/// Families that only Stele writes.
pub(super) fn hidden_families(table: &Table) -> Vec<FamilyId> {
    table.families.iter().filter(|f| f.hidden).map(|f| f.id).collect()
}

pub(super) fn check_families(row: RowMutation, table: &Table, hidden: &[FamilyId]) -> Result<RowMutation> {
    let wrong = row.mutations.iter().find_map(|m| match m {
        Mutation::Set { family, .. }
        | Mutation::Combine { family, .. }
        | Mutation::DeleteColumn { family, .. }
        | Mutation::DeleteFamily { family } => hidden.contains(family).then_some(*family),
        Mutation::DeleteRow => None,
    });
    match wrong {
        None => Ok(row),
        Some(family) => Err(Error::invalid(format!("table '{}': family {family} is written by Stele alone", table.name))),
    }
}
