//! Sort records: entries as contiguous bytes, in memory and in spill files. No other process reads them.
//!
//! ```text
//! length of the record u32 · length of the route u32 · route · kind, key, time and body in bincode
//! ```

use crate::execute::parallel::entry::{Entry, Fields};
use bytes::Bytes;
use common::{Error, Result};
use std::ops::Range;

const HEAD_BYTES: usize = 8;

/// The place of a record in a buffer.
#[derive(Clone, Debug)]
pub struct Place {
    pub route: Range<usize>,
    pub end: usize,
}

impl Place {
    /// The record that begins at `at`. `None` unless all of it is in `data`.
    pub fn at(data: &[u8], at: usize) -> Option<Self> {
        let head = u64::from_le_bytes(*data.get(at..)?.first_chunk()?);
        let (route, end) = (at + HEAD_BYTES..at + HEAD_BYTES + (head >> 32) as usize, at + head as u32 as usize);
        (route.end <= end && end <= data.len()).then_some(Self { route, end })
    }

    pub fn all(data: &[u8]) -> impl Iterator<Item = Self> {
        std::iter::successors(Self::at(data, 0), move |before| Self::at(data, before.end))
    }

    pub fn whole(&self) -> Range<usize> {
        self.route.start - HEAD_BYTES..self.end
    }
}

/// Appends a record.
pub fn put((route, kind, key, time, body): Fields<'_>, out: &mut Vec<u8>) -> Result<()> {
    let start = out.len();
    out.extend_from_slice(&((route.len() as u64) << 32).to_le_bytes());
    out.extend_from_slice(route);
    let encoded = bincode::encode_into_std_write((kind, key, time, body), out, bincode::config::standard());
    let length = encoded.ok().and_then(|_| u32::try_from(out.len() - start).ok());
    out[start..start + 4].copy_from_slice(&length.ok_or_else(|| Error::internal("a row is too large to sort"))?.to_le_bytes());
    Ok(())
}

/// The entries of `count` records, which share the memory of `data`.
pub fn entries(data: &Bytes, count: usize) -> Result<Vec<Entry>> {
    let mut entries = Vec::with_capacity(count);
    for Place { route, end } in Place::all(data) {
        let decoded = bincode::borrow_decode_from_slice::<(u8, &[u8], i64, &[u8]), _>(&data[route.end..end], bincode::config::standard());
        let ((kind, key, time, body), _) = decoded.map_err(|_| damaged())?;
        entries.push(Entry::of((&data[route], kind, key, time, body), |bytes| data.slice_ref(bytes))?);
    }
    Ok(entries)
}

pub fn damaged() -> Error {
    Error::unavailable("a spill file of the run is damaged: check the disk of spill_dir")
}

/// The same records in the order of their routes.
pub fn sort(data: &[u8]) -> Vec<u8> {
    let places: Vec<Place> = Place::all(data).collect();
    let route = |at: usize| &data[places[at].route.clone()];
    let shorten = |shared: usize, at: usize| route(0).iter().zip(route(at)).take(shared).take_while(|(a, b)| a == b).count();
    let shared = (0..places.len()).fold(usize::MAX, shorten);
    let mut order: Vec<(Prefix, usize)> = (0..places.len()).map(|at| (prefix(&route(at)[shared..]), at)).collect();
    order.sort_unstable_by_key(|((high, low), _)| (u128::from(*high) << 64) | u128::from(*low));
    for ties in order.chunk_by_mut(|a, b| a.0 == b.0) {
        ties.sort_unstable_by_key(|(_, at)| route(*at));
    }
    let mut sorted = Vec::with_capacity(data.len());
    order.iter().for_each(|(_, at)| sorted.extend_from_slice(&data[places[*at].whole()]));
    sorted
}

/// The first 16 bytes of a route, padded with zeros. Unless two are equal, they compare as their routes do.
pub type Prefix = (u64, u64);

pub fn prefix(route: &[u8]) -> Prefix {
    let padded = || {
        let mut bytes = [0; 16];
        bytes[..route.len()].copy_from_slice(route);
        bytes
    };
    let number = u128::from_be_bytes(route.first_chunk().copied().unwrap_or_else(padded));
    ((number >> 64) as u64, number as u64)
}
