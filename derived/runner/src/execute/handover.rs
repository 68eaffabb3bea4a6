//! Handover of changes: a delta passes its changed rows to the deltas of its readers, which then need no change scan.
//!
//! The rows travel as Arrow IPC through the gateway, which keeps them briefly. A reader that lacks a version or a column scans instead.

use super::key_layout::is_lossless;
use crate::run_spec::{PinnedInput, RunSpec};
use crate::table::encode::has_tie_break;
use bytes::Bytes;
use common::ids::{SchemaVersion, Seq, TableId};
use common::schema::{Table, arrow_type};
use common::value::ValueType;
use datafusion::arrow::array::{ArrayRef, AsArray, Int64Array, RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Int64Type, SchemaRef};
use datafusion::arrow::ipc::reader::StreamReader;
use datafusion::arrow::ipc::writer::StreamWriter;
use delta::Weighted;
use derived::artifact::Strategy;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The limits of one gateway.
const MAX_BYTES: usize = 64 << 20;
const MAX_VERSIONS: usize = 256;
/// Larger changes are not handed over.
const MAX_VERSION_BYTES: usize = MAX_BYTES / 4;
/// No row stays in memory for longer, so an erasure need not remove any.
const KEPT_FOR: Duration = Duration::from_secs(30);

/// What one run gets and gives.
#[derive(Debug, Default)]
pub struct Handover {
    /// The changes of each version of some inputs, from the run's cursor to its pin.
    pub received: Vec<(TableId, Bytes)>,
    /// Whether the table has readers.
    pub is_wanted: bool,
    /// The changes of the run's own version.
    pub given: Option<Bytes>,
}

impl Handover {
    /// Gives the changes of a delta's result, in those columns that are stored exactly as they were computed.
    pub(super) fn give(&mut self, work: &RunSpec, changes: &Weighted) {
        let is_stored_whole = work.artifact.strategy == Strategy::Replace && work.artifact.window.is_none();
        if self.is_wanted && is_stored_whole && changes.bytes() <= MAX_VERSION_BYTES {
            self.given = encode(&work.table, changes);
        }
    }

    /// The changes of an input in the columns of `schema`, if it has received them.
    pub(super) fn changes_of(&self, input: &Table, schema: &SchemaRef) -> Option<Weighted> {
        let versions = self.received.iter().filter(|(table, _)| *table == input.id);
        let versions = versions.map(|(_, encoded)| decode(encoded, schema)).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())?;
        // As in a change scan, a row that was written and replaced is left out. So is an update of other columns under the same key.
        let may_cancel = versions.len() > 1 || !has_tie_break(input);
        let all = Weighted::concat(schema, versions).ok()?;
        if may_cancel { all.consolidate().ok() } else { Some(all) }
    }
}

/// The weights come first.
fn encode(table: &Table, changes: &Weighted) -> Option<Bytes> {
    let (batch, weights) = (changes.batch(), Arc::new(Int64Array::from(changes.weights().to_vec())) as ArrayRef);
    let stored = |(name, values): (&String, &ArrayRef)| {
        let cell = table.column(name).map(|column| column.ty);
        let ty = cell.or_else(|| table.key_part(name).map(|(_, part)| part.codec.ty))?;
        // A key stores -0 as 0.
        let is_exact =
            is_lossless(values.data_type(), ty) || (cell == Some(ValueType::Float64) && *values.data_type() == DataType::Float64);
        Some((name.clone(), cast(values, &arrow_type(ty)).ok().filter(|_| is_exact && ty != ValueType::Uuid)?))
    };
    let columns = batch.schema_ref().fields().iter().map(|field| field.name()).zip(batch.columns()).filter_map(stored);
    let batch = RecordBatch::try_from_iter([(String::new(), weights)].into_iter().chain(columns)).ok()?;
    let mut writer = StreamWriter::try_new(Vec::with_capacity(changes.bytes() + 4096), batch.schema_ref()).ok()?;
    writer.write(&batch).ok()?;
    Some(writer.into_inner().ok()?.into())
}

fn decode(encoded: &[u8], schema: &SchemaRef) -> Option<Weighted> {
    let batch = StreamReader::try_new(encoded, None).ok()?.next()?.ok()?;
    let columns = schema.fields().iter().map(|field| batch.column_by_name(field.name()).cloned()).collect::<Option<Vec<_>>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    let weights = batch.column(0).as_primitive_opt::<Int64Type>()?.values().to_vec();
    Weighted::new(RecordBatch::try_new_with_options(schema.clone(), columns, &options).ok()?, weights).ok()
}

/// The changes that one version of a table has made to the version before.
struct Version {
    table: (TableId, SchemaVersion),
    version: Seq,
    changes: Bytes,
}

/// The latest changes of one gateway's deltas, oldest first. The lock is never held across an await.
#[derive(Default)]
pub struct RecentChanges(Arc<Mutex<VecDeque<Version>>>);

impl RecentChanges {
    /// Takes the changes of a published version, if its run has given any.
    pub fn add(&self, table: &Table, version: Seq, changes: Option<Bytes>) {
        let (mut all, table) = (self.0.lock(), (table.id, table.schema_version));
        // After a restore, a table can have a version number again.
        all.retain(|kept| kept.table.0 != table.0 || kept.version < version);
        let Some(changes) = changes else { return };
        all.push_back(Version { table, version, changes });
        while all.len() > MAX_VERSIONS || all.iter().map(|kept| kept.changes.len()).sum::<usize>() > MAX_BYTES {
            all.pop_front();
        }
        let all = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            tokio::time::sleep(KEPT_FOR).await;
            if let Some(all) = all.upgrade() {
                all.lock().retain(|kept| (kept.table, kept.version) != (table, version));
            }
        });
    }

    /// The changes of those inputs of a run of which it has every version since the cursor.
    pub fn for_run(&self, work: &RunSpec) -> Vec<(TableId, Bytes)> {
        let of_input = |input: &PinnedInput| {
            let (since, pin) = (input.since.as_ref()?.single()?, input.version.single()?);
            self.between(&input.table, since, pin).filter(|_| input.table.max_age().is_none())
        };
        work.inputs.iter().filter(|_| work.delta.as_ref().is_some_and(|last| last.stamp != 0)).filter_map(of_input).flatten().collect()
    }

    fn between(&self, table: &Table, since: Seq, pin: Seq) -> Option<Vec<(TableId, Bytes)>> {
        let all = self.0.lock();
        let own = all.iter().filter(|kept| kept.table == (table.id, table.schema_version) && since < kept.version && kept.version <= pin);
        let found: Vec<_> = own.map(|kept| (table.id, kept.changes.clone())).collect();
        (Some(found.len() as u64) == pin.0.checked_sub(since.0)).then_some(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::schema::TableKind;
    use datafusion::arrow::array::{Float64Array, Int32Array};
    use datafusion::arrow::datatypes::Schema;

    fn table() -> Table {
        let spec = serde_json::json!({"name": "a.b", "key": [{"k": "int64"}], "columns": {"n": "int64", "rounded": "int64"}});
        Table::create(TableId(1), TableKind::Derived, serde_json::from_value(spec).unwrap()).unwrap()
    }

    fn version(rows: &[(i32, i32, i64)]) -> (TableId, Bytes) {
        let column = |of: fn(&(i32, i32, i64)) -> i32| Arc::new(Int32Array::from_iter_values(rows.iter().map(of))) as ArrayRef;
        let rounded = Arc::new(Float64Array::from_value(0.5, rows.len())) as ArrayRef;
        let batch = RecordBatch::try_from_iter([("k", column(|row| row.0)), ("n", column(|row| row.1)), ("rounded", rounded)]).unwrap();
        (TableId(1), encode(&table(), &Weighted::new(batch, rows.iter().map(|row| row.2).collect()).unwrap()).unwrap())
    }

    #[test]
    fn versions_add_up_in_the_stored_types_and_inexact_columns_are_scanned() {
        let received = vec![version(&[(1, 10, -1), (1, 11, 1)]), version(&[]), version(&[(1, 11, -1), (1, 12, 1)])];
        let (handover, table) = (Handover { received, ..Handover::default() }, table());
        let only = |name| Arc::new(Schema::new(vec![table.arrow_schema().field_with_name(name).unwrap().clone()]));
        let changes = handover.changes_of(&table, &only("n")).unwrap();
        assert_eq!((&changes.batch().column(0).as_primitive::<Int64Type>().values()[..], changes.weights()), (&[10, 12][..], &[-1, 1][..]));
        assert!(handover.changes_of(&table, &only("k")).unwrap().is_empty());
        assert!(handover.changes_of(&table, &only("rounded")).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn a_reader_gets_all_its_versions_or_none_and_rows_do_not_stay() {
        let (recent, table) = (RecentChanges::default(), table());
        let count = |since, pin| recent.between(&table, Seq(since), Seq(pin)).map(|found| found.len());
        (2..=6).for_each(|version| recent.add(&table, Seq(version), (version != 4).then(Bytes::new)));
        assert_eq!([count(1, 3), count(4, 6), count(0, 3), count(2, 5), count(5, 7)], [Some(2), Some(2), None, None, None]);
        recent.add(&table, Seq(5), None);
        assert_eq!([count(1, 3), count(4, 5), count(5, 6)], [Some(2), None, None]);
        tokio::time::sleep(2 * KEPT_FOR).await;
        assert!(recent.0.lock().is_empty());
    }
}
