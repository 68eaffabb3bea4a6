//! Keeps the HTTP connections of a store on the runtime that opened the store.
//!
//! A connection is driven by the runtime that first used it, and then returns to a pool that all callers share. If a compaction
//! opened it, a later WAL write on that connection would wait for the compaction's busy threads.
//!
//! Only the request is moved. The caller reads the response body itself, so backpressure is kept. `object_store`'s
//! `SpawnService` would buffer the body without a limit.

use async_trait::async_trait;
use object_store::client::{HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService};
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// Makes `inner` send its requests from the current runtime. Outside a runtime, returns it unchanged.
pub(super) fn pin_to_current(inner: HttpClient) -> HttpClient {
    match Handle::try_current() {
        Ok(runtime) => HttpClient::new(PinnedClient { inner, runtime }),
        Err(_) => inner,
    }
}

#[derive(Debug)]
struct PinnedClient {
    inner: HttpClient,
    runtime: Handle,
}

#[async_trait]
impl HttpService for PinnedClient {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let inner = self.inner.clone();
        // Dropping the set cancels the request.
        let mut task = JoinSet::new();
        task.spawn_on(async move { inner.execute(request).await }, &self.runtime);
        let finished = task.join_next().await.expect("the set holds one task");
        finished.map_err(|e| HttpError::new(HttpErrorKind::Interrupted, e))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::threads::{Pool, Threads};
    use bytes::Bytes;

    /// Responds with the name of the thread that handles the request.
    #[derive(Debug)]
    struct ThreadName;

    #[async_trait]
    impl HttpService for ThreadName {
        async fn call(&self, _: HttpRequest) -> Result<HttpResponse, HttpError> {
            Ok(HttpResponse::new(Bytes::from(std::thread::current().name().unwrap().to_owned()).into()))
        }
    }

    #[tokio::test]
    async fn a_request_from_another_pool_is_sent_by_the_runtime_that_opened_the_store() {
        let client = pin_to_current(HttpClient::new(ThreadName));
        let pool = Pool::new(Threads::Own, "compaction", 1).unwrap();
        let request = async move { client.execute(HttpRequest::new(vec![].into())).await.unwrap().into_body().bytes().await.unwrap() };
        assert_eq!(pool.spawn(request).await.unwrap(), std::thread::current().name().unwrap());
    }
}
