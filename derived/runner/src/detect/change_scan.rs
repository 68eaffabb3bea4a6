//! Change scan: reads the changes of an input between two versions and returns the event times that they touch.

use super::change_filter::ChangeFilter;
use super::confirm_ranges::CandidateRanges;
use crate::queries::window_plan::columns_read;
use crate::table::encode::TypedColumn;
use cluster_client::Cluster;
use common::ids::TableId;
use common::schema::Table;
use common::time::{DAY_MICROS, MINUTE_MICROS, Micros};
use common::value::{Value, ValueType};
use common::version::{RangeSet, VersionMap};
use common::{ErrorKind, Result};
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::Int8Type;
use datafusion::arrow::record_batch::RecordBatch;
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::LogicalPlan;
use derived::artifact::{Artifact, Input};
use futures::TryStreamExt;
use protocol::catalog::Catalog;
use protocol::rpc::tablet::{IMAGE_COLUMN, OLD_IMAGE};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// Changes within one minute are merged into one range, from the first to the last. This keeps range sets small and never
/// crosses the boundary of a window of whole minutes.
const BUCKET_MICROS: i64 = MINUTE_MICROS;

/// The columns of each input whose changes count, by input name: those that the query reads, and the event time.
///
/// # Errors
/// `InvalidArgument` if the query cannot be planned.
pub fn columns_of(session: &SessionState, plan: &LogicalPlan, inputs: &[Input]) -> Result<HashMap<String, Vec<String>>> {
    let mut read = columns_read(session, plan)?;
    let one = |input: &Input| {
        let mut columns = read.remove(&input.name).unwrap_or_default();
        columns.extend(input.time.as_ref().map(|t| t.column.clone()));
        (input.name.clone(), columns.into_iter().collect())
    };
    Ok(inputs.iter().map(one).collect())
}

/// An input and the columns whose changes are tracked.
pub struct TrackedInput<'a> {
    /// The input's table.
    pub table: &'a Arc<Table>,
    /// What its reader needs of it.
    pub input: &'a Input,
    /// The columns whose changes count.
    pub columns: &'a [String],
}

impl TrackedInput<'_> {
    /// Whether the times that its reader goes by are those in the row keys, of which tablets keep notes.
    fn has_time_in_key(&self) -> bool {
        let time = self.input.time.as_ref().map(|time| &time.column);
        time.is_some_and(|time| self.table.time_column.as_ref() == Some(time) && self.table.key_part(time).is_some())
    }
}

/// A summary of the changes of one input.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputChanges {
    /// The event times, old and new, that a reader must take for changed: everything, if it reads the input without time
    /// bound, a changed row is without a time, or the changes are lost.
    pub times: RangeSet,
    /// The earliest event time among the changed rows, [`Micros::MIN`] if that is not known; `None`: nothing changed.
    pub earliest: Option<Micros>,
    /// How many rows were written, by the first event time of each minute that has some.
    pub written: Vec<(Micros, u64)>,
}

impl InputChanges {
    /// Anything may have changed.
    #[must_use]
    pub fn unknown() -> Self {
        Self { times: RangeSet::all(), earliest: Some(Micros::MIN), written: Vec::new() }
    }

    /// With rows of an input at these times, which nobody has looked at.
    #[must_use]
    pub fn and(self, input: &Input, times: &RangeSet) -> Self {
        let Some(&(first, _)) = times.ranges().first() else { return self };
        let times = if input.reach.is_bounded() { self.times.union(times) } else { RangeSet::all() };
        Self { times, earliest: Some(self.earliest.map_or(first, |known| known.min(first))), ..self }
    }

    /// How many of the written rows of an input came for some of these windows of its reader.
    #[must_use]
    pub fn rows_for(&self, artifact: &Artifact, input: &Input, windows: &RangeSet) -> u64 {
        let is_for = |at: Micros| {
            let own = RangeSet::of(at, Micros(at.0.saturating_add(1)));
            let reached = if input.reach.is_bounded() { artifact.dirty(input, &own) } else { own };
            !reached.intersect(windows).is_empty()
        };
        self.written.iter().filter(|(at, _)| !windows.is_empty() && is_for(*at)).map(|(_, rows)| rows).sum()
    }
}

/// What changed of an input in `(from, to]`.
///
/// # Errors
/// `Unavailable` and the like.
pub async fn changed(cluster: &Arc<Cluster>, followed: &TrackedInput<'_>, from: &VersionMap, to: &VersionMap) -> Result<InputChanges> {
    filtered_changes(cluster, followed, None, None, (from, to)).await
}

/// Like [`changed`], for the rows that pass `change_filter`. With `candidates`, reads only enough to confirm those ranges.
///
/// # Errors
/// As [`changed`].
pub async fn filtered_changes(
    cluster: &Arc<Cluster>,
    followed: &TrackedInput<'_>,
    change_filter: Option<&ChangeFilter>,
    candidates: Option<&CandidateRanges>,
    (from, to): (&VersionMap, &VersionMap),
) -> Result<InputChanges> {
    let mut batches = cluster.changes_at(followed.table, followed.columns.to_vec(), candidates.and_then(CandidateRanges::span), from, to);
    let mut times = TimeBuckets::default();
    // Once nothing is known of some rows, nothing more can be learnt.
    while !times.unknown {
        if let Some(candidates) = candidates.filter(|candidates| candidates.ends_after(times.rows)) {
            return Ok(times.changed(followed.input).and(followed.input, &candidates.times));
        }
        match batches.try_next().await {
            Ok(Some(batch)) => {
                times.add(followed.input, &change_filter.into_iter().fold(batch, |batch, filter| filter.filter_changes(batch)))?
            }
            Ok(None) => break,
            Err(e) if e.kind == ErrorKind::ChangesLost => {
                tracing::warn!(input = %followed.table.name, error = %e, "input changes are lost: all windows that they can affect are due");
                times.unknown = true;
            }
            Err(e) => return Err(e),
        }
    }
    Ok(times.changed(followed.input))
}

/// The output times that were computed by the runs which made a derived table's versions in `(from, to]`; `None`: the catalog does not
/// tell of all of them any more.
#[must_use]
pub fn computed_since(catalog: &Catalog, table: TableId, from: &VersionMap, to: &VersionMap) -> Option<RangeSet> {
    let (from, to) = (from.single()?, to.single()?);
    let (mut windows, mut versions) = (RangeSet::empty(), 0);
    for (run, _) in catalog.published(table)?.runs.iter().filter(|(_, version)| from < *version && *version <= to) {
        windows = windows.union(&catalog.run_records.get(run)?.windows);
        versions += 1;
    }
    // Each version is one run's.
    (to.0.checked_sub(from.0) == Some(versions)).then_some(windows)
}

/// What changed, asked once for all readers that ask the same.
#[derive(Default)]
pub struct SharedScans {
    rows: Vec<(ScanKey, InputChanges)>,
    times: Vec<((TableId, VersionMap, VersionMap), Option<RangeSet>)>,
}

#[derive(PartialEq)]
struct ScanKey {
    table: TableId,
    from: VersionMap,
    to: VersionMap,
    columns: Vec<String>,
    time: Option<(String, bool)>,
    is_bounded: bool,
    candidates: Option<CandidateRanges>,
}

impl SharedScans {
    /// Event times among which are those of all changes; `None`: it takes a look at the rows to tell.
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn times(
        &mut self,
        cluster: &Cluster,
        followed: &TrackedInput<'_>,
        (from, to): (&VersionMap, &VersionMap),
    ) -> Result<Option<RangeSet>> {
        if !followed.has_time_in_key() {
            return Ok(None);
        }
        let asked = (followed.table.id, from.clone(), to.clone());
        if let Some((_, found)) = self.times.iter().find(|(known, _)| *known == asked) {
            return Ok(found.clone());
        }
        let found = cluster.changed_times(followed.table, from, to).await?;
        self.times.push((asked, found.clone()));
        Ok(found)
    }

    /// As [`filtered_changes`], without a change filter.
    ///
    /// # Errors
    /// `Unavailable` and the like.
    pub async fn changed(
        &mut self,
        cluster: &Arc<Cluster>,
        followed: &TrackedInput<'_>,
        candidates: Option<&CandidateRanges>,
        (from, to): (&VersionMap, &VersionMap),
    ) -> Result<InputChanges> {
        let asked = ScanKey {
            table: followed.table.id,
            from: from.clone(),
            to: to.clone(),
            columns: followed.columns.to_vec(),
            time: followed.input.time.as_ref().map(|t| (t.column.clone(), t.date)),
            is_bounded: followed.input.reach.is_bounded(),
            candidates: candidates.cloned(),
        };
        if let Some((_, found)) = self.rows.iter().find(|(known, _)| *known == asked) {
            return Ok(found.clone());
        }
        let found = filtered_changes(cluster, followed, None, candidates, (from, to)).await?;
        self.rows.push((asked, found.clone()));
        Ok(found)
    }
}

/// What changed rows of an input say of event times; see [`changed`].
///
/// # Errors
/// `InvalidArgument` if they are without the input's time.
pub fn times_of(input: &Input, batches: &[RecordBatch]) -> Result<InputChanges> {
    let mut times = TimeBuckets::default();
    batches.iter().try_for_each(|batch| times.add(input, batch))?;
    Ok(times.changed(input))
}

/// Accumulates the event times of changed rows.
#[derive(Default)]
struct TimeBuckets {
    /// Some changed row may lie anywhere.
    unknown: bool,
    /// Images that were seen.
    rows: usize,
    /// By [`BUCKET_MICROS`]: the first, the last, and how many are of new images.
    grains: BTreeMap<i64, (i64, i64, u64)>,
}

impl TimeBuckets {
    fn add(&mut self, input: &Input, batch: &RecordBatch) -> Result<()> {
        if batch.num_rows() == 0 {
            return Ok(());
        }
        self.rows += batch.num_rows();
        let Some(time) = &input.time else {
            self.unknown = true;
            return Ok(());
        };
        let ty = if time.date { ValueType::Date } else { ValueType::Timestamp };
        let column = TypedColumn::of(batch, &time.column, ty, 1)?;
        let images = batch.column_by_name(IMAGE_COLUMN).and_then(|images| images.as_primitive_opt::<Int8Type>());
        for row in 0..batch.num_rows() {
            let is_new = images.is_none_or(|images| images.value(row) != OLD_IMAGE);
            match column.value(row) {
                Some(Value::Timestamp(t)) => self.add_one(t.0, is_new),
                Some(Value::Date(d)) => self.add_one(i64::from(d).saturating_mul(DAY_MICROS), is_new),
                _ => self.unknown = true,
            }
        }
        Ok(())
    }

    fn add_one(&mut self, at: i64, is_new: bool) {
        let grain = self.grains.entry(at.div_euclid(BUCKET_MICROS)).or_insert((at, at, 0));
        *grain = (grain.0.min(at), grain.1.max(at), grain.2 + u64::from(is_new));
    }

    fn changed(self, input: &Input) -> InputChanges {
        let earliest = self.grains.values().next().map(|(first, ..)| Micros(*first));
        let written = self.grains.values().map(|(first, _, rows)| (Micros(*first), *rows)).collect();
        let earliest = if self.unknown { Some(Micros::MIN) } else { earliest };
        let times = match self.unknown || (earliest.is_some() && !input.reach.is_bounded()) {
            true => RangeSet::all(),
            false => self.grains.into_values().map(|(first, last, _)| (Micros(first), Micros(last.saturating_add(1)))).collect(),
        };
        InputChanges { times, earliest, written }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::{RunId, Seq};
    use datafusion::arrow::array::{Int64Array, TimestampMicrosecondArray};
    use derived::analysis::bounds::{Reach, Span, TimeMap};
    use derived::artifact::InputTime;
    use derived::definition::{Need, OnChange};
    use protocol::catalog::{RefreshState, RunRecord};

    fn input(timed: bool, bounded: bool) -> Input {
        Input {
            name: "raw.events".into(),
            derived: false,
            time: timed.then(|| InputTime { column: "at".into(), date: false, windows: None }),
            columns: None,
            reach: if bounded { Reach::Window(vec![Span::window(TimeMap::identity(), false)]) } else { Reach::All },
            declared: false,
            why: String::new(),
            need: Need::Complete,
            on_change: OnChange::Exact,
            freshness: None,
        }
    }

    fn changed(input: &Input, at: Vec<Option<i64>>) -> (RangeSet, Option<Micros>) {
        let rows = at.len();
        let at = Arc::new(TimestampMicrosecondArray::from(at)) as _;
        let image = Arc::new(Int64Array::from(vec![0; rows])) as _;
        let batch = RecordBatch::try_from_iter_with_nullable([("at", at, true), ("_image", image, false)]).unwrap();
        let mut times = TimeBuckets::default();
        times.add(input, &batch).unwrap();
        let changed = times.changed(input);
        (changed.times, changed.earliest)
    }

    #[test]
    fn both_images_count_and_no_range_crosses_a_minute() {
        let (set, earliest) =
            changed(&input(true, true), vec![Some(5), Some(BUCKET_MICROS - 1), Some(BUCKET_MICROS), Some(7 * BUCKET_MICROS + 3), Some(-1)]);
        let want = [(-1, 0), (5, BUCKET_MICROS + 1), (7 * BUCKET_MICROS + 3, 7 * BUCKET_MICROS + 4)];
        assert_eq!(set, want.into_iter().map(|(s, e)| (Micros(s), Micros(e))).collect());
        assert_eq!(earliest, Some(Micros(-1)));
    }

    #[test]
    fn runs_tell_what_they_computed_as_long_as_all_are_known() {
        let table = TableId(1);
        let published = RefreshState {
            table,
            version: Seq(4),
            runs: vec![(RunId(12), Seq(2)), (RunId(13), Seq(3)), (RunId(14), Seq(4))],
            ..RefreshState::default()
        };
        let record = |run: u64| RunRecord { run: RunId(run), windows: day(run as i64), ..RunRecord::default() };
        let catalog = Catalog {
            published: [(table, Arc::new(published))].into_iter().collect(),
            run_records: [13, 14].into_iter().map(|run| (RunId(run), Arc::new(record(run)))).collect(),
            ..Catalog::default()
        };
        let since = |from, to| computed_since(&catalog, table, &VersionMap::whole(Seq(from)), &VersionMap::whole(Seq(to)));
        assert_eq!(since(2, 4), Some(day(13).union(&day(14))));
        assert_eq!(since(3, 4), Some(day(14)));
        assert_eq!((since(1, 4), since(0, 2), since(4, 5), since(4, 3)), (None, None, None, None), "a run is not known, or none");
    }

    fn day(n: i64) -> RangeSet {
        RangeSet::of(Micros(n * DAY_MICROS), Micros((n + 1) * DAY_MICROS))
    }

    #[test]
    fn a_change_without_a_time_or_to_an_unbounded_reader_reaches_everything() {
        assert_eq!(changed(&input(true, true), vec![Some(5), None]), (RangeSet::all(), Some(Micros::MIN)));
        assert_eq!(changed(&input(false, false), vec![Some(5)]), (RangeSet::all(), Some(Micros::MIN)));
        assert_eq!(changed(&input(true, false), vec![Some(5)]), (RangeSet::all(), Some(Micros(5))));
        assert_eq!(changed(&input(true, false), vec![]), (RangeSet::empty(), None));
    }
}
