//! Matching by content: pairs the equal rows of two tables without a key, whose layouts put them in different orders.

use common::Result;
use common::row::Row;
use common::version::RangeSet;
use futures::TryStreamExt;
use runner::table::encode::OutputCell;
use runner::table::snapshot::TargetSnapshot;
use runner::table::stored_row::StoredRow;
use std::collections::HashMap;
use xxhash_rust::xxh3::xxh3_128;

/// The rows whose digests are in memory at once. A larger table takes several passes.
const PASS_ROWS: u64 = 2_000_000;

/// Gives `pair` each row of either table once, together with its equal in the other table if it has one.
///
/// # Errors
/// The errors of cluster reads, and those of `pair`.
pub async fn match_rows(
    [first, second]: &[TargetSnapshot<'_>; 2],
    mut pair: impl FnMut(Option<Row>, Option<Row>) -> Result<()>,
) -> Result<()> {
    let passes = second.records(&RangeSet::all()).await?.iter().map(|record| record.rows).sum::<u64>().div_ceil(PASS_ROWS).max(1);
    for pass in 0..passes {
        let mut unmatched: HashMap<u128, u64> = HashMap::new();
        each(second, (pass, passes), |digest, _| {
            *unmatched.entry(digest).or_default() += 1;
            Ok(())
        })
        .await?;
        let mut take = |digest| unmatched.get_mut(&digest).filter(|count| **count > 0).map(|count| *count -= 1).is_some();
        each(first, (pass, passes), |digest, row| pair(Some(row.clone()), take(digest).then_some(row))).await?;
        each(second, (pass, passes), |digest, row| if take(digest) { pair(None, Some(row)) } else { Ok(()) }).await?;
    }
    Ok(())
}

/// Visits the rows of one pass, with the digests of their cells.
async fn each(table: &TargetSnapshot<'_>, (pass, passes): (u64, u64), mut visit: impl FnMut(u128, Row) -> Result<()>) -> Result<()> {
    let mut batches = table.rows(None);
    while let Some(rows) = batches.try_next().await? {
        for row in rows {
            let digest = xxh3_128(&OutputCell::pack(&StoredRow::of(table.table, row.clone()).shown));
            if digest % u128::from(passes) == u128::from(pass) {
                visit(digest, row)?;
            }
        }
    }
    Ok(())
}
