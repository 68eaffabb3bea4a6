//! Row keys of metrics tables: labels are normalized before routing, so that each spelling of them is the same series.
//! A delete by key cannot reach the samples that only the roll-ups still have.

use common::key::KeyRange;
use common::row::{Mutation, RowMutation};
use common::schema::Table;
use common::time::Micros;
use common::{Error, Result};
use series_model::{key, labels};

/// Normalizes and checks a row.
pub(super) fn prepare(table: &Table, row: &mut RowMutation) -> Result<()> {
    normalize_key(row)?;
    row.check()?;
    if row.mutations.iter().any(|mutation| matches!(mutation, Mutation::Set { .. })) {
        return Ok(());
    }
    kept_rollups(table, &KeyRange::single(&row.key)).map_or(Ok(()), |why| Err(Error::invalid(why)))
}

/// Explains that a delete of `range` leaves roll-ups of its samples. `None` if it has no expired hour.
#[must_use]
pub fn kept_rollups(table: &Table, range: &KeyRange) -> Option<String> {
    let expired = table.rollup_boundary().map(|_| table.expired_before()).filter(|expired| *expired > Micros::MIN)?;
    let is_recent = key::parse(&range.start).is_some_and(|(_, _, time)| {
        let series = &range.start[..range.start.len() - size_of::<i64>()];
        expired.0 <= time && KeyRange::prefix(series).covers(range)
    });
    let name = &table.name;
    (!is_recent)
        .then(|| format!("deleting rows leaves the roll-ups of '{name}' before {expired}: use POST /api/v1/admin/tsdb/delete_series"))
}

/// Rewrites the labels in a row's key to their canonical form. A key that has no labels is left for the tablet to refuse.
fn normalize_key(row: &mut RowMutation) -> Result<()> {
    if let Some((name, text, time)) = key::parse(&row.key)
        && !labels::is_canonical(text)
    {
        let canonical = labels::normalize(text).map_err(|e| Error::invalid(format!("field 'labels': {e}")))?;
        row.key = key::row_key(name, &canonical, time).into();
    }
    Ok(())
}
