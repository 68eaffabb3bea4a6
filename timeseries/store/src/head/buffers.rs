//! The append buffers of all series in the head.
//!
//! An append touches only the two adjacent cache lines of its series. Full tails move to a shared arena, which is written
//! sequentially.

use super::arena::Arena;
use super::id_table::{GROUP, NO_ID, preload};
use super::record::{CompositeId, SPARE_BYTES, Value, Version};
use crate::versions::Versions;
use foldhash::HashMap;
use series_model::{Composite, InclusiveTimeRange};

const TAIL_BYTES: usize = 43;
/// A long series is cut into segments of this many versions, which a read skips by their time bounds.
const SEGMENT_VERSIONS: u16 = 2048;

/// The interned name and label set of a series.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct SeriesKey {
    pub(super) name: u32,
    pub(super) set: u32,
}

/// Whole undo records, and a link to the older ones.
#[derive(Clone, Copy)]
struct Tail<const BYTES: usize = TAIL_BYTES> {
    older: u32,
    len: u8,
    records: [u8; BYTES],
}

impl<const BYTES: usize> Tail<BYTES> {
    /// Adds or removes the spare bytes.
    fn resized<const TO: usize>(&self) -> Tail<TO> {
        let mut records = [0; TO];
        records[..TAIL_BYTES].copy_from_slice(&self.records[..TAIL_BYTES]);
        Tail { older: self.older, len: self.len, records }
    }
}

#[repr(C, align(128))]
struct Segment {
    key: SeriesKey,
    latest: Version,
    times: InclusiveTimeRange,
    tail: Tail<{ TAIL_BYTES + SPARE_BYTES }>,
}

const _: () = assert!(size_of::<Segment>() == 128);

impl Segment {
    fn new(key: SeriesKey, latest: Version) -> Self {
        let tail = Tail { older: NO_ID, len: 0, records: [0; _] };
        Self { key, latest, times: InclusiveTimeRange::new(latest.time, latest.time), tail }
    }

    /// Appends the versions within `times`, the latest write first.
    fn read_backwards(&self, buffers: &Buffers, times: InclusiveTimeRange, out: &mut Versions) {
        let (mut version, mut tail, mut end) = (self.latest, self.tail, self.tail.len.into());
        loop {
            if times.contains(version.time) {
                match version.composite() {
                    None => out.push(version.time, version.value(), version.seq),
                    Some(CompositeId(id)) => out.push_composite(version.time, buffers.composites[id].clone(), version.seq),
                }
            } else if version.in_order && version.time < times.min {
                return;
            }
            if end == 0 {
                let Some(older) = buffers.spilled.get(tail.older) else { return };
                (tail, end) = (older.resized(), older.len.into());
            }
            end = version.undo(&tail.records, end);
        }
    }
}

/// Series are numbered in order of creation.
#[derive(Default)]
pub(super) struct Buffers {
    open: Arena<Segment>,
    sealed: HashMap<u32, Vec<Segment>>,
    sealed_count: usize,
    spilled: Arena<Tail>,
    composites: Arena<Composite>,
    composite_bytes: usize,
}

impl Buffers {
    pub(super) fn len(&self) -> u32 {
        self.open.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.open.memory_bytes() + self.spilled.memory_bytes() + self.sealed_count * 2 * size_of::<Segment>() + self.composite_bytes
    }

    pub(super) fn key(&self, series: u32) -> SeriesKey {
        self.open[series].key
    }

    /// Whether a series exists and has this key.
    pub(super) fn has_key(&self, series: u32, key: SeriesKey) -> bool {
        self.open.get(series).is_some_and(|segment| segment.key == key)
    }

    /// The seq of the latest append.
    pub(super) fn latest_seq(&self, series: u32) -> u64 {
        self.open[series].latest.seq
    }

    pub(super) fn preload(&self, series: &[u32]) {
        preload(series.iter().filter_map(|series| self.open.get(*series)).map(|segment| segment.key.set ^ segment.tail.older));
    }

    /// Loads the spilled records of up to [`GROUP`] series, following their links in lockstep.
    pub(super) fn preload_records(&self, series: &[u32]) {
        const MAX_LINKS: usize = 64;
        let mut links = [NO_ID; GROUP];
        links.iter_mut().zip(series).for_each(|(link, series)| *link = self.open[*series].tail.older);
        for _ in 0..MAX_LINKS {
            if links == [NO_ID; GROUP] {
                break;
            }
            preload(links.iter_mut().filter_map(|link| {
                let tail = self.spilled.get(*link)?;
                *link = tail.older;
                Some(tail.records[TAIL_BYTES - 1].into())
            }));
        }
    }

    /// Keeps a composite value for a version that is about to be appended.
    pub(super) fn add_composite(&mut self, composite: &Composite) -> CompositeId {
        self.composite_bytes += composite.memory_bytes();
        CompositeId(self.composites.push(composite.clone()))
    }

    /// Creates a series with its first version.
    pub(super) fn create(&mut self, key: SeriesKey, time: i64, value: impl Value, seq: u64) -> u32 {
        self.open.push(Segment::new(key, Version::first(time, value, seq)))
    }

    #[inline]
    pub(super) fn append(&mut self, series: u32, time: i64, value: impl Value, seq: u64) {
        let segment = &mut self.open[series];
        if segment.latest.count == SEGMENT_VERSIONS {
            return self.seal(series, Version::first(time, value, seq));
        }
        segment.times = segment.times.union(InclusiveTimeRange::new(time, time));
        let record = segment.latest.advance(time, value, seq);
        let tail = &mut segment.tail;
        if usize::from(tail.len) + record.len() > TAIL_BYTES {
            (tail.older, tail.len) = (self.spilled.push(tail.resized()), 0);
        }
        record.write(&mut tail.records, tail.len.into());
        tail.len += record.len() as u8;
    }

    #[cold]
    fn seal(&mut self, series: u32, next: Version) {
        let next = Segment::new(self.key(series), next);
        self.sealed.entry(series).or_default().push(std::mem::replace(&mut self.open[series], next));
        self.sealed_count += 1;
    }

    fn segments(&self, series: u32) -> impl Iterator<Item = &Segment> {
        self.sealed.get(&series).map_or(&[][..], Vec::as_slice).iter().chain([&self.open[series]])
    }

    /// Cuts `times` into ascending ranges in which about equally many segments start. Empty for a short series.
    pub(super) fn windows(&self, series: u32, times: InclusiveTimeRange) -> Vec<InclusiveTimeRange> {
        const MIN_SEGMENTS: usize = 8;
        // A segment that was written out of order is decoded once for each window.
        const MAX_WINDOWS: usize = 64;
        let Some(sealed) = self.sealed.get(&series).filter(|sealed| sealed.len() > MIN_SEGMENTS) else { return Vec::new() };
        let mut starts: Vec<i64> = sealed.iter().map(|segment| segment.times.min).filter(|start| times.contains(*start)).collect();
        starts.push(times.min);
        starts.sort_unstable();
        starts.dedup();
        let starts = starts.iter().step_by(starts.len().div_ceil(MAX_WINDOWS).max(MIN_SEGMENTS));
        let ends = starts.clone().skip(1).map(|next| next - 1).chain([times.max]);
        starts.zip(ends).map(|(start, end)| InclusiveTimeRange::new(*start, end)).collect()
    }

    /// Bounds on the times of a series that are within `times`.
    pub(super) fn times(&self, series: u32, times: InclusiveTimeRange) -> InclusiveTimeRange {
        let parts = self.segments(series).map(|segment| segment.times.intersect(times));
        parts.filter(|part| !part.is_empty()).fold(InclusiveTimeRange::EMPTY, InclusiveTimeRange::union)
    }

    /// Appends the versions within `times` in the order in which they were written.
    pub(super) fn read(&self, series: u32, times: InclusiveTimeRange, out: &mut Versions) {
        for segment in self.segments(series).filter(|segment| segment.times.overlaps(times)) {
            let start = out.len();
            segment.read_backwards(self, times, out);
            out.reverse_from(start);
        }
    }
}
