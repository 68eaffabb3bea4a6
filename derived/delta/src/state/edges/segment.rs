//! Segments: consecutive rows at one end of a partition, with a summary of its other rows.

use crate::error::{Abandoned, Result};
use crate::state::format::{Reader, Writer};
use crate::weighted::overflow;
use std::borrow::Cow;

/// A row of a window's input, ordered as in its partition. A step borrows all its items from a few encoded batches.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item<'a> {
    /// Its sort key, which peers share.
    pub order: Cow<'a, [u8]>,
    /// All its columns.
    pub row: Cow<'a, [u8]>,
    /// Its first sort key, if spans can bound that.
    pub value: Option<i64>,
}

/// Distinct rows of one partition, or their changes, in order and with their weights.
pub(super) type Items<'a> = Vec<(Item<'a>, i64)>;

pub(super) fn count(items: &[(Item<'_>, i64)]) -> i64 {
    items.iter().fold(0, |sum, (_, weight)| sum.saturating_add(*weight))
}

/// Sorts rows, adds the weights of equal ones, and drops those whose sum is zero.
pub(super) fn consolidate(items: &mut Items<'_>) -> Result<()> {
    let mut fits = true;
    items.sort();
    items.dedup_by(|next, kept| {
        let is_equal = next.0 == kept.0;
        if is_equal {
            let (sum, has_overflowed) = kept.1.overflowing_add(next.1);
            (kept.1, fits) = (sum, fits && !has_overflowed);
        }
        is_equal
    });
    items.retain(|(_, weight)| *weight != 0);
    if fits { Ok(()) } else { Err(overflow()) }
}

/// Rows after some changes.
pub(super) fn sum<'a>(items: &Items<'a>, changes: impl Iterator<Item = (Item<'a>, i64)>) -> Result<Items<'a>> {
    let mut sum = items.iter().cloned().chain(changes).collect();
    consolidate(&mut sum)?;
    if sum.iter().any(|(_, copies)| *copies < 0) { Err(inconsistent()) } else { Ok(sum) }
}

pub(super) fn inconsistent() -> Abandoned {
    Abandoned::Inconsistent("the stored rows of a partition do not match its changes".into())
}

/// It has all peers of each of its rows.
#[derive(Clone, Debug)]
pub(super) struct Segment<'a> {
    pub items: Items<'a>,
    /// The number of other rows.
    pub outside: i64,
    /// The state of the running aggregates over the other rows, if those come first. Empty if there is none.
    pub carry: Vec<u8>,
    /// Bounds on the values of all rows. `None` if a row has had none.
    pub extent: Option<(i64, i64)>,
}

impl<'a> Segment<'a> {
    /// A whole partition.
    pub fn of(items: Items<'a>) -> Self {
        let mut segment = Self { items: Items::new(), outside: 0, carry: Vec::new(), extent: Some((i64::MAX, i64::MIN)) };
        items.iter().for_each(|(item, _)| segment.note(item));
        Self { items, ..segment }
    }

    /// The same summary with other rows.
    pub fn with_items<'b>(&self, items: Items<'b>) -> Segment<'b> {
        Segment { items, outside: self.outside, carry: self.carry.clone(), extent: self.extent }
    }

    /// A copy that outlives the batch of its rows.
    pub fn owned(&self) -> Segment<'static> {
        let owned = |item: &Item<'_>| Item { order: item.order.to_vec().into(), row: item.row.to_vec().into(), value: item.value };
        self.with_items(self.items.iter().map(|(item, copies)| (owned(item), *copies)).collect())
    }

    /// Widens the extent.
    pub fn note(&mut self, item: &Item<'_>) {
        self.extent = self.extent.zip(item.value).map(|((lowest, highest), value)| (lowest.min(value), highest.max(value)));
    }

    /// The rows of the partition.
    pub fn total(&self) -> i64 {
        self.outside.saturating_add(count(&self.items))
    }

    pub fn write(&self) -> Vec<u8> {
        let mut payload = Writer::default();
        payload.number(self.outside);
        payload.bytes(&self.carry);
        payload.number(self.extent.is_some());
        self.extent.into_iter().flat_map(<[i64; 2]>::from).for_each(|bound| payload.number(bound));
        for (item, copies) in &self.items {
            payload.number(*copies);
            payload.bytes(&item.row);
        }
        payload.0
    }

    /// A segment without its items. Their rows go to `rows`, because sort keys are computed for many segments at once.
    pub fn read<'p>(payload: &'p [u8], rows: &mut Vec<(&'p [u8], i64)>) -> Result<Self> {
        let mut payload = Reader(payload);
        let (outside, carry) = (payload.number()?, payload.bytes()?.to_vec());
        let extent = if payload.number::<u8>()? == 1 { Some((payload.number()?, payload.number()?)) } else { None };
        while !payload.is_empty() {
            let copies = payload.number()?;
            rows.push((payload.bytes()?, copies));
        }
        Ok(Self { items: Items::new(), outside, carry, extent })
    }
}
