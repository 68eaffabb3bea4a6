//! `stele.v1.Tablets`: requests in, answers out. A read confirms the ownership of its tablet after it has arrived and
//! before it answers. A write that is durable in the object store needs no confirmation.

mod cdc;
mod conditional;
mod derived;
mod key_filters;
mod misses;
mod purge;
mod read;
mod sample;
mod scan;
mod select;
mod transaction;
mod versions;
mod write;
mod write_samples;

pub use transaction::sweep_transactions;

use crate::host::Host;
use crate::pool::ScanPool;
use common::Result;
use common::threads::Threads;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use protocol::rpc::Frame;
use protocol::rpc::Json;
use protocol::rpc::tablet::cdc::{ChangeLogRequest, ChangeLogResponse, RowDiffRequest, RowDiffResponse};
use protocol::rpc::tablet::{
    ApplyRequest, ArrowChunk, ChangedTimes, ChangesRequest, ConditionalRequest, ConditionalResponse, DeleteRangeRequest,
    DeleteRangeResponse, Done, FollowRequest, FollowResponse, PollRequest, PollResponse, PurgeRequest, PurgeResponse, ReadRequest,
    ReadResponse, STALENESS_KEY, ScanRequest, StageRequest, StatusRequest, StatusResponse, Target, TransactRequest, WirePage, WirePageRead,
    WireSeriesPage, WireSeriesRead, WriteRequest, WriteResponse, WriteSamplesRequest, WriteSamplesResponse, WriteTabletsRequest,
    WriteTabletsResponse,
};
use protocol::rpc::tablets_service::tablets_server::Tablets;
use std::sync::Arc;
use tonic::{Request, Response, Status};
use tracing::Instrument;

/// The tracing span of a request to one tablet. It holds no keys or values.
macro_rules! tablet_span {
    ($name:literal, $request:ident) => {
        tracing::debug_span!(target: "stele_trace", $name, tablet = $request.get_ref().target.map(|target| target.tablet))
    };
}

/// The service of one tablet server.
#[derive(Debug)]
pub struct TabletsService {
    host: Arc<Host>,
    pool: ScanPool,
    purges: purge::Purges,
    changes: Arc<scan::ChangeCache>,
}

impl TabletsService {
    /// Serves the tablets of `host`.
    ///
    /// # Errors
    /// `Unavailable` if there are no threads for scans.
    pub fn new(host: Arc<Host>, threads: Threads) -> Result<Self> {
        Ok(Self { host, pool: ScanPool::new(threads)?, purges: purge::Purges::default(), changes: Arc::default() })
    }
}

type Answer<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Tablets for TabletsService {
    type ReadStream = BoxStream<'static, Result<ReadResponse, Status>>;
    type SelectStream = BoxStream<'static, Result<WireSeriesPage, Status>>;
    type ScanStream = BoxStream<'static, Result<ArrowChunk, Status>>;
    type ChangesStream = BoxStream<'static, Result<ArrowChunk, Status>>;
    type SurveyStream = BoxStream<'static, Result<Done, Status>>;

    async fn write(&self, request: Request<WriteRequest>) -> Answer<WriteResponse> {
        let span = tablet_span!("tablet.write", request);
        let target = request.get_ref().target;
        let written = write::write(&self.host, request.into_inner()).instrument(span).await?;
        Ok(Response::new(self.host.acknowledge(target, written).await?))
    }

    async fn write_tablets(&self, request: Request<WriteTabletsRequest>) -> Answer<WriteTabletsResponse> {
        Ok(Response::new(write::write_tablets(&self.host, request.into_inner()).await))
    }

    async fn write_samples(&self, request: Request<WriteSamplesRequest>) -> Answer<WriteSamplesResponse> {
        let span = tablet_span!("tablet.write_samples", request);
        let target = request.get_ref().target;
        let written = write_samples::write(&self.host, request.into_inner()).instrument(span).await?;
        Ok(Response::new(self.host.acknowledge(target, written).await?))
    }

    async fn select(&self, request: Request<WireSeriesRead>) -> Answer<Self::SelectStream> {
        let pages = select::select(self.host.clone(), request.into_inner().try_into()?)?;
        Ok(Response::new(pages.map_ok(WireSeriesPage::from).map_err(Status::from).boxed()))
    }

    async fn delete_range(&self, request: Request<DeleteRangeRequest>) -> Answer<DeleteRangeResponse> {
        let span = tablet_span!("tablet.delete_range", request);
        let target = request.get_ref().target;
        let written = write::delete_range(&self.host, request.into_inner()).instrument(span).await?;
        Ok(Response::new(self.host.acknowledge(target, written).await?))
    }

    async fn conditional(&self, request: Request<ConditionalRequest>) -> Answer<ConditionalResponse> {
        let span = tablet_span!("tablet.conditional", request);
        let target = request.get_ref().target;
        let written = conditional::conditional(&self.host, request.into_inner()).instrument(span).await?;
        Ok(Response::new(self.host.acknowledge(target, written).await?))
    }

    async fn transact(&self, request: Request<TransactRequest>) -> Answer<Frame> {
        let span = tablet_span!("tablet.transact", request);
        Ok(Response::new(transaction::transact(&self.host, request.into_inner()).instrument(span).await?))
    }

    async fn read(&self, request: Request<ReadRequest>) -> Answer<Self::ReadStream> {
        let span = tablet_span!("tablet.read", request);
        let staleness = self.host.read_replicas.staleness_ms(request.get_ref().target, &self.host.clock);
        let mut response = Response::new(read::read(self.host.clone(), request.into_inner()).instrument(span).await?);
        if let Some(milliseconds) = staleness {
            response.metadata_mut().insert(STALENESS_KEY, milliseconds.into());
        }
        Ok(response)
    }

    async fn read_page(&self, request: Request<WirePageRead>) -> Answer<WirePage> {
        let span = tablet_span!("tablet.read", request);
        Ok(Response::new(read::read_page(&self.host, request.into_inner().try_into()?).instrument(span).await?.into()))
    }

    async fn scan(&self, request: Request<ScanRequest>) -> Answer<Self::ScanStream> {
        let span = tablet_span!("tablet.scan", request);
        Ok(Response::new(scan::scan(&self.host, &self.pool, request.into_inner()).instrument(span).await?))
    }

    async fn changes(&self, request: Request<ChangesRequest>) -> Answer<Self::ChangesStream> {
        let span = tablet_span!("tablet.changes", request);
        Ok(Response::new(scan::changes(&self.host, &self.pool, &self.changes, request.into_inner()).instrument(span).await?))
    }

    async fn change_log(&self, request: Request<ChangeLogRequest>) -> Answer<ChangeLogResponse> {
        Ok(Response::new(cdc::change_log(&self.host, request.into_inner()).await?))
    }

    async fn row_diff(&self, request: Request<RowDiffRequest>) -> Answer<RowDiffResponse> {
        Ok(Response::new(cdc::row_diff(&self.host, request.into_inner()).await?))
    }

    async fn changed_times(&self, request: Request<ChangesRequest>) -> Answer<ChangedTimes> {
        Ok(Response::new(read::changed_times(&self.host, request.into_inner()).await?))
    }

    async fn stage(&self, request: Request<StageRequest>) -> Answer<Done> {
        let span = tablet_span!("tablet.stage", request);
        let target = request.get_ref().target;
        let written = derived::stage(&self.host, request.into_inner()).instrument(span).await?;
        Ok(Response::new(self.host.acknowledge(target, written).await?))
    }

    async fn apply(&self, request: Request<ApplyRequest>) -> Answer<Done> {
        let span = tablet_span!("tablet.apply", request);
        Ok(Response::new(derived::apply(&self.host, request.into_inner()).instrument(span).await?))
    }

    async fn purge(&self, request: Request<PurgeRequest>) -> Answer<PurgeResponse> {
        let polled = self.purges.poll(&self.host, request.into_inner()).await;
        self.changes.clear();
        Ok(Response::new(polled?))
    }

    async fn probe(&self, _: Request<Json>) -> Answer<Json> {
        Ok(Response::new(Json::of(&self.host.lease.status())?))
    }

    async fn replicate(&self, request: Request<Frame>) -> Answer<Done> {
        self.host.replication.serve(request.get_ref()).await?;
        Ok(Response::new(Done::default()))
    }

    async fn follow(&self, request: Request<FollowRequest>) -> Answer<FollowResponse> {
        let tablet = self.host.tablet(request.get_ref().target)?;
        if let Some(tail) = &request.get_ref().tail {
            versions::version(&self.host, &tablet, tail.at.clone()).await?;
        }
        let update = self.host.read_replicas.feeds.answer(&tablet, request.get_ref()).await?;
        self.host.confirm_owner(&tablet).await?;
        Ok(Response::new(update))
    }

    async fn persist(&self, request: Request<Target>) -> Answer<Done> {
        let tablet = self.host.readable_tablet(Some(request.into_inner())).await?;
        tablet.persist().await.map_err(|e| self.host.refuse(&tablet, e))?;
        Ok(Response::new(Done::default()))
    }

    async fn survey(&self, request: Request<StatusRequest>) -> Answer<Self::SurveyStream> {
        Ok(Response::new(scan::survey(&self.host, &self.pool, request.into_inner())?))
    }

    async fn poll(&self, request: Request<PollRequest>) -> Answer<PollResponse> {
        Ok(Response::new(transaction::poll(&self.host, request.into_inner())?))
    }

    async fn status(&self, request: Request<StatusRequest>) -> Answer<StatusResponse> {
        Ok(Response::new(read::status(&self.host, request.into_inner()).await?))
    }
}
