//! The comparison of a result that fits in memory: the encoded rows and the stored rows go in, and the edits come out.

use super::evaluate::{Computed, Rows};
use super::recompute::Refresh;
use crate::run_spec::RunSpec;
use crate::table::added_columns::AddedColumnsDelta;
use crate::table::diff::{Diff, DiffBuilder, Scope};
use crate::table::encode::Output;
use crate::table::merge_diff::MergeDiffBuilder;
use crate::table::merge_parts::Fold;
use crate::table::scd2_diff::Scd2DiffBuilder;
use crate::table::snapshot::{MAX_KEYS, TargetSnapshot};
use common::row::Row;
use common::time::Micros;
use common::{Error, Result};
use derived::artifact::Strategy;
use futures::TryStreamExt;
use futures::stream::BoxStream;

/// The edits that turn the stored rows of `refresh` into the computed ones. New cells get the timestamp `at`.
///
/// # Errors
/// The errors of cluster reads, and `InvalidArgument` for rows that break the table's strategy.
pub async fn difference(base: &TargetSnapshot<'_>, work: &RunSpec, computed: Computed, refresh: &dyn Refresh, at: Micros) -> Result<Diff> {
    let windows = work.windows();
    let window = work.artifact.window.as_ref();
    match computed.rows {
        Rows::Plain(rows) => {
            if let Strategy::Scd2(spec) = &work.artifact.strategy {
                let mut versions = Scd2DiffBuilder::new(work, spec, &rows, at)?;
                each(base.rows(None), |row| versions.stored(row)).await?;
                return versions.finish();
            }
            let scope = window.map_or(Scope::Whole, |w| Scope::Windows(&windows, w));
            let mut comparison = DiffBuilder::new(&work.table, scope, &rows, at);
            each(refresh.stored_rows(base, work, &rows), |row| comparison.stored(row)).await?;
            Ok(comparison.finish())
        }
        Rows::Parts(parts) => {
            let Strategy::Merge(rules) = &work.artifact.strategy else {
                return Err(Error::internal(format!(
                    "table '{}': merge parts were produced for a table without the merge strategy",
                    work.table.name
                )));
            };
            let fold = Fold { table: &work.table, rules };
            // Of one more than are read by themselves, all are.
            let keys = parts.keys().take(MAX_KEYS + 1).cloned().collect();
            let mut comparison = MergeDiffBuilder::new(&work.table, &windows, parts, &fold, at)?.frozen_until(work.frozen_until);
            let stored = match refresh.ranges() {
                Some(ranges) => base.rows_in(ranges, None),
                None => base.rows_with_parts(&windows, keys).await?,
            };
            each(stored, |row| comparison.stored(row)).await?;
            comparison.finish()
        }
    }
}

/// The edits that add the columns in `rows` to the stored rows. `None` if the table has other rows.
///
/// # Errors
/// The errors of cluster reads.
pub async fn added_cells(base: &TargetSnapshot<'_>, work: &RunSpec, rows: &Output, at: Micros) -> Result<Option<Diff>> {
    let (windows, mut widening) = (work.windows(), AddedColumnsDelta::new(work, rows, at));
    each(base.rows(work.artifact.window.as_ref().map(|w| (w, &windows))), |row| widening.stored(row)).await?;
    Ok(widening.finish())
}

async fn each(mut batches: BoxStream<'static, Result<Vec<Row>>>, mut take: impl FnMut(Row) -> Result<()>) -> Result<()> {
    while let Some(rows) = batches.try_next().await? {
        rows.into_iter().try_for_each(&mut take)?;
    }
    Ok(())
}
