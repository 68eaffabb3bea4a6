//! Encodes a change record as a row of `system.changes`.

use super::{count, json, row, text, windows_json};
use common::Result;
use common::row::RowMutation;
use common::schema::Table;
use common::value::Value;
use protocol::catalog::ChangeRecord;

/// A change as a row of `system.changes`.
pub(super) fn row_of(table: &Table, record: &ChangeRecord) -> Result<RowMutation> {
    let author = &record.author;
    let said = |words: &str| if words.is_empty() { None } else { text(words) };
    let values = [
        ("kind", text(&record.kind)),
        ("environment", text(&record.environment)),
        ("tables", json(record.tables.clone().into())),
        ("windows", if record.windows.is_empty() { None } else { json(windows_json(&record.windows)) }),
        ("who", said(&author.who)),
        ("why", said(&author.why)),
        ("commit", said(&author.commit)),
        ("detail", record.detail.as_deref().and_then(text)),
    ];
    row(table, &[Some(Value::Timestamp(record.at)), count(record.change)], record.at, values)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;
    use common::schema::TableKind;
    use common::version::RangeSet;
    use protocol::catalog::{Author, system_tables};

    #[test]
    fn a_change_becomes_a_row_with_every_column() {
        let table = Table::create(TableId(1), TableKind::System, system_tables().remove(2)).unwrap();
        let author = Author { who: "ann".into(), why: "x".into(), commit: "c".into() };
        let (tables, detail) = (vec!["a.b".into()], Some("d".into()));
        let record = ChangeRecord { change: 3, tables, windows: RangeSet::all(), author, detail, ..ChangeRecord::default() };
        assert_eq!(row_of(&table, &record).unwrap().mutations.len(), table.columns.len());
    }
}
