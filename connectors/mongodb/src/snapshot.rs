//! Snapshots: majority reads of ranges of the `_id` index. The stream then replays the changes that were made during the reads.
//!
//! A chunk is the `min` and `max` of a `find`, as BSON in base64. Unlike `$gte` and `$lt`, these bounds include ids of all types.

use crate::catalog::Collection;
use crate::connect::failure;
use crate::position::OplogPosition;
use crate::rows::RowWriter;
use crate::server::{Server, documents};
use async_trait::async_trait;
use base64::Engine;
use common::value::text::BASE64;
use connector_api::{Change, Event, EventSender, Failure, Layout, Position, Result, Snapshot};
use futures::TryStreamExt;
use mongodb::Namespace;
use mongodb::bson::raw::cstr;
use mongodb::bson::{Bson, Document, RawBson, RawDocumentBuf, Timestamp, doc, rawdoc};

const MAX_CHUNKS: u64 = 255;
const SAMPLES_PER_CHUNK: usize = 16;
/// Larger ids are not used as bounds, because the catalog stores the chunks.
const MAX_BOUND_BYTES: usize = 128;

pub(crate) struct RangeSnapshot {
    server: Server,
    start: Timestamp,
}

impl RangeSnapshot {
    pub async fn begin(server: &Server) -> Result<Self> {
        Ok(Self { start: server.head().await?.cluster_time, server: server.clone() })
    }

    fn position(&self, time: Timestamp) -> Position {
        OplogPosition { time, last_event: None, replica_set: self.server.name().into() }.to_string()
    }

    /// Distinct ids in index order, which divide the collection about evenly.
    async fn bounds(&self, Namespace { db, coll }: &Namespace) -> Result<Vec<RawDocumentBuf>> {
        let collection = self.server.client.database(db).collection::<Document>(coll);
        let chunks = collection.estimated_document_count().await.map_err(failure)?.div_ceil(self.server.chunk_rows).min(MAX_CHUNKS);
        if chunks < 2 {
            return Ok(Vec::new());
        }
        let pipeline = vec![
            doc! { "$sample": { "size": chunks as i64 * SAMPLES_PER_CHUNK as i64 } },
            doc! { "$group": { "_id": "$_id" } },
            doc! { "$match": { "_id": { "$ne": Bson::MaxKey } } },
            doc! { "$sort": { "_id": 1 } },
        ];
        let ids = self.server.fetch(db, doc! { "aggregate": coll, "pipeline": pipeline, "allowDiskUse": true, "cursor": {} }).await?;
        let is_usable = |id: &RawDocumentBuf| id.as_bytes().len() <= MAX_BOUND_BYTES && Document::try_from(id).is_ok();
        Ok(ids.into_iter().filter(is_usable).step_by(SAMPLES_PER_CHUNK).skip(1).collect())
    }
}

#[async_trait]
impl Snapshot for RangeSnapshot {
    fn start(&self) -> Position {
        self.position(self.start)
    }

    async fn chunks(&self, table: usize, _: &Layout) -> Result<Vec<String>> {
        // A missing collection would read as an empty one.
        Collection::find(&self.server, table).await??;
        let bounds = self.bounds(&self.server.namespaces[table]).await?;
        let mut ranges = vec![RawDocumentBuf::new(); bounds.len() + 1];
        for (at, bound) in bounds.iter().enumerate() {
            ranges[at].append(cstr!("max"), bound);
            ranges[at + 1].append(cstr!("min"), bound);
        }
        // A range never includes the id MaxKey, even without a `max`.
        if !bounds.is_empty() {
            let greatest = rawdoc! { "_id": RawBson::MaxKey };
            ranges[bounds.len()].append(cstr!("max"), &greatest);
            ranges.push(rawdoc! { "filter": greatest });
        }
        Ok(ranges.iter().map(|range| BASE64.encode(range.as_bytes())).collect())
    }

    async fn read(&self, table: usize, _: &Layout, chunk: &str, events: &mut EventSender) -> Result<()> {
        let Namespace { db, coll } = &self.server.namespaces[table];
        let range = BASE64.decode(chunk).ok().and_then(|bytes| Document::from_reader(bytes.as_slice()).ok());
        let concern = doc! { "level": "majority", "afterClusterTime": self.start };
        let mut command = doc! { "find": coll, "hint": { "_id": 1 }, "readConcern": concern };
        command.extend(range.ok_or_else(|| Failure::history_lost("the stored snapshot is not one of MongoDB"))?);
        let (mut cursor, mut rows) = (self.server.cursor(db, command, None).await?, RowWriter::default());
        while let Some(batch) = cursor.try_next().await.map_err(failure)? {
            for document in documents(&batch)? {
                events.send(Event::Change(table, rows.change(document, Change::Insert))).await;
            }
        }
        Ok(())
    }

    async fn end(&self) -> Result<Position> {
        Ok(self.position(self.server.head().await?.cluster_time))
    }
}
