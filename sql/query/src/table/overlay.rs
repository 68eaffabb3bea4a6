//! Overlays: a stored table and the rows that a transaction has changed go in, and the table as that transaction sees it comes out.

use super::TabletTable;
use common::schema::Table;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::catalog::TableProvider;
use datafusion::common::{Column, JoinType, NullEquality, Result};
use datafusion::datasource::{ViewTable, provider_as_source};
use datafusion::logical_expr::{Expr, LogicalPlanBuilder};
use sql_dialect::declared;
use std::sync::Arc;

/// The column of an overlay that is false for a deleted row. The others are those of [`keyed_schema`].
pub const EXISTS_COLUMN: &str = "$exists";

/// The names of the columns that identify a row, including a hidden row id.
#[must_use]
pub fn key_columns(table: &Table) -> Vec<String> {
    let parts = table.key_schema().unsalted().iter().map(|part| part.name.clone());
    parts.chain(table.key.is_empty().then(|| Table::ROW_KEY.to_owned())).collect()
}

/// The columns of `SELECT *`, followed by the hidden ones among [`key_columns`].
#[must_use]
pub fn keyed_schema(table: &Table) -> SchemaRef {
    let hidden = table.key_schema().unsalted().iter().filter(|part| part.hidden);
    let hidden = hidden.map(|part| Arc::new(common::value::arrow_field(&part.name, part.codec.ty, part.codec.nullable)));
    Arc::new(Schema::new(table.arrow_schema().fields().iter().cloned().chain(hidden).collect::<Vec<_>>()))
}

/// The rows of a table that a transaction has changed.
#[derive(Clone, Debug)]
pub(crate) struct Overlay {
    pub rows: RecordBatch,
    /// Whether the transaction has truncated the table before.
    pub is_whole: bool,
}

impl TabletTable {
    /// The same table with its [`keyed_schema`]. The caller must have unrestricted access.
    pub(crate) fn with_hidden_key(self) -> Self {
        Self { schema: keyed_schema(&self.table), ..self }
    }

    /// A view in which `changed` replaces the rows with the same keys. The caller must have unrestricted access.
    pub(crate) fn overlaid(self, Overlay { rows: changed, is_whole }: &Overlay) -> Result<ViewTable> {
        let (schema, key) = (self.schema.clone(), key_columns(&self.table));
        let column = |side: &str, name: &str| Column::new(Some(side), name);
        let shown = |side: &str| schema.fields().iter().map(|field| Expr::Column(column(side, field.name()))).collect::<Vec<_>>();
        let keys = |side: &str| key.iter().map(|name| column(side, name)).collect::<Vec<_>>();
        let scan = |name: &str, table: Arc<dyn TableProvider>| LogicalPlanBuilder::scan(name, provider_as_source(table), None);
        let changed = scan("changed", Arc::new(declared::in_memory(&self.table.spec, changed.schema(), vec![changed.clone()])?))?;
        let on = (keys("changed"), keys("stored"));
        let stored = scan("stored", Arc::new(self.clone().with_hidden_key()))?.build()?;
        let kept = changed.clone().join_detailed(stored, JoinType::RightAnti, on, None, NullEquality::NullEqualsNull)?;
        let written = changed.filter(Expr::Column(column("changed", EXISTS_COLUMN)))?.project(shown("changed"))?;
        let all = if *is_whole { written } else { kept.project(shown("stored"))?.union(written.build()?)? };
        Ok(ViewTable::new(declared::with_casts(&self, all)?, None))
    }
}
