//! Row images: the newest cells of a row, in the order of a read. `None` is a row that does not exist.

use bytes::Bytes;
use common::conditional::{CellTest, Predicate, ValueTest};
use common::ids::FamilyId;
use common::key::KeyRange;
use common::row::{Cell, ColumnRange, Columns, Mutation, Row, RowMutation};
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

/// The condition that SQL still sees this image.
pub fn unchanged(table: &Table, row: Option<&Row>) -> Predicate {
    let absent = |test| Predicate::Not(Box::new(Predicate::Cell(test)));
    let equal = |cell: &Cell| Predicate::Cell(CellTest::newest(cell.family, cell.qualifier.clone(), ValueTest::equals(cell.value.clone())));
    let Some(row) = row else { return absent(CellTest::exists()) };
    let mut tests = vec![Predicate::Cell(CellTest::exists())];
    tests.extend(table.columns.iter().map(|column| match position(&row.cells, column.family, &column.stored()) {
        Ok(at) => equal(&row.cells[at]),
        Err(_) => absent(CellTest::newest(column.family, column.stored(), ValueTest::Any)),
    }));
    for family in table.families.iter().map(|family| family.id).filter(|id| table.key.is_empty() || table.undeclared == Some(*id)) {
        tests.extend(named_cells(row, family).map(|(_, cell)| equal(cell)));
        tests.push(absent(CellTest { columns: Columns::Ranges(gaps(row, family)), ..CellTest::exists() }));
    }
    Predicate::All(tests)
}

/// The undeclared columns of a family in which a row has no cell.
fn gaps(row: &Row, family: FamilyId) -> Vec<ColumnRange> {
    let (mut start, mut ranges) = (StoredQualifier::Named(Bytes::new()).encode(), Vec::new());
    for (_, cell) in named_cells(row, family) {
        ranges.extend((start < cell.qualifier).then(|| ColumnRange { family, start, end: Some(cell.qualifier.clone()) }));
        start = KeyRange::single(&cell.qualifier).end.unwrap_or_default();
    }
    ranges.push(ColumnRange { family, start, end: None });
    ranges
}
