//! A connected deployment: its settings, its clock, and commands that return documents.

use crate::connect::{self, CHUNK_ROWS_OPTION, UPDATES_OPTION, failure, malformed};
use common::time::Micros;
use connector_api::{Failure, Result, SourceConfig};
use futures::TryStreamExt;
use mongodb::bson::{Document, RawDocument, RawDocumentBuf, Timestamp, doc};
use mongodb::raw_batch_cursor::{RawBatch, RawBatchCursor};
use mongodb::{Client, Namespace};
use std::num::NonZeroU64;
use std::time::Duration;

pub(crate) const ADMIN: &str = "admin";
const DEFAULT_CHUNK_ROWS: u64 = 100_000;

#[derive(Clone)]
pub(crate) struct Server {
    pub client: Client,
    pub config: SourceConfig,
    /// One entry for each captured table.
    pub namespaces: Vec<Namespace>,
    /// The server's description of itself when it was connected.
    pub hello: Document,
    /// Whether an update brings the present document, and not its post-image.
    pub looks_up_updates: bool,
    pub chunk_rows: u64,
    pub transaction_wait: Duration,
}

/// The end of the oplog at one moment.
#[derive(Clone, Copy)]
pub(crate) struct Head {
    pub cluster_time: Timestamp,
    /// That moment by the server's clock. Only a primary knows that there are no later writes.
    pub wall_time: Option<Micros>,
}

impl Server {
    pub async fn connect(config: SourceConfig) -> Result<Self> {
        let connection = &config.connection;
        let looks_up_updates = match connection.option::<String>(UPDATES_OPTION)?.as_deref() {
            None | Some("post_image") => false,
            Some("lookup") => true,
            Some(other) => return Err(Failure::incompatible(format!("option {UPDATES_OPTION} is '{other}': write post_image or lookup"))),
        };
        let chunk_rows = connection.option(CHUNK_ROWS_OPTION)?.map_or(DEFAULT_CHUNK_ROWS, NonZeroU64::get);
        let namespaces = config.tables.iter().map(|table| namespace(&connection.address.database, &table.name)).collect::<Result<_>>()?;
        let client = connect::client(connection).await?;
        Ok(Self {
            transaction_wait: config.transaction_wait()?,
            hello: hello(&client).await?,
            client,
            config,
            namespaces,
            looks_up_updates,
            chunk_rows,
        })
    }

    pub fn is_sharded(&self) -> bool {
        self.hello.get_str("msg").is_ok_and(|message| message == "isdbgrid")
    }

    /// The name of the replica set.
    pub fn name(&self) -> &str {
        self.hello.get_str("setName").unwrap_or("mongos")
    }

    /// Whether this member of a replica set was started after a cluster time. The id of its process begins with its start time.
    pub async fn has_started_after(&self, time: Timestamp) -> Result<bool> {
        let process = hello(&self.client).await?.get_document("topologyVersion").and_then(|version| version.get_object_id("processId"));
        Ok(!self.is_sharded() && process.is_ok_and(|id| id.timestamp().timestamp_millis() / 1000 > i64::from(time.time)))
    }

    pub async fn head(&self) -> Result<Head> {
        let reply = hello(&self.client).await?;
        let read = || -> mongodb::bson::error::Result<Head> {
            if self.is_sharded() {
                return Ok(Head { cluster_time: reply.get_document("$clusterTime")?.get_timestamp("clusterTime")?, wall_time: None });
            }
            let now = Micros(reply.get_datetime("localTime")?.timestamp_millis().saturating_mul(1000));
            // The server sets `operationTime` last, so it includes all writes before `localTime`.
            Ok(Head { cluster_time: reply.get_timestamp("operationTime")?, wall_time: reply.get_bool("isWritablePrimary")?.then_some(now) })
        };
        read().map_err(|_| Failure::transient("the server reports no cluster time: check the state of its replica set"))
    }

    /// Runs a command that returns a cursor. A change stream waits for at most `wait` before it returns an empty batch.
    pub async fn cursor(&self, database: &str, command: Document, wait: Option<Duration>) -> Result<RawBatchCursor> {
        let database = self.client.database(database);
        let mut action = database.run_cursor_command(command);
        if let Some(wait) = wait {
            action = action.max_time(wait);
        }
        Box::pin(action.batch()).await.map_err(failure)
    }

    /// All documents of a command with a small result.
    pub async fn fetch(&self, database: &str, command: Document) -> Result<Vec<RawDocumentBuf>> {
        let (mut cursor, mut all) = (self.cursor(database, command, None).await?, Vec::new());
        while let Some(batch) = cursor.try_next().await.map_err(failure)? {
            all.extend(documents(&batch)?.into_iter().map(ToOwned::to_owned));
        }
        Ok(all)
    }
}

pub(crate) fn documents(batch: &RawBatch) -> Result<Vec<&RawDocument>> {
    let values = batch.doc_slices().map_err(failure)?.into_iter();
    values.map(|value| value.map_err(malformed)?.as_document().ok_or_else(|| Failure::incompatible("a result is no document"))).collect()
}

async fn hello(client: &Client) -> Result<Document> {
    client.database(ADMIN).run_command(doc! { "hello": 1 }).await.map_err(failure)
}

/// Collection names can contain dots, so a URL with a database limits the source to it.
fn namespace(default: &str, name: &str) -> Result<Namespace> {
    match name.split_once('.') {
        Some((database, collection)) if default.is_empty() || database == default => Ok(Namespace::new(database, collection)),
        _ if default.is_empty() => Err(Failure::incompatible(format!("'{name}' has no database: add one to the url or to `from`"))),
        _ => Ok(Namespace::new(default, name)),
    }
}
