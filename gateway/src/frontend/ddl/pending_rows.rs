//! What a DDL statement, which applies at once, needs of the uncommitted rows of its transaction.

use crate::admission::offload;
use common::Result;
use common::schema::Table;
use sql_dialect::ddl::{Ddl, ObjectKind, parse_in};
use std::sync::Arc;

/// The treatment of uncommitted rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingRows {
    /// The statement does not depend on them.
    Keep,
    /// It may read them, or change their tables.
    Commit,
    /// It is a `REFRESH`, which must run again after their commit.
    RefreshLater,
}

/// `named` are the written tables that the statement names, directly or through a view.
///
/// # Errors
/// Those of the syntax.
pub async fn pending_rows(sql: &str, database: String, named: &[Arc<Table>]) -> Result<PendingRows> {
    let text = sql.to_owned();
    let commits = match offload(text.len(), move || parse_in(&text, &database)).await? {
        Ddl::Refresh(_) => return Ok(PendingRows::RefreshLater),
        Ddl::Analyze(_) | Ddl::Vacuum(_) | Ddl::CreateSchema { .. } | Ddl::CreateTable { .. } | Ddl::CreateIndex { .. } => false,
        Ddl::Comment { .. } | Ddl::ChangeOwner { .. } => false,
        Ddl::Truncate { .. } => named.iter().any(|table| table.is_metrics()),
        // A materialized view also depends on the inputs of those that it names.
        Ddl::CreateFromQuery(object) => {
            object.kind == ObjectKind::MaterializedView || (object.kind == ObjectKind::Table && !named.is_empty())
        }
        Ddl::Drop { kind, .. } | Ddl::Rename { kind, .. } | Ddl::Alter { kind, .. } => kind == ObjectKind::Schema || !named.is_empty(),
    };
    Ok(if commits { PendingRows::Commit } else { PendingRows::Keep })
}
