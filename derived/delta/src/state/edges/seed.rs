//! The edges of a rebuild: the sorted input of a window goes in, and the entries of its partitions come out.

use super::segment::{Item, Items, Segment, consolidate};
use super::{MAX_BYTES, StoredEdges};
use crate::error::Result;
use crate::state::format::unsorted;
use crate::tree::{NodeId, column};
use crate::weighted::Weighted;
use bytes::Bytes;
use datafusion::arrow::array::RecordBatch;
use datafusion::logical_expr::SortExpr;

pub(in crate::state) struct Seeder<'t> {
    edges: StoredEdges<'t>,
    open: Option<Open<'static>>,
}

/// The partition whose rows are arriving.
struct Open<'a> {
    partition: Vec<u8>,
    /// `None` once it has too many peers to be stored.
    segment: Option<Segment<'a>>,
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
        let (edges, rows) = (&self.edges, self.edges.calls.encode(&Weighted::uniform(batch.clone(), 1))?);
        let (mut open, mut done) = (self.open.take(), Vec::new());
        for (partition, (item, _)) in rows.iter() {
            if open.as_ref().is_some_and(|open| (&open.partition[..], &open.last_order[..]) > (partition, &item.order)) {
                return Err(unsorted());
            }
            done.extend(entry(edges, open.take_if(|open| open.partition != partition))?);
            let start = || Open { partition: partition.to_vec(), segment: Some(Segment::of(Items::new())), last_order: Vec::new() };
            open.get_or_insert_with(start).add(edges, item);
        }
        if let Some(Open { partition, segment, last_order }) = open {
            let trimmed = segment.map(|segment| edges.trimmed(consolidated(segment)?, i64::MAX)).transpose()?;
            let stored = trimmed.filter(|segment| segment.items.iter().map(|(item, _)| item.row.len()).sum::<usize>() <= MAX_BYTES);
            self.open = Some(Open { partition, segment: stored.as_ref().map(Segment::owned), last_order });
        }
        Ok(done)
    }

    pub fn finish(self) -> Result<Option<(Bytes, Vec<u8>)>> {
        entry(&self.edges, self.open)
    }
}

impl<'a> Open<'a> {
    fn add(&mut self, edges: &StoredEdges<'_>, item: Item<'a>) {
        item.order[..].clone_into(&mut self.last_order);
        let Some(segment) = &mut self.segment else { return };
        segment.note(&item);
        if edges.covers(segment, &item) {
            segment.items.push((item, 1));
        } else {
            segment.outside += 1;
        }
    }
}

fn entry(edges: &StoredEdges<'_>, ended: Option<Open<'_>>) -> Result<Option<(Bytes, Vec<u8>)>> {
    let Some(Open { partition, segment: Some(segment), .. }) = ended else { return Ok(None) };
    Ok(edges.payload(consolidated(segment)?)?.map(|payload| (edges.key(&partition), payload)))
}

/// Peers arrive in any order.
fn consolidated(mut segment: Segment<'_>) -> Result<Segment<'_>> {
    consolidate(&mut segment.items).map(|()| segment)
}
