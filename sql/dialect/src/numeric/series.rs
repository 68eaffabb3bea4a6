//! Tells a `generate_series` of bigints from one of integers. Both have 64 bits here, and a plan does not keep their arguments.

use async_trait::async_trait;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::logical_expr::{Expr, TableScan, TableType, lit};
use datafusion::physical_plan::ExecutionPlan;
use std::fmt;
use std::sync::Arc;

/// The annotation of a wide series. No column has this name.
const WIDE: &str = "\0wide";

/// Marks a series whose arguments are not all of the type `integer`.
pub(super) fn wide(rows: Arc<dyn TableProvider>) -> Arc<dyn TableProvider> {
    Arc::new(WideSeries { rows, mark: lit(true) })
}

/// Whether a scan reads a series that has 32 bits in PostgreSQL.
pub(super) fn is_narrow(scan: &TableScan) -> bool {
    scan.table_name.table().eq_ignore_ascii_case("generate_series()") && scan.source.get_column_default(WIDE).is_none()
}

struct WideSeries {
    rows: Arc<dyn TableProvider>,
    mark: Expr,
}

/// The fingerprint of a definition takes the arguments of the series from this text.
impl fmt::Debug for WideSeries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.rows, f)
    }
}

#[async_trait]
impl TableProvider for WideSeries {
    fn schema(&self) -> SchemaRef {
        self.rows.schema()
    }

    fn table_type(&self) -> TableType {
        self.rows.table_type()
    }

    fn get_column_default(&self, column: &str) -> Option<&Expr> {
        (column == WIDE).then_some(&self.mark)
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.rows.scan(state, projection, filters, limit).await
    }
}
