//! The rows of a topic: a message's partition, offset, timestamp, key and value, and the optional columns that the source file names.

use super::headers::Headers;
use super::options::{Envelope, Options};
use common::value::ValueType;
use connector_api::document::Object;
use connector_api::{Change, DOCUMENT_COLUMN, Datum, Layout, Row, SourceColumn, SourceTable};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub(super) const PARTITION: &str = "_partition";
pub(super) const OFFSET: &str = "_offset";
const TIMESTAMP: &str = "_timestamp";
pub(super) const KEY: &str = "_key";
const HEADERS: &str = "_headers";
pub(super) const OPERATION: &str = "_op";
const SOURCE_TIME: &str = "_source_time";
const COLUMNS: usize = 5;

pub(super) fn columns(key_type: ValueType) -> [(&'static str, ValueType); COLUMNS] {
    use ValueType::{Int64, Json, Timestamp};
    [(PARTITION, Int64), (OFFSET, Int64), (TIMESTAMP, Timestamp), (KEY, key_type), (DOCUMENT_COLUMN, Json)]
}

/// A column that exists only if the source file names it.
enum Optional {
    Headers,
    Header(String),
    Operation,
    SourceTime,
}

/// The parts of a message other than its value.
pub(super) struct Parts<'a> {
    pub partition: i32,
    pub offset: i64,
    pub millis: Option<i64>,
    /// The cell of the key column.
    pub key: Option<&'a [u8]>,
    pub headers: Headers<'a>,
    /// Debezium's operation, and its time at the database in milliseconds.
    pub event: Option<(&'a str, Option<i64>)>,
}

/// How the messages of one topic become rows.
pub(super) struct Format {
    pub table: SourceTable,
    pub options: Options,
    pub key_type: ValueType,
    /// Whether each message has its own row, so that a tombstone deletes nothing.
    pub keeps_history: bool,
    /// The paths of the table's key that are in the message's value.
    value_paths: Vec<Vec<String>>,
    optional: BTreeMap<String, (Optional, ValueType)>,
}

impl Format {
    pub fn new(table: SourceTable, options: Options) -> Self {
        let has_all_headers = table.mentioned.iter().any(|name| name == HEADERS);
        let column = |name: &String| match (name.as_str(), name.split_once('.')) {
            (HEADERS, _) => Some((Optional::Headers, ValueType::Json)),
            // Otherwise it is a path in that column, from which a private header is then removed.
            (_, Some((HEADERS, header))) if !has_all_headers => {
                let ty = table.types.get(name).copied().filter(|ty| *ty == ValueType::Bytes);
                Some((Optional::Header(header.to_owned()), ty.unwrap_or(ValueType::String)))
            }
            (OPERATION, _) if options.envelope == Envelope::Debezium => Some((Optional::Operation, ValueType::String)),
            (SOURCE_TIME, _) if options.envelope == Envelope::Debezium => Some((Optional::SourceTime, ValueType::Timestamp)),
            _ => None,
        };
        let optional: BTreeMap<_, _> = table.mentioned.iter().filter_map(|name| Some((name.clone(), column(name)?))).collect();
        let paths = table.key.iter().filter(|path| !optional.contains_key(*path));
        let mut paths: Vec<Vec<String>> = paths.map(|path| path.split('.').map(str::to_owned).collect()).collect();
        let has_json_key = paths.iter().any(|path| path.len() > 1 && path[0] == KEY);
        paths.retain(|path| ![PARTITION, OFFSET, TIMESTAMP, KEY, HEADERS].contains(&path[0].as_str()));
        Self {
            key_type: options.key_type.unwrap_or(if has_json_key { ValueType::Json } else { ValueType::String }),
            keeps_history: table.key.iter().any(|part| part == OFFSET || part == TIMESTAMP),
            value_paths: paths,
            optional,
            table,
            options,
        }
    }

    /// A path in a key that is not JSON would match nothing, and so protect nothing.
    pub fn obstacle(&self) -> Option<String> {
        let path = self.table.mentioned.iter().find(|path| path.split_once('.').is_some_and(|(column, _)| column == KEY))?;
        (self.key_type != ValueType::Json).then(|| format!("the path '{path}' needs JSON keys: set the option key_format=json"))
    }

    /// Adding a registry changes the rows too, so the topic is read again.
    pub fn layout(&self, has_registry: bool) -> Layout {
        let revision = format!("{}{}", self.options.revision, if has_registry { "registry" } else { "" });
        let column = |name: &str, ty| SourceColumn { revision: revision.clone(), ..SourceColumn::new(name, ty) };
        let fixed = columns(self.key_type).map(|(name, ty)| column(name, ty));
        let optional = self.optional.iter().map(|(name, (_, ty))| column(name, *ty));
        Layout { columns: fixed.into_iter().chain(optional).collect(), ..Layout::default() }
    }

    /// The member names on all paths of the source file.
    pub fn names(&self) -> BTreeSet<String> {
        self.table.mentioned.iter().flat_map(|path| path.split('.')).map(str::to_owned).collect()
    }

    /// The declared types by their path in a message's key. A key can stand in for the value's part of the table's key.
    pub fn key_types(&self) -> BTreeMap<String, ValueType> {
        let inner = self.table.types.iter().filter_map(|(path, ty)| Some((path.strip_prefix("_key.")?.to_owned(), *ty)));
        let shared = self.table.key.iter().filter_map(|path| Some((path.clone(), *self.table.types.get(path)?)));
        inner.chain(shared).collect()
    }

    /// The declared types by their path in a message's value.
    pub fn value_types(&self) -> BTreeMap<String, ValueType> {
        let prefixes: &[&str] = if self.options.envelope == Envelope::Debezium { &["before.", "after."] } else { &[""] };
        let mut types = BTreeMap::new();
        for (path, ty) in &self.table.types {
            let path = path.strip_prefix("_rest.").unwrap_or(path);
            types.extend(prefixes.iter().map(|prefix| (format!("{prefix}{path}"), *ty)));
        }
        types
    }

    /// The private paths in a message's value. If `_rest` is private, only nested fields can escape by a rename.
    pub fn private_paths(&self) -> Vec<Vec<String>> {
        let prefix = (self.options.envelope == Envelope::Debezium).then_some("after");
        let hides_rest = self.table.private.iter().any(|path| path == DOCUMENT_COLUMN);
        let paths = self.table.private.iter().map(|path| path.strip_prefix("_rest.").unwrap_or(path));
        let paths = paths.filter(|path| !hides_rest || path.contains('.'));
        paths.map(|path| prefix.into_iter().chain(path.split('.')).map(str::to_owned).collect()).collect()
    }

    pub fn has_optional_columns(&self) -> bool {
        !self.optional.is_empty()
    }

    pub fn is_keyed_by_value(&self) -> bool {
        !self.value_paths.is_empty()
    }

    /// Whether any row depends on the message's key.
    pub fn needs_key(&self) -> bool {
        !self.keeps_history || !self.table.excluded.iter().any(|name| name == KEY)
    }

    /// Whether a document has all parts of the table's key that come from the value, and can therefore stand in for the value.
    pub fn is_named_by(&self, json: &[u8]) -> bool {
        let members = str::from_utf8(json).ok().and_then(Object::parse);
        members.is_some_and(|members| self.value_paths.iter().all(|path| members.find(path).is_some()))
    }

    pub fn row(&self, parts: &Parts<'_>, value: Option<&[u8]>) -> Row {
        let bytes = 3 * size_of::<i64>() + parts.key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len);
        let mut row = Row::with_capacity(COLUMNS, bytes);
        row.push_i64(parts.partition.into());
        row.push_i64(parts.offset);
        push_time(parts.millis, &mut row);
        row.push(parts.key.map_or(Datum::Null, Datum::Cell));
        row.push(value.map_or(Datum::Null, Datum::Cell));
        for (column, _) in self.optional.values() {
            match column {
                Optional::Headers => row.push(Datum::Cell(parts.headers.to_json().as_bytes())),
                Optional::Header(name) => row.push(parts.headers.get(name).map_or(Datum::Null, Datum::Cell)),
                Optional::Operation => row.push(parts.event.map_or(Datum::Null, |(operation, _)| Datum::Cell(operation.as_bytes()))),
                Optional::SourceTime => push_time(parts.event.and_then(|(_, millis)| millis), &mut row),
            }
        }
        row
    }
}

fn push_time(millis: Option<i64>, row: &mut Row) {
    match millis.and_then(|millis| millis.checked_mul(1000)) {
        Some(micros) => row.push_i64(micros),
        None => row.push(Datum::Null),
    }
}

/// The dead letter for messages that no snapshot can bring back.
pub(super) fn gap(partition: usize, Range { start, end }: Range<i64>) -> Change {
    let mut row = Row::default();
    row.push_i64(partition as i64);
    row.push_i64(start);
    Change::Invalid { row, reason: format!("Kafka deleted offsets {start} to {} of partition {partition} before they were read", end - 1) }
}
