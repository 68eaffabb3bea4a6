//! Segments: consecutive rows at one end of a partition, with a summary of its other rows.

use crate::error::{Abandoned, Result};
use crate::state::format::{Reader, Writer};
use crate::weighted::overflow;
use std::collections::BTreeMap;

/// A row of a window's input, ordered as in its partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Item {
    /// Its sort key, which peers share.
    pub order: Vec<u8>,
    /// All its columns.
    pub row: Vec<u8>,
    /// Its first sort key, if spans can bound that.
    pub value: Option<i64>,
}

/// Rows of one partition, or their changes, with their weights.
pub(super) type Items = BTreeMap<Item, i64>;

pub(super) fn count(items: &Items) -> i64 {
    items.values().fold(0, |sum, weight| sum.saturating_add(*weight))
}

/// Changes the number of copies of a row.
pub(super) fn add(items: &mut Items, item: &Item, weight: i64) -> Result<()> {
    match items.get(item).unwrap_or(&0).checked_add(weight).ok_or_else(overflow)? {
        ..0 => return Err(inconsistent()),
        0 => items.remove(item),
        copies => items.insert(item.clone(), copies),
    };
    Ok(())
}

pub(super) fn inconsistent() -> Abandoned {
    Abandoned::Inconsistent("the stored rows of a partition do not match its changes".into())
}

/// It has all peers of each of its rows.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub items: Items,
    /// The number of other rows.
    pub outside: i64,
    /// The state of the running aggregates over the other rows, if those come first. Empty if there is none.
    pub carry: Vec<u8>,
    /// Bounds on the values of all rows. `None` if a row has had none.
    pub extent: Option<(i64, i64)>,
}

impl Segment {
    /// A whole partition.
    pub fn of(items: Items) -> Self {
        let mut segment = Self { items: Items::new(), outside: 0, carry: Vec::new(), extent: Some((i64::MAX, i64::MIN)) };
        items.keys().for_each(|item| segment.note(item));
        Self { items, ..segment }
    }

    /// Widens the extent.
    pub fn note(&mut self, item: &Item) {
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
