//! A view that is always optimized in the session that planned it.
//!
//! DataFusion inlines an ordinary view, so the rules of the reading session apply to it. That changes the view's results if the two
//! sessions have different SQL versions.

use crate::{bounded_memory, runtime_filter, shared_subplans};
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::datasource::{TableType, ViewTable};
use datafusion::execution::session_state::SessionState;
use datafusion::logical_expr::Expr;
use datafusion::physical_plan::ExecutionPlan;
use futures::future::BoxFuture;
use std::sync::Arc;

/// A view with its session. No predicate is pushed down into it.
#[derive(Debug)]
pub struct BoundView {
    view: ViewTable,
    session: SessionState,
}

impl BoundView {
    /// Binds a view to the session that planned it.
    #[must_use]
    pub fn new(view: ViewTable, session: SessionState) -> Self {
        Self { view, session }
    }
}

impl BoundView {
    fn plan_scan<'a>(
        &'a self,
        _: &'a dyn Session,
        projection: Option<&'a Vec<usize>>,
        filters: &'a [Expr],
        limit: Option<usize>,
    ) -> BoxFuture<'a, Result<Arc<dyn ExecutionPlan>>> {
        Box::pin(async move {
            // The reading query optimizes this plan again, installs its own filters and operators, and may distribute it.
            let plan = runtime_filter::remove(self.view.scan(&self.session, projection, filters, limit).await?)?;
            shared_subplans::remove(bounded_memory::remove(plan)?)
        })
    }
}

impl TableProvider for BoundView {
    fn schema(&self) -> SchemaRef {
        self.view.schema()
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    delegate_async!(scan = plan_scan);
}
