//! Stored top-k: the first rows of the input in sort order, with some slack behind the k-th.
//!
//! The *candidates* are always a prefix of the sorted input. A change behind the last one is ignored. When deletes leave fewer than k,
//! the node reads its whole input again.

use super::format::{self, Kind, Reader, Writer, damaged};
use super::store::Entries;
use super::values::Codec;
use crate::error::{Abandoned, Result};
use crate::probe::Probe;
use crate::rows::batch_of;
use crate::tree::{Node, NodeId, TopK, Tree};
use crate::upstream::Upstream;
use crate::weighted::{Weighted, overflow};
use bytes::Bytes;
use datafusion::arrow::array::ArrayRef;
use datafusion::arrow::datatypes::SchemaRef;
use std::collections::BTreeMap;

/// The largest k that has state. All candidates are one entry, which a step reads whole.
const MAX_FETCH: usize = 10_000;
/// The least number of candidates behind the k-th row. A large k has a half of k.
const MIN_SLACK: usize = 64;
/// The bytes of all candidates.
const MAX_BYTES: usize = 16 << 20;

/// A top-k node whose candidates are stored.
pub(super) struct StoredTopK<'t> {
    id: NodeId,
    pub top: &'t TopK,
    schema: &'t SchemaRef,
    /// Of the sort keys, which include every column.
    codec: Codec,
}

/// The first rows of the input.
#[derive(Clone, Debug)]
pub(super) struct Candidates {
    /// The number of each row. The input can have more copies of the last one.
    rows: BTreeMap<Vec<u8>, i64>,
    /// Whether the input has no other rows.
    is_complete: bool,
}

impl<'t> StoredTopK<'t> {
    pub fn is_possible(node: &Node, top: &TopK) -> bool {
        let fields = node.schema.fields();
        let is_key = |column: usize| top.order.iter().any(|key| key.column == column) && Codec::supports(fields[column].data_type());
        (1..=MAX_FETCH).contains(&top.fetch) && !fields.is_empty() && (0..fields.len()).all(is_key)
    }

    pub fn new(tree: &'t Tree, id: NodeId, top: &'t TopK) -> Result<Self> {
        let schema = &tree.nodes[id].schema;
        let codec = Codec::new(top.order.iter().map(|key| (schema.field(key.column).data_type().clone(), key.options)))?;
        Ok(Self { id, top, schema, codec })
    }

    /// The most candidates that are kept.
    pub fn capacity(&self) -> usize {
        self.top.fetch + MIN_SLACK.max(self.top.fetch / 2)
    }

    pub fn key(&self) -> Bytes {
        format::key(self.id, Kind::Candidates, &[])
    }

    /// The candidates among all rows of the input, or among more than [`Self::capacity`] of its first rows.
    pub fn candidates(&self, rows: &Weighted) -> Result<Candidates> {
        let mut candidates = Candidates { rows: BTreeMap::new(), is_complete: true };
        self.apply(&mut candidates, rows)?;
        Ok(candidates)
    }

    fn apply(&self, candidates: &mut Candidates, changes: &Weighted) -> Result<()> {
        let keys: Vec<ArrayRef> = self.top.order.iter().map(|key| changes.batch().column(key.column).clone()).collect();
        let (encoded, last) = (self.codec.encode(&keys)?, candidates.rows.keys().next_back().filter(|_| !candidates.is_complete).cloned());
        for (position, &weight) in changes.weights().iter().enumerate() {
            let row = encoded.get(position);
            if last.as_deref().is_none_or(|last| row <= last) {
                let count = candidates.rows.entry(row.to_vec()).or_default();
                *count = count.checked_add(weight).ok_or_else(overflow)?;
            }
        }
        if candidates.rows.iter().any(|(row, count)| *count < 0 && Some(row) != last.as_ref()) {
            return Err(Abandoned::Inconsistent("a deleted row is missing from the stored first rows".into()));
        }
        let mut room = self.capacity() as i64;
        candidates.rows.retain(|_, count| {
            candidates.is_complete &= *count <= room;
            *count = (*count).clamp(0, room);
            room -= *count;
            *count > 0
        });
        Ok(())
    }

    /// The rows of the result.
    fn rows(&self, candidates: &Candidates) -> Result<Weighted> {
        let (mut rows, mut weights, mut room) = (Vec::new(), Vec::new(), self.top.fetch as i64);
        for (row, &count) in &candidates.rows {
            if room > 0 {
                rows.push(row.as_slice());
                weights.push(count.min(room));
            }
            room -= count;
        }
        let columns: BTreeMap<usize, ArrayRef> = self.top.order.iter().map(|key| key.column).zip(self.codec.decode(rows)?).collect();
        Weighted::new(batch_of(self.schema, columns.into_values().collect(), weights.len())?, weights)
    }

    async fn payload(&self, entries: &Entries<'_>, upstream: &dyn Upstream) -> Result<Bytes> {
        let found = entries.get(vec![self.key()], upstream.meter()).await?.into_iter().next();
        found.map(|(_, payload)| payload).ok_or_else(|| Abandoned::Inconsistent("the stored first rows are missing".into()))
    }

    pub async fn changes(&self, entries: &Entries<'_>, upstream: &dyn Upstream) -> Result<Weighted> {
        let stored = self.payload(entries, upstream).await?;
        let old = Candidates::read(&stored)?;
        let mut new = old.clone();
        self.apply(&mut new, &upstream.changes(self.top.input))?;
        if !new.is_complete && new.rows.values().sum::<i64>() < self.top.fetch as i64 {
            new = self.candidates(&upstream.lookup(self.top.input, &Probe::all()).await?)?;
        }
        if new.rows == old.rows && new.is_complete == old.is_complete {
            return Ok(Weighted::empty(self.schema.clone()));
        }
        entries.set(self.key(), Some(&stored), Some(&new.write()?), upstream.meter())?;
        self.rows(&new)?.minus(&self.rows(&old)?)
    }

    /// All rows of the result, at the new version.
    pub async fn lookup(&self, entries: &Entries<'_>, upstream: &dyn Upstream) -> Result<Weighted> {
        self.rows(&Candidates::read(&self.payload(entries, upstream).await?)?)
    }
}

impl Candidates {
    pub fn write(&self) -> Result<Vec<u8>> {
        let mut payload = Writer::default();
        payload.number(self.is_complete);
        for (row, count) in &self.rows {
            payload.number(*count);
            payload.bytes(row);
        }
        if payload.0.len() > MAX_BYTES {
            return Err(Abandoned::OverBudget(format!("the first rows of a LIMIT take more than {MAX_BYTES} bytes")));
        }
        Ok(payload.0)
    }

    fn read(payload: &[u8]) -> Result<Self> {
        let mut payload = Reader(payload);
        let mut candidates = Self { is_complete: payload.number::<u8>()? == 1, rows: BTreeMap::new() };
        while !payload.is_empty() {
            let count = payload.number()?;
            candidates.rows.insert(payload.bytes()?.to_vec(), count);
        }
        if candidates.is_complete || !candidates.rows.is_empty() { Ok(candidates) } else { Err(damaged()) }
    }
}
