//! What a run changes in a derived table, packed: rows lie one behind the other in one buffer, so that millions of them take neither an
//! allocation each nor more memory than their bytes. They cross the wire as they lie, in bincode's standard encoding.

use crate::ids::FamilyId;
use crate::row::{Mutation, RowMutation};
use crate::time::{Micros, TimeRange};
use crate::{Error, Result};
use bincode::{BorrowDecode, Encode};
use bytes::Bytes;

/// A value in a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EditCell<'a> {
    /// Its family.
    pub family: FamilyId,
    /// Its stored qualifier.
    pub qualifier: &'a [u8],
    /// Its value.
    pub value: &'a [u8],
}

impl<'a> EditCell<'a> {
    /// Appends it to packed cells. Equal cells give equal bytes.
    pub fn pack(self, out: &mut Vec<u8>) {
        pack((self.family.0, self.qualifier, self.value), out);
    }

    /// Packed cells one by one; `Corrupt` ends them where they are none.
    pub fn unpack(packed: &'a [u8]) -> impl Iterator<Item = Result<Self>> {
        unpack(packed).map(|cell| cell.map(|(family, qualifier, value)| Self { family: FamilyId(family), qualifier, value }))
    }
}

/// The change of one row: its deletes, then its sets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RowEdit<'a> {
    /// The row key.
    pub key: &'a [u8],
    /// All that the row holds is deleted.
    pub clears: bool,
    /// [Packed](EditCell::pack): the columns that are deleted; values do not count.
    pub deletes: &'a [u8],
    /// Packed: the cells that are set.
    pub sets: &'a [u8],
    /// Of those cells.
    pub timestamp: Micros,
}

impl<'a> RowEdit<'a> {
    /// Deletes a row.
    #[must_use]
    pub fn delete(key: &'a [u8]) -> Self {
        Self { key, clears: true, ..Self::default() }
    }

    /// Appends it to packed edits.
    pub fn pack(self, out: &mut Vec<u8>) {
        pack((self.key, self.clears, self.deletes, self.sets, self.timestamp.0), out);
    }

    /// Packed edits one by one; `Corrupt` ends them where they are none.
    pub fn unpack(packed: &'a [u8]) -> impl Iterator<Item = Result<Self>> {
        unpack(packed).map(|fields| fields.map(Self::of))
    }

    fn of((key, clears, deletes, sets, timestamp): (&'a [u8], bool, &'a [u8], &'a [u8], i64)) -> Self {
        Self { key, clears, deletes, sets, timestamp: Micros(timestamp) }
    }

    /// What it means. It lies in `packed`, whose memory the mutation shares.
    ///
    /// # Errors
    /// `Corrupt` if its cells do not decode.
    pub fn mutation(self, packed: &Bytes) -> Result<RowMutation> {
        let mut mutations = Vec::new();
        mutations.extend(self.clears.then_some(Mutation::DeleteRow));
        for cell in EditCell::unpack(self.deletes) {
            let EditCell { family, qualifier, .. } = cell?;
            mutations.push(Mutation::DeleteColumn { family, qualifier: packed.slice_ref(qualifier), timestamps: TimeRange::ALL });
        }
        for cell in EditCell::unpack(self.sets) {
            let EditCell { family, qualifier, value } = cell?;
            let (qualifier, value) = (packed.slice_ref(qualifier), packed.slice_ref(value));
            mutations.push(Mutation::Set { family, qualifier, timestamp: Some(self.timestamp), value });
        }
        Ok(RowMutation { key: packed.slice_ref(self.key), mutations })
    }
}

/// Packed edits as the mutations that they mean; `Corrupt` where they are none.
pub fn mutations(packed: &Bytes) -> impl Iterator<Item = Result<RowMutation>> {
    RowEdit::unpack(packed).map(|edit| edit?.mutation(packed))
}

/// Bytes of the first edits, up to one for which `goes_on` does not hold; it is told how many bytes lie before each.
///
/// # Errors
/// `Corrupt` if they are none.
pub fn length_while(packed: &[u8], goes_on: impl Fn(usize, &RowEdit<'_>) -> bool) -> Result<usize> {
    let mut length = 0;
    while length < packed.len() {
        let (fields, more) = first(&packed[length..])?;
        if !goes_on(length, &RowEdit::of(fields)) {
            break;
        }
        length += more;
    }
    Ok(length)
}

fn pack(fields: impl Encode, out: &mut Vec<u8>) {
    bincode::encode_into_std_write(fields, out, bincode::config::standard()).expect("numbers and bytes encode, and a vector takes all");
}

fn unpack<'a, T: BorrowDecode<'a, ()>>(mut rest: &'a [u8]) -> impl Iterator<Item = Result<T>> {
    std::iter::from_fn(move || {
        let packed = Some(std::mem::take(&mut rest)).filter(|packed| !packed.is_empty())?;
        Some(first(packed).map(|(fields, length)| {
            rest = &packed[length..];
            fields
        }))
    })
}

#[inline]
fn first<'a, T: BorrowDecode<'a, ()>>(packed: &'a [u8]) -> Result<(T, usize)> {
    bincode::borrow_decode_from_slice(packed, bincode::config::standard())
        .map_err(|e| Error::corrupt(format!("the edits of a run do not decode: {e}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn an_edit_deletes_and_then_sets() {
        let (family, mut cell, mut packed) = (FamilyId(300), Vec::new(), Vec::new());
        EditCell { family, qualifier: b"q", value: b"v" }.pack(&mut cell);
        RowEdit { key: b"a", clears: false, deletes: &cell, sets: &cell, timestamp: Micros(-7) }.pack(&mut packed);
        RowEdit::delete(b"b").pack(&mut packed);
        let delete = Mutation::DeleteColumn { family, qualifier: "q".into(), timestamps: TimeRange::ALL };
        let set = Mutation::Set { family, qualifier: "q".into(), timestamp: Some(Micros(-7)), value: "v".into() };
        let want =
            [("a", vec![delete, set]), ("b", vec![Mutation::DeleteRow])].map(|(key, mutations)| RowMutation { key: key.into(), mutations });
        let packed = Bytes::from(packed);
        assert_eq!(mutations(&packed).collect::<Result<Vec<_>>>().unwrap(), want);
        assert!(mutations(&packed.slice(..packed.len() - 1)).last().unwrap().is_err());
    }

    proptest! {
        #[test]
        fn any_bytes_come_to_an_end(bytes in prop::collection::vec(prop_oneof![0u8..3, any::<u8>()], 0..40)) {
            let bytes = Bytes::from(bytes);
            prop_assert!(mutations(&bytes).count() <= bytes.len());
        }
    }
}
