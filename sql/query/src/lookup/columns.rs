//! The select list of a key lookup: stored rows go in, and a record batch with the table's Arrow types comes out.

use bytes::Bytes;
use common::ids::FamilyId;
use common::row::{Cell, Columns, Row};
use common::schema::{StoredQualifier, Table};
use common::value::{Value, ValueType, array_of_cells, to_array};
use datafusion::arrow::array::{ArrayRef, MapBuilder, RecordBatch, StringBuilder};
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use std::sync::Arc;

/// The most columns of a result. It bounds the size of a cached plan.
const MAX_COLUMNS: usize = 256;

/// The columns of a result.
#[derive(Debug)]
pub(super) struct Output {
    schema: SchemaRef,
    /// One for each field of the schema.
    sources: Vec<Source>,
    stored: Columns,
}

#[derive(Debug)]
enum Source {
    /// The key part at this position.
    Part(usize, ValueType),
    /// A declared column, by its stored qualifier.
    Column(FamilyId, Bytes, ValueType),
    /// The map of undeclared attributes.
    Attributes(FamilyId),
}

impl Output {
    /// The columns `names` of a table with key parts, or all its columns. `None` if a name is unknown or repeated.
    pub(super) fn of(table: &Table, names: Option<&[String]>) -> Option<Self> {
        if names.map_or(table.key.len() + table.columns.len(), <[String]>::len) > MAX_COLUMNS {
            return None;
        }
        let all = table.arrow_schema();
        let schema = match names {
            None => all,
            Some(names) => {
                let field = |(position, name): (usize, &String)| {
                    all.fields().find(name).filter(|_| !names[..position].contains(name)).map(|(_, field)| field.clone())
                };
                Arc::new(Schema::new(names.iter().enumerate().map(field).collect::<Option<Vec<_>>>()?))
            }
        };
        let sources = schema.fields().iter().map(|field| Source::of(table, field.name())).collect::<Option<Vec<_>>>()?;
        let is_whole_row = names.is_none() && !table.families.iter().any(|family| family.hidden);
        let stored = if is_whole_row { Columns::All } else { Columns::Some(sources.iter().filter_map(Source::stored).collect()) };
        Some(Self { schema, sources, stored })
    }

    pub(super) fn schema(&self) -> &Schema {
        &self.schema
    }

    /// The columns to read.
    pub(super) fn stored(&self) -> &Columns {
        &self.stored
    }

    /// The batch of `rows`, whose decoded keys are `keys`. `None` if a cell is not of its column's type.
    pub(super) fn batch(&self, rows: &[Row], keys: &[Vec<Option<Value>>]) -> Option<RecordBatch> {
        let arrays = self.sources.iter().map(|source| source.array(rows, keys)).collect::<Option<Vec<_>>>()?;
        RecordBatch::try_new(self.schema.clone(), arrays).ok()
    }
}

impl Source {
    fn of(table: &Table, name: &str) -> Option<Self> {
        if let Some((position, part)) = table.key_part(name) {
            return Some(Self::Part(position, part.codec.ty));
        }
        if let Some(column) = table.column(name) {
            return Some(Self::Column(column.family, column.stored(), column.ty));
        }
        table.family(name).filter(|family| Some(family.id) == table.undeclared).map(|family| Self::Attributes(family.id))
    }

    fn stored(&self) -> Option<(FamilyId, Option<Bytes>)> {
        match self {
            Self::Part(..) => None,
            Self::Column(family, qualifier, _) => Some((*family, Some(qualifier.clone()))),
            Self::Attributes(family) => Some((*family, None)),
        }
    }

    fn array(&self, rows: &[Row], keys: &[Vec<Option<Value>>]) -> Option<ArrayRef> {
        match self {
            Self::Part(position, ty) => to_array(*ty, &keys.iter().map(|key| key[*position].clone()).collect::<Vec<_>>()).ok(),
            Self::Column(family, qualifier, ty) => {
                array_of_cells(*ty, &rows.iter().map(|row| value(&row.cells, *family, qualifier)).collect::<Vec<_>>()).ok()
            }
            Self::Attributes(family) => attributes(rows, *family),
        }
    }
}

/// The value of a column. Cells are sorted by family and qualifier, and the read returns only the newest of a column.
fn value<'a>(cells: &'a [Cell], family: FamilyId, qualifier: &Bytes) -> Option<&'a [u8]> {
    let position = cells.binary_search_by(|cell| (cell.family, &cell.qualifier).cmp(&(family, qualifier))).ok()?;
    Some(&cells[position].value[..])
}

/// A row without attributes has null.
fn attributes(rows: &[Row], family: FamilyId) -> Option<ArrayRef> {
    let texts = || StringBuilder::with_capacity(0, 0);
    let mut map = MapBuilder::with_capacity(None, texts(), texts(), rows.len());
    for row in rows {
        let mut has_entries = false;
        for cell in row.cells.iter().filter(|cell| cell.family == family) {
            if let StoredQualifier::Named(name) = StoredQualifier::decode(&cell.qualifier).ok()? {
                map.keys().append_value(std::str::from_utf8(&name).ok()?);
                map.values().append_value(std::str::from_utf8(&cell.value).ok()?);
                has_entries = true;
            }
        }
        map.append(has_entries).ok()?;
    }
    Some(Arc::new(map.finish()))
}

/// The columns of whole rows, as `select *` has them. `None` for a table with raw keys or further families, or a row that does not decode.
#[must_use]
pub fn columns_of_rows(table: &Table, rows: &[Row]) -> Option<Vec<ArrayRef>> {
    let keys = rows.iter().map(|row| table.key_schema().decode(&row.key).ok()).collect::<Option<Vec<_>>>()?;
    table.arrow_schema().fields().iter().map(|field| Source::of(table, field.name())?.array(rows, &keys)).collect()
}
