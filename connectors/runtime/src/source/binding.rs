//! Column binding: resolves the names and paths of a source file against the layout of a source table.

use common::schema::Table;
use common::value::ValueType;
use connector_api::document::Removal;
use connector_api::{DOCUMENT_COLUMN, Layout};
use protocol::connectors::source::{Conversion, TableRules};
use serde::Serialize;

/// A source column, or a path within a JSON column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub column: usize,
    pub path: Vec<String>,
}

impl Place {
    /// A column of exactly this name wins over a path in a JSON column, and that over a path in the document.
    pub fn find(layout: &Layout, name: &str) -> Option<Self> {
        let column = |name: &str| layout.columns.iter().position(|column| column.name == name);
        let inside = |(name, path): (&str, &str)| {
            let column = column(name).filter(|at| layout.columns[*at].ty == ValueType::Json)?;
            Some(Self { column, path: path.split('.').map(str::to_owned).collect() })
        };
        let whole = column(name).map(|column| Self { column, path: Vec::new() });
        whole.or_else(|| inside(name.split_once('.')?)).or_else(|| inside((DOCUMENT_COLUMN, name)))
    }

    /// The rest of the path of a place strictly inside this one.
    fn descent(&self, inner: &Self) -> Option<Vec<String>> {
        inner.path.strip_prefix(self.path.as_slice()).filter(|rest| inner.column == self.column && !rest.is_empty()).map(<[_]>::to_vec)
    }
}

/// The paths that are removed from a JSON value.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Removals {
    /// Excluded, hashed and tagged paths.
    pub private: Vec<Vec<String>>,
    /// Paths of the document that have their own column.
    pub extracted: Vec<Vec<String>>,
}

impl Removals {
    pub fn list(&self) -> Vec<Removal<'_>> {
        let private = self.private.iter().map(|path| Removal { path, is_private: true });
        private.chain(self.extracted.iter().map(|path| Removal { path, is_private: false })).collect()
    }
}

/// How a key part or column gets its value.
#[derive(Clone, Debug)]
pub(super) struct Binding {
    pub name: String,
    pub ty: ValueType,
    pub place: Place,
    pub source_type: ValueType,
    pub hash: bool,
    pub conversion: Conversion,
    /// Whether it is a key part.
    pub is_key: bool,
    /// Whether it is hashed or tagged.
    pub is_private: bool,
    pub removals: Removals,
}

/// Binds the columns of `rules` that the layout has.
pub(super) fn bind(table: &Table, rules: &TableRules, layout: &Layout) -> Vec<Binding> {
    let mut bindings = Vec::new();
    for (name, rule) in &rules.columns {
        let Some((ty, place)) = table.spec.type_of(name).zip(Place::find(layout, &rule.from)) else { continue };
        let is_private = rule.hash || table.spec.notes.get(name).is_some_and(|note| !note.tags.is_empty());
        let (source_type, is_key) = (layout.columns[place.column].ty, table.key_part(name).is_some());
        let is_subject = table.spec.subject.as_ref().is_some_and(|subject| subject.column == *name);
        let sets_null = (rule.conversion.sets_null || rules.sets_null) && !is_key && !is_subject;
        let (hash, conversion, removals) = (rule.hash, Conversion { sets_null, ..rule.conversion }, Removals::default());
        bindings.push(Binding { name: name.clone(), ty, place, source_type, hash, conversion, is_key, is_private, removals });
    }
    let extracted: Vec<_> = bindings.iter().map(|binding| binding.place.clone()).collect();
    let mut private: Vec<_> = rules.exclude.iter().filter_map(|name| Place::find(layout, name)).collect();
    private.extend(bindings.iter().filter(|binding| binding.is_private).map(|binding| binding.place.clone()));
    // A hashed key must stay unique, and reveals none of its parts.
    for Binding { place, removals, .. } in bindings.iter_mut().filter(|binding| !binding.hash || !binding.is_key) {
        removals.private = private.iter().filter_map(|inner| place.descent(inner)).collect();
        if place.path.is_empty() && layout.columns[place.column].name == DOCUMENT_COLUMN {
            removals.extracted = extracted.iter().filter_map(|inner| place.descent(inner)).collect();
        }
    }
    bindings
}
