//! Change stream cursors, read in raw batches. One cursor covers all captured collections, which keeps their events in commit order.

use crate::connect::{failure, malformed};
use crate::position::{before, token_time};
use crate::server::{ADMIN, Server, documents};
use connector_api::{Failure, Result};
use futures::TryStreamExt;
use mongodb::Namespace;
use mongodb::bson::{Document, Timestamp, doc};
use mongodb::raw_batch_cursor::{RawBatch, RawBatchCursor};
use std::time::Duration;

/// How long the server waits for an event. It is also the delay of the last transaction before a silence.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct ChangeStream {
    cursor: RawBatchCursor,
    is_sharded: bool,
    /// Whether the batch that came with the cursor has been read. It is always empty.
    has_started: bool,
}

impl ChangeStream {
    /// The events of the captured collections at and after a time, or from now on.
    pub async fn open(server: &Server, from: Option<Timestamp>) -> Result<Self> {
        let mut wanted = vec![doc! { "operationType": "invalidate" }];
        for Namespace { db, coll } in &server.namespaces {
            wanted.extend([doc! { "ns.db": db, "ns.coll": coll }, doc! { "to.db": db, "to.coll": coll }]);
        }
        // Without `updateDescription`, an event has each value once, and so fits the limit of 16 MB.
        let fields = doc! {
            "operationType": 1, "clusterTime": 1, "lsid": 1, "txnNumber": 1, "ns": 1, "to": 1, "documentKey": 1, "fullDocument": 1,
        };
        let mut options = doc! { "fullDocument": if server.looks_up_updates { "updateLookup" } else { "whenAvailable" } };
        if let Some(time) = from {
            options.insert("startAtOperationTime", time);
        }
        Self::aggregate(server, options, vec![doc! { "$match": { "$or": wanted } }, doc! { "$project": fields }]).await
    }

    /// Whether any collection has an event at exactly this time.
    pub async fn has_event_at(server: &Server, time: Timestamp) -> Result<bool> {
        let stages = vec![doc! { "$project": { "clusterTime": 1 } }];
        let mut stream = Self::aggregate(server, doc! { "startAtOperationTime": time }, stages).await?;
        loop {
            let (batch, complete) = stream.next().await?;
            match documents(&batch)?.first() {
                Some(event) => return Ok(event.get_timestamp("clusterTime").map_err(malformed)? == time),
                None if complete > time => return Ok(false),
                None => {}
            }
        }
    }

    async fn aggregate(server: &Server, mut options: Document, mut stages: Vec<Document>) -> Result<Self> {
        let database = match server.namespaces.split_first() {
            Some((first, others)) if others.iter().all(|other| other.db == first.db) => first.db.as_str(),
            _ => ADMIN,
        };
        options.insert("allChangesForCluster", database == ADMIN);
        stages.insert(0, doc! { "$changeStream": options });
        let command = doc! { "aggregate": 1, "pipeline": stages, "cursor": { "batchSize": 0 } };
        Ok(Self {
            cursor: server.cursor(database, command, Some(POLL_INTERVAL)).await?,
            is_sharded: server.is_sharded(),
            has_started: false,
        })
    }

    /// The next batch, and the time up to which no later batch has an event.
    pub async fn next(&mut self) -> Result<(RawBatch, Timestamp)> {
        if !std::mem::replace(&mut self.has_started, true) {
            self.read().await?;
        }
        let batch = self.read().await?;
        let token = batch.as_raw_document().get_document("cursor").and_then(|cursor| cursor.get_document("postBatchResumeToken"));
        let time = token_time(token.and_then(|token| token.get_str("_data")).map_err(malformed)?);
        let time = time.ok_or_else(|| Failure::incompatible("the server's resume tokens have an unknown format"))?;
        // A replica set never waits within a transaction. A router does, for the next batch of a shard.
        let is_between_transactions = !self.is_sharded && batch.doc_slices().map_err(failure)?.is_empty();
        Ok((batch, if is_between_transactions { time } else { before(time) }))
    }

    async fn read(&mut self) -> Result<RawBatch> {
        self.cursor.try_next().await.map_err(failure)?.ok_or_else(|| Failure::transient("the server has closed the change stream"))
    }
}
