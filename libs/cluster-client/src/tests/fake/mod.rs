//! A fake cluster with fault injection: an in-memory tablet service and a master that only serves a catalog, on a loopback port.
//!
//! The tests of the `query` crate include this folder with `#[path]`, so it may use only the public API of `cluster_client`.
//!
//! - This file has the services, the faults and the setup.
//! - `scans` adds a large table and answers scans of it.

pub mod scans;

use cluster_client::Cluster;
use common::Error;
use common::delta_sync::{Keyed, Part};
use common::edit::RowEdit;
use common::ids::{Epoch, ServerId, TableId, TabletId};
use common::key::KeyRange;
use common::row::{Cell, Mutation, ReadSpec, Row, RowMutation};
use common::schema::{Table, TableKind, TableSpec};
use common::time::{Micros, SystemClock};
use common::version::cut;
use futures::stream::{self, BoxStream, StreamExt};
use parking_lot::Mutex;
use protocol::catalog::{Catalog, CatalogChanges, Server, Tablet};
use protocol::rpc::Json;
use protocol::rpc::master_service::master_server::{Master, MasterServer};
use protocol::rpc::tablet::cdc::{ChangeLogRequest, ChangeLogResponse, RowDiffRequest, RowDiffResponse};
use protocol::rpc::tablet::*;
use protocol::rpc::tablets_service::tablets_server::{Tablets, TabletsServer};
use protocol::runtime::RuntimeEnv;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::{Barrier, watch};
use tokio_stream::wrappers::{TcpListenerStream, WatchStream};
use tonic::{Request, Response, Status, Streaming};

type Answer<T> = Result<Response<T>, Status>;

/// What a tablet does with the next calls, one entry a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    NotMine,
    Exhausted,
    /// Writes, and then breaks the connection.
    Lost,
    /// Writes, then breaks the connection, and the tablet is split in two that know of the write.
    LostAndSplit,
    /// Breaks the connection without having written, and the tablet is split in two.
    DroppedAndSplit,
    /// Sends one row, and then fails.
    Broken,
    /// A scan fails after more than the gateway holds back.
    BrokenLate,
    /// A scan stops without an error or its end marker.
    Truncated,
    /// As `Broken` for a scan, and the tablet is split in two.
    BrokenAndSplit,
    /// Never answers.
    Stuck,
}

#[derive(Default)]
pub struct State {
    pub rows: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Requests by tablet.
    pub seen: HashSet<(u64, Vec<u8>)>,
    /// Conditional writes.
    pub decided: u64,
    pub catalog: Option<watch::Sender<Catalog>>,
    pub faults: Vec<Fault>,
    pub writes: usize,
    /// Whether it takes bulk loads, which a server of an earlier release ignores.
    pub takes_loads: bool,
    /// The number of combined writes.
    pub combined_writes: usize,
    /// The load fence of each tablet. It declines a load that was checked at a lower catalog version.
    pub load_fences: BTreeMap<u64, u64>,
    /// The seq of each scan.
    pub scans: Vec<u64>,
    pub ranges: BTreeMap<u64, KeyRange>,
    /// Writes and deletes wait here for each other, as for a commit of the WAL.
    pub commit: Option<Arc<Barrier>>,
}

#[derive(Clone, Default)]
pub struct Fake {
    pub state: Arc<Mutex<State>>,
}

impl State {
    /// Two tablets with new ids in place of one, which have what it had.
    pub fn split(&mut self, tablet: u64, at: impl Into<bytes::Bytes>) {
        let at = at.into();
        let range = self.ranges.remove(&tablet).unwrap();
        let parts = [KeyRange { end: Some(at.clone()), ..range.clone() }, KeyRange { start: at, ..range }];
        let ids = [10 * tablet, 10 * tablet + 1];
        for (id, range) in ids.into_iter().zip(parts) {
            self.ranges.insert(id, range);
            let known: Vec<_> = self.seen.iter().filter(|(of, _)| *of == tablet).map(|(_, request)| (id, request.clone())).collect();
            self.seen.extend(known);
        }
        self.catalog.as_ref().unwrap().send_modify(|catalog| {
            let was = catalog.tablets.get(TabletId(tablet)).unwrap();
            let part = |id: u64| Tablet { id: TabletId(id), range: self.ranges[&id].clone(), ..was.clone() };
            let others = catalog.tablets.iter().filter(|t| t.id != was.id).cloned();
            catalog.tablets = Arc::new(others.chain(ids.map(part)).collect::<Vec<_>>().into());
            catalog.version += 1;
        });
    }
}

impl Fake {
    fn fault(&self) -> Option<Fault> {
        self.state.lock().faults.pop()
    }

    async fn commit(&self) {
        let Some(barrier) = self.state.lock().commit.clone() else { return };
        barrier.wait().await;
    }
}

#[tonic::async_trait]
impl Tablets for Fake {
    type SurveyStream = futures::stream::Empty<Result<Done, Status>>;

    async fn purge(&self, _: Request<PurgeRequest>) -> Result<Response<PurgeResponse>, Status> {
        Err(Status::unimplemented("the fake cluster stores no files"))
    }

    async fn read_page(&self, _: Request<WirePageRead>) -> Answer<WirePage> {
        Err(Status::unimplemented("the fake cluster applies no filters"))
    }

    async fn poll(&self, _: Request<protocol::rpc::tablet::PollRequest>) -> Answer<protocol::rpc::tablet::PollResponse> {
        Err(Status::unimplemented("the fake cluster is polled by tablet, like one of an earlier release"))
    }

    async fn transact(&self, _: Request<protocol::rpc::tablet::TransactRequest>) -> Answer<protocol::rpc::Frame> {
        Err(Status::unimplemented("the fake cluster has no transactions"))
    }

    async fn probe(&self, _: Request<Json>) -> Result<Response<Json>, Status> {
        Err(Status::unimplemented("probe"))
    }

    async fn replicate(&self, _: Request<protocol::rpc::Frame>) -> Result<Response<Done>, Status> {
        Err(Status::unimplemented("replicate"))
    }

    async fn follow(
        &self,
        _: Request<protocol::rpc::tablet::FollowRequest>,
    ) -> Result<Response<protocol::rpc::tablet::FollowResponse>, Status> {
        Err(Status::unimplemented("follow"))
    }

    async fn persist(&self, _: Request<protocol::rpc::tablet::Target>) -> Result<Response<Done>, Status> {
        Err(Status::unimplemented("persist"))
    }

    async fn survey(&self, _: Request<StatusRequest>) -> Result<Response<Self::SurveyStream>, Status> {
        Ok(Response::new(futures::stream::empty()))
    }

    type ReadStream = BoxStream<'static, Result<ReadResponse, Status>>;
    type SelectStream = futures::stream::Empty<Result<WireSeriesPage, Status>>;
    type ScanStream = BoxStream<'static, Result<ArrowChunk, Status>>;
    type ChangesStream = BoxStream<'static, Result<ArrowChunk, Status>>;

    async fn write_tablets(&self, request: Request<WriteTabletsRequest>) -> Answer<WriteTabletsResponse> {
        self.state.lock().combined_writes += 1;
        let mut outcomes = Vec::new();
        for written in futures::future::join_all(request.into_inner().writes.into_iter().map(|write| self.write(Request::new(write)))).await
        {
            outcomes.push(match written {
                // A broken connection ends the whole call.
                Err(status) if status.details().is_empty() => return Err(status),
                written => written.map(Response::into_inner).map_err(Error::from).into(),
            });
        }
        Ok(Response::new(WriteTabletsResponse { outcomes }))
    }

    async fn write(&self, mut request: Request<WriteRequest>) -> Answer<WriteResponse> {
        self.commit().await;
        if let WriteRequest { target: Some(target), load_fence: version @ 1.., .. } = request.get_ref() {
            self.state.lock().load_fences.insert(target.tablet, *version);
        }
        if !request.get_ref().packed.is_empty() {
            let rows = common::row::packed::PackedRows::decode(&request.get_ref().packed).unwrap().mutations();
            request.get_mut().rows = rows.into_iter().map(Into::into).collect();
        }
        let is_load = !request.get_ref().columnar.is_empty() && self.state.lock().takes_loads;
        if request.get_ref().rows.is_empty() && !is_load {
            return Ok(Response::new(WriteResponse::default()));
        }
        let (request, fault) = (request.into_inner(), self.fault());
        match fault {
            Some(Fault::NotMine) => return Err(Error::not_mine("moved").into()),
            Some(Fault::Exhausted) => return Err(Error::exhausted("full", Duration::from_millis(1)).into()),
            Some(Fault::Stuck) => std::future::pending().await,
            _ => {}
        }
        let mut state = self.state.lock();
        let tablet = request.target.unwrap().tablet;
        let Some(range) = state.ranges.get(&tablet).cloned() else { return Err(Error::not_mine("no more").into()) };
        if fault == Some(Fault::DroppedAndSplit) {
            state.split(tablet, "c");
            return Err(Status::unavailable("connection lost"));
        }
        let id = (tablet, request.request_id.to_vec());
        let loaded = loaded_rows(&request.columnar);
        let is_fenced = is_load && request.checked_version < state.load_fences.get(&tablet).copied().unwrap_or(1);
        if !state.seen.contains(&id) && (is_fenced || loaded.iter().any(|row| !range.contains(&row.key))) {
            return Ok(Response::new(WriteResponse::default()));
        }
        let first = state.seen.insert(id);
        state.writes += 1;
        let write = |row: WireRowMutation| {
            if first && !range.contains(&row.key) {
                return RowResult::refused(&Error::not_mine("a key of another tablet"));
            }
            let row = RowMutation::try_from(row).unwrap();
            let Mutation::Set { value, .. } = &row.mutations[0] else { panic!("no set") };
            if value.as_ref() == b"bad" {
                return RowResult::refused(&Error::invalid("bad value"));
            }
            if first {
                state.rows.entry(row.key.to_vec()).or_default().extend_from_slice(value);
            }
            RowResult { seq: tablet, timestamp: 5, error: bytes::Bytes::new() }
        };
        let mut results: Vec<_> = request.rows.into_iter().chain(loaded).map(write).collect();
        results.truncate(if is_load { 1 } else { usize::MAX });
        if fault == Some(Fault::LostAndSplit) {
            state.split(tablet, "c");
        }
        if matches!(fault, Some(Fault::Lost | Fault::LostAndSplit)) {
            return Err(Status::unavailable("connection lost"));
        }
        Ok(Response::new(WriteResponse { results }))
    }

    async fn delete_range(&self, request: Request<DeleteRangeRequest>) -> Answer<DeleteRangeResponse> {
        self.commit().await;
        let (request, fault) = (request.into_inner(), self.fault());
        if fault == Some(Fault::NotMine) {
            return Err(Error::not_mine("moved").into());
        }
        let mut state = self.state.lock();
        let (tablet, range) = (request.target.unwrap().tablet, KeyRange::from(request.range.unwrap()));
        assert!(state.ranges[&tablet].covers(&range), "rows of another tablet");
        if state.seen.insert((tablet, request.request_id.to_vec())) {
            state.rows.retain(|key, _| !range.contains(key));
        }
        if fault == Some(Fault::LostAndSplit) {
            state.split(tablet, "c");
        }
        if matches!(fault, Some(Fault::Lost | Fault::LostAndSplit)) {
            return Err(Status::unavailable("connection lost"));
        }
        Ok(Response::new(DeleteRangeResponse { seq: tablet, timestamp: 5 }))
    }

    /// Counts what comes; a lost answer was carried out.
    async fn conditional(&self, request: Request<ConditionalRequest>) -> Answer<ConditionalResponse> {
        let (request, fault) = (request.into_inner(), self.fault());
        if fault == Some(Fault::NotMine) {
            return Err(Error::not_mine("moved").into());
        }
        let mut state = self.state.lock();
        let tablet = request.target.unwrap().tablet;
        state.decided += u64::from(state.seen.insert((tablet, request.request_id.to_vec())));
        let seq = Some(state.decided);
        if fault == Some(Fault::LostAndSplit) {
            state.split(tablet, "c");
        }
        if matches!(fault, Some(Fault::Lost | Fault::LostAndSplit)) {
            return Err(Status::unavailable("connection lost"));
        }
        Ok(Response::new(ConditionalResponse { matched: true, seq, timestamp: 5, ..Default::default() }))
    }

    async fn read(&self, request: Request<ReadRequest>) -> Answer<Self::ReadStream> {
        let (request, fault) = (request.into_inner(), self.fault());
        if fault == Some(Fault::NotMine) {
            return Err(Error::not_mine("moved").into());
        }
        if fault == Some(Fault::Stuck) {
            std::future::pending::<()>().await;
        }
        let spec: ReadSpec = request.spec.unwrap().into();
        let state = self.state.lock();
        let range = &state.ranges[&request.target.unwrap().tablet];
        let wanted = |key: &[u8]| range.contains(key) && spec.ranges.iter().any(|r| r.contains(key));
        let row = |(key, value): (&Vec<u8>, &Vec<u8>)| {
            let cell = Cell { family: 1.into(), qualifier: "q".into(), timestamp: Micros(1), value: value.clone().into() };
            WireRow::from(Row { key: key.clone().into(), cells: vec![cell] })
        };
        let mut rows: Vec<_> = state.rows.iter().filter(|(k, _)| wanted(k)).map(row).collect();
        if spec.reverse {
            rows.reverse();
        }
        rows.truncate(if spec.row_limit == 0 { usize::MAX } else { spec.row_limit as usize });
        let mut messages: Vec<_> =
            rows.into_iter().map(|r| Ok(ReadResponse { rows: vec![r], seq: Some(7), ..ReadResponse::default() })).collect();
        if fault == Some(Fault::Broken) {
            messages.truncate(1);
            messages.push(Err(Status::unavailable("connection lost")));
        }
        Ok(Response::new(stream::iter(messages).boxed()))
    }

    async fn status(&self, request: Request<StatusRequest>) -> Answer<StatusResponse> {
        let tablet = request.into_inner().target.unwrap().tablet;
        let range = self.state.lock().ranges[&tablet].clone();
        Ok(Response::new(StatusResponse { visible_seq: tablet * 10, range: Some(range.into()), ..StatusResponse::default() }))
    }

    async fn scan(&self, request: Request<ScanRequest>) -> Answer<Self::ScanStream> {
        Ok(Response::new(scans::scan(self, request.into_inner())))
    }

    async fn change_log(&self, _: Request<ChangeLogRequest>) -> Answer<ChangeLogResponse> {
        Err(Status::unimplemented("no changes"))
    }

    async fn write_samples(&self, _: Request<WriteSamplesRequest>) -> Answer<WriteSamplesResponse> {
        Err(Status::unimplemented("no metrics tables"))
    }

    async fn select(&self, _: Request<WireSeriesRead>) -> Answer<Self::SelectStream> {
        Err(Status::unimplemented("no metrics tables"))
    }

    async fn row_diff(&self, _: Request<RowDiffRequest>) -> Answer<RowDiffResponse> {
        Err(Status::unimplemented("no changes"))
    }

    async fn changed_times(&self, _: Request<ChangesRequest>) -> Answer<protocol::rpc::tablet::ChangedTimes> {
        Err(Status::unimplemented("no changes"))
    }

    async fn changes(&self, _: Request<ChangesRequest>) -> Answer<Self::ChangesStream> {
        Err(Status::unimplemented("changes"))
    }

    async fn stage(&self, request: Request<StageRequest>) -> Answer<Done> {
        let request = request.into_inner();
        let mut state = self.state.lock();
        let keys = RowEdit::unpack(&request.edits).flat_map(|edit| edit.unwrap().key.to_vec());
        state.seen.insert((request.part.into(), keys.collect()));
        Ok(Response::new(Done::default()))
    }

    async fn apply(&self, _: Request<ApplyRequest>) -> Answer<Done> {
        Ok(Response::new(Done::default()))
    }
}

fn loaded_rows(batches: &[bytes::Bytes]) -> Vec<WireRowMutation> {
    let (keys, mut rows) = (common::schema::KeySchema::new(&[], false), Vec::new());
    for batch in batches {
        let batch = common::row::columnar::ColumnarRows::decode(batch).unwrap();
        rows.extend((0..batch.rows()).map(|row| WireRowMutation::from(batch.mutation(row, &keys))));
    }
    rows
}

fn whole(catalog: Catalog) -> CatalogChanges {
    let Catalog { version, tables, tablets, servers, .. } = catalog;
    fn put<T: Keyed>(items: impl IntoIterator<Item = T>) -> Part<T> {
        Part { put: items.into_iter().collect(), gone: Vec::new() }
    }
    let (tables, tablets) = (put(tables.iter().cloned()), put(tablets.iter().cloned()));
    let servers = put(servers.values().map(|s| Server::clone(s)));
    CatalogChanges { version, tables, tablets, servers, ..CatalogChanges::default() }
}

/// A master that only shows a catalog, without definitions and what belongs to them.
struct FakeMaster(watch::Receiver<Catalog>);

#[tonic::async_trait]
impl Master for FakeMaster {
    type HeartbeatStream = BoxStream<'static, Result<Json, Status>>;
    type WatchStream = BoxStream<'static, Result<Json, Status>>;

    async fn submit(&self, _: Request<Json>) -> Answer<Json> {
        Err(Status::unimplemented("submit"))
    }

    async fn heartbeat(&self, _: Request<Streaming<Json>>) -> Answer<Self::HeartbeatStream> {
        Err(Status::unimplemented("heartbeat"))
    }

    async fn watch(&self, _: Request<Json>) -> Answer<Self::WatchStream> {
        let shown = WatchStream::new(self.0.clone()).map(|c| Json::of(&whole(c)).map_err(Into::into));
        Ok(Response::new(shown.boxed()))
    }
}

pub struct Setup {
    pub cluster: Arc<Cluster>,
    pub fake: Fake,
    pub catalog: watch::Sender<Catalog>,
    pub table: Arc<Table>,
}

/// A table cut into tablets 1, 2, 3 at `h` and `p`, all on one server.
pub async fn setup() -> Setup {
    setup_hedged(None).await
}

pub async fn setup_hedged(hedge_after: Option<Duration>) -> Setup {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let table = Table::create(TableId(1), TableKind::Raw, TableSpec::named("raw.t")).unwrap();
    let tablet = |(i, range): (usize, KeyRange)| Tablet {
        id: TabletId(i as u64 + 1),
        table: table.id,
        range,
        epoch: Epoch(1),
        server: Some(ServerId(1)),
        open: true,
    };
    let tablets: Vec<_> = cut(&["h".into(), "p".into()]).into_iter().enumerate().map(tablet).collect();
    let fake = Fake::default();
    fake.state.lock().ranges = tablets.iter().map(|t| (t.id.0, t.range.clone())).collect();
    let servers = [(ServerId(1), Arc::new(Server { id: ServerId(1), address: address.clone() }))].into_iter().collect();
    let (tables, tablets) = (vec![Arc::new(table.clone())].into(), Arc::new(tablets.into()));
    let shown = Catalog { version: 1, tables, tablets, servers, ..Catalog::default() };
    let (catalog, watched) = watch::channel(shown);
    let server = tonic::transport::Server::builder()
        .add_service(TabletsServer::new(fake.clone()).max_decoding_message_size(usize::MAX))
        .add_service(MasterServer::new(FakeMaster(watched)))
        .serve_with_incoming(TcpListenerStream::new(listener));
    tokio::spawn(server);
    fake.state.lock().catalog = Some(catalog.clone());
    let cluster = Cluster::connect_in(&[address], &RuntimeEnv::machine(SystemClock::shared()), hedge_after).await.unwrap();
    Setup { cluster, fake, catalog, table: Arc::new(table) }
}
