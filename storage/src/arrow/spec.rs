//! What a scan is asked for.

use super::position::ScanPosition;
use common::key::KeyRange;
use common::metrics::Counter;
use common::predicate::{KeySet, Predicate, TopN};
use common::row::ReadSpec;
use common::time::{Micros, TimeRange};
use std::sync::Arc;

/// Rows of a batch, if the scan leaves it to the engine: DataFusion's own batch size.
const BATCH_ROWS: usize = 8192;

/// The runtime filter of a join: a scan may drop the rows whose value in one output column is not among the keys.
#[derive(Clone, Debug)]
pub struct RuntimeFilter {
    /// The column's name. The filter is ignored if the scan does not return this column.
    pub column: String,
    /// The values that can match.
    pub keys: Arc<KeySet>,
    /// Counts the rows that fail the filter, in all blocks that the scan reads.
    pub dropped: Counter,
}

impl PartialEq for RuntimeFilter {
    fn eq(&self, other: &Self) -> bool {
        self.column == other.column && Arc::ptr_eq(&self.keys, &other.keys)
    }
}

/// A scan: which rows of a tablet, and what of each, as Arrow columns.
///
/// A typed row shows its newest values. All rows show that have a visible cell within `timestamps` in any column,
/// whichever columns are asked for.
#[derive(Clone, Debug, PartialEq)]
pub struct ScanSpec {
    /// The rows wanted, in any order. Empty: none.
    pub ranges: Vec<KeyRange>,
    /// Largest key first; needs `ordered` to mean anything.
    pub reverse: bool,
    /// Which cell timestamps.
    pub timestamps: TimeRange,
    /// Hint: rows outside this range of event times are not wanted. They may still be given.
    pub event_time: Option<TimeRange>,
    /// The time at which ages are judged, if that is not the present.
    pub aged_at: Option<Micros>,
    /// Rows at most, counted behind the predicates; 0 for all.
    pub row_limit: u64,
    /// Names of [`common::schema::Table::full_arrow_schema`], in the order of the output. Empty: rows are only counted.
    pub columns: Vec<String>,
    /// Conditions that all hold for each row given.
    pub predicates: Vec<Predicate>,
    /// Hints: rows that fail them may still be returned. With any of them, a batch may be empty. Ignored with a `row_limit`.
    pub runtime_filters: Vec<RuntimeFilter>,
    /// Hint: only the first rows in this order are needed. With it, a batch may be empty.
    /// Ignored with a `row_limit`, `reverse` or `runtime_filters`.
    pub top_n: Option<TopN>,
    /// Hint: the map of undeclared attributes needs only the entries with these names. Empty: all.
    pub attributes: Vec<String>,
    /// Whether batches may hold the arrays that [`common::row::compact`] accepts in place of those of the schema.
    pub compact: bool,
    /// Rows come in key order. Without it batches come as they lie in the SSTables, which costs less.
    pub ordered: bool,
    /// Rows of a batch at most. More: less work a row, more memory. Whole blocks, and rows of many blocks, may come as smaller batches.
    pub batch_rows: usize,
    /// Whether blocks that are read stay in the cache.
    pub fill_cache: bool,
    /// Updated with each batch, so that another scan can resume after it. Meaningful only with `ordered`.
    pub position: Option<ScanPosition>,
}

impl Default for ScanSpec {
    fn default() -> Self {
        Self {
            ranges: vec![KeyRange::ALL],
            reverse: false,
            timestamps: TimeRange::ALL,
            event_time: None,
            aged_at: None,
            row_limit: 0,
            columns: Vec::new(),
            predicates: Vec::new(),
            runtime_filters: Vec::new(),
            top_n: None,
            attributes: Vec::new(),
            compact: false,
            ordered: true,
            batch_rows: BATCH_ROWS,
            fill_cache: true,
            position: None,
        }
    }
}

impl ScanSpec {
    /// These columns of all rows.
    #[must_use]
    pub fn columns<S: Into<String>>(names: impl IntoIterator<Item = S>) -> Self {
        Self { columns: names.into_iter().map(Into::into).collect(), ..Self::default() }
    }

    /// These columns of the rows of a read; what it says of columns and versions is left out.
    #[must_use]
    pub fn rows_of(spec: ReadSpec, columns: Vec<String>) -> Self {
        let ReadSpec { ranges, reverse, timestamps, row_limit, event_time, .. } = spec;
        Self { ranges, reverse, timestamps, event_time, row_limit, columns, ..Self::default() }
    }
}
