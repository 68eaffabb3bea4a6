//! The edges of a rebuild: the sorted input of a window goes in, and the entries of its partitions come out.

use super::segment::{Item, Items, Segment};
use super::{MAX_BYTES, StoredEdges};
use crate::error::Result;
use crate::state::format::unsorted;
use crate::tree::{NodeId, column};
use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::logical_expr::SortExpr;

pub(in crate::state) struct Seeder<'t> {
    edges: StoredEdges<'t>,
    open: Option<Open>,
}

/// The partition whose rows are arriving.
struct Open {
    partition: Vec<u8>,
    /// `None` once it has too many peers to be stored.
    segment: Option<Segment>,
    last_order: Vec<u8>,
}

impl<'t> Seeder<'t> {
    pub fn new(edges: StoredEdges<'t>) -> Self {
        Self { edges, open: None }
    }

    /// The node whose rows it takes, and their order.
    pub fn input(&self) -> (NodeId, Vec<SortExpr>) {
        let window = self.edges.calls.window;
        (window.input, window.partition.iter().map(|at| column(*at).sort(true, true)).chain(window.order.iter().cloned()).collect())
    }

    /// Returns the keys and payloads of the partitions that have ended.
    pub fn push(&mut self, batch: &RecordBatch) -> Result<Vec<(Bytes, Vec<u8>)>> {
        let (Self { edges, open }, mut done) = (self, Vec::new());
        edges.calls.for_items(batch, |partition, item, _| {
            if open.as_ref().is_some_and(|open| (&open.partition[..], &open.last_order) > (partition, &item.order)) {
                return Err(unsorted());
            }
            done.extend(entry(edges, open.take_if(|open| open.partition != partition))?);
            let start = || Open { partition: partition.to_vec(), segment: Some(Segment::of(Items::new())), last_order: Vec::new() };
            open.get_or_insert_with(start).add(edges, item);
            Ok(())
        })?;
        if let Some(open) = open {
            let trimmed = open.segment.take().map(|segment| edges.trimmed(segment, i64::MAX)).transpose()?;
            open.segment = trimmed.filter(|segment| segment.items.keys().map(|item| item.row.len()).sum::<usize>() <= MAX_BYTES);
        }
        Ok(done)
    }

    pub fn finish(self) -> Result<Option<(Bytes, Vec<u8>)>> {
        entry(&self.edges, self.open)
    }
}

impl Open {
    fn add(&mut self, edges: &StoredEdges<'_>, item: Item) {
        self.last_order.clone_from(&item.order);
        let Some(segment) = &mut self.segment else { return };
        segment.note(&item);
        if edges.covers(segment, &item) {
            *segment.items.entry(item).or_default() += 1;
        } else {
            segment.outside += 1;
        }
    }
}

fn entry(edges: &StoredEdges<'_>, ended: Option<Open>) -> Result<Option<(Bytes, Vec<u8>)>> {
    let Some(Open { partition, segment: Some(segment), .. }) = ended else { return Ok(None) };
    Ok(edges.payload(segment)?.map(|payload| (edges.key(&partition), payload)))
}
