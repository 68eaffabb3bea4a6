//! The output buffer of a run: row keys and packed cells in their stored form, in one allocation.

use bytes::Bytes;
use cluster_client::rows::key_hash::sha256;
use common::Result;
use common::edit::EditCell;
use common::ids::FamilyId;
use common::time::Micros;

/// The cap on the per-row size estimate when reserving space. Larger rows are not assumed to be typical.
const MAX_ESTIMATED_ROW_BYTES: usize = 256;

/// One cell of a row to write, at the timestamp that the run gives.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OutputCell {
    /// Its family.
    pub family: FamilyId,
    /// Its stored qualifier.
    pub qualifier: Bytes,
    /// Its value.
    pub value: Bytes,
}

impl OutputCell {
    /// These cells, [packed](EditCell::pack).
    #[must_use]
    pub fn pack(cells: &[Self]) -> Vec<u8> {
        let mut packed = Vec::new();
        cells.iter().for_each(|c| EditCell { family: c.family, qualifier: &c.qualifier, value: &c.value }.pack(&mut packed));
        packed
    }

    /// The reverse.
    ///
    /// # Errors
    /// `Corrupt` if they are no packed cells.
    pub fn unpack(packed: &[u8]) -> Result<Vec<Self>> {
        let own = |c: EditCell| Self { family: c.family, qualifier: c.qualifier.to_vec().into(), value: c.value.to_vec().into() };
        EditCell::unpack(packed).map(|cell| cell.map(own)).collect()
    }
}

/// A digest of cells, the same in every process and build. It overwrites `scratch`.
pub(super) fn hash_of<'a>(cells: impl IntoIterator<Item = EditCell<'a>>, scratch: &mut Vec<u8>) -> [u8; 32] {
    scratch.clear();
    for cell in cells {
        scratch.extend_from_slice(&cell.family.0.to_be_bytes());
        for bytes in [cell.qualifier, cell.value] {
            scratch.extend_from_slice(&(bytes.len() as u64).to_be_bytes());
            scratch.extend_from_slice(bytes);
        }
    }
    sha256(scratch)
}

/// One row of an [`Output`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutputRow<'a> {
    /// The row key.
    pub key: &'a [u8],
    /// [Packed](EditCell::pack), sorted by family and qualifier; never empty.
    pub cells: &'a [u8],
    /// Of the time column; 0 in a table without windows.
    pub time: Micros,
}

/// The encoded rows of a run: one data buffer, and the position of each row in it.
#[derive(Debug, Default)]
pub struct Output {
    data: Vec<u8>,
    slots: Vec<RowSlot>,
}

/// The position of a row in the buffer: its key, followed by its cells.
#[derive(Clone, Copy, Debug)]
struct RowSlot {
    /// The first bytes of its key, with zeros behind a shorter one: most rows are sorted without a look at the buffer.
    head: u128,
    key: usize,
    cells: usize,
    end: usize,
    time: Micros,
}

impl RowSlot {
    fn row<'a>(&self, data: &'a [u8]) -> OutputRow<'a> {
        OutputRow { key: &data[self.key..self.cells], cells: &data[self.cells..self.end], time: self.time }
    }
}

impl Output {
    /// Adds a row.
    pub fn push(&mut self, row: OutputRow<'_>) {
        let (mut head, key) = ([0; size_of::<u128>()], self.data.len());
        head.iter_mut().zip(row.key).for_each(|(to, byte)| *to = *byte);
        self.data.extend_from_slice(row.key);
        self.data.extend_from_slice(row.cells);
        self.slots.push(RowSlot { head: u128::from_be_bytes(head), key, cells: key + row.key.len(), end: self.data.len(), time: row.time });
    }

    /// Makes room for so many more rows like those so far: a buffer that grows step by step has the system clear twice its memory.
    pub fn reserve(&mut self, rows: usize) {
        let each = self.data.len() / self.slots.len().max(1);
        self.data.reserve(rows * each.min(MAX_ESTIMATED_ROW_BYTES));
        self.slots.reserve(rows);
    }

    /// No rows, with room for as many as it has.
    #[must_use]
    pub fn empty_like(&self) -> Self {
        Self { data: Vec::with_capacity(self.data.len()), slots: Vec::with_capacity(self.slots.len()) }
    }

    /// Bytes of all keys and cells.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.data.len()
    }

    /// All rows.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = OutputRow<'_>> {
        self.slots.iter().map(|slot| slot.row(&self.data))
    }

    /// The row at this place, from 0.
    #[must_use]
    pub fn get(&self, at: usize) -> Option<OutputRow<'_>> {
        self.slots.get(at).map(|slot| slot.row(&self.data))
    }

    /// Keeps some rows.
    pub fn retain(&mut self, wanted: impl Fn(OutputRow<'_>) -> bool) {
        self.slots.retain(|slot| wanted(slot.row(&self.data)));
    }

    /// The rows with their places, by key and then by cells.
    pub fn sorted(&self) -> impl Iterator<Item = (usize, OutputRow<'_>)> {
        let row = |at: usize| self.slots[at].row(&self.data);
        let whole = |at: usize| (row(at).key, row(at).cells);
        let mut order: Vec<(u128, usize)> = self.slots.iter().map(|slot| slot.head).zip(0..).collect();
        order.sort_unstable_by(|a, b| a.0.cmp(&b.0).then_with(|| whole(a.1).cmp(&whole(b.1))));
        order.into_iter().map(move |(_, at)| (at, row(at)))
    }

    /// Sorts by key.
    pub(super) fn sort(&mut self) {
        let whole = |slot: &RowSlot| (slot.row(&self.data).key, slot.key);
        self.slots.sort_unstable_by(|a, b| a.head.cmp(&b.head).then_with(|| whole(a).cmp(&whole(b))));
    }

    /// Of sorted rows: a key that two of them have, and as which rows they were added, from 1.
    pub(super) fn twice(&self) -> Option<(&[u8], [usize; 2])> {
        let key = |slot: &RowSlot| slot.row(&self.data).key;
        let pair = self.slots.array_windows().find(|[a, b]| a.head == b.head && key(a) == key(b))?;
        Some((key(&pair[0]), pair.map(|one| self.slots.iter().filter(|other| other.key <= one.key).count())))
    }
}
