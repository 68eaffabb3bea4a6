//! The rows of a collection: `_id` and the rest of the document, both as Extended JSON. Snapshots and streams share this conversion.

use crate::extended_json::{write_document, write_value};
use common::value::ValueType;
use connector_api::{Change, DOCUMENT_COLUMN, Datum, Layout, Row, SourceColumn, SourceTable};
use mongodb::bson::RawDocument;

pub(crate) const ID: &str = "_id";
/// The JSON text of `_id`, in which ids of different types stay distinct. If the key names it, it replaces `_id`.
pub(crate) const ID_JSON: &str = "_id_json";

pub(crate) fn has_json_key(table: &SourceTable) -> bool {
    table.key == [ID_JSON]
}

/// A row has only one form of the id. A path in the other would match nothing, and so protect nothing.
pub(crate) fn id_obstacle(table: &SourceTable) -> Option<String> {
    let is_missing = |path: &&String| match path.split('.').next() {
        Some(ID) => has_json_key(table),
        Some(ID_JSON) => !has_json_key(table) || *path != ID_JSON,
        _ => false,
    };
    let path = table.mentioned.iter().find(is_missing)?;
    Some(format!("'{path}' cannot be read or excluded with this key: use only {ID} and its paths, or only {ID_JSON} as a whole"))
}

/// The collection's UUID is the revision, so a replaced collection is copied again.
pub(crate) fn layout(table: &SourceTable, uuid: String) -> Layout {
    let (key, ty) = if has_json_key(table) { (ID_JSON, ValueType::String) } else { (ID, ValueType::Json) };
    let columns = vec![SourceColumn { revision: uuid, ..SourceColumn::new(key, ty) }, SourceColumn::new(DOCUMENT_COLUMN, ValueType::Json)];
    Layout { columns, key: vec![key.into()], deferred_key: false }
}

/// Converts documents, and reuses its buffer.
#[derive(Default)]
pub(crate) struct RowWriter(String);

impl RowWriter {
    /// A row with only the document's `_id`.
    pub fn key(&mut self, document: &RawDocument) -> Row {
        self.0.clear();
        let written = document.get(ID).ok().flatten().and_then(|id| write_value(id, 0, &mut self.0));
        let mut row = Row::with_capacity(2, self.0.len());
        row.push(written.map_or(Datum::Null, |()| Datum::Cell(self.0.as_bytes())));
        row
    }

    /// The change that `make` builds from the document's row, unless the document is invalid.
    pub fn change(&mut self, document: &RawDocument, make: impl FnOnce(Row) -> Change) -> Change {
        let mut row = self.key(document);
        self.0.clear();
        if write_document(document, Some(ID), 0, &mut self.0).is_none() {
            return Change::Invalid { row, reason: "the document is not valid BSON, or has text that is not UTF-8".into() };
        }
        row.push(Datum::Cell(self.0.as_bytes()));
        make(row)
    }
}
