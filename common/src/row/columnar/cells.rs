//! A column of cells in memory, with one slot for each row. Readers fill it, and the SSTable writer takes it.

use crate::value::{Value, ValueType};

/// How a column holds its cells.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Form {
    /// Cells of 8 bytes, as big-endian integers.
    Words,
    /// Decimal cells whose units fit 64 bits, as those units.
    Decimals,
    /// Any cells.
    #[default]
    Bytes,
}

impl Form {
    /// The most compact form for cells of this type.
    #[must_use]
    pub fn of(ty: ValueType) -> Self {
        match ty {
            ValueType::Int64 | ValueType::Float64 | ValueType::Timestamp | ValueType::Date => Self::Words,
            ValueType::Decimal { .. } => Self::Decimals,
            _ => Self::Bytes,
        }
    }

    /// The integer that stands for `cell` in this form, if there is one.
    #[must_use]
    #[inline]
    pub fn word(self, cell: &[u8]) -> Option<i64> {
        match self {
            Self::Words => cell.try_into().ok().map(i64::from_be_bytes),
            Self::Decimals => i64::try_from(Value::decimal_units(cell.try_into().ok()?)).ok(),
            Self::Bytes => None,
        }
    }

    /// The inverse of [`Self::word`].
    #[inline]
    pub(super) fn cell(self, word: i64, buffer: &mut [u8; 16]) -> &[u8] {
        if self == Self::Decimals {
            *buffer = Value::decimal_cell(i128::from(word));
            return &buffer[..];
        }
        buffer[..8].copy_from_slice(&word.to_be_bytes());
        &buffer[..8]
    }
}

/// The cells of one column. A cell that does not fit the column's form changes that to [`Form::Bytes`].
///
/// Its cells must have less than 4 GiB together.
#[derive(Clone, Debug, Default)]
pub struct CellColumn {
    pub(super) form: Form,
    pub(super) present: Vec<bool>,
    /// One for each row, unless the form is `Bytes`. That of a row without a cell means nothing.
    pub(super) words: Vec<i64>,
    /// The end of each row's cell in `data`, if the form is `Bytes`.
    pub(super) ends: Vec<u32>,
    pub(super) data: Vec<u8>,
}

impl CellColumn {
    /// An empty column.
    #[must_use]
    pub fn new(form: Form) -> Self {
        Self { form, ..Self::default() }
    }

    /// Removes all rows, and keeps the memory.
    pub fn reset(&mut self, form: Form) {
        self.truncate(0);
        self.form = form;
    }

    /// How the cells are held.
    #[must_use]
    pub fn form(&self) -> Form {
        self.form
    }

    /// The number of rows.
    #[must_use]
    #[inline]
    pub fn len(&self) -> usize {
        self.present.len()
    }

    /// Whether there are no rows.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.present.is_empty()
    }

    /// Whether each row has a cell.
    #[must_use]
    #[inline]
    pub fn present(&self) -> &[bool] {
        &self.present
    }

    /// The integer of each row. Empty if the form is [`Form::Bytes`].
    #[must_use]
    pub fn words(&self) -> &[i64] {
        &self.words
    }

    /// The end of each row's cell in [`Self::data`], if the form is [`Form::Bytes`]. A row without a cell has no bytes.
    #[must_use]
    pub fn ends(&self) -> &[u32] {
        &self.ends
    }

    /// The cells that are not held as integers.
    #[must_use]
    pub fn data(&self) -> &[u8] {
        &self.data
    }

    /// Whether all rows have a cell. The loop has no early exit, so that it is vectorised.
    pub(super) fn is_dense(&self) -> bool {
        self.present.iter().fold(true, |all, is_present| all & is_present)
    }

    /// Bytes of the cells that are not held as integers.
    #[must_use]
    #[inline]
    pub fn data_bytes(&self) -> usize {
        self.data.len()
    }

    /// The cell of `row`, which must be below [`Self::len`]. It lies in the column or in `buffer`.
    #[inline]
    pub fn cell<'a>(&'a self, row: usize, buffer: &'a mut [u8; 16]) -> Option<&'a [u8]> {
        if !self.present[row] {
            return None;
        }
        if self.form != Form::Bytes {
            return Some(self.form.cell(self.words[row], buffer));
        }
        let start = row.checked_sub(1).map_or(0, |before| self.ends[before]);
        Some(&self.data[start as usize..self.ends[row] as usize])
    }

    /// Adds a row with this cell.
    #[inline(always)]
    pub fn push(&mut self, cell: &[u8]) {
        if let Some(word) = self.form.word(cell) {
            self.words.push(word);
        } else {
            if self.form != Form::Bytes {
                self.widen();
            }
            self.data.extend_from_slice(cell);
            self.ends.push(self.data.len() as u32);
        }
        self.present.push(true);
    }

    /// Adds a row without a cell.
    #[inline]
    pub fn push_null(&mut self) {
        if self.form == Form::Bytes {
            self.ends.push(self.data.len() as u32);
        } else {
            self.words.push(0);
        }
        self.present.push(false);
    }

    /// Adds a row for each of `words`, which are integers of `form`. `present` must have as many items.
    pub fn extend_words(&mut self, form: Form, words: impl Iterator<Item = i64>, present: impl Iterator<Item = bool>) {
        if form == self.form {
            self.words.extend(words);
            self.present.extend(present);
            return;
        }
        let mut buffer = [0; 16];
        for (word, is_present) in words.zip(present) {
            if is_present { self.push(form.cell(word, &mut buffer)) } else { self.push_null() }
        }
    }

    /// Removes rows, or adds rows without a cell, until there are `rows`.
    #[inline]
    pub fn resize(&mut self, rows: usize) {
        if self.len() > rows {
            self.truncate(rows);
        }
        if self.len() < rows {
            self.present.resize(rows, false);
            if self.form == Form::Bytes { self.ends.resize(rows, self.data.len() as u32) } else { self.words.resize(rows, 0) }
        }
    }

    fn truncate(&mut self, rows: usize) {
        self.present.truncate(rows);
        self.words.truncate(rows);
        self.ends.truncate(rows);
        self.data.truncate(self.ends.last().map_or(0, |end| *end as usize));
    }

    #[cold]
    fn widen(&mut self) {
        let (form, mut buffer) = (std::mem::replace(&mut self.form, Form::Bytes), [0; 16]);
        for (word, is_present) in self.words.drain(..).zip(&self.present) {
            if *is_present {
                self.data.extend_from_slice(form.cell(word, &mut buffer));
            }
            self.ends.push(self.data.len() as u32);
        }
    }
}
