//! Sorts the rows of a load by key, without moving them.
//!
//! Encoded keys have many bytes that are equal in all rows, such as the high bytes of integers. The first 12 bytes that differ form
//! an abbreviated key, as in PostgreSQL. With the row's position it fills one `u128`, so most comparisons read no key.

use common::row::columnar::{ColumnarRows, MAX_BATCH_ROWS, MAX_LOAD_BATCHES, RowAt};

/// The leading bytes of the keys that are searched for differences.
const EXAMINED_BYTES: usize = 64;
const ABBREVIATED_BYTES: usize = 12;
/// The bits of a position that hold the row within its batch.
const ROW_BITS: u32 = 17;

const _: () = assert!(MAX_BATCH_ROWS <= 1 << ROW_BITS && MAX_LOAD_BATCHES <= 1 << (u32::BITS - ROW_BITS));

/// The rows of a load in the order of their keys. Rows with one key are in input order.
pub(super) struct SortedRows {
    order: Vec<RowAt>,
    /// Where the rows of each distinct key begin in `order`, and then its length.
    starts: Vec<u32>,
}

impl SortedRows {
    pub(super) fn of(batches: &[ColumnarRows]) -> Self {
        let positions = differing_positions(batches);
        let mut entries = Vec::with_capacity(batches.iter().map(ColumnarRows::rows).sum());
        for (batch, number) in batches.iter().zip(0_u32..) {
            for (key, row) in batch.keys().zip(0_u32..) {
                // A short key is padded with zeros, which keeps the order.
                let abbreviated = positions.iter().fold(0_u128, |sum, at| (sum << 8) | u128::from(key.get(*at).copied().unwrap_or(0)));
                entries.push((abbreviated << u32::BITS) | u128::from((number << ROW_BITS) | row));
            }
        }
        entries.sort_unstable();
        let position = |entry: &u128| RowAt { batch: *entry as u32 >> ROW_BITS, row: *entry as u32 & ((1 << ROW_BITS) - 1) };
        let key = |at: &RowAt| batches[at.batch as usize].key(at.row as usize);
        let (mut order, mut starts): (Vec<RowAt>, Vec<u32>) = (Vec::with_capacity(entries.len()), Vec::with_capacity(entries.len() + 1));
        for tied in entries.chunk_by(|a, b| a >> u32::BITS == b >> u32::BITS) {
            let first = order.len();
            order.extend(tied.iter().map(position));
            starts.push(first as u32);
            if tied.len() > 1 {
                order[first..].sort_by_key(key);
                starts.extend((first + 1..order.len()).filter(|at| key(&order[at - 1]) != key(&order[*at])).map(|at| at as u32));
            }
        }
        starts.push(order.len() as u32);
        Self { order, starts }
    }

    /// The number of distinct keys.
    pub(super) fn keys(&self) -> u32 {
        self.starts.len() as u32 - 1
    }

    /// The rows of the distinct key with this number. There is at least one.
    pub(super) fn rows_of(&self, key: u32) -> &[RowAt] {
        &self.order[self.starts[key as usize] as usize..self.starts[key as usize + 1] as usize]
    }

    /// The rows with `key` in the `batches` that were sorted, if there are any.
    pub(super) fn find(&self, batches: &[ColumnarRows], key: &[u8]) -> Option<&[RowAt]> {
        let number = self.starts[..self.starts.len() - 1].binary_search_by(|start| {
            let at = self.order[*start as usize];
            batches[at.batch as usize].key(at.row as usize).cmp(key)
        });
        Some(self.rows_of(number.ok()? as u32))
    }
}

/// The first positions at which two keys differ, if keys are padded with zeros.
fn differing_positions(batches: &[ColumnarRows]) -> Vec<usize> {
    let padded = |key: &[u8]| {
        let (mut bytes, length) = ([0_u8; EXAMINED_BYTES], key.len().min(EXAMINED_BYTES));
        bytes[..length].copy_from_slice(&key[..length]);
        bytes
    };
    let mut keys = batches.iter().flat_map(ColumnarRows::keys).map(padded);
    let (Some(first), mut differs) = (keys.next(), [0_u8; EXAMINED_BYTES]) else { return Vec::new() };
    for key in keys {
        differs.iter_mut().zip(key.iter().zip(&first)).for_each(|(differs, (a, b))| *differs |= a ^ b);
    }
    (0..EXAMINED_BYTES).filter(|at| differs[*at] != 0).take(ABBREVIATED_BYTES).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use common::ids::FamilyId;
    use common::row::columnar::{CellColumn, NewColumn};
    use proptest::prelude::*;

    fn batch(keys: &[Vec<u8>]) -> ColumnarRows {
        let (mut cells, name) = (CellColumn::default(), (FamilyId(1), Bytes::new()));
        keys.iter().for_each(|key| cells.push(key));
        ColumnarRows::encode(&cells, vec![NewColumn { name: &name, cells: &cells, clears: false }], false).unwrap()
    }

    proptest! {
        #[test]
        fn the_order_is_that_of_a_stable_sort(
            suffixes in prop::collection::vec(prop::collection::vec(0_u8..2, 1..16), 1..60),
            prefix in prop::sample::select(vec![0_usize, 5, 60, 70]),
        ) {
            let keys: Vec<Vec<u8>> = suffixes.iter().map(|suffix| [vec![7; prefix], suffix.clone()].concat()).collect();
            let batches: Vec<ColumnarRows> = keys.chunks(7).map(batch).collect();
            let sorted = SortedRows::of(&batches);
            for key in &keys {
                prop_assert_eq!(sorted.find(&batches, key).map(<[RowAt]>::len), Some(keys.iter().filter(|other| *other == key).count()));
            }
            prop_assert!(sorted.find(&batches, &[9]).is_none());
            let input_position = |at: &RowAt| (at.batch * 7 + at.row) as usize;
            let found: Vec<Vec<usize>> = (0..sorted.keys()).map(|key| sorted.rows_of(key).iter().map(input_position).collect()).collect();
            let mut expected: Vec<usize> = (0..keys.len()).collect();
            expected.sort_by_key(|at| &keys[*at]);
            let expected: Vec<Vec<usize>> = expected.chunk_by(|a, b| keys[*a] == keys[*b]).map(<[usize]>::to_vec).collect();
            prop_assert_eq!(found, expected);
        }
    }
}
