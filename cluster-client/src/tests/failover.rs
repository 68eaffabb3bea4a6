//! Requests that outlive their tablet's owner, and commands that outlive a master.

use super::{Fake, Fault, Setup, keys, set, setup};
use crate::channels::Channels;
use crate::master::MasterClient;
use crate::{TabletScan, is_interrupted_scan};
use arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch};
use arrow::datatypes::{DataType, Field, Int64Type, Schema};
use arrow::ipc::writer::StreamWriter;
use bytes::Bytes;
use common::ids::{Seq, ServerId, TableId, TabletId};
use common::key::KeyRange;
use common::row::ReadSpec;
use common::schema::{Table, TableKind};
use common::value::Value;
use common::version::VersionMap;
use common::{ErrorKind, Result};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt, TryStreamExt};
use protocol::catalog::Tablet;
use protocol::rpc::master::Command;
use protocol::rpc::net::{Io, Listening, Net, Tcp};
use protocol::rpc::tablet::{ArrowChunk, ScanRequest};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};
use tonic::Status;

const ROWS: i64 = 200_000;
const BATCH_ROWS: usize = 8192;
const TABLET: u64 = 7;

/// Has the rows 0..ROWS.
static TABLE: LazyLock<Arc<Table>> = LazyLock::new(|| {
    let spec = serde_json::json!({"name": "raw.n", "key": [{"k": "int64"}], "columns": {"v": "int64"}});
    Arc::new(Table::create(TableId(2), TableKind::Raw, serde_json::from_value(spec).unwrap()).unwrap())
});
static KEYS: LazyLock<Vec<Bytes>> = LazyLock::new(|| {
    let schema = TABLE.key_schema();
    (0..ROWS).map(|k| schema.encode(&[Some(Value::Int64(k))]).unwrap()).collect()
});

/// Answers a scan of column `k`.
pub(super) fn scan(fake: &Fake, request: ScanRequest) -> BoxStream<'static, Result<ArrowChunk, Status>> {
    let (fault, target) = (fake.fault(), request.target.unwrap());
    fake.state.lock().scans.push(request.at.as_ref().unwrap().seq);
    let mut chunks = chunks(request);
    let kept = if fault == Some(Fault::BrokenLate) { 20 } else { 2 };
    let Some(fault) = fault else { return stream::iter(chunks).map(Ok).boxed() };
    chunks.truncate(kept);
    let sent = stream::iter(chunks).map(Ok);
    if fault == Fault::BrokenAndSplit {
        fake.state.lock().split(target.tablet, KEYS[100_000].clone());
    }
    match fault {
        Fault::Truncated => sent.boxed(),
        Fault::Stuck => sent.chain(stream::pending()).boxed(),
        // Yields first, so that the batches are sent before the error.
        _ => sent.chain(stream::once(tokio::task::yield_now().map(|()| Err(Status::unavailable("connection lost"))))).boxed(),
    }
}

fn chunks(request: ScanRequest) -> Vec<ArrowChunk> {
    let spec = ReadSpec::from(request.spec.unwrap());
    let mut rows: Vec<_> = (0..ROWS).filter(|k| spec.ranges.iter().any(|range| range.contains(&KEYS[*k as usize]))).collect();
    if spec.reverse {
        rows.reverse();
    }
    let schema = Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, false)]));
    let mut writer = StreamWriter::try_new(Vec::new(), &schema).unwrap();
    let mut chunks = Vec::new();
    for rows in rows.chunks(BATCH_ROWS) {
        writer.write(&RecordBatch::try_new(schema.clone(), vec![Arc::new(Int64Array::from(rows.to_vec())) as ArrayRef]).unwrap()).unwrap();
        let resume_after = rows.last().filter(|_| !request.any_order).map(|k| KEYS[*k as usize].clone());
        chunks.push(ArrowChunk { ipc: std::mem::take(writer.get_mut()).into(), object_requests: 0, resume_after });
    }
    writer.finish().unwrap();
    chunks.push(ArrowChunk { ipc: std::mem::take(writer.get_mut()).into(), ..ArrowChunk::default() });
    chunks
}

/// Adds [`TABLE`] as one tablet, whose next scans have these faults, last first.
async fn setup_scans(faults: &[Fault]) -> (Setup, Tablet) {
    let setup = setup().await;
    let tablet = Tablet { id: TabletId(TABLET), table: TABLE.id, range: KeyRange::ALL, ..setup.cluster.catalog().tablets[0].clone() };
    setup.catalog.send_modify(|catalog| {
        catalog.tables.insert(TABLE.clone());
        catalog.tablets = Arc::new(vec![tablet.clone()].into());
        catalog.version += 1;
    });
    setup.cluster.catalog_at_least(2).await;
    setup.fake.state.lock().ranges.insert(TABLET, KeyRange::ALL);
    setup.fake.state.lock().faults = faults.to_vec();
    (setup, tablet)
}

async fn scanned((setup, tablet): &(Setup, Tablet), spec: ReadSpec, any_order: bool, at: VersionMap) -> Result<Vec<i64>> {
    let wanted = TabletScan { columns: vec!["k".into()], spec, any_order, ..TabletScan::default() };
    let batches: Vec<_> = setup.cluster.scan_tablet(&TABLE, tablet, wanted, Some(at)).try_collect().await?;
    Ok(batches.iter().flat_map(|batch| batch.column(0).as_primitive::<Int64Type>().values().to_vec()).collect())
}

fn version() -> VersionMap {
    VersionMap::whole(Seq(5))
}

/// Once the stuck request has arrived, its server is declared dead and another one, at the same address, gets all tablets.
async fn fail_over(setup: &Setup) {
    while !setup.fake.state.lock().faults.is_empty() {
        tokio::task::yield_now().await;
    }
    setup.catalog.send_modify(|catalog| {
        let (id, old) = (ServerId(2), catalog.servers.remove(&ServerId(1)).unwrap());
        catalog.servers.insert(id, Arc::new(protocol::catalog::Server { id, address: old.address.clone() }));
        let moved = |tablet: &Tablet| Tablet { epoch: tablet.epoch.next(), server: Some(id), ..tablet.clone() };
        catalog.tablets = Arc::new(catalog.tablets.iter().map(moved).collect::<Vec<_>>().into());
        catalog.version += 1;
    });
}

#[tokio::test]
async fn an_ordered_scan_resumes_at_the_same_version() {
    for (reverse, row_limit) in [(false, 0), (true, 0), (false, 50_000)] {
        let scan = setup_scans(&[Fault::BrokenAndSplit, Fault::Truncated, Fault::Broken]).await;
        let mut expected: Vec<_> = if reverse { (0..ROWS).rev().collect() } else { (0..ROWS).collect() };
        expected.truncate(if row_limit == 0 { usize::MAX } else { row_limit as usize });
        let rows = scanned(&scan, ReadSpec { reverse, row_limit, ..ReadSpec::default() }, false, version()).await.unwrap();
        assert!(rows == expected, "{} rows, reverse: {reverse}", rows.len());
        assert!(scan.0.fake.state.lock().scans.iter().all(|seq| *seq == 5));
    }
}

#[tokio::test]
async fn an_unordered_scan_starts_over_only_if_it_has_returned_nothing() {
    let scan = setup_scans(&[Fault::Truncated, Fault::Broken]).await;
    assert!(scanned(&scan, ReadSpec::default(), true, version()).await.unwrap().into_iter().eq(0..ROWS));
    let scan = setup_scans(&[Fault::BrokenLate]).await;
    assert!(is_interrupted_scan(&scanned(&scan, ReadSpec::default(), true, version()).await.unwrap_err()));
}

#[tokio::test]
async fn a_merged_tablet_is_scanned_at_the_seq_of_each_parent() {
    let scan = setup_scans(&[]).await;
    let parents = common::version::cut(&[KEYS[10].clone()]).into_iter().zip([Seq(3), Seq(9)]).collect();
    assert!(scanned(&scan, ReadSpec::default(), false, VersionMap::from_ranges(parents)).await.unwrap().into_iter().eq(0..ROWS));
    assert_eq!(scan.0.fake.state.lock().scans, [3, 9]);
}

#[tokio::test]
async fn requests_to_a_frozen_server_follow_their_tablet() {
    let scan = setup_scans(&[Fault::Stuck]).await;
    let (rows, ()) = tokio::join!(scanned(&scan, ReadSpec::default(), false, version()), fail_over(&scan.0));
    assert!(rows.unwrap().into_iter().eq(0..ROWS));

    let setup = setup().await;
    setup.cluster.write(&setup.table, vec![set("a", "1")]).await.unwrap();
    setup.fake.state.lock().faults = vec![Fault::Stuck];
    // Without the failover the read would wait for its attempt to time out, which takes longer than this.
    let read = tokio::time::timeout(std::time::Duration::from_secs(25), keys(&setup, ReadSpec::default()));
    assert_eq!(tokio::join!(read, fail_over(&setup)).0.unwrap(), ["a"]);
}

/// Loopback TCP, and two hosts that are never dialled: one has no address, the other never answers.
#[derive(Debug)]
struct LostHosts;

impl Net for LostHosts {
    fn listen(&self, at: SocketAddr) -> BoxFuture<'_, io::Result<Listening>> {
        Tcp.listen(at)
    }

    fn dial(&self, address: String) -> BoxFuture<'static, io::Result<Io>> {
        match address.as_str() {
            "unresolved:1" => std::future::ready(Err(io::Error::other("failed to lookup address information"))).boxed(),
            "silent:1" => std::future::pending().boxed(),
            _ => Tcp.dial(address),
        }
    }
}

#[tokio::test]
async fn a_command_that_was_never_sent_goes_to_the_next_master() {
    let setup = setup().await;
    let masters = [vec!["unresolved:1".to_owned(), "silent:1".to_owned()], setup.cluster.masters()].concat();
    let client = MasterClient::new(&masters, &Channels::new(Arc::new(LostHosts))).unwrap();
    let error = client.submit(&Command::DropTable { name: "raw.t".into() }).await.unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unimplemented, "only the fake master answers so: {error}");
}
