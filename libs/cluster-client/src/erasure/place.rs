//! Subject location: the key part or the cells in which a table's rows name their subject.
//!
//! A column can be declared later than its values arrive. Older rows, and those of a writer with the older schema, then have the
//! subject in an undeclared attribute.

use bytes::Bytes;
use common::ids::FamilyId;
use common::schema::{StoredQualifier, Table, TableKind};
use common::value::{Value, ValueType};
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// Where a row has its subject.
#[derive(Debug)]
pub(super) enum SubjectPlace {
    /// In the key part at this position.
    Key(usize),
    /// In the declared column, which comes first, or else in one of the attributes that preceded it.
    Cells(Vec<SubjectCell>),
}

/// A cell that can hold the subject.
#[derive(Clone, Debug)]
pub(super) struct SubjectCell {
    pub family: FamilyId,
    /// The stored qualifier.
    pub qualifier: Bytes,
    ty: ValueType,
    /// The path to the subject, if the cell is JSON text.
    json_path: Option<Vec<String>>,
}

impl SubjectPlace {
    /// The place of the key part or column with this name.
    pub fn of(table: &Table, name: &str) -> Option<Self> {
        if let Some((at, _)) = table.key_part(name) {
            return Some(Self::Key(at));
        }
        let column = table.column(name)?;
        let named = |name: &str| StoredQualifier::Named(Bytes::copy_from_slice(name.as_bytes())).encode();
        let cell = |family, qualifier, json_path| SubjectCell { family, qualifier, ty: column.ty, json_path };
        let mut cells = vec![cell(column.family, column.stored(), None)];
        if table.kind == TableKind::Raw && table.undeclared != Some(column.family) {
            cells.push(cell(column.family, named(&column.qualifier), None));
        }
        if let Some(family) = table.undeclared {
            cells.push(cell(family, named(name), Some(Vec::new())));
            let mut path = table.spec.from.get(name).into_iter().flat_map(|path| path.split('.'));
            if let Some(root) = path.next().filter(|root| *root != name) {
                cells.push(cell(family, named(root), Some(path.map(str::to_owned).collect())));
            }
        }
        Some(Self::Cells(cells))
    }

    pub fn cells(&self) -> &[SubjectCell] {
        match self {
            Self::Key(_) => &[],
            Self::Cells(cells) => cells,
        }
    }
}

impl SubjectCell {
    pub fn is(&self, family: FamilyId, qualifier: &Bytes) -> bool {
        self.family == family && self.qualifier == *qualifier
    }

    /// The subject in a value of this cell.
    pub fn subject(&self, value: &[u8]) -> Option<Value> {
        let Some(path) = &self.json_path else { return Value::from_slice(self.ty, value).ok() };
        let mut json: &RawValue = serde_json::from_slice(value).ok()?;
        for member in path {
            json = serde_json::from_str::<BTreeMap<String, &RawValue>>(json.get()).ok()?.remove(member)?;
        }
        // An attribute has no type, so `42` and `"42"` are the same subject.
        let text = serde_json::from_str::<Option<String>>(json.get()).unwrap_or_else(|_| Some(json.get().to_owned()))?;
        Value::parse(self.ty, &text).ok()
    }
}
