//! The edits of a roll-up table as series, so that a large run writes pages and not rows that compaction must convert.

use crate::sstable::UNNUMBERED;
use bytes::Bytes;
use common::edit::{EditCell, RowEdit};
use common::key::KeyRange;
use common::{Error, Result};
use series_model::{Rollup, key};
use series_store::Versions;

/// The edits of one part.
pub(super) struct RollupEdits<'a> {
    /// The name, the labels and the written roll-ups of floats, in key order.
    pub(super) series: Vec<(&'a str, &'a str, Versions)>,
    /// The packed edits that stay rows: window records, histograms and deletes.
    pub(super) others: Bytes,
}

impl<'a> RollupEdits<'a> {
    /// An edit outside `range` stays a row, whose check refuses it.
    pub(super) fn of(packed: &'a [u8], range: &KeyRange) -> Result<Self> {
        let mut series: Vec<(&str, &str, Versions)> = Vec::new();
        let (mut others, mut cells, mut before) = (Vec::new(), Vec::new(), None);
        for edit in RowEdit::unpack(packed) {
            let edit = edit?;
            if before.replace(edit.key) >= Some(edit.key) {
                return Err(Error::invalid("the edits of a run are not in key order"));
            }
            let is_data = edit.key.starts_with(key::ROLLUP_PREFIX.as_bytes()) && range.contains(edit.key);
            let parsed = key::parse(edit.key).filter(|(_, _, time)| is_data && !key::is_histogram_time(*time));
            let Some(((name, labels, time), rollup)) = parsed.zip(rollup_of(edit.sets, &mut cells)) else {
                edit.pack(&mut others);
                continue;
            };
            if series.last().is_none_or(|last| (last.0, last.1) != (name, labels)) {
                series.push((name, labels, Versions::default()));
            }
            if let Some((_, _, versions)) = series.last_mut() {
                versions.push_rollup(time, rollup, UNNUMBERED.0);
            }
        }
        Ok(Self { series, others: others.into() })
    }
}

/// `None` unless the packed cells are all aggregates. `cells` is a buffer.
fn rollup_of<'a>(sets: &'a [u8], cells: &mut Vec<EditCell<'a>>) -> Option<Rollup> {
    cells.clear();
    EditCell::unpack(sets).try_for_each(|cell| cell.map(|cell| cells.push(cell))).ok()?;
    cells.sort_unstable_by_key(|cell| (cell.family, cell.qualifier));
    let mut words = [0; 9];
    for (at, word) in words.iter_mut().enumerate() {
        *word = u64::from_be_bytes(cells.get(at)?.value.try_into().ok()?);
    }
    Some(Rollup::from_words(words))
}
