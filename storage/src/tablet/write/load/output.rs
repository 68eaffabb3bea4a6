//! Writes the rows of a load in key order.
//!
//! The usual load is gathered column by column, one time slice after the other. A load goes through mutations instead if a row
//! may be too large for a columnar block, or if its families lie in different SSTables.

use super::scatter::Scatter;
use super::sort::SortedRows;
use super::tombstones;
use crate::compaction::MAX_SLICES;
use crate::format::SliceKey;
use crate::sstable::{ColumnRun, UNNUMBERED};
use crate::tablet::state::inner::Inner;
use crate::tablet::write::external_sstables::Builder;
use common::Result;
use common::row::columnar::{CellColumn, ColumnarRows, EncodedColumn, LoadSize, RowAt};
use common::row::packed::PackedColumn;
use common::row::{Mutation, RowMutation};
use common::schema::KeySchema;
use common::time::Micros;
use std::collections::BTreeMap;

/// The rows that are gathered at a time have at most these bytes. More: fewer cache misses for unsorted input, and larger stripes.
const GATHERED_BYTES: usize = 8 << 20;
const MAX_GATHERED_ROWS: usize = 1 << 15;
/// The rows that become mutations at a time.
const MUTATION_ROWS: usize = 512;
/// A load needs this many values for each time slice, unless it has as many as a memtable that is flushed.
const MIN_SLICE_SLOTS: usize = 1 << 14;
const MEMTABLE_SLOTS: usize = 1 << 20;

/// The rows of a load, and their order.
struct Load<'a> {
    batches: &'a [ColumnarRows],
    sorted: &'a SortedRows,
    keys: KeySchema<'a>,
    /// The event time of each distinct key. Empty if keys have none.
    times: Vec<Option<Micros>>,
    /// The timestamp of rows without an event time.
    timestamp: Micros,
}

/// Adds the rows to `builder`. False if they are too few for their time slices; nothing is added then.
pub(super) async fn write(
    inner: &Inner,
    batches: &[ColumnarRows],
    sorted: &SortedRows,
    timestamp: Micros,
    needs_tombstones: bool,
    builder: &mut Builder,
) -> Result<bool> {
    let (table, target) = (inner.table(), builder.target().clone());
    let load = Load { batches, sorted, keys: table.key_schema(), times: event_times(batches, sorted, &table.key_schema()), timestamp };
    // The bytes of the longest cell of each column.
    let mut longest: BTreeMap<&PackedColumn, usize> = BTreeMap::new();
    for column in batches.iter().flat_map(ColumnarRows::columns) {
        let bytes = longest.entry(column.name()).or_default();
        *bytes = column.longest().max(*bytes);
    }
    let max_age = target.slicer.shared_age(longest.keys().map(|(family, _)| *family));
    let slices = load.slices(|time| target.slicer.of_cells(max_age.unwrap_or(0), time, timestamp));
    let slots = LoadSize::of(batches).slots;
    if slices.len() > 1 && slots < MEMTABLE_SLOTS.min(slices.len() * MIN_SLICE_SLOTS) {
        return Ok(false);
    }
    let row_bytes = batches.iter().map(ColumnarRows::longest_key).max().unwrap_or(0) + longest.values().sum::<usize>();
    let is_columnar = max_age.is_some() && slices.len() <= MAX_SLICES && target.layout.is_small(longest.len(), row_bytes);
    if !is_columnar {
        return load.write_mutations(inner, builder).await.map(|()| true);
    }
    let mut columns: Vec<_> = longest.into_keys().map(|name| (name.clone(), CellColumn::default())).collect();
    let sources: Vec<_> = columns.iter().map(|(name, _)| load.sources(name)).collect();
    let step = (GATHERED_BYTES / (row_bytes + size_of::<i64>() * columns.len())).clamp(1, MAX_GATHERED_ROWS);
    for (slice, numbers) in &slices {
        for numbers in numbers.chunks(step) {
            let keys = load.gather(numbers, &sources, &mut columns);
            let timestamps: Vec<i64> = numbers.iter().map(|number| load.time(*number).unwrap_or(timestamp).0).collect();
            let seqs = vec![UNNUMBERED.0; keys.len()];
            builder.add_columns(*slice, &ColumnRun { keys: &keys, timestamps: &timestamps, seqs: &seqs, columns: &columns }).await?;
        }
    }
    if needs_tombstones {
        tombstones::write(inner, batches, sorted, timestamp, builder).await?;
    }
    Ok(true)
}

/// Keys are parsed in input order. In key order, each one would wait for a cache miss.
fn event_times(batches: &[ColumnarRows], sorted: &SortedRows, keys: &KeySchema<'_>) -> Vec<Option<Micros>> {
    if !keys.has_time() {
        return Vec::new();
    }
    let times: Vec<Vec<_>> = batches.iter().map(|batch| batch.keys().map(|key| keys.event_time(key)).collect()).collect();
    (0..sorted.keys()).map(|number| sorted.rows_of(number)[0]).map(|at| times[at.batch as usize][at.row as usize]).collect()
}

impl<'a> Load<'a> {
    fn time(&self, number: u32) -> Option<Micros> {
        *self.times.get(number as usize)?
    }

    fn key(&self, at: RowAt) -> &'a [u8] {
        let batches = self.batches;
        batches[at.batch as usize].key(at.row as usize)
    }

    /// The numbers of the distinct keys of each slice, which `slice_of` gives for an event time.
    fn slices(&self, slice_of: impl Fn(Option<Micros>) -> SliceKey) -> BTreeMap<SliceKey, Vec<u32>> {
        if !self.keys.has_time() {
            return BTreeMap::from([(slice_of(None), (0..self.sorted.keys()).collect())]);
        }
        let mut slices: BTreeMap<SliceKey, Vec<u32>> = BTreeMap::new();
        for number in 0..self.sorted.keys() {
            slices.entry(slice_of(self.time(number))).or_default().push(number);
        }
        slices
    }

    /// The column of this name in each batch.
    fn sources(&self, name: &PackedColumn) -> Vec<Option<&'a EncodedColumn>> {
        let find = |batch: &'a ColumnarRows| {
            batch.columns().binary_search_by(|column| column.name().cmp(name)).ok().map(|at| &batch.columns()[at])
        };
        self.batches.iter().map(find).collect()
    }

    /// Fills `columns` with the cells of these distinct keys, and returns the keys.
    ///
    /// Of the rows of one key, the last that sets or deletes a column counts.
    fn gather(
        &self,
        numbers: &[u32],
        sources: &[Vec<Option<&EncodedColumn>>],
        columns: &mut [(PackedColumn, CellColumn)],
    ) -> Vec<&'a [u8]> {
        let groups = numbers.iter().map(|number| self.sorted.rows_of(*number));
        let mut chosen: Vec<RowAt> = groups.clone().map(|rows| rows[0]).collect();
        let repeated: Vec<(usize, &[RowAt])> = groups.enumerate().filter(|(_, rows)| rows.len() > 1).collect();
        let mut scatter = if repeated.is_empty() { Scatter::of(&chosen, self.batches.len(), columns.len()) } else { None };
        for ((_, cells), sources) in columns.iter_mut().zip(sources) {
            if scatter.as_mut().is_some_and(|scatter| scatter.fill(sources, cells)) {
                continue;
            }
            let is_written = |at: &RowAt| {
                self.batches[at.batch as usize].replaces()
                    || sources[at.batch as usize].is_some_and(|source| source.clears() || source.has(at.row as usize))
            };
            for (position, rows) in &repeated {
                chosen[*position] = rows.iter().copied().rfind(is_written).unwrap_or(rows[0]);
            }
            cells.gather(sources, &chosen);
        }
        chosen.into_iter().map(|at| self.key(at)).collect()
    }

    async fn write_mutations(&self, inner: &Inner, builder: &mut Builder) -> Result<()> {
        let mut rows = Vec::new();
        for number in 0..self.sorted.keys() {
            rows.push(self.mutation(number));
            if rows.len() == MUTATION_ROWS || number + 1 == self.sorted.keys() {
                builder.add(inner.unnumbered(std::mem::take(&mut rows), self.timestamp)).await?;
            }
        }
        Ok(())
    }

    /// The mutations of all rows of a distinct key, in their order.
    fn mutation(&self, number: u32) -> RowMutation {
        let of = |at: &RowAt| self.batches[at.batch as usize].mutation(at.row as usize, &self.keys);
        let rows = self.sorted.rows_of(number);
        let mut all = of(&rows[0]);
        for at in &rows[1..] {
            let later = of(at);
            // Without this, a key that is repeated a million times would hold all its cells in memory.
            all.mutations.retain(|earlier| !later.mutations.iter().any(|later| supersedes(later, earlier)));
            all.mutations.extend(later.mutations);
        }
        all
    }
}

/// Whether `earlier` has no effect if `later` follows it. All sets of a row have one timestamp, and deletes cover all timestamps.
fn supersedes(later: &Mutation, earlier: &Mutation) -> bool {
    match (later, earlier) {
        (Mutation::DeleteRow, _) => true,
        (
            Mutation::Set { family, qualifier, .. } | Mutation::DeleteColumn { family, qualifier, .. },
            Mutation::Set { family: of, qualifier: named, .. },
        ) => family == of && qualifier == named,
        _ => later == earlier,
    }
}
