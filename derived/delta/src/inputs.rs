//! What a step reads from its input tables: their changes, and their rows by key at the new version.

use crate::error::Result;
use crate::weighted::Weighted;
use common::time::Micros;
use datafusion::arrow::array::{ArrayRef, RecordBatch};
use datafusion::logical_expr::Expr;
use futures::future::BoxFuture;
use std::ops::RangeInclusive;

/// How rows are found by the values of some columns. The order is from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Path {
    /// By a prefix of the row key.
    Key,
    /// By a secondary index.
    Index,
    /// By reading the whole table.
    Scan,
}

/// The best access path for some columns of a table. It may use any subset of the columns.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Access {
    /// The kind of path.
    pub path: Path,
    /// The estimated number of rows that one key selects.
    pub rows_per_key: f64,
    /// The estimated number of rows in the table.
    pub table_rows: u64,
}

/// The access paths of the input tables. Tables are named `dataset.name`, as in the query.
pub trait AccessPaths: Send + Sync {
    /// The path for keys of these columns, in any order. Without columns, it is a scan. It is called often, and must not do I/O.
    fn access(&self, table: &str, columns: &[String]) -> Access;

    /// Whether the rows of one key of `columns` are stored in the order of `column`, so that a range of them is read alone.
    fn is_ordered(&self, _table: &str, _columns: &[String], _column: &str) -> bool {
        false
    }

    /// Whether the rows of one key prefix lie in many time slices, each of which costs a seek.
    fn is_sliced(&self, _table: &str) -> bool {
        false
    }
}

/// A request for the rows of a table that have one of some keys.
#[derive(Clone, Copy, Debug)]
pub struct Lookup<'a> {
    /// The table, as `dataset.name`.
    pub table: &'a str,
    /// The distinct columns of a key. None of them is a float, an interval or nested. Without columns, all rows are wanted.
    pub columns: &'a [String],
    /// One array for each of `columns`, of that column's type. The keys are distinct, and a null matches a null.
    pub keys: &'a [ArrayRef],
    /// A further column, with a range of its integers, days or microseconds for each key. Keys may then repeat.
    pub ranges: Option<(&'a str, &'a [RangeInclusive<i64>])>,
    /// The columns to return, in this order. They include `columns`, and can be none.
    pub output: &'a [String],
    /// Conditions on unqualified columns of `output`. The reader may omit the rows that fail one.
    pub filters: &'a [Expr],
    /// The reader should give up once it has read more rows than this.
    pub max_rows: u64,
}

/// The clock during one step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockMove {
    /// The time of the old rows and state.
    pub from: Micros,
    /// The time of the new ones.
    pub to: Micros,
    /// The time to which [`crate::DeltaPlan::move_output`] has moved the last operators. They stay there.
    pub output: Option<Micros>,
}

/// The input tables of one step, between an old and a new version.
///
/// It does not use `async_trait`, which would be slow to compile here: see `docs/design/build.md`.
pub trait Inputs: AccessPaths {
    /// It matters only to a plan that uses the clock.
    fn clock(&self) -> ClockMove;

    /// These columns of the changed rows: each old image with weight −1, and each new image with weight +1.
    ///
    /// It is called once for each table. `columns` can be empty, and an unchanged table may answer with any schema.
    fn changes<'a>(&'a self, table: &'a str, columns: &'a [String]) -> BoxFuture<'a, Result<Weighted>>;

    /// The requested rows at the new version, each once. Rows of other keys may be among them. `None` if `max_rows` was exceeded.
    fn lookup<'a>(&'a self, lookup: Lookup<'a>) -> BoxFuture<'a, Result<Option<Vec<RecordBatch>>>>;

    /// As [`Self::lookup`], but any row may be missing. A few rows of each key prove that it has matches, and spare the full lookup.
    fn some_matches<'a>(&'a self, _lookup: Lookup<'a>) -> BoxFuture<'a, Result<Vec<RecordBatch>>> {
        Box::pin(async move { Ok(Vec::new()) })
    }
}
