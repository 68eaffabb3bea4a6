//! Row digests: what one stored row contributes to the counts and checksums of window records.

use super::encode::OutputCell;
use super::merge_diff::{qualifier_of, window_of};
use super::stored_row::{StoredRow, checksum};
use super::tally::RowDigest;
use common::Result;
use common::ids::FamilyId;
use common::row::Row;
use common::schema::Table;
use common::time::Micros;
use derived::artifact::OutputWindow;
use derived::definition::fold::Part;

/// The digest of a row, or those of its merge parts in the family `parts`.
///
/// # Errors
/// `Corrupt` if the row's time does not decode.
pub fn row_digests(table: &Table, window: Option<&OutputWindow>, parts: Option<FamilyId>, row: Row) -> Result<Vec<RowDigest>> {
    let stored = StoredRow::of(table, row);
    let digest = |time, cells: &[OutputCell]| RowDigest { time, checksum: checksum(&stored.key, &OutputCell::pack(cells)) };
    let Some(family) = parts else {
        return Ok(vec![digest(window.map_or(Ok(Micros::default()), |window| stored.time(table, window))?, &stored.shown)]);
    };
    let parts = stored.hidden.iter().filter(|cell| cell.family == family && cell.qualifier != qualifier_of(Part::BASE));
    parts.map(|part| Ok(digest(window_of(&part.qualifier)?, std::slice::from_ref(part)))).collect()
}
