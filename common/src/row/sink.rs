//! The interface between a file reader and a row encoder.

use super::columnar::CellColumn;
use crate::value::ValueType;

/// Receives the rows of one table, field by field or as JSON objects.
///
/// Passing fields is an optimisation, which reports no errors. If a call returns false or `None`, the caller abandons the row and
/// passes it to [`Self::push_object`]. That call either stores the row or says what is wrong with it.
pub trait RowSink {
    /// The number of the field `name`, if it has the type `ty`. An undeclared attribute has no type. The number never changes.
    fn field(&mut self, name: &str, ty: Option<ValueType>) -> Option<usize>;

    /// Starts a row, and drops the fields of an abandoned one.
    fn begin_row(&mut self);

    /// Sets a field to a valid [cell](crate::value::Value::to_cell) of its type.
    fn put_cell(&mut self, field: usize, cell: &[u8]) -> bool;

    /// Sets a field to a JSON value, which may be `null`.
    fn put_json(&mut self, field: usize, json: &str) -> bool;

    /// Adds the row.
    fn end_row(&mut self) -> bool;

    /// Adds the row that is a JSON object.
    ///
    /// # Errors
    /// The reason why the row is rejected.
    fn push_object(&mut self, json: &str) -> Result<(), String>;
}

/// A sink that also takes many rows at once, column by column. Like passing fields, this is an optimisation that reports no errors.
pub trait ColumnSink: RowSink {
    /// The number of rows that it can take as columns now. If that is 0, the other methods must not be called.
    fn room(&self) -> usize;

    /// Starts rows, and drops the values of abandoned ones.
    fn begin_columns(&mut self);

    /// The column of a [field](RowSink::field). The caller appends a valid cell or a null for each row.
    fn column(&mut self, field: usize) -> &mut CellColumn;

    /// Appends a JSON value, which may be `null`, to the column of a field.
    fn push_json(&mut self, field: usize, json: &str) -> bool;

    /// Adds the first `count` rows, up to the first one without a valid key. Returns their number, and drops all further values.
    fn end_rows(&mut self, count: usize) -> usize;
}
