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
use super::store::Entries;
use crate::error::Result;
use crate::probe::Probe;
use crate::tree::{Edge, NodeId, Shape, Tree, Window};
use crate::upstream::Upstream;
use crate::weighted::Weighted;
use bytes::Bytes;
use calls::Calls;
use foldhash::HashMap;
use segment::{Item, Items, Segment, count, sum};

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

/// The segments that a step evaluates at both versions.
#[derive(Default)]
struct Work<'a> {
    old: Vec<Segment<'a>>,
    new: Vec<Segment<'a>>,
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
        let changes = self.calls.encode(&upstream.changes(window.input))?;
        let changes = changes.by_partition()?;
        let keys: Vec<Bytes> = changes.iter().map(|(partition, _)| self.key(partition)).collect();
        let payloads = entries.get(keys.clone(), meter).await?;
        let payloads: Vec<Option<&[u8]>> = keys.iter().map(|key| payloads.get(key).map(|payload| &payload[..])).collect();
        let store = |at: usize, segment: Segment<'_>| entries.set(keys[at].clone(), payloads[at], self.payload(segment)?.as_deref(), meter);
        let (mut summaries, mut rows) = (Vec::new(), Vec::new());
        for payload in &payloads {
            let start = rows.len();
            summaries.push((payload.map(|payload| Segment::read(payload, &mut rows)).transpose()?, start..rows.len()));
        }
        let stored = self.calls.encode(&self.calls.decode(rows)?)?;

        let searchable =
            self.calls.value_column.filter(|column| self.is_local() && upstream.is_ordered(window.input, &window.partition, *column));
        let (mut work, mut searched, mut unknown) = (Work::default(), Vec::new(), Vec::new());
        for (at, ((partition, own), (summary, rows))) in changes.iter().zip(summaries).enumerate() {
            let Some(old) = summary.map(|summary| Segment { items: rows.map(|row| stored.item(row)).collect(), ..summary }) else {
                unknown.push(at);
                continue;
            };
            let new = self.applied(&old, own)?;
            if self.suffices(&old, &new, own) {
                self.compare(&mut work, old, new.clone());
            } else if searchable.is_some() && new.extent.is_some() && !new.items.is_empty() && new.total() >= MIN_SEARCHED_ROWS {
                searched.push((*partition, own, new.clone()));
            } else {
                unknown.push(at);
                continue;
            }
            store(at, new)?;
        }

        let around = neighbours::read(&self.calls, searchable.unwrap_or_default(), self.context as usize, &searched, upstream).await?;
        let mut found = neighbours::by_partition(&around)?;
        for (partition, own, _) in searched {
            self.compare_read(&mut work, found.remove(partition).unwrap_or_default(), own)?;
        }

        let wanted = self.calls.partitions.decode(unknown.iter().map(|at| changes[*at].0))?;
        let whole =
            self.calls.encode(&upstream.lookup(window.input, &Probe::new(window.partition.clone(), &wanted, unknown.len())?).await?)?;
        let mut found = HashMap::from_iter(whole.by_partition()?);
        for at in unknown {
            let items = found.remove(changes[at].0).unwrap_or_default();
            store(at, Segment::of(items.clone()))?;
            self.compare_read(&mut work, items, &changes[at].1)?;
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

    fn covers(&self, segment: &Segment<'_>, item: &Item<'_>) -> bool {
        segment.outside == 0
            || match self.edge {
                Edge::First(_) => segment.items.last().is_some_and(|(last, _)| item.order <= last.order),
                Edge::Last => segment.items.first().is_some_and(|(first, _)| item.order >= first.order),
            }
    }

    /// A change outside the segment is only counted, so it leaves the carry stale.
    fn applied<'a>(&self, old: &Segment<'a>, changes: &Items<'a>) -> Result<Segment<'a>> {
        let is_first = matches!(self.edge, Edge::First(_));
        let (before, after) = changes.split_at(changes.partition_point(|(item, _)| self.covers(old, item) == is_first));
        let (inside, outside) = if is_first { (before, after) } else { (after, before) };
        let mut new = old.with_items(sum(&old.items, inside.iter().cloned())?);
        changes.iter().for_each(|(item, _)| new.note(item));
        new.outside = new.outside.saturating_add(count(outside));
        if new.outside < 0 { Err(segment::inconsistent()) } else { Ok(new) }
    }

    /// Whether the segment tells the effect of the changes.
    fn suffices(&self, old: &Segment<'_>, new: &Segment<'_>, changes: &Items<'_>) -> bool {
        let Some((first, _)) = changes.first().filter(|_| old.outside > 0) else { return true };
        let earlier = || old.items.partition_point(|(item, _)| item < first) as i64;
        match self.edge {
            Edge::First(rows) => count(&new.items) >= rows,
            Edge::Last => self.covers(old, first) && earlier() >= self.context && !new.items.is_empty(),
        }
    }

    /// Adds the rows of two segments whose results may differ, with those on which these depend.
    fn compare<'a>(&self, work: &mut Work<'a>, mut old: Segment<'a>, mut new: Segment<'a>) {
        if let Edge::First(rows) = self.edge {
            for segment in [&mut old, &mut new] {
                truncate(&mut segment.items, rows);
                segment.outside = 0;
            }
        } else if self.is_local() {
            let equal = old.items.iter().zip(&new.items).take_while(|(old, new)| old == new).count();
            for segment in [&mut old, &mut new] {
                segment.items.drain(..equal.saturating_sub(self.context as usize));
            }
        }
        if old.items != new.items {
            work.old.push(old);
            work.new.push(new);
        }
    }

    fn is_local(&self) -> bool {
        self.calls.shapes.iter().all(|shape| matches!(shape, Shape::Local { .. }))
    }

    fn compare_read<'a>(&self, work: &mut Work<'a>, new: Items<'a>, changes: &Items<'a>) -> Result<()> {
        let old = sum(&new, changes.iter().map(|(item, weight)| (item.clone(), weight.saturating_neg())))?;
        self.compare(work, Segment::of(old), Segment::of(new));
        Ok(())
    }

    /// Cuts a segment to the size that suits a partition of `total` rows.
    fn trimmed<'a>(&self, mut segment: Segment<'a>, total: i64) -> Result<Segment<'a>> {
        let slack = (total / SLACK).clamp(2, SLACK);
        if let Edge::First(rows) = self.edge {
            segment.outside = segment.outside.saturating_add(truncate(&mut segment.items, rows + slack));
        } else if let Some((first, _)) = segment.items.iter().nth_back((self.context + slack - 1) as usize) {
            let start = segment.items.partition_point(|(item, _)| item.order < first.order);
            let earlier = segment.items.drain(..start).collect();
            self.calls.fold(&mut segment, earlier)?;
        }
        Ok(segment)
    }

    fn payload(&self, segment: Segment<'_>) -> Result<Option<Vec<u8>>> {
        let total = segment.total();
        if total < MIN_STORED_ROWS {
            return Ok(None);
        }
        Ok(Some(self.trimmed(segment, total)?.write()).filter(|payload| payload.len() <= MAX_BYTES))
    }
}

/// Keeps the first `rows` rows with their peers, and returns the number of the others.
fn truncate(items: &mut Items<'_>, rows: i64) -> i64 {
    let (mut seen, mut last) = (0_i64, None);
    let next = items.iter().position(|(item, copies)| {
        let is_beyond = seen >= rows && last != Some(&item.order);
        (seen, last) = (seen.saturating_add(*copies), Some(&item.order));
        is_beyond
    });
    next.map_or(0, |next| items.drain(next..).fold(0, |sum, (_, copies)| sum.saturating_add(copies)))
}
