//! A narrow view of a wide table: the columns that a query names, and its bundles.

use boxed::boxed;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::error::Result;
use datafusion::functions::core::r#struct;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown, TableType};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::{PhysicalExpr, ScalarFunctionExpr};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::projection::ProjectionExec;
use std::collections::BTreeSet;
use std::sync::Arc;

/// No column of a table begins with it, as names cannot contain NUL.
const BUNDLE_PREFIX: &str = "\0bundle ";

pub fn bundle_name(number: usize) -> String {
    format!("{BUNDLE_PREFIX}{number}")
}

pub fn is_bundle(name: &str) -> bool {
    name.starts_with(BUNDLE_PREFIX)
}

/// The columns of a [`BundledTable`], as positions in the wide table.
#[derive(Debug)]
pub struct Layout {
    /// Columns that keep their names.
    pub named: Vec<usize>,
    /// The members of each bundle. Bundles come after the named columns.
    pub bundles: Vec<Vec<usize>>,
}

impl Layout {
    /// The columns of the wide table that one column of the narrow table consists of.
    fn sources(&self, column: usize) -> &[usize] {
        self.named.get(column).map_or_else(|| self.bundles[column - self.named.len()].as_slice(), std::slice::from_ref)
    }
}

/// A table with the columns of a [`Layout`].
#[derive(Debug)]
pub struct BundledTable {
    wide: Arc<dyn TableProvider>,
    layout: Layout,
    schema: SchemaRef,
}

impl BundledTable {
    pub fn new(wide: Arc<dyn TableProvider>, layout: Layout) -> Self {
        let all = wide.schema();
        let fields = |positions: &[usize]| -> Vec<FieldRef> { positions.iter().map(|at| all.fields()[*at].clone()).collect() };
        let bundle =
            |(number, members): (usize, &Vec<usize>)| Field::new(bundle_name(number), DataType::Struct(fields(members).into()), false);
        let mut columns = fields(&layout.named);
        columns.extend(layout.bundles.iter().enumerate().map(bundle).map(Arc::new));
        Self { wide, layout, schema: Arc::new(Schema::new(columns)) }
    }
}

impl BundledTable {
    #[boxed]
    async fn plan_scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let wanted = projection.cloned().unwrap_or_else(|| (0..self.schema.fields().len()).collect());
        let read: BTreeSet<usize> = wanted.iter().flat_map(|column| self.layout.sources(*column)).copied().collect();
        let read = Vec::from_iter(read);
        let scan = self.wide.scan(session, Some(&read), filters, limit).await?;
        let (scanned, options) = (scan.schema(), Arc::new(session.config_options().clone()));
        let source = |position: &usize| -> Arc<dyn PhysicalExpr> {
            let at = read.partition_point(|earlier| earlier < position);
            Arc::new(Column::new(scanned.field(at).name(), at))
        };
        let outputs = wanted.iter().map(|&column| {
            let (field, sources) = (&self.schema.fields()[column], self.layout.sources(column));
            let expr = match is_bundle(field.name()) {
                true => Arc::new(ScalarFunctionExpr::new(
                    "struct",
                    r#struct(),
                    sources.iter().map(source).collect(),
                    field.clone(),
                    options.clone(),
                )),
                false => source(&sources[0]),
            };
            (expr, field.name().clone())
        });
        Ok(Arc::new(ProjectionExec::try_new(outputs, scan)?) as Arc<dyn ExecutionPlan>)
    }
}

impl TableProvider for BundledTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        self.wide.supports_filters_pushdown(filters)
    }

    delegate_async!(scan = plan_scan);
}
