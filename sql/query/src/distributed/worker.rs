//! The gRPC service of a stage worker: accepts the plans of tasks, and streams their output to the tasks of the next stage.

use super::batch_size;
use super::codec::{Codec, CodecFactory};
use super::failure::abandoned;
use super::task::register_metrics;
use super::transport::{self, CATALOG_VERSION};
use crate::error::{carry, from_datafusion};
use crate::memory::{AdjustablePool, fit_merge_reservation};
use crate::spill;
use async_trait::async_trait;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use cluster_client::Cluster;
use datafusion::common::{Result, internal_datafusion_err};
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::session_state::SessionState;
use datafusion::prelude::SessionConfig;
use datafusion_distributed::{Worker, WorkerQueryContext, WorkerSessionBuilder};
use futures::StreamExt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::service::Routes;

/// How long a task waits for its coordinator's catalog version. The tasks that read it wait 10 s for it.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(5);

tokio::task_local! {
    /// Cancelled when the request stream of the current call has ended or broken.
    static CALL_ENDED: CancellationToken;
}

/// The service of a process whose hard memory limit is `memory_bytes`. The operators of all its tasks share half of that.
///
/// It executes any plan that it gets, so its host must admit only callers of the same build and cluster. Calls last as long as their
/// queries, so the host must set no time limit. `cluster` must follow the catalog.
///
/// # Errors
/// `Internal` if DataFusion's runtime cannot be set up.
pub fn stage_service(cluster: Arc<Cluster>, memory_bytes: u64, extension: CodecFactory) -> common::Result<Routes> {
    register_metrics();
    let pool = Arc::new(AdjustablePool::new(Arc::new(AtomicU64::new(memory_bytes / 2))).with_headroom());
    let runtime = RuntimeEnvBuilder::new().with_memory_pool(pool).with_disk_manager_builder(spill::disk_manager());
    let runtime = runtime.build_arc().map_err(|e| from_datafusion(&e))?;
    let sessions = Sessions { codec: Codec::new(&cluster, Some(extension)), cluster, memory_bytes };
    let worker = Worker::from_session_builder(sessions).with_runtime_env(runtime);
    Ok(Routes::from(Routes::new(worker.into_worker_server()).into_axum_router().layer(from_fn(watch_call))))
}

/// A coordinator keeps the call that delivers a plan open until its query ends. So the end of that call cancels the task.
async fn watch_call(request: Request, next: Next) -> Response {
    let ended = CancellationToken::new();
    let guard = ended.clone().drop_guard();
    let (head, body) = request.into_parts();
    let body = Body::from_stream(body.into_data_stream().map(move |chunk| {
        let _owned = &guard;
        chunk
    }));
    CALL_ENDED.scope(ended, next.run(Request::from_parts(head, body))).await
}

struct Sessions {
    cluster: Arc<Cluster>,
    codec: Codec,
    memory_bytes: u64,
}

impl Sessions {
    /// Sizes batches and reservations for this worker's memory.
    fn fit(&self, config: &mut SessionConfig) {
        *config = config.clone().with_batch_size(batch_size::for_worker(config.batch_size(), self.memory_bytes));
        fit_merge_reservation(config, self.memory_bytes);
    }
}

#[async_trait]
impl WorkerSessionBuilder for Sessions {
    async fn build_session_state(&self, context: WorkerQueryContext) -> Result<SessionState> {
        let ended = CALL_ENDED.try_with(CancellationToken::clone).map_err(|_| internal_datafusion_err!("a plan arrived outside a call"))?;
        let WorkerQueryContext { mut builder, headers } = context;
        let version = headers.get(CATALOG_VERSION).and_then(|version| version.to_str().ok()?.parse::<u64>().ok());
        let version = version.ok_or_else(|| internal_datafusion_err!("a plan arrived without the header {CATALOG_VERSION}"))?;
        if tokio::time::timeout(CATALOG_TIMEOUT, self.cluster.catalog_at_least(version)).await.is_err() {
            return Err(carry(abandoned("its worker has an outdated catalog")));
        }
        // The codec has these functions, and registering them for each task would take longer than decoding its plan.
        *builder.scalar_functions() = None;
        *builder.aggregate_functions() = None;
        *builder.window_functions() = None;
        let config = builder.config().get_or_insert_default();
        self.fit(config);
        transport::for_task(config, &self.cluster, &self.codec, ended);
        Ok(builder.build())
    }
}
