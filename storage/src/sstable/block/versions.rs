//! The versions of a columnar block's rows: a timestamp and a seq each.

use super::super::encode::decode_int_range;
use super::super::page::RawPage;
use crate::codec::{Input, Result};
use arrow_buffer::ScalarBuffer;
use common::ids::Seq;
use std::ops::Range;
use std::sync::OnceLock;

/// Where the versions of a block's rows lie.
#[derive(Debug)]
pub(super) struct VersionsSlot {
    pub(super) timestamps: RawPage,
    pub(super) seqs: RawPage,
    pub(super) decoded: OnceLock<Versions>,
}

/// A timestamp and a seq a row: those of most of its cells.
#[derive(Clone, Debug)]
pub(crate) struct Versions {
    pub(crate) timestamps: ScalarBuffer<i64>,
    pub(crate) seqs: ScalarBuffer<u64>,
}

impl Versions {
    pub(crate) fn of(&self, row: usize) -> (i64, u64) {
        (self.timestamps[row], self.seqs[row])
    }
}

impl VersionsSlot {
    /// The versions of a range of so many rows, all of the seq `given` if that is some.
    pub(super) fn decode(&self, rows: usize, range: &Range<usize>, given: Option<Seq>) -> Result<Versions> {
        let timestamps = read_ints(&self.timestamps, rows, range)?;
        let seqs: Vec<u64> = match given {
            None => read_ints(&self.seqs, rows, range)?.into_iter().map(|seq| seq as u64).collect(),
            Some(seq) => vec![seq.0; range.len()],
        };
        Ok(Versions { timestamps: timestamps.into(), seqs: seqs.into() })
    }
}

fn read_ints(page: &RawPage, rows: usize, range: &Range<usize>) -> Result<Vec<i64>> {
    page.look(|data| decode_int_range(&mut Input::new(data, 0, data.len()), rows, range))
}
