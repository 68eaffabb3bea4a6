//! Values as stored bytes that sort like them: columns go in, and Arrow's row format comes out, and back.

use crate::error::Result;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::compute::{CastOptions, SortOptions, cast_with_options};
use datafusion::arrow::datatypes::DataType;
use datafusion::arrow::row::{RowConverter, Rows, SortField};

/// Converts rows of fixed types. The encoding of the first columns is a prefix of that of all columns.
#[derive(Debug)]
pub(super) struct Codec {
    types: Vec<DataType>,
    converter: RowConverter,
}

/// One byte string for each row. Without columns, all are empty.
pub(super) struct EncodedRows(Option<Rows>);

impl EncodedRows {
    pub fn get(&self, row: usize) -> &[u8] {
        self.0.as_ref().map_or(&[], |rows| rows.row(row).data())
    }
}

impl Codec {
    pub fn new(columns: impl IntoIterator<Item = (DataType, SortOptions)>) -> Result<Self> {
        let (types, fields) = columns.into_iter().map(|(ty, options)| (ty.clone(), SortField::new_with_options(ty, options))).unzip();
        Ok(Self { types, converter: RowConverter::new(fields)? })
    }

    pub fn ascending(types: impl IntoIterator<Item = DataType>) -> Result<Self> {
        Self::new(types.into_iter().map(|ty| (ty, SortOptions::default())))
    }

    pub fn supports(ty: &DataType) -> bool {
        RowConverter::supports_fields(&[SortField::new(ty.clone())])
    }

    pub fn encode(&self, columns: &[ArrayRef]) -> Result<EncodedRows> {
        if self.types.is_empty() {
            return Ok(EncodedRows(None));
        }
        let columns = columns.iter().zip(&self.types).map(|(column, ty)| strict_cast(column, ty)).collect::<Result<Vec<_>>>()?;
        Ok(EncodedRows(Some(self.converter.convert_columns(&columns)?)))
    }

    /// The rows must come from [`Self::encode`] with the same types. The checksum and the stamp ensure that for stored ones.
    pub fn decode<'a>(&self, rows: impl IntoIterator<Item = &'a [u8]>) -> Result<Vec<ArrayRef>> {
        if self.types.is_empty() {
            return Ok(Vec::new());
        }
        let (parser, rows) = (self.converter.parser(), rows.into_iter().collect::<Vec<_>>());
        Ok(self.converter.convert_rows(rows.iter().map(|row| parser.parse(row)))?)
    }
}

/// A cast that fails for a value that does not fit.
pub(super) fn strict_cast(array: &ArrayRef, ty: &DataType) -> Result<ArrayRef> {
    if array.data_type() == ty {
        return Ok(array.clone());
    }
    Ok(cast_with_options(array, ty, &CastOptions { safe: false, ..CastOptions::default() })?)
}
