//! JSON row formatting: a stored row goes in, and an object with its newest values or with all its cells comes out.

use super::index::ColumnIndex;
use crate::rows::qualifiers;
use crate::rows::values::{BASE64, is_json, write_document, write_json, write_string};
use base64::Engine;
use bytes::Bytes;
use common::row::{Cell, Row};
use common::schema::{Column, StoredQualifier, Table};
use common::value::{Value, ValueType};
use common::{Error, Result};

/// How a row is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Shape {
    /// Names and values; of each column the newest.
    #[default]
    Values,
    /// Key parts, and a list of all `cells` with family, qualifier and timestamp.
    Cells,
}

/// Appends members to a JSON object.
struct Members<'a> {
    out: &'a mut String,
    first: bool,
}

impl<'a> Members<'a> {
    fn begin(out: &'a mut String) -> Self {
        out.push('{');
        Self { out, first: true }
    }

    /// Writes a name; the value follows.
    fn name(&mut self, name: &str) -> &mut String {
        write_string(name, self.label(""));
        self.out.push(':');
        self.out
    }

    /// As [`Self::name`], for a name that is already quoted and followed by its colon.
    fn label(&mut self, label: &str) -> &mut String {
        if !std::mem::take(&mut self.first) {
            self.out.push(',');
        }
        self.out.push_str(label);
        self.out
    }

    fn end(self) {
        self.out.push('}');
    }
}

pub(super) fn write(index: &ColumnIndex, row: &Row, shape: Shape, out: &mut String) -> Result<()> {
    let table = index.table();
    let mut members = Members::begin(out);
    write_key(index, &row.key, &mut members)?;
    match shape {
        Shape::Cells => write_cells(index, row, members.name("cells"))?,
        Shape::Values if table.key.is_empty() => write_families(index, row, &mut members)?,
        Shape::Values => write_values(index, row, &mut members)?,
    }
    members.end();
    Ok(())
}

fn write_key(index: &ColumnIndex, key: &[u8], members: &mut Members<'_>) -> Result<()> {
    let table = index.table();
    if table.key.is_empty() {
        write_bytes(key, members.name(Table::ROW_KEY));
        return Ok(());
    }
    let mut parts = table.key.iter().zip(&index.labels().parts);
    table.key_schema().decode_each(key, |value| {
        let Some((_, label)) = parts.next().filter(|(part, _)| !part.hidden) else { return };
        match value {
            Some(value) => write_json(&value, members.label(label)),
            None => members.label(label).push_str("null"),
        }
    })
}

/// A row's cells, newest version of each column only: they come newest first.
fn newest(row: &Row) -> impl Iterator<Item = &Cell> {
    let same = |a: &Cell, b: &Cell| a.family == b.family && a.qualifier == b.qualifier;
    row.cells.iter().enumerate().filter(move |(i, c)| *i == 0 || !same(&row.cells[i - 1], c)).map(|(_, c)| c)
}

/// The newest cells of declared columns with the positions of their columns, in the order of the row.
fn declared_cells<'r>(index: &ColumnIndex, row: &'r Row) -> impl Iterator<Item = (usize, &'r Cell)> {
    let position = move |cell: &Cell| {
        let position = index.position(StoredQualifier::declared_id(&cell.qualifier)?)?;
        (index.table().columns[position].family == cell.family).then_some(position)
    };
    newest(row).filter_map(move |cell| Some((position(cell)?, cell)))
}

fn write_values(index: &ColumnIndex, row: &Row, members: &mut Members<'_>) -> Result<()> {
    let table = index.table();
    let (labels, mut declared) = (&index.labels().columns, 0);
    let write_column = |(position, cell): (usize, &Cell)| {
        declared += 1;
        write_typed(&table.columns[position], &cell.value, members.label(&labels[position]))
    };
    if index.is_in_cell_order() {
        declared_cells(index, row).try_for_each(write_column)?;
    } else {
        let mut cells: Vec<_> = declared_cells(index, row).collect();
        cells.sort_unstable_by_key(|(position, _)| *position);
        cells.into_iter().try_for_each(write_column)?;
    }
    if declared == row.cells.len() {
        return Ok(());
    }
    for cell in newest(row).filter(|c| Some(c.family) == table.undeclared) {
        if let StoredQualifier::Named(name) = StoredQualifier::decode(&cell.qualifier)? {
            let name = qualifiers::to_attribute_name(&name);
            if !index.is_declared(&name) {
                write_attribute(&cell.value, members.name(&name));
            }
        }
    }
    Ok(())
}

fn write_typed(column: &Column, cell: &[u8], out: &mut String) -> Result<()> {
    Value::write_cell_json(column.ty, cell, out).map_err(|e| e.context(format!("column '{}'", column.name)))
}

/// An undeclared attribute as it came in; what some other client wrote as bytes.
pub(super) fn write_attribute(value: &[u8], out: &mut String) {
    match std::str::from_utf8(value) {
        Ok(text) if is_json(text) => write_document(text, out),
        _ => write_bytes(value, out),
    }
}

fn write_bytes(bytes: &[u8], out: &mut String) {
    match std::str::from_utf8(bytes) {
        Ok(text) => write_string(text, out),
        Err(_) => {
            out.push_str("{\"base64\":");
            write_string(&BASE64.encode(bytes), out);
            out.push('}');
        }
    }
}

/// The cells of a table without key parts, by family.
fn write_families(index: &ColumnIndex, row: &Row, members: &mut Members<'_>) -> Result<()> {
    let table = index.table();
    for family in table.families.iter().filter(|f| !f.hidden) {
        let mut cells = newest(row).filter(|c| c.family == family.id && !c.qualifier.is_empty()).peekable();
        if cells.peek().is_none() {
            continue;
        }
        let mut columns = Members::begin(members.name(family.column_name()));
        for cell in cells {
            let (name, declared) = qualifier(index, cell)?;
            write_cell(index, cell, declared, columns.name(&qualifiers::to_name(&name)))?;
        }
        columns.end();
    }
    Ok(())
}

/// The qualifier that clients know, and the column declared under it.
fn qualifier<'t>(index: &'t ColumnIndex, cell: &Cell) -> Result<(Bytes, Option<&'t Column>)> {
    match StoredQualifier::decode(&cell.qualifier)? {
        StoredQualifier::Declared(id) => {
            let position = index.position(id).ok_or_else(|| Error::corrupt(format!("a cell of column {id}, which is not declared")))?;
            let column = &index.table().columns[position];
            Ok((Bytes::copy_from_slice(column.qualifier.as_bytes()), Some(column)))
        }
        StoredQualifier::Named(name) => Ok((name, None)),
        StoredQualifier::Marker => Ok((Bytes::new(), None)),
    }
}

fn write_cell(index: &ColumnIndex, cell: &Cell, declared: Option<&Column>, out: &mut String) -> Result<()> {
    match declared {
        Some(column) => write_typed(column, &cell.value, out)?,
        None if cell.value.len() == 8 && index.is_aggregate(cell.family) => Value::write_cell_json(ValueType::Int64, &cell.value, out)?,
        None if Some(cell.family) == index.table().undeclared => write_attribute(&cell.value, out),
        None => write_bytes(&cell.value, out),
    }
    Ok(())
}

fn write_cells(index: &ColumnIndex, row: &Row, out: &mut String) -> Result<()> {
    let table = index.table();
    out.push('[');
    let mut first = true;
    // The marker of a row without cells is no cell to anybody else.
    let is_retyped = |cell: &Cell| StoredQualifier::declared_id(&cell.qualifier).is_some_and(|id| index.position(id).is_none());
    for cell in row.cells.iter().filter(|c| !c.qualifier.is_empty() && !is_retyped(c)) {
        let Some(family) = table.family_by_id(cell.family).filter(|f| !f.hidden) else { continue };
        if !first {
            out.push(',');
        }
        first = false;
        let (name, declared) = qualifier(index, cell)?;
        let mut members = Members::begin(out);
        write_string(&family.name, members.name("family"));
        write_bytes(&name, members.name("qualifier"));
        write_string(&cell.timestamp.to_rfc3339(), members.name("timestamp"));
        write_cell(index, cell, declared, members.name("value"))?;
        members.end();
    }
    out.push(']');
    Ok(())
}
