//! Context propagation between a gateway and its query workers, in one header each way.
//!
//! Only the worker's plan shows which tables a query reads, and only the gateway knows the usage of their quotas. A worker that meets
//! such a table therefore stops after planning. The gateway applies the quota, and sends the request again.

use super::context::{Context, Delegation, Source, Usage};
use axum::extract::Request;
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use common::{Error, Result};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Holds JSON in hexadecimal. It never comes from a client, and never reaches one.
const CONTEXT_HEADER: &str = "stele-context";
const MAX_DISCARDED_BYTES: usize = 64 << 10;

/// Has `send` pass a request to a query worker, with the current context.
///
/// # Errors
/// `ResourceExhausted` for the quota of a table, and those of `send`.
pub async fn delegate<F>(mut request: Request<Bytes>, send: impl Fn(Request<Bytes>) -> F) -> Result<Response>
where
    F: Future<Output = Result<Response>>,
{
    request.headers_mut().remove(CONTEXT_HEADER);
    let Some(context) = Context::current() else { return send(request).await };
    // Each round admits at least one more table.
    loop {
        let mut response = send(with_context(request.clone(), &context)?).await?;
        let header = response.headers_mut().remove(CONTEXT_HEADER);
        let used: Usage = decode(&header.ok_or_else(|| Error::internal("a query worker has ignored the request's principal"))?)?;
        if used.tables.is_empty() {
            let mut usage = context.usage.lock();
            // A request can have several queries.
            let reads: Vec<_> = used.reads.into_iter().filter(|read| !usage.reads.contains(read)).collect();
            usage.reads.extend(reads);
            usage.object = used.object;
            return Ok(response);
        }
        // Dropping an unread response would kill the worker.
        let _ = axum::body::to_bytes(response.into_body(), MAX_DISCARDED_BYTES).await;
        context.use_tables(used.tables.iter().map(String::as_str))?;
    }
}

fn with_context(mut request: Request<Bytes>, context: &Context) -> Result<Request<Bytes>> {
    let Source::Client { identity, directory, .. } = &context.source else { return Err(Error::internal("a query worker has no workers")) };
    let usage = context.usage.lock();
    let unadmitted = directory.table_quotas().keys().filter(|table| !usage.tables.contains(table)).cloned().collect();
    request.headers_mut().insert(CONTEXT_HEADER, encode(&Delegation { principal: identity.principal.clone(), unadmitted })?);
    request.extensions_mut().insert(usage.memory.clone());
    Ok(request)
}

/// The middleware of a query worker: runs the handler in the gateway's context, and reports what it has used.
pub async fn adopt(request: Request, next: Next) -> Result<Response, StatusCode> {
    let Some(header) = request.headers().get(CONTEXT_HEADER) else { return Ok(next.run(request).await) };
    let failed = |_| StatusCode::INTERNAL_SERVER_ERROR;
    let context = Context::new(Source::Gateway(decode(header).map_err(failed)?));
    let mut response = context.clone().scope(next.run(request)).await;
    response.headers_mut().insert(CONTEXT_HEADER, encode(&context.take_usage()).map_err(failed)?);
    Ok(response)
}

fn encode(value: &impl Serialize) -> Result<HeaderValue> {
    let header = serde_json::to_vec(value).ok().and_then(|json| hex::encode(json).try_into().ok());
    header.ok_or_else(|| Error::internal("cannot encode the request context"))
}

fn decode<T: DeserializeOwned>(header: &HeaderValue) -> Result<T> {
    let value = hex::decode(header).ok().and_then(|json| serde_json::from_slice(&json).ok());
    value.ok_or_else(|| Error::internal("cannot decode the request context"))
}
