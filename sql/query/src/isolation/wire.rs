//! The messages between a gateway and a query worker.
//!
//! Each message is JSON. A `Request` or a `Chunk` is followed by one more message, which holds the raw bytes of the body.

use axum::http::{self, HeaderMap, HeaderName, HeaderValue};
use common::ids::TableId;
use common::{Error, Result};
use protocol::catalog::CatalogChanges;
use serde::{Deserialize, Serialize};

/// From the gateway to a worker.
#[derive(Debug, Serialize, Deserialize)]
pub enum ToWorker {
    /// Always the first message.
    Setup(Setup),
    /// Changes to the catalog that the worker has.
    Catalog(Box<CatalogChanges>),
    /// Bytes that operators may hold before they spill.
    SpillAt(u64),
    /// A `POST` request.
    Request {
        /// Path and query.
        target: String,
        /// Its headers.
        headers: Headers,
    },
}

/// What a worker needs before its first request.
#[derive(Debug, Serialize, Deserialize)]
pub struct Setup {
    /// Addresses of the masters, for requests that submit commands.
    pub masters: Vec<String>,
    /// The hard limit of the process.
    pub memory_bytes: u64,
}

/// From a worker to the gateway: `Head`, any number of `Chunk`s, `End`.
#[derive(Debug, Serialize, Deserialize)]
pub enum FromWorker {
    /// The start of a response.
    Head {
        /// The HTTP status.
        status: u16,
        /// Its headers.
        headers: Headers,
    },
    /// A piece of the response body.
    Chunk,
    /// The end of a response.
    End {
        /// Why the body is incomplete, if it is.
        error: Option<common::Error>,
        /// Derived tables in which a read found damaged objects.
        damaged: Vec<TableId>,
        /// The plans of the request, by their source.
        plans: [u64; 3],
    },
}

/// HTTP headers, whose values need not be UTF-8.
#[derive(Debug, Serialize, Deserialize)]
pub struct Headers(Vec<(String, Vec<u8>)>);

impl Headers {
    pub fn of(map: &HeaderMap) -> Self {
        Self(map.iter().map(|(name, value)| (name.as_str().to_owned(), value.as_bytes().to_vec())).collect())
    }

    pub fn into_map(self) -> Result<HeaderMap> {
        let header = |(name, value): (String, Vec<u8>)| Ok((HeaderName::try_from(name)?, HeaderValue::try_from(value)?));
        let map: Result<HeaderMap, http::Error> = self.0.into_iter().map(header).collect();
        map.map_err(|e| Error::internal(format!("a worker message has an invalid header: {e}")))
    }
}
