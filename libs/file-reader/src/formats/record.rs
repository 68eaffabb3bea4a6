//! Records and headers, independent of the format.

use common::value::ValueType;
use std::ops::Range;

/// How a field is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// An explicit null.
    Null,
    /// Unquoted CSV text. It may be a null marker.
    Bare,
    /// Quoted CSV text.
    Quoted,
    /// A string of a format that has types.
    Text,
    /// Binary data, as base64.
    Binary,
    /// A JSON value other than null.
    Json,
}

/// One field, as ranges of [`Record::text`].
#[derive(Clone, Debug)]
pub(crate) struct Field {
    /// The name of a JSON member, with its quotes. Empty if a header names the field.
    pub(crate) name: Range<usize>,
    pub(crate) value: Range<usize>,
    pub(crate) kind: Kind,
}

/// One record. Its allocations are reused for the next one.
#[derive(Debug, Default)]
pub(crate) struct Record {
    pub(crate) position: u64,
    /// A JSON record as written, or the unescaped fields of another format.
    pub(crate) text: String,
    pub(crate) fields: Vec<Field>,
    /// Why the record is rejected. Its fields must not be used then.
    pub(crate) problem: Option<String>,
}

impl Record {
    pub(crate) fn reset(&mut self, position: u64) {
        self.position = position;
        self.text.clear();
        self.fields.clear();
        self.problem = None;
    }

    #[inline]
    pub(crate) fn value(&self, field: &Field) -> &str {
        &self.text[field.value.clone()]
    }

    pub(crate) fn name(&self, field: &Field) -> &str {
        &self.text[field.name.clone()]
    }
}

/// The field names of an input whose records are positional.
#[derive(Clone, Debug, Default)]
pub(crate) struct Header {
    pub(crate) names: Vec<String>,
    /// The type of each field, or nothing if the format has no types.
    pub(crate) types: Vec<Option<ValueType>>,
    /// The header of a CSV file as written, and its line.
    pub(crate) text: Option<Vec<u8>>,
    pub(crate) line: u64,
}
