//! Column projection for very long column lists: tablets return a superset, and the gateway drops the extra cells in linear time.

use bytes::Bytes;
use common::ids::FamilyId;
use common::row::{Cell, Columns, Row};
use std::collections::{BTreeSet, HashSet};

/// The requested families and columns.
#[derive(Debug)]
pub struct Projection(HashSet<(FamilyId, Option<Bytes>)>);

impl Projection {
    /// Splits `columns` into the columns to ask tablets for and, if these are more, the projection to apply to their rows.
    #[must_use]
    pub fn split(columns: Columns) -> (Columns, Option<Self>) {
        match (columns.coarsened(), columns) {
            (Some(superset), Columns::Some(list)) => (superset, Some(Self(list.into_iter().collect()))),
            (_, columns) => (columns, None),
        }
    }

    /// As [`Self::split`] for a reader that also needs the `extra` columns, and does not return them.
    #[must_use]
    pub fn with_extra(columns: Columns, extra: Vec<(FamilyId, Option<Bytes>)>) -> (Columns, Option<Self>) {
        match columns {
            Columns::Some(list) if !extra.is_empty() => {
                let requested = Self(list.iter().cloned().collect());
                let all: BTreeSet<_> = list.into_iter().chain(extra).collect();
                (Self::split(Columns::Some(all.into_iter().collect())).0, Some(requested))
            }
            columns => Self::split(columns),
        }
    }

    /// The row with its requested cells; `None` if it has none, unless `keep_empty`.
    #[must_use]
    pub fn apply(&self, mut row: Row, keep_empty: bool) -> Option<Row> {
        let requested =
            |cell: &Cell| self.0.contains(&(cell.family, None)) || self.0.contains(&(cell.family, Some(cell.qualifier.clone())));
        row.cells.retain(requested);
        (keep_empty || !row.cells.is_empty()).then_some(row)
    }
}
