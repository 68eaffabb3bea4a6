//! The cost model of runs: decides from row counts whether a table keeps state, and how much a delta may read.
//!
//! Costs are measured in rows of a rebuild. A rebuild scans columns in bulk, so a delta pays several times more for each row.

use common::ids::RunId;
use derived::artifact::RefreshMode;
use protocol::catalog::{DeltaState, MIN_DELTA_ROWS};
use std::sync::LazyLock;
use xxhash_rust::xxh3::xxh3_64;

/// The cost of a changed row image: it is merged from all SSTables, consolidated, and passed through every operator.
const CHANGE_COST: u64 = 8;
/// The cost of a row that a delta reads by key.
const LOOKUP_COST: u64 = 3;
/// A delta is attempted while its estimate is within this multiple of its budget, because the budget limits the loss.
const ESTIMATE_TOLERANCE: u64 = 2;
/// If the versions suggest too many changes, a run still reads this fraction of its limit: most of the writes may not concern it.
const PROBE_DIVISOR: u64 = 25;
/// The number of changed row images that a run always reads before it gives up.
const MIN_CHANGES: u64 = 1_000;
/// The maximum number of result rows that one delta adds and removes. Their edits are held in memory.
pub const MAX_DELTA_ROWS: u64 = 4_000_000;
/// The rows of a table from which an index costs enough to be [deferred](defers_index).
const MIN_DEFERRED_INDEX_ROWS: u64 = 1_000_000;
/// A table that is this many times smaller than another is assumed to change rarely.
const RARE_CHANGE_RATIO: u64 = 100;

/// The rows of a view from which its index waits for a lookup that needs it. Each update of a view without a declared key changes a row
/// key, and so two entries, while a projection of its other columns often cancels the update before any lookup.
pub const MIN_LAZILY_INDEXED_ROWS: u64 = 100_000;
/// The variable with which tests replace the choice by cost: `delta`, `keys`, `whole` or `random`.
const TEST_VARIABLE: &str = "STELE_TEST_REFRESH_PATH";
static TEST_PATH: LazyLock<Option<String>> = LazyLock::new(|| std::env::var(TEST_VARIABLE).ok());

/// How a run chooses its method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The cheapest one.
    Cost,
    /// A delta wherever possible.
    Delta,
    /// No delta, but some keys wherever possible.
    Keys,
    /// A rebuild.
    Whole,
}

impl Mode {
    /// The mode of one run of a definition.
    #[must_use]
    pub fn of(refresh: RefreshMode, run: RunId) -> Self {
        match (refresh, TEST_PATH.as_deref()) {
            (RefreshMode::Incremental, _) | (RefreshMode::Auto, Some("delta")) => Self::Delta,
            (RefreshMode::Full, _) | (RefreshMode::Auto, Some("whole")) => Self::Whole,
            (RefreshMode::Auto, Some("keys")) => Self::Keys,
            // Each of the other two costs the next run its delta, too.
            (RefreshMode::Auto, Some("random")) => match xxh3_64(&run.0.to_be_bytes()) % 6 {
                0 => Self::Keys,
                1 => Self::Whole,
                _ => Self::Delta,
            },
            (RefreshMode::Auto, _) => Self::Cost,
        }
    }
}

/// What is known of the cost of one run.
#[derive(Clone, Copy, Debug)]
pub struct Costs {
    /// See [`Mode`].
    pub mode: Mode,
    /// The estimated rows that a rebuild reads.
    pub rebuild_rows: u64,
    /// The estimated rows of all inputs.
    pub input_rows: u64,
    /// The rows that the inputs have gained since the last run. An overwritten row counts until it is compacted.
    growth: u64,
    /// See [`DeltaState::rows_since_rebuild`].
    pub rows_since_rebuild: u64,
    has_deltas: bool,
}

impl Costs {
    /// Scales the last rebuild to the present size of the inputs. Without one, a rebuild is expected to read all their rows.
    #[must_use]
    pub fn new(mode: Mode, last: Option<&DeltaState>, input_rows: u64) -> Self {
        let measured = last.filter(|last| last.input_rows > 0 && last.rebuild_rows > 0);
        let scaled = |last: &DeltaState| (last.rebuild_rows as f64 * input_rows as f64 / last.input_rows as f64).round() as u64;
        Self {
            mode,
            rebuild_rows: measured.map_or(input_rows, scaled),
            input_rows,
            growth: last.map_or(0, |last| input_rows.saturating_sub(last.input_rows)),
            rows_since_rebuild: last.map_or(0, |last| last.rows_since_rebuild),
            has_deltas: last.is_some_and(|last| last.stamp != 0),
        }
    }

    /// The costs of a run whose rebuild reads about `rebuild_rows`, and that can afford a small delta however few those are.
    #[must_use]
    pub fn with_rebuild(self, rebuild_rows: u64) -> Self {
        Self { rebuild_rows: rebuild_rows.max(MIN_DELTA_ROWS), ..self }
    }

    /// The costs under a stream. A rebuild then also scans the rows that recent runs have replaced, and loses the caches of the next
    /// delta. So a delta is preferred until about all rows have changed.
    #[must_use]
    pub fn under_stream(self) -> Self {
        Self { rebuild_rows: self.rebuild_rows.saturating_mul(2 * CHANGE_COST), ..self }
    }

    /// Whether a rebuild costs about as little as the overhead of any run. A table near the limit does not switch back and forth.
    #[must_use]
    pub fn is_small(&self) -> bool {
        self.mode == Mode::Cost && self.rebuild_rows < if self.has_deltas { MIN_DELTA_ROWS / 2 } else { MIN_DELTA_ROWS }
    }

    /// Whether a table without valid state should rather recompute some keys than build it.
    ///
    /// It builds its state once those runs have cost as much as a rebuild, which is at most twice the best choice in hindsight.
    #[must_use]
    pub fn prefers_keys(&self) -> bool {
        self.mode == Mode::Cost && self.rows_since_rebuild < self.rebuild_rows
    }

    /// The most changed row images that a delta reads. `written` is the number of input rows that were written, as far as it is known.
    #[must_use]
    pub fn max_changes(&self, written: u64) -> u64 {
        if self.mode != Mode::Cost {
            return u64::MAX;
        }
        let worthwhile = self.rebuild_rows / CHANGE_COST;
        let limit = if written.max(self.growth) > worthwhile { worthwhile / PROBE_DIVISOR } else { worthwhile };
        limit.max(MIN_CHANGES)
    }

    /// The rows after which a delta has cost as much as a rebuild.
    #[must_use]
    pub fn max_rows(&self) -> u64 {
        if self.mode == Mode::Cost { self.rebuild_rows / LOOKUP_COST } else { u64::MAX }
    }

    /// The rows that the tablets may examine for a delta. One scan of all inputs fits, because it costs a fraction of a rebuild.
    #[must_use]
    pub fn max_examined(&self) -> u64 {
        if self.mode == Mode::Cost { self.rebuild_rows.saturating_add(self.max_rows()) } else { u64::MAX }
    }

    /// Whether a delta that is expected to read so many rows is attempted.
    #[must_use]
    pub fn admits(&self, estimated_rows: u64) -> bool {
        estimated_rows <= self.max_rows().saturating_mul(ESTIMATE_TOLERANCE)
    }
}

/// Whether an index on a table of `rows` waits for the first change of the table that needs it, which has `cause_rows`.
///
/// That change then costs one scan or rebuild, which is less than building the index.
#[must_use]
pub fn defers_index(rows: u64, cause_rows: u64) -> bool {
    rows >= MIN_DEFERRED_INDEX_ROWS && cause_rows < rows / RARE_CHANGE_RATIO
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last(rebuild_rows: u64, input_rows: u64) -> DeltaState {
        DeltaState { rebuild_rows, input_rows, ..DeltaState::default() }
    }

    #[test]
    fn a_table_is_small_by_what_its_rebuild_reads() {
        let is_small = |last: Option<DeltaState>, input_rows| Costs::new(Mode::Cost, last.as_ref(), input_rows).is_small();
        assert!(is_small(None, 100) && !is_small(None, 1_000_000));
        assert!(!is_small(Some(last(0, 0)), 1_000_000), "its inputs were empty at its first build");
        assert!(!is_small(Some(last(100, 100)), 1_000_000), "its inputs have grown");
        assert!(is_small(Some(last(100, 1_000_000)), 2_000_000), "it reads a narrow key range");
        assert!(is_small(Some(last(15_000, 15_000)), 15_000) && !is_small(Some(DeltaState { stamp: 1, ..last(15_000, 15_000) }), 15_000));
        assert!(!Costs::new(Mode::Delta, None, 0).is_small());
    }

    #[test]
    fn a_run_reads_few_changes_if_the_versions_suggest_too_many() {
        let costs = |mode, input_rows| Costs::new(mode, Some(&last(8_000_000, 8_000_000)), input_rows);
        assert_eq!(costs(Mode::Cost, 8_000_000).max_changes(10), 1_000_000);
        assert_eq!(costs(Mode::Cost, 8_000_000).max_changes(8_000_000), 40_000);
        assert_eq!(costs(Mode::Cost, 16_000_000).max_changes(1), 80_000, "a bulk load has one sequence number");
        assert_eq!(costs(Mode::Delta, 8_000_000).max_changes(8_000_000), u64::MAX);
    }

    #[test]
    fn only_a_large_index_for_a_much_smaller_table_is_deferred() {
        assert!(defers_index(6_000_000, 10_000));
        assert!(!defers_index(6_000_000, 200_000) && !defers_index(6_000_000, 6_000_000) && !defers_index(900_000, 5));
    }

    #[test]
    fn runs_by_key_go_on_until_they_have_cost_a_rebuild() {
        let prefers = |mode, spent| Costs::new(mode, Some(&DeltaState { rows_since_rebuild: spent, ..last(50_000, 1) }), 1).prefers_keys();
        assert_eq!([prefers(Mode::Cost, 49_999), prefers(Mode::Cost, 50_000), prefers(Mode::Delta, 0)], [true, false, false]);
    }
}
