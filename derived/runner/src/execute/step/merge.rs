//! Deltas of the `merge` strategy: the signed changes of the SQL's result go in, and the edits of the merged rows come out.
//!
//! The changes touch some parts, each of one key and one window. A part is [updated](MergeRules::updated) from its stored value where the
//! rules allow it. Any other part is folded again from its rows, which the step looks up by the key.

use crate::execute::key_layout::is_exact;
use crate::plan::policy::MAX_DELTA_ROWS;
use crate::run_spec::RunSpec;
use crate::table::diff::{Diff, DiffBuilder, Scope};
use crate::table::encode::{Output, OutputCell};
use crate::table::merge_diff::{MergeDiffBuilder, Parts, stored_parts};
use crate::table::merge_parts::{Fold, PartsEncoder};
use crate::table::snapshot::{MAX_KEYS, TargetSnapshot};
use crate::table::stored_row::{StoredRow, value_in};
use crate::table::weighted_delta::Applied;
use crate::table::window_records::contains_time;
use bytes::Bytes;
use common::row::Row;
use common::time::{DAY_MICROS, Micros, TimeRange};
use common::value::ValueType;
use datafusion::arrow::array::UInt32Array;
use datafusion::arrow::compute::take_record_batch;
use datafusion::arrow::datatypes::Schema;
use delta::{Abandoned, OpenStep, Weighted};
use derived::artifact::{Artifact, Strategy};
use derived::definition::fold::{MergeRules, Part, Rule};
use futures::TryStreamExt;
use std::collections::{BTreeMap, BTreeSet};

type Result<T> = std::result::Result<T, Abandoned>;
/// Parts by row key.
type PartsByKey = BTreeMap<Bytes, Parts>;

/// The delta of one run of a merge.
pub struct MergeStep<'a> {
    base: &'a TargetSnapshot<'a>,
    work: &'a RunSpec,
    rules: &'a MergeRules,
    /// The stored rows of the touched keys.
    stored: BTreeMap<Bytes, Row>,
}

impl<'a> MergeStep<'a> {
    /// `None` for any other strategy.
    #[must_use]
    pub fn of(base: &'a TargetSnapshot<'a>, work: &'a RunSpec) -> Option<Self> {
        let Strategy::Merge(rules) = &work.artifact.strategy else { return None };
        Some(Self { base, work, rules, stored: BTreeMap::new() })
    }

    /// The number of stored rows that it has read.
    #[must_use]
    pub fn rows_read(&self) -> u64 {
        self.stored.len() as u64
    }

    /// Computes the edits for `changes`, which are the rows of `step` in the run's windows. Written cells get the timestamp `at`.
    ///
    /// # Errors
    /// As the lookups of `step`, and `Failed` for rows that do not fit the table, which the rebuild then reports.
    pub async fn apply(&mut self, step: &OpenStep<'_>, changes: &Weighted, at: Micros) -> Result<Applied> {
        let (removed, added) = (self.fold(&changes.negated())?, self.fold(changes)?);
        let places = self.encoder().places(changes.batch(), TimeRange::ALL)?;
        let mut parts = self.read(places.iter().map(|(key, _)| key.clone()).collect()).await?;
        let (mut seen, mut unknown) = (BTreeSet::new(), Vec::new());
        for (row, (key, window)) in (0_u32..).zip(&places).filter(|(_, place)| seen.insert(*place)) {
            let own = parts.entry(key.clone()).or_default();
            let [removed, added] = [&removed, &added].map(|parts| parts.get(key).and_then(|parts| parts.get(window)));
            match self.updated(own.remove(window).as_ref(), removed, added)? {
                Some(part) => _ = own.insert(*window, part),
                None => unknown.push(row),
            }
        }
        if !unknown.is_empty() {
            let samples = take_record_batch(changes.batch(), &UInt32Array::from(unknown.clone()))?;
            let columns = lookup_columns(&self.work.artifact, samples.schema_ref());
            let folded = self.fold(&step.lookup(&samples, &columns).await?)?;
            for (key, window) in unknown.iter().map(|row| &places[*row as usize]) {
                let part = folded.get(key).and_then(|parts| parts.get(window));
                parts.entry(key.clone()).or_default().extend(part.map(|part| (*window, part.clone())));
            }
        }
        Ok(Applied { found: self.compare(parts, at)?, removed: Output::default() })
    }

    fn encoder(&self) -> PartsEncoder<'a> {
        PartsEncoder::new(&self.work.table, &self.work.artifact, self.rules)
    }

    /// The parts of the rows that have a positive weight.
    fn fold(&self, rows: &Weighted) -> Result<PartsByKey> {
        let copies = (0_u32..).zip(rows.weights()).flat_map(|(row, weight)| (0..*weight).map(move |_| row));
        let copies: Vec<u32> = copies.take(MAX_DELTA_ROWS as usize + 1).collect();
        if copies.len() as u64 > MAX_DELTA_ROWS {
            return Err(Abandoned::OverBudget(format!("it would merge more than {MAX_DELTA_ROWS} rows")));
        }
        let (batch, mut encoder) = (take_record_batch(rows.batch(), &UInt32Array::from(copies))?, self.encoder());
        encoder.push(&batch, TimeRange::ALL)?;
        Ok(encoder.finish()?)
    }

    /// Reads the rows of some keys, and returns their parts in the run's windows.
    async fn read(&mut self, keys: BTreeSet<Bytes>) -> Result<PartsByKey> {
        for some in Vec::from_iter(keys).chunks(MAX_KEYS) {
            let mut batches = self.base.rows_of(&some.iter().cloned().collect());
            while let Some(rows) = batches.try_next().await? {
                self.stored.extend(rows.into_iter().map(|row| (row.key.clone(), row)));
            }
        }
        self.stored.iter().map(|(key, row)| Ok((key.clone(), self.parts_of(row)?))).collect()
    }

    fn parts_of(&self, row: &Row) -> Result<Parts> {
        let (table, windows) = (self.base.table, self.work.windows());
        let row = StoredRow::of(table, row.clone());
        if self.work.artifact.window.is_some() {
            let mut parts = stored_parts(table, &row)?;
            parts.retain(|window, _| *window != Part::BASE && contains_time(&windows, *window));
            return Ok(parts);
        }
        // Without windows a key has one part, which is its row.
        let cells = OutputCell::pack(&row.shown);
        let values = self.rules.columns.iter().map(|column| value_in(table, &column.name, &row.key, &cells));
        Ok(Parts::from([(Part::WHOLE, Part(values.collect::<common::Result<_>>()?).encode()?)]))
    }

    /// The new part; `None` if it must be folded from its rows.
    fn updated(&self, old: Option<&Bytes>, removed: Option<&Bytes>, added: Option<&Bytes>) -> Result<Option<Bytes>> {
        let decode = |part: Option<&Bytes>| part.map(|part| Part::decode(part)).transpose();
        let Some(old) = decode(old)? else {
            return Ok(added.filter(|_| removed.is_none()).cloned());
        };
        let (removed, added) = (decode(removed)?, decode(added)?);
        let updated = self.rules.updated(&old, removed.as_ref(), added.as_ref());
        Ok(updated.map(|part| part.encode()).transpose()?)
    }

    /// `parts` has all parts in the run's windows of each touched key.
    fn compare(&self, mut parts: PartsByKey, at: Micros) -> Result<Diff> {
        let (work, windows) = (self.work, self.work.windows());
        let fold = Fold { table: &work.table, rules: self.rules };
        parts.retain(|_, parts| !parts.is_empty());
        if work.artifact.window.is_none() {
            let rows = fold.rows(&parts)?;
            let mut comparison = DiffBuilder::new(&work.table, Scope::Whole, &rows, at);
            self.stored.values().try_for_each(|row| comparison.stored(row.clone()))?;
            return Ok(comparison.finish());
        }
        let mut comparison = MergeDiffBuilder::new(&work.table, &windows, parts, &fold, at)?.frozen_until(work.frozen_until);
        self.stored.values().try_for_each(|row| comparison.stored(row.clone()))?;
        Ok(comparison.finish()?)
    }
}

/// The result columns in which all rows of a part agree. `schema` is that of the result.
fn lookup_columns(artifact: &Artifact, schema: &Schema) -> Vec<usize> {
    let is_one_day = |(start, end): (Micros, Micros)| end.0 - start.0 < 2 * DAY_MICROS;
    let daily = artifact.window.as_ref().filter(|w| w.date && is_one_day((w.windows.floor(Micros(0)), w.windows.next(Micros(0)))));
    let is_fixed = |name: &str| artifact.spec.unsalted_key().any(|part| part.name == name) || daily.is_some_and(|w| w.time_column == name);
    let columns = artifact.columns.iter().zip(schema.fields()).enumerate();
    columns.filter(|(_, (column, field))| is_fixed(&column.name) && is_exact(field, column.ty)).map(|(at, _)| at).collect()
}

/// The result columns by which the steps of a merge look up rows even if they only add some; `None` if they do not.
#[must_use]
pub fn routine_lookup(artifact: &Artifact, schema: &Schema) -> Option<Vec<usize>> {
    let Strategy::Merge(rules) = &artifact.strategy else { return None };
    let is_number = |name: &str| matches!(artifact.spec.type_of(name), Some(ValueType::Int64 | ValueType::Decimal { .. }));
    let needs_rows = rules.columns.iter().any(|c| c.rule.needs_order() || (c.rule == Rule::Sum && !is_number(&c.name)));
    needs_rows.then(|| lookup_columns(artifact, schema))
}
