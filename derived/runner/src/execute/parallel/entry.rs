//! Shuffle entries: the one row format that all steps of a distributed run exchange, and its conversion to and from Arrow.

use bytes::Bytes;
use common::time::Micros;
use common::{Error, Result};
use datafusion::arrow::array::{ArrayRef, AsArray, BinaryBuilder, Int64Builder, RecordBatch, UInt8Builder};
use datafusion::arrow::datatypes::{DataType, Field, Int64Type, Schema, SchemaRef, UInt8Type};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use futures::stream::BoxStream;
use std::sync::{Arc, LazyLock};

const ROUTE: &str = "route";

static SCHEMA: LazyLock<SchemaRef> = LazyLock::new(|| {
    let (binary, kind, time) = (DataType::Binary, DataType::UInt8, DataType::Int64);
    let fields = [(ROUTE, binary.clone()), ("kind", kind), ("key", binary.clone()), ("time", time), ("body", binary)];
    Arc::new(Schema::new(fields.map(|(name, ty)| Field::new(name, ty, false)).to_vec()))
});

/// A stream of record batches.
pub type Batches = BoxStream<'static, Result<RecordBatch>>;

/// The schema of a batch of entries.
pub fn schema() -> SchemaRef {
    SCHEMA.clone()
}

/// The column by which entries are partitioned and sorted.
pub fn route_column() -> Arc<dyn PhysicalExpr> {
    Arc::new(Column::new(ROUTE, 0))
}

/// What an entry holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A row of the SQL's result. The body has its packed cells, or its packed values for a merge.
    Output,
    /// A row of the table at the base version. The body has its packed cells.
    Stored,
    /// A unique value of a row that the run writes. The route is the claim.
    ChangedClaim,
    /// A unique value of a row that the run leaves unchanged.
    UnchangedClaim,
    /// The body is a partition's summary, as JSON.
    Summary,
    /// A value that a row offers to the references within its table, after the run. The route is the claim.
    Target,
    /// Such a value of a row that the run overwrites or deletes.
    ReplacedTarget,
    /// A value that a row which the run writes references.
    ChangedReference,
    /// A value that an unchanged row references.
    UnchangedReference,
}

/// Indexed by discriminant.
const KINDS: [Kind; 9] = [
    Kind::Output,
    Kind::Stored,
    Kind::ChangedClaim,
    Kind::UnchangedClaim,
    Kind::Summary,
    Kind::Target,
    Kind::ReplacedTarget,
    Kind::ChangedReference,
    Kind::UnchangedReference,
];

/// One entry.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The shuffle key. Entries with the same route are processed together.
    pub route: Bytes,
    /// What it holds.
    pub kind: Kind,
    /// The row key.
    pub key: Bytes,
    /// The event time of an output row, or its window for a merge.
    pub time: Micros,
    /// See [`Kind`].
    pub body: Bytes,
}

/// The route, kind, key, time and body of an entry, as a batch has them.
pub type Fields<'a> = (&'a [u8], u8, &'a [u8], i64, &'a [u8]);

impl Entry {
    /// The entries of a batch.
    ///
    /// # Errors
    /// `Internal` for a batch of another schema.
    pub fn all(batch: &RecordBatch) -> Result<Vec<Self>> {
        fields(batch)?.map(|fields| Self::of(fields, Bytes::copy_from_slice)).collect()
    }

    /// The entry with these fields, whose bytes `keep` copies or shares.
    ///
    /// # Errors
    /// `Internal` for an unknown kind.
    pub fn of((route, kind, key, time, body): Fields<'_>, keep: impl Fn(&[u8]) -> Bytes) -> Result<Self> {
        let (kind, key) = (*KINDS.get(usize::from(kind)).ok_or_else(unknown_format)?, if key.is_empty() { route } else { key });
        Ok(Self { route: keep(route), kind, key: keep(key), time: Micros(time), body: keep(body) })
    }
}

/// The fields of each entry of a batch.
///
/// # Errors
/// `Internal` for a batch of another schema.
pub fn fields(batch: &RecordBatch) -> Result<impl Iterator<Item = Fields<'_>>> {
    if !batch.columns().iter().map(|column| column.data_type()).eq(SCHEMA.fields().iter().map(|field| field.data_type())) {
        return Err(unknown_format());
    }
    let [routes, keys, bodies] = [0, 2, 4].map(|at| batch.column(at).as_binary::<i32>());
    let (kinds, times) = (batch.column(1).as_primitive::<UInt8Type>(), batch.column(3).as_primitive::<Int64Type>());
    Ok((0..batch.num_rows()).map(move |row| (routes.value(row), kinds.value(row), keys.value(row), times.value(row), bodies.value(row))))
}

fn unknown_format() -> Error {
    Error::internal("a stage of the run received rows of an unknown format")
}

/// Builds a batch of entries.
#[derive(Default)]
pub struct EntryBuilder {
    routes: BinaryBuilder,
    kinds: UInt8Builder,
    keys: BinaryBuilder,
    times: Int64Builder,
    bodies: BinaryBuilder,
}

impl EntryBuilder {
    /// Adds an entry. A key that equals its route is not sent twice.
    pub fn push(&mut self, kind: Kind, route: &[u8], key: &[u8], time: Micros, body: &[u8]) {
        self.routes.append_value(route);
        self.kinds.append_value(kind as u8);
        self.keys.append_value(if key == route { &key[..0] } else { key });
        self.times.append_value(time.0);
        self.bodies.append_value(body);
    }

    /// The batch.
    ///
    /// # Errors
    /// `Internal` if Arrow rejects it.
    pub fn finish(mut self) -> Result<RecordBatch> {
        let columns: Vec<ArrayRef> = vec![
            Arc::new(self.routes.finish()),
            Arc::new(self.kinds.finish()),
            Arc::new(self.keys.finish()),
            Arc::new(self.times.finish()),
            Arc::new(self.bodies.finish()),
        ];
        RecordBatch::try_new(schema(), columns).map_err(|e| Error::internal(format!("cannot build a batch of a run's rows: {e}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_survive_a_sliced_batch() {
        let mut builder = EntryBuilder::default();
        builder.push(Kind::Output, b"first", b"other", Micros(1), b"skipped");
        builder.push(Kind::Stored, b"a", b"a", Micros(2), b"");
        builder.push(Kind::Summary, b"b", b"bc", Micros(-3), b"body");
        let entries = Entry::all(&builder.finish().unwrap().slice(1, 2)).unwrap();
        let fields: Vec<_> = entries.into_iter().map(|e| (e.kind, e.time.0, [e.route, e.key, e.body].join(&b'|'))).collect();
        assert_eq!(fields, [(Kind::Stored, 2, b"a|a|".to_vec()), (Kind::Summary, -3, b"b|bc|body".to_vec())]);
    }
}
