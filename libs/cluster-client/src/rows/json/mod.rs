//! The JSON row codec: converts between JSON objects and the rows of a table, according to its schema.
//!
//! A typed row is one flat object of key parts, declared columns and undeclared attributes. Undeclared attributes keep the JSON
//! text that they were written with. Null means absent.
//!
//! A table without key parts has its key under `row_key`, and its families as nested objects: `{family: {qualifier: value}}`.
//! Bytes that are not UTF-8 appear as `{"base64": "…"}`.
//!
//! The modules are:
//!
//! - `input` parses rows, and `output` formats them. `typed` takes rows whose values are parsed already.
//! - `change` parses sets and deletes, and `conditional` parses conditional writes.
//! - `lookup` parses the keys of point lookups.
//! - `encoder` turns fields and objects into packed rows. `packed` checks such rows, and `packed_output` formats them.
//! - `load_encoder` makes the columnar rows of bulk loads, and `columnar` checks them.
//! - `index` finds declared columns.

mod change;
mod columnar;
mod conditional;
mod encoder;
mod index;
mod input;
mod load_encoder;
mod lookup;
mod output;
mod packed;
mod packed_output;
#[cfg(test)]
mod tests;
mod typed;

pub use change::Change;
pub use conditional::{Check, ModifyRow};
pub use encoder::RowEncoder;
pub use load_encoder::{EncodedRows, LoadEncoder};
pub use output::Shape;
pub use packed_output::PackedWriter;
pub use typed::ValueLayout;

use crate::near;
use crate::rows::values::shown;
use bytes::Bytes;
use common::ids::FamilyId;
use common::row::packed::PackedRows;
use common::row::{Columns, Row, RowMutation};
use common::schema::{StoredQualifier, Table};
use common::{Error, Result, limits};
use index::ColumnIndex;
use input::Object;
use std::collections::HashMap;
use std::sync::Arc;

/// Names that a wrong name is compared with at most. Each comparison is an edit distance, and every row may be wrong.
const MAX_SUGGESTION_NAMES: usize = 200;

/// What a member of an input object is to the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    /// A key part, by its place in the key.
    Part(usize),
    /// A declared column, by its place.
    Column(usize),
}

/// What a write does with the columns that its row leaves out or sets to null.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum WriteMode {
    /// They keep their values.
    #[default]
    Merge,
    /// They become null. The stored row is deleted and the new one is written, in one atomic mutation.
    Replace,
}

impl WriteMode {
    /// The mode of this name: `merge` or `replace`.
    ///
    /// # Errors
    /// `InvalidArgument`, listing the names.
    pub fn parse(name: &str) -> Result<Self> {
        match name {
            "merge" => Ok(Self::Merge),
            "replace" => Ok(Self::Replace),
            other => Err(Error::invalid(format!("mode: '{}' is invalid: write merge or replace", shown(other)))),
        }
    }
}

/// Reads and writes rows of one table as JSON.
#[derive(Debug)]
pub struct JsonRows {
    table: Arc<Table>,
    index: ColumnIndex,
    roles: HashMap<String, Role>,
    /// Parts and columns that lie deeper in the input, with the names that lead there.
    deep: Vec<(Role, Vec<String>)>,
    mode: WriteMode,
}

impl JsonRows {
    /// The JSON form of this table's rows.
    #[must_use]
    pub fn new(table: Arc<Table>) -> Self {
        let parts = table.key.iter().enumerate().filter(|(_, p)| !p.hidden).map(|(i, p)| (p.name.as_str(), Role::Part(i)));
        let columns = table.columns.iter().enumerate().map(|(i, c)| (c.name.as_str(), Role::Column(i)));
        let (mut roles, mut deep) = (HashMap::new(), Vec::new());
        for (name, role) in parts.chain(columns) {
            roles.insert(name.to_owned(), role);
        }
        for (name, path) in &table.spec.from {
            let Some(&role) = roles.get(name) else { continue };
            match path.split('.').collect::<Vec<_>>().as_slice() {
                [one] => _ = roles.insert((*one).to_owned(), role),
                path => deep.push((role, path.iter().map(|&n| n.to_owned()).collect())),
            }
        }
        Self { index: ColumnIndex::new(table.clone()), table, roles, deep, mode: WriteMode::Merge }
    }

    /// The same codec, whose [`Self::read`] and [`Self::change`] write rows in this mode.
    ///
    /// # Errors
    /// `FailedPrecondition` for replace mode on an append-only table.
    pub fn with_mode(self, mode: WriteMode) -> Result<Self> {
        if mode == WriteMode::Replace && self.table.spec.append_only {
            let name = &self.table.name;
            return Err(Error::refused(format!("table '{name}' is append-only, so its rows cannot be replaced: leave out the mode")));
        }
        Ok(Self { mode, ..self })
    }

    /// The table.
    #[must_use]
    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// The mutation that writes the row that is `text`.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the field, its value and what to write.
    pub fn read(&self, text: &str) -> Result<RowMutation> {
        // Some editors put a byte order mark in front of UTF-8.
        let mutation = self.set(&Object::parse(text.trim_start_matches('\u{feff}'))?)?;
        mutation.check()?;
        Ok(mutation)
    }

    /// Appends `row` as one JSON object.
    ///
    /// # Errors
    /// `Corrupt` if key or cells do not decode.
    pub fn write(&self, row: &Row, shape: Shape, out: &mut String) -> Result<()> {
        output::write(&self.index, row, shape, out)
    }

    /// A writer for the rows of a packed batch. The table must have key parts.
    ///
    /// # Errors
    /// `Corrupt` if a qualifier does not decode.
    pub fn packed_writer(&self, rows: &PackedRows) -> Result<PackedWriter<'_>> {
        PackedWriter::new(&self.index, rows)
    }

    /// What a read fetches for these names: declared columns, families, undeclared attributes, `family:qualifier`. Key parts are always there.
    ///
    /// # Errors
    /// `InvalidArgument` for a name that the table cannot have, with near ones.
    pub fn columns<'a>(&self, names: impl Iterator<Item = &'a str>) -> Result<Columns> {
        let mut wanted = Vec::new();
        for name in names {
            if let Some(column) = self.index.by_name(name) {
                wanted.push((column.family, Some(column.stored())));
            } else if let Some(family) = self.table.family(name).filter(|f| !f.hidden) {
                wanted.push((family.id, None));
            } else if let Some((family, qualifier)) = name.split_once(':').filter(|(f, _)| self.table.family(f).is_some()) {
                let (family, stored) = self.index.stored_name(family, qualifier)?;
                wanted.push((family, Some(stored)));
            } else if !self.roles.contains_key(name) && (name != Table::ROW_KEY || !self.table.key.is_empty()) {
                wanted.push((self.attribute(name)?, Some(named(name))));
            }
        }
        Ok(Columns::Some(wanted))
    }

    /// [`Self::columns`] of a list. An entry is the name of a declared column, or names separated by commas.
    ///
    /// # Errors
    /// As there.
    pub fn listed_columns(&self, entries: &[String]) -> Result<Columns> {
        let mut names = Vec::with_capacity(entries.len());
        for entry in entries {
            match self.index.by_name(entry) {
                Some(_) => names.push(entry.as_str()),
                None => names
                    .extend(entry.split(',').map(str::trim).filter(|name| !name.is_empty()).take(limits::MAX_MUTATIONS_PER_REQUEST + 1)),
            }
            if names.len() > limits::MAX_MUTATIONS_PER_REQUEST {
                return Err(Error::invalid(format!(
                    "more than {} columns are named: name their families",
                    limits::MAX_MUTATIONS_PER_REQUEST
                )));
            }
        }
        self.columns(names.into_iter())
    }

    /// The family of an undeclared attribute that is asked for. A name one letter off a declared column is taken for a mistake.
    fn attribute(&self, name: &str) -> Result<FamilyId> {
        let family = self.table.undeclared.ok_or_else(|| self.unknown(name))?;
        let alike = |other: &&str| common::suggest::is_typo_of(name, other);
        let Some(meant) = self.suggestions().find(alike) else { return Ok(family) };
        let attrs = self.table.family_by_id(family).map_or("", |f| f.name.as_str());
        Err(Error::invalid(format!(
            "no column is called '{name}': did you mean '{meant}'? An undeclared attribute of that name is '{attrs}:{name}'"
        )))
    }

    /// The names that an error may suggest.
    fn suggestions(&self) -> impl Iterator<Item = &str> {
        let parts = self.table.key.iter().filter(|p| !p.hidden).map(|p| p.name.as_str());
        parts.chain(self.table.columns.iter().map(|c| c.name.as_str())).take(MAX_SUGGESTION_NAMES)
    }

    fn unknown(&self, name: &str) -> Error {
        let near = if name.len() > limits::MAX_TABLE_NAME_BYTES { Vec::new() } else { near(name, self.suggestions()) };
        let name = shown(name);
        let hint = if near.is_empty() { String::new() } else { format!(": did you mean {}?", near.join(" or ")) };
        Error::invalid(format!("table '{}' has no column '{name}' and takes no undeclared attributes{hint}", self.table.name))
    }
}

/// The stored qualifier of an undeclared attribute.
fn named(name: &str) -> Bytes {
    StoredQualifier::Named(Bytes::copy_from_slice(name.as_bytes())).encode()
}
