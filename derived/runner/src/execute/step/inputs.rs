//! The input tables of a step: their changes in memory, and keyed reads at the run's pins.

use super::caches::{InputCaches, MAX_LOOKUPS_PER_INPUT};
use crate::execute::key_layout::InputLayout;
use crate::plan::policy::{MIN_LAZILY_INDEXED_ROWS, defers_index};
use crate::run_spec::{PinnedInput, RunSpec};
use crate::table::encode::has_tie_break;
use bytes::Bytes;
use cluster_client::Cluster;
use common::key::KeyRange;
use common::schema::Table;
use common::{Error, ErrorKind, Result};
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::Schema;
use delta::InputCache;
use delta::{Abandoned, Access, AccessPaths, ClockMove, Inputs, Lookup, Path, WantedIndex, Weighted};
use futures::future::BoxFuture;
use futures::future::{join_all, try_join, try_join_all};
use parking_lot::Mutex;
use protocol::catalog::InputLookup;
use query::keyed::{self, KeyedReader, Spans};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A search by range gets an index if it examines more rows than this, and than [`MAX_EXAMINED_PER_ROW`] for each that it finds.
const MAX_EXAMINED_ROWS: u64 = 1_000;
const MAX_EXAMINED_PER_ROW: u64 = 8;

/// The inputs of one run.
pub struct RunInputs {
    readers: BTreeMap<String, KeyedReader>,
    /// The inputs that are stored by an inferred key.
    layouts: BTreeMap<String, InputLayout>,
    /// The changes of the current step, by table.
    pub(super) changes: BTreeMap<String, Weighted>,
    /// They are at the versions of `readers`. Never locked across an await.
    pub(super) caches: Mutex<InputCaches>,
    /// The limit of a new cache.
    pub(super) cache_bytes: usize,
    /// The rows that the caches have given.
    cached_rows: AtomicU64,
    tables: Vec<Arc<Table>>,
    /// The clock of the current step.
    pub(super) clock: ClockMove,
    /// The changed row images that were read of each table.
    pub(super) images: BTreeMap<String, u64>,
    /// The error of a lookup that may succeed later. Never locked across an await.
    outage: Mutex<Option<Error>>,
    /// The lookups that needed a scan. Never locked across an await.
    scans: Mutex<BTreeSet<InputLookup>>,
    /// The rows that all lookups may examine together.
    max_examined: u64,
    /// The rows that searches by range have examined, which do not count against it.
    searched: AtomicU64,
}

impl RunInputs {
    /// Asks the tablets of all inputs for their sizes and layouts.
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn open(cluster: &Arc<Cluster>, work: &RunSpec) -> Result<Self> {
        let requests: Vec<_> = work.inputs.iter().map(|input| cluster.status(&input.table)).collect();
        let layouts: Vec<_> = work.inputs.iter().map(|input| InputLayout::of(cluster, input)).collect();
        let (tablets, layouts) = try_join(try_join_all(requests), try_join_all(layouts)).await?;
        let layouts = work.inputs.iter().zip(layouts).filter_map(|(input, layout)| Some((input.table.name.clone(), layout?))).collect();
        let mut readers = BTreeMap::new();
        for (input, tablets) in work.inputs.iter().zip(tablets) {
            readers
                .insert(input.table.name.clone(), KeyedReader::new(cluster.clone(), input.table.clone(), input.version.clone(), tablets));
        }
        Ok(Self {
            readers,
            layouts,
            changes: BTreeMap::new(),
            caches: Mutex::default(),
            cache_bytes: 0,
            cached_rows: AtomicU64::new(0),
            tables: work.inputs.iter().map(|input| input.table.clone()).collect(),
            clock: ClockMove::default(),
            images: BTreeMap::new(),
            outage: Mutex::default(),
            scans: Mutex::default(),
            max_examined: u64::MAX,
            searched: AtomicU64::new(0),
        })
    }

    /// The estimated rows of all inputs.
    #[must_use]
    pub fn table_rows(&self) -> u64 {
        self.readers.values().map(KeyedReader::table_rows).sum()
    }

    /// The changes and the looked-up rows that were read so far.
    #[must_use]
    pub fn rows_read(&self) -> u64 {
        self.images.values().sum::<u64>() + self.cached_rows.load(Relaxed) + self.readers.values().map(KeyedReader::rows_read).sum::<u64>()
    }

    /// Bases the estimates on samples of the tables.
    pub async fn sample(&mut self) {
        let (names, readers): (Vec<_>, Vec<_>) = std::mem::take(&mut self.readers).into_iter().unzip();
        self.readers =
            names.into_iter().zip(join_all(readers.into_iter().map(KeyedReader::with_sample).collect::<Vec<_>>()).await).collect();
    }

    /// Limits the rows that all lookups examine, and the bytes that each returns.
    pub(super) fn limit(&mut self, rows: u64, bytes: usize) {
        self.max_examined = rows;
        self.readers.values_mut().for_each(|reader| reader.limit_bytes(bytes));
    }

    /// Makes lookups see the new rows of an input below the key `end`, and its old rows from there on. Without an end, all rows are new.
    pub(super) fn advance(&mut self, work: &RunSpec, input: &PinnedInput, end: Option<Bytes>) {
        let (Some(reader), Some(since)) = (self.readers.get_mut(&input.table.name), &input.since) else { return };
        let (old, new) = work.ages(input).unzip();
        match end {
            None => reader.move_to(input.version.clone(), vec![(KeyRange::ALL, new)]),
            Some(end) if end.is_empty() => reader.move_to(since.clone(), vec![(KeyRange::ALL, old)]),
            Some(end) => {
                let ages = vec![(KeyRange::new(Bytes::new(), Some(end.clone())), new), (KeyRange::new(end.clone(), None), old)];
                reader.move_to(input.version.spliced(&end, since), ages);
            }
        }
    }

    /// Gives the next step the changes over which an input has just [advanced](Self::advance).
    pub(super) fn add_changes(&mut self, table: String, rows: Weighted) -> Result<(), Abandoned> {
        self.caches.get_mut().get_mut(&table).into_iter().flatten().try_for_each(|cache| cache.apply(&rows))?;
        self.changes.insert(table, rows);
        Ok(())
    }

    /// `None` if such lookups are not cached.
    fn with_cache<T>(&self, lookup: &Lookup<'_>, visit: impl FnOnce(&mut InputCache) -> T) -> Option<T> {
        let mut all = self.caches.lock();
        let caches = all.get_mut(lookup.table).filter(|_| lookup.ranges.is_none())?;
        if caches.len() < MAX_LOOKUPS_PER_INPUT && !caches.iter().any(|cache| cache.serves(lookup)) {
            let table = self.tables.iter().find(|table| table.name == lookup.table)?;
            caches.push(InputCache::new(lookup, &table.arrow_schema(), self.cache_bytes)?);
        }
        caches.iter_mut().find(|cache| cache.serves(lookup)).map(visit)
    }

    async fn read(&self, lookup: Lookup<'_>) -> Result<Option<Vec<RecordBatch>>, Abandoned> {
        let Lookup { table, columns, keys, output, filters, max_rows, .. } = lookup;
        let is_scan = !columns.is_empty() && self.access(table, columns).path == Path::Scan;
        if is_scan {
            self.scans.lock().insert(InputLookup { table: table.to_owned(), columns: columns.to_vec() });
        }
        // A scan for some keys drops most rows at the tablets, so only those that it returns count against the plan's budget.
        let left = self.max_examined.saturating_add(self.searched.load(Relaxed)).saturating_sub(self.rows_read());
        let max_rows = if is_scan { left } else { max_rows.min(left) };
        let found = match self.layout(table, columns) {
            Some(layout) => self.reader(table)?.seek(layout.ranges(columns, keys)?, output, filters, max_rows).await,
            None => self.reader(table)?.lookup(columns, keys, output, filters, max_rows).await,
        };
        self.note_outage(found)
    }

    async fn lookup_spans(&self, lookup: Lookup<'_>, spans: Spans<'_>) -> Result<Option<Vec<RecordBatch>>, Abandoned> {
        let reader = self.reader(lookup.table)?;
        // Tablets drop most of the rows that it examines. One scan costs less than a rebuild, and an index replaces the next.
        let before = reader.rows_read();
        let found = self.note_outage(reader.lookup_spans(spans, lookup.output, lookup.filters, u64::MAX).await)?;
        let (examined, rows) = (reader.rows_read() - before, found.iter().flatten().map(|batch| batch.num_rows() as u64).sum::<u64>());
        self.searched.fetch_add(examined, Relaxed);
        // A MemTable does not count the rows that it skips by their time, so each narrow search for the clock gets an index.
        let is_narrow = self.clock.from < self.clock.to && spans.columns.is_empty() && rows < reader.table_rows() / MAX_EXAMINED_ROWS;
        if (is_narrow || examined > MAX_EXAMINED_ROWS + MAX_EXAMINED_PER_ROW * rows)
            && self.access(lookup.table, spans.columns).path == Path::Scan
        {
            let columns = if spans.columns.is_empty() { vec![spans.column.to_owned()] } else { spans.columns.to_vec() };
            self.scans.lock().insert(InputLookup { table: lookup.table.to_owned(), columns });
        }
        Ok(found)
    }

    /// Whether an index is worth building already: it is not [deferred](defers_index), or a table that needs it has changed.
    #[must_use]
    pub fn needs_index(&self, index: &WantedIndex) -> bool {
        let rows = |table: &str| self.readers.get(table).map_or(0, KeyedReader::table_rows);
        let has_changed = |table: &str| self.images.get(table).is_some_and(|images| *images > 0);
        let is_due = |cause: &String| has_changed(cause) || !defers_index(rows(&index.table), rows(cause));
        !self.is_indexed_lazily(&index.table) && index.causes.iter().any(is_due)
    }

    /// Whether a table gets an index only after a lookup has scanned it.
    fn is_indexed_lazily(&self, name: &str) -> bool {
        self.tables.iter().any(|table| table.name == name && has_tie_break(table))
            && self.readers.get(name).is_some_and(|reader| reader.table_rows() >= MIN_LAZILY_INDEXED_ROWS)
    }

    /// Adds the lookups that needed a scan to the `known` ones, so that they get an index. The plan does not list rare ones, such as the
    /// search for a group's next maximum.
    #[must_use]
    pub fn with_scans(&self, known: impl IntoIterator<Item = InputLookup>) -> Vec<InputLookup> {
        let mut all = self.scans.lock().clone();
        all.extend(known);
        all.into_iter().collect()
    }

    /// Fails if a lookup has met an outage. The run is then retried, because a rebuild would read the same tablets.
    pub(super) fn check_available(&self) -> Result<()> {
        self.outage.lock().take().map_or(Ok(()), Err)
    }

    pub(super) fn note_outage<T>(&self, found: Result<T>) -> Result<T, Abandoned> {
        if let Some(error) = found.as_ref().err().filter(|e| matches!(e.kind, ErrorKind::Unavailable | ErrorKind::DeadlineExceeded)) {
            *self.outage.lock() = Some(error.clone());
        }
        Ok(found?)
    }

    fn layout(&self, table: &str, columns: &[String]) -> Option<&InputLayout> {
        self.layouts.get(table).filter(|layout| layout.serves(columns))
    }

    fn reader(&self, table: &str) -> Result<&KeyedReader, Abandoned> {
        self.readers.get(table).ok_or_else(|| Abandoned::Failed(format!("{table} is no input of the run")))
    }
}

impl AccessPaths for RunInputs {
    fn access(&self, table: &str, columns: &[String]) -> Access {
        let Some(reader) = self.readers.get(table) else { return Access { path: Path::Scan, rows_per_key: 1.0, table_rows: 0 } };
        if self.layout(table, columns).is_some() {
            return Access { path: Path::Key, rows_per_key: 1.0, table_rows: reader.table_rows() };
        }
        let keyed::Access { path, rows_per_key, table_rows } = reader.access(columns);
        let path = match path {
            keyed::Path::Key => Path::Key,
            keyed::Path::Index => Path::Index,
            keyed::Path::Scan => Path::Scan,
        };
        Access { path, rows_per_key, table_rows }
    }

    fn is_ordered(&self, table: &str, columns: &[String], column: &str) -> bool {
        self.readers.get(table).is_some_and(|reader| reader.is_ordered(columns, column))
    }

    fn is_sliced(&self, table: &str) -> bool {
        self.readers.get(table).is_some_and(KeyedReader::is_sliced)
    }
}

/// The access paths by which a delta is estimated. An index that waits for its first lookup counts as built: that lookup may never come,
/// and the budget allows one scan.
pub(super) struct ExpectedPaths<'a>(pub &'a RunInputs);

impl AccessPaths for ExpectedPaths<'_> {
    fn access(&self, table: &str, columns: &[String]) -> Access {
        let access = self.0.access(table, columns);
        let is_expected = access.path == Path::Scan && !columns.is_empty() && self.0.is_indexed_lazily(table);
        if is_expected { Access { path: Path::Index, rows_per_key: 1.0, ..access } } else { access }
    }

    fn is_ordered(&self, table: &str, columns: &[String], column: &str) -> bool {
        self.0.is_ordered(table, columns, column)
    }

    fn is_sliced(&self, table: &str) -> bool {
        self.0.is_sliced(table)
    }
}

impl Inputs for RunInputs {
    fn clock(&self) -> ClockMove {
        self.clock
    }

    fn changes<'a>(&'a self, table: &'a str, _: &'a [String]) -> BoxFuture<'a, Result<Weighted, Abandoned>> {
        Box::pin(async move {
            self.reader(table)?;
            Ok(self.changes.get(table).cloned().unwrap_or_else(|| Weighted::empty(Arc::new(Schema::empty()))))
        })
    }

    fn lookup<'a>(&'a self, lookup: Lookup<'a>) -> BoxFuture<'a, Result<Option<Vec<RecordBatch>>, Abandoned>> {
        Box::pin(async move {
            let Lookup { table, columns, keys, ranges, .. } = lookup;
            if let Some((column, ranges)) = ranges.filter(|_| self.layout(table, columns).is_none()) {
                return self.lookup_spans(lookup, Spans { columns, keys, column, ranges }).await;
            }
            let Some((cached, unknown)) = self.with_cache(&lookup, |cache| cache.get(keys)).transpose()? else {
                return self.read(lookup).await;
            };
            self.cached_rows.fetch_add(cached.num_rows() as u64, Relaxed);
            if unknown[0].is_empty() {
                return Ok(Some(vec![cached]));
            }
            let Some(found) = self.read(Lookup { keys: &unknown, ..lookup }).await? else { return Ok(None) };
            Ok(self.with_cache(&lookup, |cache| cache.add(&unknown, found)).transpose()?.map(|found| vec![cached, found]))
        })
    }

    fn some_matches<'a>(&'a self, lookup: Lookup<'a>) -> BoxFuture<'a, Result<Vec<RecordBatch>, Abandoned>> {
        Box::pin(async move {
            let Lookup { table, columns, keys, output, max_rows, .. } = lookup;
            self.note_outage(self.reader(table)?.some_matches(columns, keys, output, max_rows).await)
        })
    }
}
