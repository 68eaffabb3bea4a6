//! Arrangements: a copy of a node's rows in the order of a computed key, such as `lower(email)`, which no index of a table can serve.
//!
//! An entry's identifying values are the key and then the other columns. Its payload counts the equal rows. An input that is too large
//! for a copy gets a marker instead, and is scanned.

use super::format::{self, Kind, Reader, Writer};
use super::store::Entries;
use super::values::{Codec, EncodedRows};
use crate::budget::Meter;
use crate::error::{Abandoned, Result};
use crate::probe::Probe;
use crate::rows::{batch_of, pick};
use crate::tree::{Node, NodeId, Tree, column};
use crate::weighted::Weighted;
use bytes::Bytes;
use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::logical_expr::SortExpr;
use std::collections::BTreeMap;

pub(super) struct Arrangement<'t> {
    pub id: NodeId,
    node: &'t Node,
    /// All columns, as entries have them.
    order: Vec<usize>,
    codec: Codec,
    /// During a rebuild, the last row and its count.
    last: Option<(Vec<u8>, i64)>,
}

impl<'t> Arrangement<'t> {
    pub fn new(tree: &'t Tree, id: NodeId) -> Result<Self> {
        let node = &tree.nodes[id];
        let order: Vec<usize> =
            node.arranged_by.iter().copied().chain((0..tree.width(id)).filter(|at| !node.arranged_by.contains(at))).collect();
        Ok(Self { id, node, codec: codec(node, &order)?, order, last: None })
    }

    pub fn omission_marker(&self) -> Bytes {
        format::key(self.id, Kind::Sparse, &[])
    }

    fn encode(&self, rows: &RecordBatch) -> Result<EncodedRows> {
        self.codec.encode(&pick(rows, &self.order))
    }

    fn key(&self, row: &[u8]) -> Bytes {
        format::key(self.id, Kind::Group, row)
    }

    /// Applies the consolidated changes of the node.
    pub async fn apply(&self, changes: &Weighted, entries: &Entries<'_>, meter: &Meter) -> Result<()> {
        let rows = self.encode(changes.batch())?;
        let keys: Vec<Bytes> = (0..changes.len()).map(|row| self.key(rows.get(row))).collect();
        let stored = entries.get([&keys[..], &[self.omission_marker()]].concat(), meter).await?;
        if stored.contains_key(&self.omission_marker()) {
            return Ok(());
        }
        for (row, (key, weight)) in keys.into_iter().zip(changes.weights()).enumerate() {
            let old = stored.get(&key).map(|payload| &payload[..]);
            let count = old.map_or(Ok(0_i64), |payload| Reader(payload).number())?.checked_add(*weight).filter(|count| *count >= 0);
            let count =
                count.ok_or_else(|| Abandoned::Inconsistent("a deleted row is missing from the rows of its computed key".into()))?;
            entries.set(key, old, (count > 0).then(|| payload(rows.get(row), count)).as_deref(), meter)?;
        }
        Ok(())
    }

    /// At least the rows that `probe` selects. `None` if it lacks a column of the key, or the rows are not stored.
    pub async fn lookup(&self, probe: &Probe, entries: &Entries<'_>, meter: &Meter) -> Result<Option<Weighted>> {
        let probe = probe.in_column_order(|column| self.node.arranged_by.contains(&column))?;
        if probe.columns() != self.node.arranged_by {
            return Ok(None);
        }
        let keys = codec(self.node, probe.columns())?.encode(probe.keys())?;
        let prefixes = (0..probe.len()).map(|row| format::prefix(self.id, Kind::Group, keys.get(row)));
        let stored = entries.scan(prefixes.chain([self.omission_marker()]).collect(), meter).await?;
        if stored.contains_key(&self.omission_marker()) {
            return Ok(None);
        }
        let (mut rows, mut counts) = (Vec::new(), Vec::new());
        for (key, payload) in &stored {
            let mut payload = Reader(payload);
            counts.push(payload.number()?);
            rows.push(if payload.is_empty() { format::values_of(key) } else { payload.bytes()? });
        }
        let columns: BTreeMap<usize, ArrayRef> = self.order.iter().copied().zip(self.codec.decode(rows)?).collect();
        Weighted::new(batch_of(&self.node.schema, columns.into_values().collect(), counts.len())?, counts).map(Some)
    }

    /// The order in which a rebuild must push the rows.
    pub fn sort_keys(&self) -> Vec<SortExpr> {
        self.order.iter().map(|at| column(*at).sort(true, true)).collect()
    }

    /// Takes sorted rows, and returns the keys and payloads that are complete.
    pub fn push(&mut self, batch: &RecordBatch) -> Result<Vec<(Bytes, Vec<u8>)>> {
        let (rows, mut done) = (self.encode(batch)?, Vec::new());
        for row in (0..batch.num_rows()).map(|row| rows.get(row)) {
            match &mut self.last {
                Some((last, count)) if last == row => *count += 1,
                Some((last, _)) if last.as_slice() > row => return Err(format::unsorted()),
                _ => {
                    done.extend(self.finish());
                    self.last = Some((row.to_vec(), 1));
                }
            }
        }
        Ok(done)
    }

    pub fn finish(&mut self) -> Option<(Bytes, Vec<u8>)> {
        self.last.take().map(|(row, count)| (self.key(&row), payload(&row, count)))
    }
}

fn codec(node: &Node, columns: &[usize]) -> Result<Codec> {
    Codec::ascending(columns.iter().map(|column| node.schema.field(*column).data_type().clone()))
}

fn payload(row: &[u8], count: i64) -> Vec<u8> {
    let mut payload = Writer::default();
    payload.number(count);
    if format::is_cut(row) {
        payload.bytes(row);
    }
    payload.0
}
