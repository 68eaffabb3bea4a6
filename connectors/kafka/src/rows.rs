//! The rows of a topic: a message's partition, offset, timestamp, key and value.

use common::value::ValueType;
use common::value::text::is_json;
use connector_api::document::Object;
use connector_api::{Change, DOCUMENT_COLUMN, Datum, Layout, Row, SourceColumn, SourceTable};
use rdkafka::Message;
use std::ops::Range;

pub(crate) const PARTITION: &str = "_partition";
pub(crate) const OFFSET: &str = "_offset";
const TIMESTAMP: &str = "_timestamp";
pub(crate) const KEY: &str = "_key";
const COLUMNS: usize = 5;

pub(crate) fn columns(key_type: ValueType) -> [(&'static str, ValueType); COLUMNS] {
    use ValueType::{Int64, Json, Timestamp};
    [(PARTITION, Int64), (OFFSET, Int64), (TIMESTAMP, Timestamp), (KEY, key_type), (DOCUMENT_COLUMN, Json)]
}

/// How the messages of one topic become changes.
pub(crate) struct Format {
    key_type: ValueType,
    /// Whether each message has its own row, so that a tombstone deletes nothing.
    keeps_history: bool,
    /// The paths of the table's key that are in the message's value.
    value_paths: Vec<Vec<String>>,
}

impl Format {
    pub fn new(table: &SourceTable, key_type: Option<ValueType>) -> Self {
        let mut paths: Vec<Vec<String>> = table.key.iter().map(|path| path.split('.').map(str::to_owned).collect()).collect();
        let has_json_key = paths.iter().any(|path| path.len() > 1 && path[0] == KEY);
        paths.retain(|path| ![PARTITION, OFFSET, TIMESTAMP, KEY].contains(&path[0].as_str()));
        Self {
            key_type: key_type.unwrap_or(if has_json_key { ValueType::Json } else { ValueType::String }),
            keeps_history: table.key.iter().any(|part| part == OFFSET || part == TIMESTAMP),
            value_paths: paths,
        }
    }

    /// A path in a key that is not JSON would match nothing, and so protect nothing.
    pub fn obstacle(&self, table: &SourceTable) -> Option<String> {
        let path = table.mentioned.iter().find(|path| path.split_once('.').is_some_and(|(column, _)| column == KEY))?;
        (self.key_type != ValueType::Json)
            .then(|| format!("{}: the path '{path}' needs JSON keys: set the option key_format=json", table.name))
    }

    pub fn layout(&self) -> Layout {
        Layout { columns: columns(self.key_type).map(|(name, ty)| SourceColumn::new(name, ty)).into(), ..Layout::default() }
    }

    pub fn change(&self, message: &impl Message) -> Change {
        let value = message.payload().map(json_of);
        if value.is_some() || self.keeps_history {
            // A value that is not JSON names no row, but its dead letter must still remove the previous version.
            let is_unreadable = || value.is_some_and(|value| !str::from_utf8(value).is_ok_and(is_json));
            let needs_key = !self.keeps_history && !self.value_paths.is_empty() && is_unreadable();
            return Change::Update { old: needs_key.then(|| self.row_from_key(message)).flatten(), new: self.row(message, value) };
        }
        if self.value_paths.is_empty() {
            return Change::Delete(self.row(message, None));
        }
        if let Some(row) = self.row_from_key(message) {
            return Change::Delete(row);
        }
        Change::Invalid { row: self.row(message, None), reason: format!("the tombstone names no row: take the table's key from {KEY}") }
    }

    /// A message key with the members of the table's key stands in for the value.
    fn row_from_key(&self, message: &impl Message) -> Option<Row> {
        let key = json_of(message.key()?);
        let members = Object::parse(str::from_utf8(key).ok()?)?;
        self.value_paths.iter().all(|path| members.find(path).is_some()).then(|| self.row(message, Some(key)))
    }

    fn row(&self, message: &impl Message, value: Option<&[u8]>) -> Row {
        let key = message.key().map(|key| if self.key_type == ValueType::Json { json_of(key) } else { key });
        let mut row = Row::with_capacity(COLUMNS, 3 * size_of::<i64>() + key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len));
        row.push_i64(message.partition().into());
        row.push_i64(message.offset());
        match message.timestamp().to_millis().and_then(|millis| millis.checked_mul(1000)) {
            Some(micros) => row.push_i64(micros),
            None => row.push(Datum::Null),
        }
        row.push(key.map_or(Datum::Null, Datum::Cell));
        row.push(value.map_or(Datum::Null, Datum::Cell));
        row
    }
}

/// Drops the header of a schema registry's serializer: a zero byte and a schema id. No JSON text begins with a zero.
pub(crate) fn json_of(bytes: &[u8]) -> &[u8] {
    match bytes {
        [0, _, _, _, _, json @ ..] if json.starts_with(b"{") => json,
        json => json,
    }
}

/// The dead letter for messages that no snapshot can bring back.
pub(crate) fn gap(partition: usize, Range { start, end }: Range<i64>) -> Change {
    let mut row = Row::default();
    row.push_i64(partition as i64);
    row.push_i64(start);
    Change::Invalid { row, reason: format!("Kafka deleted offsets {start} to {} of partition {partition} before they were read", end - 1) }
}
