//! Scattering: reads the integers of unsorted rows in input order, and stores each at its position in key order.
//!
//! Reading in key order misses the processor's cache for every cell. The output of one chunk fits that cache.

use common::row::columnar::{CellColumn, EncodedColumn, Form, RowAt};

/// With fewer columns, sorting the rows back costs more than it saves.
const MIN_COLUMNS: usize = 4;
/// Rows count as unsorted if more than one in this many lies in another batch than the row before it.
const UNSORTED_DIVISOR: usize = 4;

/// The rows of a chunk, and reused buffers.
pub(super) struct Scatter {
    /// For each batch, its rows with their positions in the chunk.
    by_batch: Vec<Vec<(u32, u32)>>,
    words: Vec<i64>,
    present: Vec<bool>,
}

impl Scatter {
    /// `None` if gathering is as fast.
    pub(super) fn of(rows: &[RowAt], batches: usize, columns: usize) -> Option<Self> {
        if columns < MIN_COLUMNS || rows.chunk_by(|a, b| a.batch == b.batch).count() * UNSORTED_DIVISOR <= rows.len() {
            return None;
        }
        let mut by_batch: Vec<Vec<(u32, u32)>> = vec![Vec::new(); batches];
        rows.iter().zip(0_u32..).for_each(|(at, position)| by_batch[at.batch as usize].push((at.row, position)));
        by_batch.iter_mut().for_each(|rows| rows.sort_unstable_by_key(|(row, _)| *row));
        Some(Self { by_batch, words: vec![0; rows.len()], present: vec![false; rows.len()] })
    }

    /// Has the effect of [`CellColumn::gather`] if all `sources` hold integers of one form. Otherwise it returns false.
    pub(super) fn fill(&mut self, sources: &[Option<&EncodedColumn>], cells: &mut CellColumn) -> bool {
        let mut forms = sources.iter().flatten().map(|source| source.form());
        let form = forms.next().unwrap_or_default();
        if form == Form::Bytes || forms.any(|other| other != form) {
            return false;
        }
        self.present.fill(false);
        for (source, rows) in sources.iter().zip(&self.by_batch) {
            if let Some(source) = source {
                scatter(source, rows, &mut self.words, &mut self.present);
            }
        }
        cells.reset(form);
        cells.extend_words(form, self.words.iter().copied(), self.present.iter().copied());
        true
    }
}

fn scatter(source: &EncodedColumn, rows: &[(u32, u32)], words: &mut [i64], present: &mut [bool]) {
    rows.iter().for_each(|&(row, position)| words[position as usize] = source.word(row as usize));
    rows.iter().for_each(|&(row, position)| present[position as usize] = source.has(row as usize));
}
