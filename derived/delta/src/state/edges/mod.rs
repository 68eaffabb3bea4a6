//! Stored edges: the first or last rows of each large partition of a window, so that a change there does not read the partition.
//!
//! An entry is a cache. A partition without one is read whole, and gets one if it is large enough.
//!
//! - `segment`: what an entry holds.
//! - `calls`: evaluates the window on segments.
//! - `neighbours`: serves changes far from the edge.
//! - `seed`: the entries of a rebuild.

mod calls;
mod neighbours;
mod seed;
mod segment;

pub(super) use seed::Seeder;

use super::format::{self, Kind};
use super::store::{Entries, Payloads};
use crate::error::Result;
use crate::probe::Probe;
use crate::tree::{Edge, NodeId, Shape, Tree, Window};
use crate::upstream::Upstream;
use crate::weighted::Weighted;
use bytes::Bytes;
use calls::{ByPartition, Calls};
use segment::{Item, Items, Segment, add, count};

/// A smaller partition has no entry.
const MIN_STORED_ROWS: i64 = 6;
/// A smaller partition is read whole instead of around its changes.
const MIN_SEARCHED_ROWS: i64 = 64;
/// A segment has one spare row for this many rows of its partition, and at most this many. They absorb deletes and reordered writes.
const SLACK: i64 = 64;
/// A larger segment is not stored.
const MAX_BYTES: usize = 1 << 20;

/// A window whose partitions have stored edges.
pub(super) struct StoredEdges<'t> {
    id: NodeId,
    edge: Edge,
    calls: Calls<'t>,
    /// The rows on each side of a change that its effect on local calls depends on.
    context: i64,
}

/// The segments that a step evaluates at both versions, and those that it stores.
#[derive(Default)]
struct Work {
    old: Vec<Segment>,
    new: Vec<Segment>,
    stored: ByPartition<Segment>,
}

impl<'t> StoredEdges<'t> {
    pub fn new(tree: &'t Tree, id: NodeId, window: &'t Window) -> Result<Self> {
        let calls = Calls::new(tree, id, window)?;
        let (back, ahead) = calls.shapes.iter().fold((0, 0), |most, shape| match *shape {
            Shape::Local { back, ahead, .. } => (back.max(most.0), ahead.max(most.1)),
            _ => most,
        });
        Ok(Self { id, edge: window.edge.unwrap_or(Edge::Last), calls, context: back + ahead })
    }

    fn key(&self, partition: &[u8]) -> Bytes {
        format::key(self.id, Kind::Group, partition)
    }

    /// The consolidated changes of the window. With [`Edge::First`], rows behind the bound may be missing.
    pub async fn changes(&self, entries: &Entries<'_>, upstream: &dyn Upstream) -> Result<Weighted> {
        let (window, meter) = (self.calls.window, upstream.meter());
        let changes = self.calls.by_partition(&upstream.changes(window.input))?;
        let payloads = entries.get(changes.keys().map(|partition| self.key(partition)).collect(), meter).await?;
        let is_local = self.calls.shapes.iter().all(|shape| matches!(shape, Shape::Local { .. }));
        let searchable = self.calls.value_column.filter(|column| is_local && upstream.is_ordered(window.input, &window.partition, *column));
        let (mut work, mut searched) = (Work::default(), ByPartition::new());
        for (partition, old) in self.segments(changes.keys(), &payloads)? {
            let own = &changes[&partition];
            let new = self.applied(&old, own)?;
            if self.suffices(&old, &new, own) {
                self.compare(&mut work, old, new.clone());
                work.stored.insert(partition, new);
            } else if searchable.is_some() && new.extent.is_some() && !new.items.is_empty() && new.total() >= MIN_SEARCHED_ROWS {
                searched.insert(partition, (own, new));
            }
        }
        if let Some(column) = searchable {
            let mut found = neighbours::read(&self.calls, column, self.context as usize, &searched, upstream).await?;
            for (partition, (own, segment)) in searched {
                self.compare_read(&mut work, found.remove(&partition).unwrap_or_default(), own)?;
                work.stored.insert(partition, segment);
            }
        }
        let unknown: Vec<&Vec<u8>> = changes.keys().filter(|partition| !work.stored.contains_key(*partition)).collect();
        let keys = self.calls.partitions.decode(unknown.iter().map(|partition| &partition[..]))?;
        let rows = upstream.lookup(window.input, &Probe::new(window.partition.clone(), &keys, unknown.len())?).await?;
        let mut found = self.calls.by_partition(&rows)?;
        for partition in unknown {
            let items = found.remove(partition).unwrap_or_default();
            work.stored.insert(partition.clone(), self.trimmed(Segment::of(items.clone()), count(&items))?);
            self.compare_read(&mut work, items, &changes[partition])?;
        }
        for (partition, segment) in work.stored {
            let key = self.key(&partition);
            entries.set(key.clone(), payloads.get(&key).map(|old| &old[..]), self.payload(segment)?.as_deref(), meter)?;
        }
        self.calls.evaluate(&work.new, meter)?.minus(&self.calls.evaluate(&work.old, meter)?)
    }

    /// The input rows that decide the first rows of the partitions of `probe`, which has all partition columns.
    pub async fn first_rows(&self, probe: &Probe, entries: &Entries<'_>, upstream: &dyn Upstream) -> Result<Weighted> {
        let given = |column: &usize| Some(probe.keys()[probe.columns().iter().position(|own| own == column)?].clone());
        let partitions = self.calls.partitions.encode(&self.calls.window.partition.iter().filter_map(given).collect::<Vec<_>>())?;
        let keys: Vec<Bytes> = (0..probe.len()).map(|row| self.key(partitions.get(row))).collect();
        let (payloads, mut rows) = (entries.get(keys.clone(), upstream.meter()).await?, Vec::new());
        let others = upstream.lookup(self.calls.window.input, &probe.retain(|row| !payloads.contains_key(&keys[row]))?).await?;
        payloads.values().try_for_each(|payload| Segment::read(payload, &mut rows).map(drop))?;
        Weighted::concat(&others.batch().schema(), [others, self.calls.decode(rows)?])
    }

    fn segments<'p>(&self, partitions: impl Iterator<Item = &'p Vec<u8>>, payloads: &Payloads) -> Result<ByPartition<Segment>> {
        let (mut segments, mut rows) = (ByPartition::new(), Vec::new());
        for partition in partitions {
            if let Some(payload) = payloads.get(&self.key(partition)) {
                segments.insert(partition.clone(), Segment::read(payload, &mut rows)?);
            }
        }
        for (partition, items) in self.calls.by_partition(&self.calls.decode(rows)?)? {
            segments.get_mut(&partition).ok_or_else(segment::inconsistent)?.items = items;
        }
        Ok(segments)
    }

    fn covers(&self, segment: &Segment, item: &Item) -> bool {
        segment.outside == 0
            || match self.edge {
                Edge::First(_) => segment.items.keys().next_back().is_some_and(|last| item.order <= last.order),
                Edge::Last => segment.items.keys().next().is_some_and(|first| item.order >= first.order),
            }
    }

    /// A change outside the segment is only counted, so it leaves the carry stale.
    fn applied(&self, old: &Segment, changes: &Items) -> Result<Segment> {
        let mut new = old.clone();
        for (item, weight) in changes {
            new.note(item);
            if self.covers(old, item) {
                add(&mut new.items, item, *weight)?;
            } else {
                new.outside = new.outside.saturating_add(*weight);
            }
        }
        if new.outside < 0 { Err(segment::inconsistent()) } else { Ok(new) }
    }

    /// Whether the segment tells the effect of the changes.
    fn suffices(&self, old: &Segment, new: &Segment, changes: &Items) -> bool {
        let Some(first) = changes.keys().next().filter(|_| old.outside > 0) else { return true };
        match self.edge {
            Edge::First(rows) => count(&new.items) >= rows,
            Edge::Last => self.covers(old, first) && old.items.range(..first).count() as i64 >= self.context && !new.items.is_empty(),
        }
    }

    fn compare(&self, work: &mut Work, mut old: Segment, mut new: Segment) {
        if let Edge::First(rows) = self.edge {
            for segment in [&mut old, &mut new] {
                split_after(&mut segment.items, rows);
                segment.outside = 0;
            }
        }
        if old.items != new.items {
            work.old.push(old);
            work.new.push(new);
        }
    }

    fn compare_read(&self, work: &mut Work, new: Items, changes: &Items) -> Result<()> {
        let mut old = new.clone();
        changes.iter().try_for_each(|(item, weight)| add(&mut old, item, weight.saturating_neg()))?;
        self.compare(work, Segment::of(old), Segment::of(new));
        Ok(())
    }

    /// Cuts a segment to the size that suits a partition of `total` rows.
    fn trimmed(&self, mut segment: Segment, total: i64) -> Result<Segment> {
        let slack = (total / SLACK).clamp(2, SLACK);
        if let Edge::First(rows) = self.edge {
            segment.outside = segment.outside.saturating_add(count(&split_after(&mut segment.items, rows + slack)));
        } else if let Some(first) = segment.items.keys().nth_back((self.context + slack - 1) as usize) {
            let kept = segment.items.split_off(&Item { order: first.order.clone(), row: Vec::new(), value: None });
            let earlier = std::mem::replace(&mut segment.items, kept);
            self.calls.fold(&mut segment, earlier)?;
        }
        Ok(segment)
    }

    fn payload(&self, segment: Segment) -> Result<Option<Vec<u8>>> {
        let total = segment.total();
        if total < MIN_STORED_ROWS {
            return Ok(None);
        }
        Ok(Some(self.trimmed(segment, total)?.write()).filter(|payload| payload.len() <= MAX_BYTES))
    }
}

/// Keeps the first `rows` rows with their peers, and returns the others.
fn split_after(items: &mut Items, rows: i64) -> Items {
    let (mut seen, mut last) = (0_i64, None);
    let next = items.iter().find(|(item, copies)| {
        let is_beyond = seen >= rows && last != Some(&item.order);
        (seen, last) = (seen.saturating_add(**copies), Some(&item.order));
        is_beyond
    });
    next.map(|(item, _)| item.clone()).map_or_else(Items::new, |next| items.split_off(&next))
}
