//! Statement inputs: rows that a gateway sends with a query, for DML and for transactions that read their own writes.

use crate::catalog::Datasets;
use crate::error::from_datafusion;
use common::ids::TableId;
use common::schema::{SqlType, TableSpec};
use common::value::{ValueType, arrow_field};
use common::{Error, Result};
use datafusion::arrow::array::{AsArray, RecordBatch, StructArray};
use datafusion::arrow::datatypes::{Field, Schema};
use datafusion::catalog::{CatalogProvider, MemoryCatalogProvider, MemorySchemaProvider, SchemaProvider};
use datafusion::common::ScalarValue;
use datafusion::common::utils::SingleRowListArrayBuilder;
use datafusion::datasource::MemTable;
use datafusion::execution::session_state::SessionState;
use serde::{Deserialize, Serialize};
use std::any::Any;
use std::sync::Arc;

/// The catalog of [`Input::Target`].
pub const TARGET_CATALOG: &str = "$target";

/// The role of a batch of rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Input {
    /// They replace the stored rows of a table that have the same keys.
    Overlay(TableId),
    /// As `Overlay`, but only in [`TARGET_CATALOG`], where tables also show their hidden keys. It must follow the overlays.
    Target(TableId),
    /// They are a table with this catalog, dataset and name.
    Table([String; 3]),
    /// As `Overlay`, but they replace all stored rows.
    Replacement(TableId),
}

impl Input {
    /// A batch as the one parameter in which it travels.
    #[must_use]
    pub fn pack(rows: RecordBatch) -> ScalarValue {
        SingleRowListArrayBuilder::new(Arc::new(StructArray::from(rows))).build_list_scalar()
    }
}

fn unpack(value: &ScalarValue) -> Option<RecordBatch> {
    let ScalarValue::List(list) = value else { return None };
    Some(list.value(0).as_struct_opt()?.into())
}

/// Adds the inputs to a session. `values` has their packed rows.
pub(super) fn register(session: &SessionState, inputs: &[Input], values: &[ScalarValue]) -> Result<()> {
    let (catalogs, default) = (session.catalog_list(), session.config_options().catalog.default_catalog.as_str());
    let invalid = || Error::internal("an input of a statement is invalid");
    for (at, input) in inputs.iter().enumerate() {
        let rows = values.get(at).and_then(unpack).ok_or_else(invalid)?;
        let stored = catalogs.catalog(default).ok_or_else(invalid)?;
        let stored = (stored.as_ref() as &dyn Any).downcast_ref::<Datasets>().ok_or_else(invalid)?;
        let (name, catalog): (&str, Arc<dyn CatalogProvider>) = match input {
            Input::Overlay(table) => (default, Arc::new(stored.with_overlay(*table, rows))),
            Input::Replacement(table) => (default, Arc::new(stored.with_replacement(*table, rows))),
            Input::Target(table) => (TARGET_CATALOG, Arc::new(Datasets { shows_hidden_keys: true, ..stored.with_overlay(*table, rows) })),
            Input::Table([catalog, dataset, name]) => (catalog, catalog_of(dataset, name, rows).map_err(|e| from_datafusion(&e))?),
        };
        catalogs.register_catalog(name.to_owned(), catalog);
    }
    Ok(())
}

fn catalog_of(dataset: &str, name: &str, rows: RecordBatch) -> datafusion::common::Result<Arc<dyn CatalogProvider>> {
    let (catalog, tables) = (MemoryCatalogProvider::new(), MemorySchemaProvider::new());
    tables.register_table(name.to_owned(), Arc::new(table_of(&rows)?))?;
    catalog.register_schema(dataset, Arc::new(tables))?;
    Ok(Arc::new(catalog))
}

/// The SQL types of the fields become those of the table.
fn table_of(rows: &RecordBatch) -> datafusion::common::Result<MemTable> {
    let (mut spec, mut fields) = (TableSpec::named(""), Vec::new());
    for field in rows.schema_ref().fields() {
        spec.sql_types.extend(SqlType::of_field(field).map(|ty| (field.name().clone(), ty)));
        let marks = ValueType::of_field(field).map(|ty| arrow_field("", ty, true).metadata().clone());
        fields.push(Field::clone(field).with_metadata(marks.unwrap_or_default()));
    }
    let rows = RecordBatch::try_new(Arc::new(Schema::new(fields)), rows.columns().to_vec())?;
    sql_dialect::declared::in_memory(&spec, rows.schema(), vec![rows])
}
