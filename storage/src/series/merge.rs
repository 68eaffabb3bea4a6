//! Merging iterator: heads and files go in, and each series comes out once, in key order, with all its versions.
//!
//! A long series comes in pieces, so memory depends on the number of overlapping chunks and not on the time range.

use super::File;
use super::file_cursor::{FileCursor, Step};
use super::row_cursor::RowCursor;
use crate::read::Sources;
use bytes::Bytes;
use common::Result;
use common::key::KeyRange;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use series_model::InclusiveTimeRange;
use series_store::{HeadCursor, Selection, Versions};

/// A piece ends at the first chunk boundary after this many versions.
const PIECE_VERSIONS: usize = 16 << 10;
/// The blocks that all files together read ahead. Each file reads at least one.
const READAHEAD_BLOCKS: usize = 1024;
/// The blocks that one file reads ahead.
const FILE_READAHEAD_BLOCKS: usize = 128;
const CONCURRENT_FILES: usize = 64;
/// The merge yields to other tasks after about as much work as decoding this many versions.
const YIELD_WORK: usize = 256 << 10;
const CHUNK_WORK: usize = 64;
const READAHEAD_WORK: usize = 32 << 10;

/// How a merge reads.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct MergeOptions {
    /// Whether series, and the pieces of a series, come in descending order. The times within a piece always ascend.
    pub(crate) reverse: bool,
    pub(crate) fill_cache: bool,
    /// Whether the sources are those of a roll-up table, some of which hold rows.
    pub(crate) is_rollup: bool,
}

enum Source<R> {
    Head(Box<HeadCursor>),
    File(Box<FileCursor<R>>),
    Rows(Box<RowCursor<R>>),
}

impl<R: File> Source<R> {
    fn series(&self) -> (&str, &str) {
        match self {
            Self::Head(head) => (head.name(), head.labels()),
            Self::File(file) => (&file.name, &file.labels),
            Self::Rows(rows) => (&rows.name, &rows.labels),
        }
    }

    /// Bounds of the times in the current chunk.
    fn times(&self) -> InclusiveTimeRange {
        match self {
            Self::Head(head) => head.times(),
            Self::File(file) => file.times,
            Self::Rows(rows) => rows.chunk.time_range(),
        }
    }

    /// Orders the chunks of a series by the first time that a scan meets in them.
    fn start(&self, reverse: bool) -> i64 {
        if reverse { !self.times().max } else { self.times().min }
    }

    fn read(&mut self, out: &mut Versions) -> Result<()> {
        match self {
            Self::Head(head) => head.read(out),
            Self::File(file) => file.read(out)?,
            Self::Rows(rows) => out.extend_from(&rows.chunk, 0..rows.chunk.len()),
        }
        Ok(())
    }
}

/// The series of a selection. Range deletes are not applied.
pub(crate) struct SeriesMerge<R> {
    sources: Vec<Source<R>>,
    options: MergeOptions,
    /// The sources that are at the current series. The next chunk is last.
    current: Vec<usize>,
    /// The sources that are at later series. The next series is last.
    later: Vec<usize>,
    name: String,
    labels: String,
    /// Decoded versions that belong to the next piece.
    carry: Versions,
    work: usize,
}

impl<R: File> SeriesMerge<R> {
    /// Reads the indexes and the first blocks of all files.
    pub(crate) async fn open(sources: &Sources<R>, selection: Selection, options: MergeOptions) -> Result<Self> {
        let mut merge = Self {
            sources: cursors(sources, &selection, options),
            options,
            current: Vec::new(),
            later: Vec::new(),
            // No series has an empty name.
            name: String::new(),
            labels: String::new(),
            carry: Versions::default(),
            work: 0,
        };
        for source in 0..merge.sources.len() {
            merge.advance(source).await?;
        }
        Ok(merge)
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn labels(&self) -> &str {
        &self.labels
    }

    /// Moves to the next series, without decoding the rest of the current one. The series may have no selected version.
    pub(crate) async fn next_series(&mut self) -> Result<bool> {
        self.carry.clear();
        while let Some(source) = self.current.pop() {
            self.advance(source).await?;
        }
        let Some(first) = self.later.pop() else { return Ok(false) };
        let (sources, reverse) = (&self.sources, self.options.reverse);
        let series = sources[first].series();
        series.0.clone_into(&mut self.name);
        series.1.clone_into(&mut self.labels);
        self.current.push(first);
        while let Some(source) = self.later.pop_if(|source| sources[*source].series() == series) {
            self.current.push(source);
        }
        self.current.sort_unstable_by_key(|source| !sources[*source].start(reverse));
        Ok(true)
    }

    /// Replaces `out` by the next piece of the current series, which is sorted and has all versions of its times. False at the end.
    pub(crate) async fn read(&mut self, out: &mut Versions) -> Result<bool> {
        self.read_at_least(PIECE_VERSIONS, out).await
    }

    /// As [`Self::read`], but tries to end the piece after `versions` versions.
    pub(super) async fn read_at_least(&mut self, versions: usize, out: &mut Versions) -> Result<bool> {
        out.clear();
        if !self.carry.is_empty() {
            std::mem::swap(out, &mut self.carry);
        }
        let mut enough = versions.max(2 * out.weight());
        while let Some(&source) = self.current.last() {
            if out.weight() >= enough {
                if self.cut(out, self.sources[source].times()) {
                    return Ok(true);
                }
                enough = 2 * out.weight();
            }
            let before = out.weight();
            self.sources[source].read(out)?;
            self.work += out.weight().saturating_sub(before);
            self.current.pop();
            self.advance(source).await?;
        }
        out.sort();
        Ok(!out.is_empty())
    }

    /// Moves the versions that the `next` chunk may overlap into the carry, unless that is all of them.
    fn cut(&mut self, out: &mut Versions, next: InclusiveTimeRange) -> bool {
        out.sort();
        let reverse = self.options.reverse;
        let at = out.times.partition_point(|time| if reverse { *time <= next.max } else { *time < next.min });
        let (complete, open) = if reverse { (at..out.len(), 0..at) } else { (0..at, at..out.len()) };
        if complete.is_empty() {
            return false;
        }
        self.carry.extend_from(out, open);
        out.clip(InclusiveTimeRange::new(out.times[complete.start], out.times[complete.end - 1]));
        true
    }

    /// Moves a source that is in neither list to its next chunk, and lists it.
    async fn advance(&mut self, source: usize) -> Result<()> {
        loop {
            self.work += CHUNK_WORK;
            if self.work >= YIELD_WORK {
                self.work = 0;
                tokio::task::yield_now().await;
            }
            let step_of = |has_chunk| if has_chunk { Step::Chunk } else { Step::End };
            let step = match &mut self.sources[source] {
                Source::Head(head) => step_of(head.advance_chunk()),
                Source::File(file) => file.advance()?,
                Source::Rows(rows) => step_of(rows.advance().boxed().await?),
            };
            match step {
                Step::Chunk => break,
                Step::NeedsBlocks => Box::pin(self.read_ahead()).await?,
                Step::End => return Ok(()),
            }
        }
        self.place(source);
        Ok(())
    }

    fn place(&mut self, source: usize) {
        let (sources, reverse) = (&self.sources, self.options.reverse);
        let series = sources[source].series();
        if series == (self.name.as_str(), self.labels.as_str()) {
            let at = self.current.partition_point(|other| sources[*other].start(reverse) >= sources[source].start(reverse));
            return self.current.insert(at, source);
        }
        let follows = |other: &usize| if reverse { sources[*other].series() <= series } else { sources[*other].series() >= series };
        // Most sources have the same series, so the end is tried first.
        let at = if self.later.last().is_none_or(follows) { self.later.len() } else { self.later.partition_point(follows) };
        self.later.insert(at, source);
    }

    /// Reads blocks for all files that are running low, concurrently.
    async fn read_ahead(&mut self) -> Result<()> {
        self.work += READAHEAD_WORK;
        let max_blocks = (READAHEAD_BLOCKS / self.sources.len()).clamp(1, FILE_READAHEAD_BLOCKS);
        let mut reads = Vec::new();
        for source in &mut self.sources {
            if let Source::File(file) = source
                && file.wants_blocks()
            {
                reads.push(file.read_ahead(max_blocks, self.options.fill_cache));
            }
        }
        stream::iter(reads).buffer_unordered(CONCURRENT_FILES).try_collect().await
    }
}

fn cursors<R: File>(sources: &Sources<R>, selection: &Selection, options: MergeOptions) -> Vec<Source<R>> {
    let MergeOptions { reverse, fill_cache, is_rollup } = options;
    let range = KeyRange::new(selection.keys.start.clone(), selection.keys.end.clone().map(Bytes::from));
    let mut files = Vec::new();
    for file in sources.sstables.iter().filter(|file| !is_rollup || file.entry().slice.has_rollup_pages()) {
        match &file.entry().caps {
            None => files.extend(FileCursor::new(file, selection, (&range, common::ids::Seq::MAX), reverse)),
            Some(caps) => {
                for (range, cap) in caps.within(&range).entries() {
                    files.extend(FileCursor::new(file, selection, (range, *cap), reverse));
                }
            }
        }
    }
    let heads = sources.memtables.iter().filter_map(|memtable| memtable.head()).filter(|head| {
        let stats = head.stats();
        stats.times.overlaps(selection.times) && stats.max_seq >= selection.min_seq
    });
    let heads = heads.map(|head| Source::Head(Box::new(head.cursor(selection.clone(), reverse))));
    let rows = is_rollup.then(|| Source::Rows(Box::new(RowCursor::new(sources, selection, range, reverse, fill_cache))));
    files.into_iter().map(|file| Source::File(Box::new(file))).chain(heads).chain(rows).collect()
}
