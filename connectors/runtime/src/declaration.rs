//! Privacy declarations: the subject and the private columns of a connector's table, and their effect on a stored dead letter.

use crate::redaction::{self, KEY_COLUMN, PrivatePaths, Visible};
use common::schema::Table;
use common::value::{Value, ValueType};
use connector_api::DOCUMENT_COLUMN;
use connector_api::document::{self, Object, Removal};
use serde::Serialize;
use std::collections::BTreeSet;

/// What a table declares about personal data. A connector restarts when this changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Declaration {
    pub(crate) table: String,
    pub(crate) subject: Option<Subject>,
    /// The columns and paths of a payload that a letter must not have.
    private: BTreeSet<String>,
    /// The types of a source's declared columns, and its table's retypings. They concern no letter.
    #[serde(skip)]
    types: (Vec<ValueType>, u32),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Subject {
    pub column: String,
    pub kind: String,
    pub tags: Vec<String>,
    ty: ValueType,
    /// Its column or path in a payload. `None` if the payload has another value than the table.
    origin: Option<String>,
}

impl Declaration {
    /// `origin` finds a column of the table in a payload.
    pub(crate) fn new(table: &Table, private: BTreeSet<String>, origin: impl Fn(&str) -> Option<String>) -> Self {
        let subject = table.spec.subject.as_ref().and_then(|subject| {
            let (column, kind) = (subject.column.clone(), subject.kind.clone());
            let tags = table.spec.notes.get(&column).map(|note| note.tags.clone()).unwrap_or_default();
            Some(Subject { ty: table.spec.type_of(&column)?, origin: origin(&column), column, kind, tags })
        });
        Self { table: table.name.clone(), subject, private, types: Default::default() }
    }

    /// Makes a source restart for a new column type too, which its definition does not show.
    pub(crate) fn with_types(self, types: Vec<ValueType>, retypings: u32) -> Self {
        Self { types: (types, retypings), ..self }
    }

    /// Whether it restricts any letter.
    pub(crate) fn is_empty(&self) -> bool {
        self.subject.is_none() && self.private.is_empty()
    }

    /// The text of the subject in a payload.
    pub(crate) fn subject_in(&self, payload: &str) -> Option<String> {
        let (subject, object) = (self.subject.as_ref()?, Object::parse(payload)?);
        let json = paths(subject.origin.as_ref()?).iter().find_map(|path| object.find(path))?;
        let text = document::typed(ValueType::String, json).ok()??.to_text();
        Value::parse(subject.ty, &text).ok().map(|value| value.to_text())
    }

    /// A payload without its private values.
    pub(crate) fn redact(&self, payload: &str) -> Option<String> {
        let (object, mut removed) = (Object::parse(payload)?, Vec::new());
        for path in self.private.iter().flat_map(|name| paths(name)) {
            // A document that did not parse is kept as text, in which no path can be removed.
            let is_text = object.find(&path[..1]).is_some_and(|root| root.get().starts_with('"'));
            removed.push(if is_text { path[..1].to_vec() } else { path });
        }
        removed.extend(self.revealing_columns(&object));
        document::without(payload, &removed.iter().map(|path| Removal { path, is_private: true }).collect::<Vec<_>>()).ok()
    }

    /// The paths of a message's key and headers in a payload, as far as they may repeat a private member of its value.
    fn revealing_columns(&self, payload: &Object<'_>) -> Vec<Vec<String>> {
        let members = self.private.iter().filter(|name| *name != DOCUMENT_COLUMN && !redaction::is_metadata(name));
        let members = members.map(|name| name.strip_prefix("_rest.").unwrap_or(name).split('.').map(str::to_owned).collect::<Vec<_>>());
        let private = PrivatePaths::new(members.collect());
        let value = payload.find(&[DOCUMENT_COLUMN]).and_then(|json| Object::parse(json.get()));
        let mut columns: Vec<Vec<String>> = Vec::new();
        for (name, json) in payload.members().iter().filter(|(name, _)| !private.is_empty() && redaction::is_metadata(name)) {
            let (text, is_key) = (redaction::string(json.get()).unwrap_or_else(|| json.get().to_owned()), name == KEY_COLUMN);
            let is_unknown = is_key && value.is_none() && Object::parse(&text).is_none();
            if is_unknown || private.redact(&text, is_key, value.as_ref()) != Visible::Whole {
                columns.push(name.split('.').map(str::to_owned).collect());
            }
        }
        columns
    }
}

/// The meanings of a name: a column or a path in one, and a path in the document.
fn paths(name: &str) -> [Vec<String>; 2] {
    let parts = || name.split('.').map(str::to_owned);
    [parts().collect(), std::iter::once(DOCUMENT_COLUMN.to_owned()).chain(parts()).collect()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_gives_its_subject_and_loses_its_private_values() {
        let subject =
            Subject { column: "id".into(), kind: "user".into(), tags: Vec::new(), ty: ValueType::Int64, origin: Some("user.id".into()) };
        let declaration = Declaration {
            table: "a.b".into(),
            subject: Some(subject),
            private: ["mail".into(), "user.name".into()].into(),
            types: Default::default(),
        };
        for (payload, subject, rest) in [
            (r#"{"mail":"m","user":{"id":"007","name":"n"},"n":1}"#, Some("7"), r#"{"user":{"id":"007"},"n":1}"#),
            (r#"{"_rest":{"mail":"m","user":{"id":8}}}"#, Some("8"), r#"{"_rest":{"user":{"id":8}}}"#),
            (r#"{"_key":"m","_rest":{"mail":"m"}}"#, None, r#"{"_rest":{}}"#),
            (r#"{"_key":"k","_rest":{"mail":"m"}}"#, None, r#"{"_key":"k","_rest":{}}"#),
            (r#"{"_key":"{\"mail\":1}","n":1}"#, None, r#"{"n":1}"#),
            (r#"{"_rest":"{mail: m","n":1}"#, None, r#"{"n":1}"#),
        ] {
            assert_eq!(declaration.subject_in(payload).as_deref(), subject);
            assert_eq!(declaration.redact(payload).as_deref(), Some(rest));
        }
    }
}
