//! Scans and change scans: batches made on the scan pool, IPC pieces out.

mod change_cache;
mod changes;
mod sender;

pub use change_cache::ChangeCache;

use super::read::{clip, version};
use super::{key_filters, sample};
use crate::heat::ScanTarget;
use crate::host::Host;
use crate::pool::ScanPool;
use change_cache::ChunkKey;
use common::Result;
use common::ids::Seq;
use common::key::KeyRange;
use common::metrics::{Counter, counter};
use common::partial_aggregate::Grouping;
use common::predicate::KeySet;
use common::time::Micros;
use futures::StreamExt;
use futures::stream::BoxStream;
use protocol::rpc::tablet::{ArrowChunk, ChangesRequest, Done, IMAGE_COLUMN, KeyFilter, ReadAt, ScanRequest, StatusRequest, required};
use sender::{BeforeSend, Output, send_all};
use std::sync::{Arc, LazyLock};
use storage::arrow::{BatchBuilder, Projection, RuntimeFilter, ScanPosition};
use storage::{ScanSpec, Tablet};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Messages that are produced ahead of a slow reader.
const MAX_BUFFERED_MESSAGES: usize = 2;

static INDEX_SCANS: LazyLock<Counter> = LazyLock::new(|| counter("stele_index_scans", "Searches in the tablets of secondary indexes"));

/// The answer's stream.
pub type Chunks = BoxStream<'static, Result<ArrowChunk, Status>>;

/// Scans the asked columns.
pub async fn scan(host: &Arc<Host>, pool: &ScanPool, request: ScanRequest) -> Result<Chunks> {
    let tablet = host.tablet_or_replica(request.target).await?;
    let (predicates, grouping, ordered) = (request.predicates()?, request.grouping()?, !request.any_order);
    let aged_at = ages(&tablet, request.at.as_ref())?.map(|(_, to)| to);
    let at = version(host, &tablet, request.at).await?;
    host.settle(&tablet, std::slice::from_ref(tablet.range()), at).await?;
    let clipped = clip(&tablet, required(request.spec, "spec")?);
    let target = ScanTarget::of(&tablet.table(), &clipped.ranges);
    if tablet.table().index.is_some() {
        INDEX_SCANS.inc();
    }
    let rows = ScanSpec { aged_at, ..ScanSpec::rows_of(clipped, request.columns) };
    let position = (ordered && grouping.is_none()).then(ScanPosition::default);
    let runtime_filters = runtime_filters(&request.key_filters, grouping.as_ref())?;
    // A key filter may drop rows that the threshold of a top N has counted.
    let top_n = request.top_n.filter(|_| request.key_filters.is_empty() && !request.sample).map(Into::into);
    let (attributes, compact) = (request.attributes, request.accepts_compact && !request.sample);
    let mut spec = ScanSpec { predicates, runtime_filters, top_n, attributes, compact, ordered, position: position.clone(), ..rows };
    if request.batch_rows > 0 {
        spec.batch_rows = request.batch_rows as usize;
    }
    // The first permit is waited for inside, so a scan begins only when there is a turn to make its batches.
    let schema = match &grouping {
        Some(grouping) => grouping.schema(&tablet.table().full_arrow_schema())?,
        None => Projection::new(tablet.table(), &spec.columns)?.schema().clone(),
    };
    let parts = if request.sample && grouping.is_none() {
        vec![sample::batches(tablet.clone(), spec, at)]
    } else {
        tablet.scan_parts(spec, grouping.as_ref(), at, pool.max_parts()).map_err(|e| host.refuse(&tablet, e))?
    };
    // Storage applies the filters only to blocks. Rows of memtables, and rows that need MVCC resolution, are tested here.
    let parts = parts.into_iter().map(|part| key_filters::apply(part, &request.key_filters)).collect::<Result<Vec<_>>>()?;
    Ok(send(host, pool, tablet, Output { schema, parts, position, compact }, target))
}

/// The times at which a read judges ages. `None` if it names none, or if no row of the table expires.
fn ages(tablet: &Tablet, at: Option<&ReadAt>) -> Result<Option<(Micros, Micros)>> {
    let (Some(ages), table) = (at.and_then(|at| at.ages), tablet.table()) else { return Ok(None) };
    if ages.rules != table.age_rules() {
        return Err(common::Error::refused(format!("the retention of table '{}' is changing: read it again", table.name)));
    }
    Ok((ages.rules != 0).then_some((Micros(ages.from), Micros(ages.to))))
}

/// The filters that storage can apply. It tests stored values, so a filter on a measure or a truncated time is left out.
fn runtime_filters(requested: &[KeyFilter], grouping: Option<&Grouping>) -> Result<Vec<RuntimeFilter>> {
    let mut filters = Vec::new();
    for KeyFilter { column, keys } in requested {
        let is_stored = grouping.is_none_or(|grouping| grouping.keys.iter().any(|key| key.column == *column && key.grain == 1));
        if is_stored && let Some(keys) = KeySet::decode(keys)? {
            let dropped = Counter::clone(&key_filters::DROPPED_ROWS);
            filters.push(RuntimeFilter { column: column.clone(), keys: Arc::new(keys), dropped });
        }
    }
    Ok(filters)
}

/// Scans the changes of the asked columns.
pub async fn changes(host: &Arc<Host>, pool: &ScanPool, cache: &Arc<ChangeCache>, request: ChangesRequest) -> Result<Chunks> {
    let tablet = host.tablet_or_replica(request.target).await?;
    let ages = ages(&tablet, request.to.as_ref())?;
    let to = match version(host, &tablet, request.to).await? {
        Seq::MAX => tablet.visible(),
        seq => seq,
    };
    let projection = Arc::new(Projection::new(tablet.table(), &request.columns)?);
    let data = projection.table().key_schema().data_range();
    let asked = request.range.map_or(KeyRange::ALL, Into::into);
    let range = asked.intersect(tablet.range()).and_then(|r| r.intersect(&data));
    let target = ScanTarget::of(&tablet.table(), range.as_slice());
    let times = request.times.map(Into::into);
    let schema = BatchBuilder::with_images(projection.clone(), IMAGE_COLUMN).schema().clone();
    let batches = match range {
        Some(range) if request.from < to.0 || ages.is_some() => {
            let (between, aging) = ((Seq(request.from), to), changes::aging(&tablet, ages));
            let key = ChunkKey { tablet: (tablet.id(), tablet.epoch()), between, range, times, aging };
            changes::batches(tablet.clone(), cache.clone(), key, ages, projection).map_err(|e| host.refuse(&tablet, e))?
        }
        _ => futures::stream::empty().boxed(),
    };
    Ok(send(host, pool, tablet, Output { schema, parts: vec![batches], position: None, compact: false }, target))
}

/// Verifies the stored objects of a tablet: one message for each, so that the asker sees that it goes on.
pub fn survey(host: &Host, pool: &ScanPool, request: StatusRequest) -> Result<BoxStream<'static, Result<Done, Status>>> {
    let (mut objects, (results, out)) = (host.tablet(request.target)?.verify_sstables(), mpsc::channel(MAX_BUFFERED_MESSAGES));
    pool.spawn(async move {
        while let Some(result) = objects.next().await {
            if results.send(result.map(|()| Done::default()).map_err(Into::into)).await.is_err() {
                return;
            }
        }
    });
    Ok(ReceiverStream::new(out).boxed())
}

/// Makes batches on the pool and hands them out as long as there is a lease and a reader.
/// The heat map attributes their rows to `target`, which is `None` if no key is scanned.
fn send(host: &Arc<Host>, pool: &ScanPool, tablet: Tablet, output: Output, target: Option<ScanTarget>) -> Chunks {
    let (chunks, out) = mpsc::channel(MAX_BUFFERED_MESSAGES);
    let (host, permits) = (host.clone(), pool.permits());
    let before_send = record_and_check_lease(host.clone(), tablet.clone(), target);
    pool.spawn(async move {
        let ended = tokio::select! {
            // The reader has gone: stop at once, in the middle of a batch.
            () = chunks.closed() => Ok(()),
            ended = send_all(output, permits, before_send, chunks.clone()) => ended,
        };
        if let Err(e) = ended {
            // A failed send means that nobody waits for the reason.
            let _ = chunks.send(Err(host.refuse(&tablet, e).into())).await;
        }
    });
    ReceiverStream::new(out).boxed()
}

fn record_and_check_lease(host: Arc<Host>, tablet: Tablet, target: Option<ScanTarget>) -> BeforeSend {
    let meter = host.registry.meter(tablet.id());
    Box::new(move |rows, bytes| {
        if let Some(target) = &target {
            host.heat.record_scan(&tablet, &meter.traffic, target, rows, bytes);
        }
        host.lease.check()
    })
}
