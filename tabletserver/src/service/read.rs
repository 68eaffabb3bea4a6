//! Reads of cells and a tablet's status.

use super::misses::Misses;
use crate::heat::Access;
use crate::host::Host;
use common::ids::{RunId, Seq};
use common::row::{ReadSpec, Row};
use common::schema::TableKind;
use common::time::TimeRange;
use common::{Error, Result, limits};
use futures::StreamExt;
use futures::stream::{self, BoxStream, unfold};
use protocol::rpc::tablet::{
    ChangedTimes, ChangesRequest, ReadAt, ReadRequest, ReadResponse, StatusRequest, StatusResponse, WireReadSpec, required,
};
use std::future::ready;
use std::sync::Arc;
use storage::{Requests, RowBatches, Tablet};
use tonic::Status;
use tracing::{Instrument, Span};

/// Streams rows in key order, one message an engine batch.
pub async fn read(host: Arc<Host>, request: ReadRequest) -> Result<BoxStream<'static, Result<ReadResponse, Status>>> {
    let tablet = host.tablet(request.target)?;
    let at = version(&host, &tablet, request.at).await?;
    let spec = clip(&tablet, required(request.spec, "spec")?);
    let mut misses = Misses::new(&spec);
    let rows = tablet.read(spec, at).map_err(|e| host.refuse(&tablet, e))?;
    let meter = host.registry.meter(tablet.id());
    let requests = Requests::default();
    let counted = requests.clone();
    // `None` marks the end of the rows.
    let mut answer = move |batch: Option<Result<Vec<Row>>>| -> Result<Option<ReadResponse>, Status> {
        let Some(batch) = batch else {
            misses.keys().for_each(|key| host.heat.record(&tablet, &meter.traffic, Access::Read, std::iter::once((key, 0))));
            return Ok(None);
        };
        let rows = batch.map_err(|e| host.refuse(&tablet, e))?;
        meter.read(rows.len(), || rows.get(rows.len() / 2).map(|row| row.key.clone()));
        host.heat.record(&tablet, &meter.traffic, Access::Read, rows.iter().map(|row| (&row.key[..], row.bytes())));
        misses.found(&rows);
        rows.iter().try_for_each(check_row)?;
        // The result is collected: whoever lost the lease meanwhile must not hand it out.
        host.lease.check()?;
        Ok(Some(ReadResponse { rows: rows.into_iter().map(Into::into).collect(), object_requests: counted.take() }))
    };
    // The rows are read while the response is polled, after this function has returned.
    let span = Span::current();
    let next = move |mut rows: RowBatches| {
        let requests = requests.clone();
        async move { requests.count(rows.next()).await.map(|batch| (batch, rows)) }.instrument(span.clone())
    };
    let batches = unfold(rows, next).map(Some).chain(stream::iter([None]));
    Ok(batches.filter_map(move |batch| ready(answer(batch).transpose())).boxed())
}

/// A tablet's state; its visible seq is the snapshot that readers go on with.
pub fn status(host: &Host, request: StatusRequest) -> Result<StatusResponse> {
    let tablet = host.tablet(request.target)?;
    let stats = tablet.stats();
    let status = StatusResponse {
        visible_seq: tablet.visible().0,
        floor: tablet.floor().0,
        range: Some(tablet.range().clone().into()),
        stored_bytes: stats.stored_bytes,
        memtable_bytes: stats.memtable_bytes,
        row_estimate: stats.row_estimate,
        earliest: stats.earliest.map(|t| t.0),
    };
    host.lease.check()?;
    Ok(status)
}

/// At which event times rows have changed, if that is known without reading them.
pub async fn changed_times(host: &Host, request: ChangesRequest) -> Result<ChangedTimes> {
    let tablet = host.tablet(request.target)?;
    let to = version(host, &tablet, request.to).await?;
    let times = tablet.changed_times(Seq(request.from), to).map_err(|e| host.refuse(&tablet, e))?;
    host.lease.check()?;
    let Some(times) = times.map(|times| times.joined(ChangedTimes::MAX_RANGES)) else { return Ok(ChangedTimes::default()) };
    Ok(ChangedTimes { known: true, times: times.ranges().iter().map(|&(start, end)| TimeRange { start, end }.into()).collect() })
}

/// The seq to read at. A derived table's tablet first applies the published runs that lead there.
pub(super) async fn version(host: &Host, tablet: &Tablet, at: Option<ReadAt>) -> Result<Seq> {
    let at = at.unwrap_or_else(ReadAt::newest);
    let wanted = Seq(at.seq);
    if wanted == Seq::MAX || wanted <= tablet.visible() {
        return Ok(wanted);
    }
    if tablet.table().kind == TableKind::Derived {
        let runs: Vec<_> = at.runs.iter().filter(|r| r.version <= at.seq).map(|r| (RunId(r.run), Seq(r.version))).collect();
        host.show(tablet, &runs).await?;
    }
    if wanted <= tablet.visible() {
        return Ok(wanted);
    }
    Err(Error::unavailable(format!(
        "tablet {} is at version {}, below the requested version {wanted}: read again",
        tablet.id(),
        tablet.visible()
    )))
}

/// The request's spec within the tablet's range.
pub(super) fn clip(tablet: &Tablet, spec: WireReadSpec) -> ReadSpec {
    let mut spec = ReadSpec::from(spec);
    spec.ranges = spec.ranges.iter().filter_map(|r| r.intersect(tablet.range())).collect();
    spec
}

/// A row goes in one message.
fn check_row(row: &Row) -> Result<()> {
    /// The size of a cell in a message, without its qualifier and value.
    const CELL_OVERHEAD_BYTES: usize = 32;
    let bytes: usize = row.key.len() + row.cells.iter().map(|c| CELL_OVERHEAD_BYTES + c.qualifier.len() + c.value.len()).sum::<usize>();
    if bytes < limits::MAX_RPC_MESSAGE_BYTES {
        return Ok(());
    }
    let (key, max) = (row.key.escape_ascii(), limits::MAX_RPC_MESSAGE_BYTES);
    Err(Error::refused(format!("row '{key}' has {bytes} bytes; one answer holds at most {max}: read fewer columns or versions")))
}
