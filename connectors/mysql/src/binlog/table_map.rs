//! Table map events, which describe the columns of the row events after them.
//!
//! Names, storage formats and labels come from the log, and the meaning of each name from the present catalog. That is safe because
//! DDL that changes an existing column copies the table again, and the stream then skips the table's earlier rows.

use super::field::{Encoding, Field};
use super::wire::{Reader, undecodable};
use crate::catalog::Table;
use crate::charset::Charsets;
use crate::values::Converter;
use common::value::ValueType;
use connector_api::{Layout, Result, SourceColumn};

const COLUMN_NAMES: u8 = 4;
const SET_LABELS: u8 = 5;
const ENUM_LABELS: u8 = 6;

pub(super) struct LoggedColumn {
    pub field: Field,
    /// `None` if the column is excluded, hidden or dropped. It is then sent as null.
    pub converter: Option<Converter>,
    pub is_key: bool,
}

pub(super) struct LoggedTable {
    pub columns: Vec<LoggedColumn>,
    pub layout: Layout,
}

impl LoggedTable {
    /// `definition` is the part of the event after the table's name.
    pub fn new(definition: &[u8], table: &Table, charsets: &Charsets) -> Result<Self> {
        let (fields, names) = parse(definition).ok_or_else(|| undecodable("a column of an unknown type"))?;
        if names.len() != fields.len() {
            return Err(undecodable("rows without column names: set binlog_row_metadata to FULL"));
        }
        let (mut columns, mut layout) = (Vec::new(), Layout::default());
        for (field, name) in fields.into_iter().zip(names) {
            let known = table.column(&name);
            let converter = known.filter(|column| !column.is_excluded).map(|c| Converter::new(&name, c.kind, charsets.get(&c.charset)));
            columns.push(LoggedColumn { field, converter, is_key: table.key.iter().any(|part| part.column == name) });
            layout.columns.push(SourceColumn::new(name, known.map_or(ValueType::Bytes, |column| column.kind.value_type())));
        }
        Ok(Self { columns, layout })
    }
}

fn parse(definition: &[u8]) -> Option<(Vec<Field>, Vec<String>)> {
    let mut reader = Reader(definition);
    let (types, mut metadata) = (reader.packed_bytes()?, Reader(reader.packed_bytes()?));
    let mut fields = types.iter().map(|column_type| Field::parse(*column_type, &mut metadata)).collect::<Option<Vec<_>>>()?;
    let _nullable = reader.bitmap(fields.len())?;
    let mut names = Vec::new();
    while let Some(tag) = reader.byte() {
        let mut section = Reader(reader.packed_bytes()?);
        match tag {
            COLUMN_NAMES => {
                names.extend(std::iter::from_fn(|| section.packed_bytes()).map(|name| String::from_utf8_lossy(name).into_owned()))
            }
            SET_LABELS => read_labels(section, &mut fields, Encoding::Set)?,
            ENUM_LABELS => read_labels(section, &mut fields, Encoding::Enum)?,
            _ => {}
        }
    }
    Some((fields, names))
}

fn read_labels(mut section: Reader<'_>, fields: &mut [Field], encoding: Encoding) -> Option<()> {
    for field in fields.iter_mut().filter(|field| field.encoding == encoding) {
        field.labels = (0..section.packed()?).map(|_| section.packed_bytes().map(<[u8]>::to_vec)).collect::<Option<_>>()?;
    }
    Some(())
}
