//! Encodes the stages of a run as rows of `system.run_stages`.

use super::{count, cpu, json, row, text};
use common::Result;
use common::row::RowMutation;
use common::schema::Table;
use common::value::Value;
use protocol::catalog::{RunRecord, RunStage};

/// A stage with its run and its place in it.
pub(super) type Placed<'a> = (&'a RunRecord, u64, &'a RunStage);

/// The stages of a run.
pub(super) fn of(run: &RunRecord) -> impl Iterator<Item = Placed<'_>> {
    (1..).zip(&run.stages).map(move |(position, stage)| (run, position, stage))
}

/// A stage as a row of `system.run_stages`.
pub(super) fn row_of(table: &Table, (run, position, stage): &Placed<'_>) -> Result<RowMutation> {
    let values = [
        ("stage", text(&stage.name)),
        ("started_at", Some(Value::Timestamp(stage.started_at))),
        ("duration_ms", Some(Value::Int64((stage.ended_at.0 - stage.started_at.0) / 1000))),
        ("rows", count(stage.rows)),
        ("cpu_ms", cpu(stage.cost)),
        ("bytes_read", count(stage.cost.bytes_read)),
        ("object_requests", count(stage.cost.object_requests)),
        ("tasks", count(stage.tasks.max(1))),
        ("servers", json(stage.servers.clone().into())),
        ("bytes_sent", count(stage.bytes_sent)),
    ];
    row(table, &[text(&run.table), count(run.run.0), count(*position)], stage.ended_at, values)
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;
    use common::schema::TableKind;
    use protocol::catalog::system_tables;

    #[test]
    fn stages_become_rows_with_every_column() {
        let table = Table::create(TableId(1), TableKind::System, system_tables().remove(1)).unwrap();
        let run = RunRecord { table: "a.b".into(), stages: vec![RunStage::default(); 2], ..RunRecord::default() };
        let rows: Vec<_> = of(&run).map(|stage| row_of(&table, &stage).unwrap()).collect();
        assert!(rows.iter().all(|r| r.mutations.len() == table.columns.len()));
        assert!(rows[0].key < rows[1].key);
    }
}
