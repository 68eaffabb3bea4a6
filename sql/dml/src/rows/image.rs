//! Row images: the newest cells of a row, in the order of a read. `None` is a row that does not exist.

use bytes::Bytes;
use common::ids::FamilyId;
use common::row::{Cell, Mutation, Row, RowMutation};
use common::schema::{StoredQualifier, Table};
use common::time::{Micros, TimeRange};

pub(crate) fn position(cells: &[Cell], family: FamilyId, qualifier: &Bytes) -> Result<usize, usize> {
    cells.binary_search_by(|cell| (cell.family, &cell.qualifier).cmp(&(family, qualifier)))
}

/// The undeclared cells of a family, with their names.
pub(super) fn named_cells(row: &Row, family: FamilyId) -> impl Iterator<Item = (Bytes, &Cell)> {
    row.cells.iter().filter(move |cell| cell.family == family).filter_map(|cell| match StoredQualifier::decode(&cell.qualifier) {
        Ok(StoredQualifier::Named(name)) => Some((name, cell)),
        _ => None,
    })
}

/// A row after a mutation that a statement has made.
pub(crate) fn applied(row: Option<Row>, change: &RowMutation) -> Option<Row> {
    let mut cells = row.map(|row| row.cells).unwrap_or_default();
    for mutation in &change.mutations {
        match mutation {
            Mutation::Set { family, qualifier, value, .. } => match position(&cells, *family, qualifier) {
                Ok(at) => cells[at].value = value.clone(),
                Err(at) => {
                    cells.insert(at, Cell { family: *family, qualifier: qualifier.clone(), timestamp: Micros(0), value: value.clone() })
                }
            },
            Mutation::DeleteColumn { family, qualifier, .. } => _ = position(&cells, *family, qualifier).map(|at| cells.remove(at)),
            Mutation::DeleteFamily { family } => cells.retain(|cell| cell.family != *family),
            Mutation::DeleteRow => cells.clear(),
            Mutation::Combine { .. } => {}
        }
    }
    (!cells.is_empty()).then(|| Row { key: change.key.clone(), cells })
}

/// The mutation that creates a row. Its nulls are explicit, so that they get no defaults.
pub(crate) fn whole(table: &Table, Row { key, cells }: Row) -> RowMutation {
    let nulls = table.columns.iter().filter(|column| position(&cells, column.family, &column.stored()).is_err());
    let mut mutations: Vec<_> = nulls
        .map(|column| Mutation::DeleteColumn { family: column.family, qualifier: column.stored(), timestamps: TimeRange::ALL })
        .collect();
    let timestamp = table.key_schema().event_time(&key);
    mutations.extend(cells.into_iter().map(|Cell { family, qualifier, value, .. }| Mutation::Set { family, qualifier, timestamp, value }));
    RowMutation { key, mutations }
}
