//! The interface between a file reader and a row encoder.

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
