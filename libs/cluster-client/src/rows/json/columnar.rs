//! Columnar rows from a client: checks them against the schema.

use super::JsonRows;
use super::packed::{is_cell, is_key};
use common::row::columnar::{ColumnarRows, EncodedColumn, Form};
use common::value::ValueType;
use common::{Error, Result};

impl JsonRows {
    /// [`Self::verify`] for columnar rows. They must not clear columns, which no ingest does.
    ///
    /// # Errors
    /// `InvalidArgument`, naming the first row or column that does not fit.
    pub fn verify_columnar(&self, rows: &ColumnarRows) -> Result<()> {
        let misfit = |what: String| Error::invalid(format!("the columnar rows do not fit table '{}': {what}", self.table.name));
        let (keys, mut scratch) = (self.table.key_schema(), Vec::new());
        // Any 8 bytes are a value of such a part.
        let are_words = keys
            .parts()
            .iter()
            .all(|part| !part.hidden && !part.codec.nullable && matches!(part.codec.ty, ValueType::Int64 | ValueType::Timestamp));
        let is_invalid = |key: &[u8]| if are_words { key.len() != 8 * keys.parts().len() } else { !is_key(&keys, key, &mut scratch) };
        if let Some(row) = rows.keys().position(is_invalid) {
            return Err(misfit(format!("row {} has an invalid key", row + 1)));
        }
        for (at, column) in rows.columns().iter().enumerate() {
            let ty = self.cell_type(column.name()).filter(|_| !column.clears()).ok_or_else(|| misfit(format!("column {at} is unknown")))?;
            if let Some(row) = first_invalid(ty, column, rows.rows()) {
                return Err(misfit(format!("row {} has an invalid value in column {at}", row + 1)));
            }
        }
        Ok(())
    }
}

/// The first row whose cell is not of the type `ty`, which is `None` for the row marker.
fn first_invalid(ty: Option<ValueType>, column: &EncodedColumn, rows: usize) -> Option<usize> {
    match (ty, column.form()) {
        (Some(ValueType::Int64 | ValueType::Float64 | ValueType::Timestamp), Form::Words) | (Some(ValueType::Bytes), _) => None,
        (Some(ValueType::String), Form::Bytes) if column.data().is_ascii() => None,
        (Some(ValueType::Date), Form::Words) if i32::try_from(column.max_magnitude()).is_ok() => None,
        (Some(ValueType::Date), Form::Words) => (0..rows).find(|row| i32::try_from(column.word(*row)).is_err() && column.has(*row)),
        (Some(ValueType::Decimal { precision, .. }), Form::Decimals) => {
            // A limit beyond 64 bits is never reached.
            let limit = 10_u64.checked_pow(precision.into()).filter(|limit| column.max_magnitude() >= *limit)?;
            (0..rows).find(|row| column.word(*row).unsigned_abs() >= limit && column.has(*row))
        }
        _ => (0..rows).find(|row| column.cell(*row, &mut [0; 16]).is_some_and(|cell| !is_cell(ty, cell))),
    }
}
