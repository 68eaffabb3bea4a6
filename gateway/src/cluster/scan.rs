//! Scans: Arrow from one tablet after the other.

use super::Cluster;
use super::call::answered;
use super::rows::{clip, merged};
use super::version;
use arrow::buffer::Buffer;
use arrow::ipc::reader::StreamDecoder;
use arrow::record_batch::RecordBatch;
use common::catalog::Tablet;
use common::grouping::Grouping;
use common::ids::TabletId;
use common::key::KeyRange;
use common::predicate::Predicate;
use common::row::ReadSpec;
use common::rpc::tablet::{ArrowChunk, ScanRequest};
use common::schema::{Table, TableKind};
use common::version::VersionMap;
use common::{Error, Result};
use futures::stream::{self, BoxStream, StreamExt, TryStreamExt, try_unfold};
use std::sync::Arc;
use tonic::Streaming;

pub(super) type Batches = BoxStream<'static, Result<RecordBatch>>;

/// What of a tablet is scanned.
#[derive(Clone, Debug, Default)]
pub struct TabletScan {
    /// Names of columns, in the order of the output.
    pub columns: Vec<String>,
    /// Which rows, as far as keys and versions tell.
    pub spec: ReadSpec,
    /// Conditions that all hold for each row given.
    pub predicates: Vec<Predicate>,
    /// Rows come as they lie, which costs less than in key order.
    pub any_order: bool,
    /// Its groups come in the place of rows, whatever `columns` says.
    pub grouping: Option<Grouping>,
}

pub(super) fn scan(cluster: Arc<Cluster>, table: Arc<Table>, columns: Vec<String>, spec: ReadSpec, at: Option<VersionMap>) -> Batches {
    let start = async move { scan_range(cluster, table, &KeyRange::ALL, TabletScan { columns, spec, ..TabletScan::default() }, at) };
    stream::once(start).try_flatten().boxed()
}

/// Scans the tablets that hold these keys now, one after the other.
fn scan_range(cluster: Arc<Cluster>, table: Arc<Table>, range: &KeyRange, wanted: TabletScan, at: Option<VersionMap>) -> Result<Batches> {
    let limit = if wanted.spec.row_limit == 0 { u64::MAX } else { wanted.spec.row_limit };
    let at = fixed(&cluster, &table, at)?;
    let part = |tablet: &Tablet| Some(Tablet { range: tablet.range.intersect(range)?, ..tablet.clone() });
    let mut tablets: Vec<_> = cluster.view().tablets(&table)?.iter().filter_map(part).collect();
    if wanted.spec.reverse {
        tablets.reverse();
    }
    let each = move |t| scan_tablet(cluster.clone(), table.clone(), t, wanted.clone(), at.clone());
    Ok(limited(stream::iter(tablets).flat_map(each).boxed(), limit))
}

/// Cuts a stream after `left` rows, so that later tablets are not even asked.
fn limited(batches: Batches, left: u64) -> Batches {
    if left == u64::MAX {
        return batches;
    }
    let next = |(mut batches, left): (Batches, u64)| async move {
        if left == 0 {
            return Ok(None);
        }
        let Some(batch) = batches.try_next().await? else { return Ok(None) };
        let rows = (batch.num_rows() as u64).min(left);
        Ok(Some((batch.slice(0, rows as usize), (batches, left - rows))))
    };
    try_unfold((batches, left), next).boxed()
}

/// A derived table is read at one version, fixed here.
fn fixed(cluster: &Cluster, table: &Table, at: Option<VersionMap>) -> Result<Option<VersionMap>> {
    match at {
        None if table.kind == TableKind::Derived => Ok(Some(VersionMap::whole(version::published(cluster, table)?))),
        at => Ok(at),
    }
}

pub(super) fn scan_tablet(cluster: Arc<Cluster>, table: Arc<Table>, tablet: Tablet, wanted: TabletScan, at: Option<VersionMap>) -> Batches {
    let TabletScan { columns, spec, predicates, any_order, grouping } = wanted.clone();
    let bounds = table.key_schema().data_range().intersect(&tablet.range);
    let ranges = bounds.map_or_else(Vec::new, |bounds| clip(&merged(spec.ranges.clone()), &bounds));
    if ranges.is_empty() {
        return stream::empty().boxed();
    }
    let start = async move {
        let at = fixed(&cluster, &table, at)?;
        let read_at = version::read_at(&cluster, &table, at.as_ref(), &tablet.range).await?;
        let spec = ReadSpec { ranges, keep_empty_rows: true, ..spec };
        let (conditions, groups) = (ScanRequest::conditions_of(&predicates)?, ScanRequest::groups_of(grouping.as_ref())?);
        let request =
            ScanRequest { spec: Some(spec.into()), at: Some(read_at), columns, any_order, conditions, groups, ..ScanRequest::default() };
        let send = |mut client: super::call::Client, target| {
            let request = ScanRequest { target: Some(target), ..request.clone() };
            async move { client.scan(request).await }
        };
        match cluster.call(table.id, tablet.id, send).await {
            Ok(chunks) => Ok(decoded(cluster, table, tablet.id, chunks)),
            // It was split or merged since the scan was planned.
            Err(_) if cluster.view().tablet(table.id, tablet.id).is_none() => scan_range(cluster, table, &tablet.range, wanted, at),
            Err(e) => Err(e),
        }
    };
    stream::once(start).try_flatten().boxed()
}

/// What of an Arrow IPC stream has come in and is not decoded.
struct Decoding {
    cluster: Arc<Cluster>,
    table: Arc<Table>,
    tablet: TabletId,
    chunks: Streaming<ArrowChunk>,
    decoder: StreamDecoder,
    buffer: Buffer,
}

pub(super) fn decoded(cluster: Arc<Cluster>, table: Arc<Table>, tablet: TabletId, chunks: Streaming<ArrowChunk>) -> Batches {
    let decoding = Decoding { cluster, table, tablet, chunks, decoder: StreamDecoder::new(), buffer: Buffer::from(Vec::<u8>::new()) };
    try_unfold(decoding, |mut d| async { Ok(d.next().await?.map(|batch| (batch, d))) }).boxed()
}

impl Decoding {
    async fn next(&mut self) -> Result<Option<RecordBatch>> {
        let damaged = |e| Error::unavailable(format!("a scan's Arrow stream is damaged: {e}"));
        loop {
            if let Some(batch) = self.decoder.decode(&mut self.buffer).map_err(damaged)? {
                return Ok(Some(batch));
            }
            match answered(self.tablet, self.chunks.message()).await.inspect_err(|e| self.cluster.suspect(&self.table, e))? {
                Some(chunk) => {
                    self.cluster.traffic.add(chunk.ipc.len(), chunk.object_requests);
                    self.buffer = Buffer::from(chunk.ipc);
                }
                None => {
                    self.decoder.finish().map_err(damaged)?;
                    return Ok(None);
                }
            }
        }
    }
}
