//! The routes, and the steps that all their requests share.

use super::context::Context;
use super::parameters::{Parameters, invalid};
use super::response::{QueryError, Result, success};
use super::source::Source;
use super::{admin, compression, descriptions, expressions, listings, status};
use crate::target::Target;
use axum::Router;
use axum::extract::{RawPathParams, Request, State};
use axum::response::Response;
use axum::routing::{MethodFilter, get, on};
use futures::FutureExt;
use futures::future::{BoxFuture, ok};
use gateway::frontend::{Frontend, authorized};
use promql::{Budget, MemoryPool};
use query::authorization::ReadLog;
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// Prometheus's default. Further requests queue until their timeout.
const MAX_RUNNING: usize = 20;
const MAX_ACCEPTED: usize = 1000;
/// Prometheus's default.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(120);
const MAX_POOL_BYTES: u64 = 1 << 30;
/// Under a memory limit, the pool is 1/n of it.
const POOL_DIVISOR: u64 = 16;

type Handler = fn(Context) -> BoxFuture<'static, Result<Response>>;

const GET_OR_POST: MethodFilter = MethodFilter::GET.or(MethodFilter::POST);
const ROUTES: [(&str, MethodFilter, Handler); 11] = [
    ("/api/v1/query", GET_OR_POST, |context| expressions::instant(context).boxed()),
    ("/api/v1/query_range", GET_OR_POST, |context| expressions::range(context).boxed()),
    ("/api/v1/format_query", GET_OR_POST, |context| expressions::format(context).boxed()),
    ("/api/v1/series", GET_OR_POST, |context| listings::series(context).boxed()),
    ("/api/v1/labels", GET_OR_POST, |context| listings::labels(context).boxed()),
    ("/api/v1/label/{name}/values", GET_OR_POST, |context| listings::labels(context).boxed()),
    ("/api/v1/status/tsdb", MethodFilter::GET, |context| status::cardinality(context).boxed()),
    ("/api/v1/metadata", MethodFilter::GET, |context| descriptions::list(context).boxed()),
    // Grafana calls these. Stele stores no exemplars, and evaluates no rules.
    ("/api/v1/query_exemplars", GET_OR_POST, |_| ok(success(json!([]))).boxed()),
    ("/api/v1/rules", MethodFilter::GET, |_| ok(success(json!({"groups": []}))).boxed()),
    ("/api/v1/alerts", MethodFilter::GET, |_| ok(success(json!({"alerts": []}))).boxed()),
];

/// Clones of the router share its limits.
pub fn routes() -> Router<Frontend> {
    let limits = Arc::new(Limits::new());
    let mut router = admin::routes().route("/api/v1/status/buildinfo", get(status::build_info));
    for (path, methods, handler) in ROUTES {
        let limits = limits.clone();
        let serve = move |State(frontend): State<Frontend>, target: Target, path: RawPathParams, request: Request| {
            let label = path.iter().find(|(name, _)| *name == "name").unwrap_or_default().1.to_owned();
            let accepts_gzip = compression::accepts_gzip(request.headers());
            async move { limits.serve(&frontend, &target, label, request, handler).await.map(|plain| compression::encode(plain, accepts_gzip)) }
        };
        router = router.route(path, on(methods, serve));
    }
    router
}

struct Limits {
    memory: Arc<MemoryPool>,
    running: Semaphore,
    accepted: Semaphore,
}

impl Limits {
    fn new() -> Self {
        let limit = common::cgroup::memory_limit().ok().flatten().unwrap_or(u64::MAX);
        let memory = MemoryPool::new(MAX_POOL_BYTES.min(limit / POOL_DIVISOR) as usize);
        Self { memory, running: Semaphore::new(MAX_RUNNING), accepted: Semaphore::new(MAX_ACCEPTED) }
    }

    async fn serve(&self, frontend: &Frontend, target: &Target, label: String, request: Request, handler: Handler) -> Result<Response> {
        let log = ReadLog::default();
        let source = Source::open(frontend, target, log.clone()).await?;
        let _accepted = self.accepted.try_acquire().map_err(|_| {
            common::Error::exhausted(format!("{MAX_ACCEPTED} PromQL requests are in progress: try again later"), Duration::from_secs(1))
        })?;
        let parameters = Parameters::read(request).await?;
        if parameters.all("table").next().is_some_and(|table| table != target.name) {
            return Err(invalid("table", format_args!("the URL selects {}; name the table once, in the URL", target.name)));
        }
        let timeout = parameters.optional("timeout", promql::parse_duration)?.map(|micros| Duration::from_micros(micros as u64));
        let timeout = timeout.unwrap_or(DEFAULT_TIMEOUT).min(frontend.app().query_timeout.unwrap_or(Duration::MAX));
        let mut budget = Budget::new(&self.memory);
        budget.charge(parameters.bytes())?;
        // A timeout or a closed connection drops this, which stops any work on the blocking pool.
        let _cancel = budget.cancel_on_drop();
        let context = Context { parameters, label, source, budget, now: frontend.cluster().clock().now().0 / 1000 * 1000 };
        let run = async {
            let _running = self.running.acquire().await;
            handler(context).await
        };
        let outcome = tokio::time::timeout(timeout, run).await;
        // An error message can contain labels too.
        authorized::report(&log)?;
        outcome.map_err(|_| QueryError::Timeout(timeout))?
    }
}
