//! Converts MongoDB's change events to those of the runtime.

use crate::connect::malformed;
use crate::position::OplogPosition;
use crate::rows::{ID, RowWriter};
use crate::server::Server;
use connector_api::{Change, Event, Failure, Result, StreamTable};
use mongodb::bson::{Document, RawDocument, RawDocumentBuf, Timestamp, doc};
use std::collections::HashMap;

pub(crate) struct Decoder<'a> {
    /// By database and collection: the table's index, and the start of its snapshot.
    tables: HashMap<(&'a str, &'a str), (usize, Option<Timestamp>)>,
    server: &'a Server,
    rows: RowWriter,
}

impl<'a> Decoder<'a> {
    pub fn new(server: &'a Server, states: &[StreamTable]) -> Result<Self> {
        let mut tables = HashMap::new();
        for (index, (namespace, state)) in server.namespaces.iter().zip(states).enumerate().filter(|(_, (_, state))| !state.is_skipped) {
            let copied_at = state.copied_at.as_deref().map(OplogPosition::parse).transpose()?;
            tables.insert((namespace.db.as_str(), namespace.coll.as_str()), (index, copied_at.map(|position| position.time)));
        }
        Ok(Self { tables, server, rows: RowWriter::default() })
    }

    pub async fn decode(&mut self, event: &RawDocument, time: Timestamp) -> Result<Option<Event>> {
        let operation = event.get_str("operationType").map_err(malformed)?;
        if operation == "invalidate" {
            return Err(Failure::history_lost("the database was dropped"));
        }
        let Some(table) = self.table(event, "ns", time).or_else(|| self.table(event, "to", time)) else { return Ok(None) };
        if operation == "delete"
            && let Some(document) = self.moved_document(table, event, time).await?
        {
            return Ok(Some(Event::Change(table, self.rows.change(&document, |new| Change::Update { old: None, new }))));
        }
        let mut key = || event.get_document("documentKey").map(|key| self.rows.key(key)).map_err(malformed);
        let change = match (operation, event.get_document("fullDocument").ok()) {
            ("insert", Some(document)) if !self.server.is_sharded() => self.rows.change(document, Change::Insert),
            ("insert" | "update", Some(document)) => self.rows.change(document, |new| Change::Update { old: None, new }),
            // The new `_id` is equal by MongoDB's rules, but can have another text, as 1 and 1.0 do.
            ("replace", Some(document)) => {
                let old = Some(key()?);
                self.rows.change(document, |new| Change::Update { old, new })
            }
            ("delete", _) => Change::Delete(key()?),
            // The document is gone, so its delete follows.
            ("update", None) if self.server.looks_up_updates => return Ok(None),
            // The post-image has expired, or was never recorded.
            ("update", None) | ("drop" | "rename", _) => return Ok(Some(Event::Resnapshot(table))),
            _ => return Ok(Some(Event::Stop(table, format!("cannot apply a '{operation}' event: run `stele source resnapshot`")))),
        };
        Ok(Some(Event::Change(table, change)))
    }

    /// The document of a delete event, if it still exists. A new shard key moves a document in a transaction, and the new shard's insert
    /// can come before the old shard's delete.
    async fn moved_document(&self, table: usize, event: &RawDocument, time: Timestamp) -> Result<Option<RawDocumentBuf>> {
        if !self.server.is_sharded() || event.get("txnNumber").map_err(malformed)?.is_none() {
            return Ok(None);
        }
        let mut key = Document::try_from(event.get_document("documentKey").map_err(malformed)?).map_err(malformed)?;
        // A document whose shard key is only `_id` cannot move.
        let Some(id) = key.remove(ID).filter(|_| !key.is_empty()) else { return Ok(None) };
        let (namespace, concern) = (&self.server.namespaces[table], doc! { "level": "majority", "afterClusterTime": time });
        let command = doc! { "find": &namespace.coll, "filter": { "_id": { "$eq": id } }, "limit": 1, "readConcern": concern };
        Ok(self.server.fetch(&namespace.db, command).await?.pop())
    }

    /// The table that a field of the event names, unless its snapshot includes the event.
    fn table(&self, event: &RawDocument, field: &str, time: Timestamp) -> Option<usize> {
        let namespace = event.get_document(field).ok()?;
        let (index, copied_at) = *self.tables.get(&(namespace.get_str("db").ok()?, namespace.get_str("coll").ok()?))?;
        (copied_at < Some(time)).then_some(index)
    }
}
