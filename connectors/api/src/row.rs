//! Source rows: one buffer with a [`Datum`] for each column of the table's layout.

use common::value::Value;

const NULL: u8 = 0;
const UNCHANGED: u8 = 1;
const CELL: u8 = 2;
const TEXT: u8 = 3;

/// One column of a source row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Datum<'a> {
    /// SQL's null. It also stands for the columns that an old row image lacks.
    Null,
    /// The log omits the value because the update has not changed it, as with PostgreSQL's TOAST.
    Unchanged,
    /// A value of the column's type, encoded as by [`Value::to_cell`]. The runtime validates it, so text that is not UTF-8
    /// costs only its value or its row.
    Cell(&'a [u8]),
    /// The source's text for a value that may not fit the column's type, such as `NaN` or `0000-00-00`. A string column stores it.
    /// Any other column parses it, and a failure makes the row a dead letter.
    Text(&'a str),
}

/// A row in the column order of its table's layout.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row(Vec<u8>);

impl Row {
    /// An empty row with room for `columns` values of `bytes` in total.
    #[must_use]
    pub fn with_capacity(columns: usize, bytes: usize) -> Self {
        Self(Vec::with_capacity(5 * columns + bytes))
    }

    /// Appends a column. No source has values of 4 GiB.
    #[inline]
    pub fn push(&mut self, datum: Datum<'_>) {
        let (tag, bytes) = match datum {
            Datum::Null => return self.0.push(NULL),
            Datum::Unchanged => return self.0.push(UNCHANGED),
            Datum::Cell(cell) => (CELL, cell),
            Datum::Text(text) => (TEXT, text.as_bytes()),
        };
        self.0.push(tag);
        self.0.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
        self.0.extend_from_slice(bytes);
    }

    /// Appends an int64, a timestamp in microseconds or a date in days. Times count from 1970.
    #[inline]
    pub fn push_i64(&mut self, number: i64) {
        self.push(Datum::Cell(&number.to_be_bytes()));
    }

    /// Appends any value. It allocates, unlike [`Self::push`].
    pub fn push_value(&mut self, value: &Value) {
        self.push(Datum::Cell(&value.to_cell()));
    }

    /// The columns in order.
    pub fn iter(&self) -> impl Iterator<Item = Datum<'_>> {
        let mut rest = self.0.as_slice();
        std::iter::from_fn(move || match *rest.split_off_first()? {
            NULL => Some(Datum::Null),
            UNCHANGED => Some(Datum::Unchanged),
            tag => {
                let (length, tail) = rest.split_first_chunk()?;
                let (bytes, tail) = tail.split_at_checked(u32::from_le_bytes(*length) as usize)?;
                rest = tail;
                if tag == CELL { Some(Datum::Cell(bytes)) } else { str::from_utf8(bytes).ok().map(Datum::Text) }
            }
        })
    }

    /// The encoded row.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}
