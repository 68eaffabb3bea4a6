//! Selects rows by the values of their cells, for an inferred key.

use crate::table::encode::KeyHash;
use bytes::Bytes;
use common::edit::EditCell;
use common::ids::FamilyId;
use common::row::Row;
use std::collections::BTreeSet;

/// Some keys, and where a row holds their columns.
pub(super) struct KeySet {
    pub hashes: BTreeSet<KeyHash>,
    pub cells: Vec<(FamilyId, Bytes)>,
}

impl KeySet {
    pub fn has_stored(&self, row: &Row) -> bool {
        let find = |(family, qualifier): &(FamilyId, Bytes)| row.cells.iter().find(|c| c.family == *family && c.qualifier == *qualifier);
        self.hashes.contains(&KeyHash::of_cells(self.cells.iter().map(|cell| find(cell).map(|cell| &cell.value[..]))))
    }

    pub fn has_packed(&self, cells: &[u8]) -> bool {
        let find = |(family, qualifier): &(FamilyId, Bytes)| {
            EditCell::unpack(cells).flatten().find(|c| c.family == *family && c.qualifier == &qualifier[..]).map(|cell| cell.value)
        };
        self.hashes.contains(&KeyHash::of_cells(self.cells.iter().map(find)))
    }
}
