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

impl Entry {
    /// The memory that it takes, in bytes.
    pub fn weight(&self) -> usize {
        size_of::<Self>() + self.route.len() + self.key.len() + self.body.len()
    }

    /// The entries of a batch.
    ///
    /// # Errors
    /// `Internal` for a batch of another schema.
    pub fn all(batch: &RecordBatch) -> Result<Vec<Self>> {
        Self::read(batch).ok_or_else(|| Error::internal("a stage of the run received rows of an unknown format"))
    }

    fn read(batch: &RecordBatch) -> Option<Vec<Self>> {
        let [routes, kinds, keys, times, bodies] = batch.columns() else { return None };
        let (routes, keys, bodies) = (binary(routes)?, binary(keys)?, binary(bodies)?);
        let (kinds, times) = (kinds.as_primitive_opt::<UInt8Type>()?, times.as_primitive_opt::<Int64Type>()?);
        let entry = |(row, ((route, key), body)): (usize, ((Bytes, Bytes), Bytes))| {
            let key = if key.is_empty() { route.clone() } else { key };
            Some(Self { route, kind: *KINDS.get(usize::from(kinds.value(row)))?, key, time: Micros(times.value(row)), body })
        };
        routes.into_iter().zip(keys).zip(bodies).enumerate().map(entry).collect()
    }
}

/// The values of a binary column, as slices of one copy of its data.
fn binary(array: &ArrayRef) -> Option<Vec<Bytes>> {
    let array = array.as_binary_opt::<i32>()?;
    let offsets = array.value_offsets();
    let (first, last) = (*offsets.first()? as usize, *offsets.last()? as usize);
    let data = Bytes::copy_from_slice(&array.value_data()[first..last]);
    Some(offsets.iter().zip(&offsets[1..]).map(|(start, end)| data.slice(*start as usize - first..*end as usize - first)).collect())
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
