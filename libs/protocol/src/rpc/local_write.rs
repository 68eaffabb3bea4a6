//! Row writes within one process: a request passes from a gateway to a tablet server without gRPC framing or protobuf encoding.
//!
//! Such a write has the limits, the metrics and the span of the `Write` RPC.

use super::metrics::Call;
use super::tablet::{WriteRequest, WriteResponse};
use common::{Result, limits};
use futures::future::BoxFuture;
use prost::Message;
use std::fmt::Debug;
use std::sync::Arc;

/// A tablet server, as a writer in the same process sees it.
pub trait LocalWriter: Debug + Send + Sync {
    /// Serves a `Write` call on the caller's task. The errors are those of the RPC.
    fn write_rows(self: Arc<Self>, request: WriteRequest) -> BoxFuture<'static, Result<WriteResponse>>;
}

/// A [`LocalWriter`] with shared ownership.
pub type SharedWriter = Arc<dyn LocalWriter>;

/// Whether a request may bypass gRPC. One that is too large must get the error that it would get in a cluster.
#[must_use]
pub fn accepts(request: &WriteRequest) -> bool {
    request.encoded_len() <= limits::MAX_RPC_MESSAGE_BYTES
}

/// Calls `writer`, and records the call as a `Write` RPC.
///
/// # Errors
/// Those of the writer.
pub async fn write(writer: SharedWriter, request: WriteRequest) -> Result<WriteResponse> {
    Call::local_write().run(writer.write_rows(request)).await
}
