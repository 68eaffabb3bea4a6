//! Converts MongoDB's change events to those of the runtime.

use crate::connect::malformed;
use crate::position::OplogPosition;
use crate::rows::RowWriter;
use crate::server::Server;
use connector_api::{Change, Event, Failure, Result, StreamTable};
use mongodb::bson::{RawDocument, Timestamp};
use std::collections::HashMap;

pub(crate) struct Decoder<'a> {
    /// By database and collection: the table's index, and the start of its snapshot.
    tables: HashMap<(&'a str, &'a str), (usize, Option<Timestamp>)>,
    looks_up_updates: bool,
    rows: RowWriter,
}

impl<'a> Decoder<'a> {
    pub fn new(server: &'a Server, states: &[StreamTable]) -> Result<Self> {
        let mut tables = HashMap::new();
        for (index, (namespace, state)) in server.namespaces.iter().zip(states).enumerate() {
            let copied_at = state.copied_at.as_deref().map(OplogPosition::parse).transpose()?;
            tables.insert((namespace.db.as_str(), namespace.coll.as_str()), (index, copied_at.map(|position| position.time)));
        }
        Ok(Self { tables, looks_up_updates: server.looks_up_updates, rows: RowWriter::default() })
    }

    pub fn decode(&mut self, event: &RawDocument, time: Timestamp) -> Result<Option<Event>> {
        let operation = event.get_str("operationType").map_err(malformed)?;
        if operation == "invalidate" {
            return Err(Failure::history_lost("the database was dropped"));
        }
        let Some(table) = self.table(event, "ns", time).or_else(|| self.table(event, "to", time)) else { return Ok(None) };
        let mut key = || event.get_document("documentKey").map(|key| self.rows.key(key)).map_err(malformed);
        let change = match (operation, event.get_document("fullDocument").ok()) {
            ("insert", Some(document)) => self.rows.change(document, Change::Insert),
            ("update", Some(document)) => self.rows.change(document, |new| Change::Update { old: None, new }),
            // The new `_id` is equal by MongoDB's rules, but can have another text, as 1 and 1.0 do.
            ("replace", Some(document)) => {
                let old = Some(key()?);
                self.rows.change(document, |new| Change::Update { old, new })
            }
            ("delete", _) => Change::Delete(key()?),
            // The document is gone, so its delete follows.
            ("update", None) if self.looks_up_updates => return Ok(None),
            // The post-image has expired, or was never recorded.
            ("update", None) | ("drop" | "rename", _) => return Ok(Some(Event::Resnapshot(table))),
            _ => return Err(Failure::incompatible(format!("cannot apply a '{operation}' event: run `stele source resnapshot`"))),
        };
        Ok(Some(Event::Change(table, change)))
    }

    /// The table that a field of the event names, unless its snapshot includes the event.
    fn table(&self, event: &RawDocument, field: &str, time: Timestamp) -> Option<usize> {
        let namespace = event.get_document(field).ok()?;
        let (index, copied_at) = *self.tables.get(&(namespace.get_str("db").ok()?, namespace.get_str("coll").ok()?))?;
        (copied_at < Some(time)).then_some(index)
    }
}
