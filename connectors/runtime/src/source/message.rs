//! The privacy rules of a table of messages: what is stored of a key and of headers, given the value's private members and subject.

use super::binding::{Binding, Place};
use crate::redaction::{KEY_COLUMN, PrivatePaths, Visible, is_metadata};
use common::schema::Table;
use connector_api::document::Object;
use connector_api::{DOCUMENT_COLUMN, Datum, Layout};
use protocol::connectors::source::TableRules;
use std::sync::atomic::{AtomicBool, Ordering};

pub(super) struct MessageRules {
    /// The indexes of the value, of the key, and of all columns with the key or headers.
    document: usize,
    key: usize,
    metadata: Vec<usize>,
    private: PrivatePaths,
    /// The subject's column, and its place.
    subject: Option<(String, Place)>,
    /// Whether a private member in the row key is refused. It is not in a topic whose key has no revision.
    is_strict: bool,
    /// Whether a row key has had a private value.
    has_exposed: AtomicBool,
}

impl MessageRules {
    /// `None` unless the rows are messages whose value has a private member or the subject.
    pub fn of(table: &Table, rules: &TableRules, layout: &Layout, bindings: &[Binding]) -> Option<Self> {
        let column = |name: &str| layout.columns.iter().position(|column| column.name == name).filter(|_| layout.key.is_empty());
        let (document, key) = (column(DOCUMENT_COLUMN)?, column(KEY_COLUMN)?);
        let is_member = |place: &Place| place.column == document && !place.path.is_empty();
        let subject = table.spec.subject.as_ref().and_then(|subject| bindings.iter().find(|binding| binding.name == subject.column));
        let has_subject = subject.is_some_and(|binding| is_member(&binding.place));
        let excluded = rules.exclude.iter().filter_map(|name| Place::find(layout, name));
        let places = excluded.chain(bindings.iter().filter(|binding| binding.is_private).map(|binding| binding.place.clone()));
        let private = PrivatePaths::new(places.filter(is_member).map(|place| place.path).collect());
        if private.is_empty() && !has_subject {
            return None;
        }
        Some(Self {
            document,
            key,
            metadata: (0..layout.columns.len()).filter(|at| is_metadata(&layout.columns[*at].name)).collect(),
            private,
            subject: subject.map(|binding| (binding.name.clone(), binding.place.clone())),
            is_strict: !layout.columns[key].revision.is_empty(),
            has_exposed: AtomicBool::new(false),
        })
    }

    /// Whether a binding reads the key or a header.
    pub fn concern(&self, binding: &Binding) -> bool {
        self.metadata.contains(&binding.place.column)
    }

    pub fn has_exposed(&self) -> bool {
        self.has_exposed.load(Ordering::Relaxed)
    }

    /// What a binding may read of its source column. A key part and the subject stay whole.
    pub fn visible(&self, binding: &Binding, datums: &[Datum<'_>]) -> Visible {
        let is_tombstone = cell(datums, self.document).is_none();
        let member = self.subject.as_ref().map(|(_, place)| place).filter(|place| place.column == self.document && !place.path.is_empty());
        let key_with_subject = || -> Option<String> {
            let (path, key) = (&member?.path, str::from_utf8(cell(datums, self.key)?).ok()?);
            Object::parse(key)?.find(path).filter(|json| json.get() != "null").map(|_| key.to_owned())
        };
        if self.subject.as_ref().is_some_and(|(name, _)| *name == binding.name) {
            return if is_tombstone { key_with_subject().map_or(Visible::Whole, Visible::Part) } else { Visible::Whole };
        }
        if binding.is_key || !self.concern(binding) {
            return Visible::Whole;
        }
        // Personal data is stored only where an erasure finds it.
        if is_tombstone && member.is_some() && key_with_subject().is_none() {
            return Visible::Nothing;
        }
        if binding.is_private { Visible::Whole } else { self.redact(binding.place.column, datums, binding.name == KEY_COLUMN) }
    }

    /// Redacts a column. Without a value, nothing shows whether a key that is no object is private: `hides_unknown` then omits it.
    pub fn redact(&self, column: usize, datums: &[Datum<'_>], hides_unknown: bool) -> Visible {
        let Some(bytes) = cell(datums, column).filter(|_| !self.private.is_empty() && self.metadata.contains(&column)) else {
            return Visible::Whole;
        };
        let (text, is_key) = (String::from_utf8_lossy(bytes), column == self.key);
        let value = cell(datums, self.document).and_then(|json| Object::parse(str::from_utf8(json).ok()?));
        if hides_unknown && is_key && value.is_none() && Object::parse(&text).is_none() {
            return Visible::Nothing;
        }
        self.private.redact(&text, is_key, value.as_ref())
    }

    /// A key part cannot be redacted, since it must stay unique. It is refused or noted if it has a private value in the clear.
    pub fn check_key_part(&self, binding: &Binding, datums: &[Datum<'_>]) -> Result<(), String> {
        let Place { column, path } = &binding.place;
        let Some(bytes) = cell(datums, *column).filter(|_| !binding.is_private && self.concern(binding)) else { return Ok(()) };
        let exposes = match self.redact(*column, datums, false) {
            Visible::Whole => false,
            Visible::Part(rest) => path.is_empty() || Object::parse(&rest).is_none_or(|rest| rest.find(path).is_none()),
            Visible::Nothing => true,
        };
        if exposes && self.is_strict && self.private.are_in(&String::from_utf8_lossy(bytes)) {
            return Err(format!("key part '{0}' has a private member of the message: hash or tag '{0}'", binding.name));
        }
        self.has_exposed.fetch_or(exposes, Ordering::Relaxed);
        Ok(())
    }
}

fn cell<'a>(datums: &[Datum<'a>], column: usize) -> Option<&'a [u8]> {
    match *datums.get(column)? {
        Datum::Cell(bytes) => Some(bytes),
        Datum::Text(text) => Some(text.as_bytes()),
        Datum::Null | Datum::Unchanged => None,
    }
}
