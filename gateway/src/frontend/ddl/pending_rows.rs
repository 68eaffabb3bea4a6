//! What a DDL statement, which applies at once, needs of the uncommitted rows of its transaction.

use super::options::alter_table;
use crate::admission::offload;
use common::schema::Table;
use common::schema::temporary::is_temporary;
use common::{Reason, Result};
use sql_dialect::ddl::{Action, Ddl, ObjectKind, parse_in};
use std::sync::Arc;

/// The treatment of uncommitted rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PendingRows {
    /// The statement does not depend on them.
    Keep,
    /// It may read them, or change their tables.
    Commit,
    /// It drops temporary tables, whose rows are then of no use.
    Forget,
    /// It is a `REFRESH`, which must run again after their commit.
    RefreshLater,
}

/// `written` finds the written tables that a text may name, directly or through a view.
///
/// # Errors
/// Those of the syntax.
pub async fn pending_rows(sql: &str, database: String, written: &(dyn Fn(&str) -> Vec<Arc<Table>> + Sync)) -> Result<PendingRows> {
    // The first of a batch of comments stands for all.
    let text = sql_dialect::lexer::statements(sql).next().unwrap_or(sql).to_owned();
    let ddl = offload(text.len(), move || parse_in(&text, &database)).await?;
    let objects = written(&ddl.objects());
    let commits = match ddl {
        Ddl::Refresh(_) => return Ok(PendingRows::RefreshLater),
        Ddl::Drop { kind: ObjectKind::Table, .. } if !objects.is_empty() && objects.iter().all(|table| is_temporary(&table.name)) => {
            return Ok(PendingRows::Forget);
        }
        Ddl::CreateIndex { is_unique: true, .. } => !objects.is_empty(),
        Ddl::Analyze(_) | Ddl::Vacuum(_) | Ddl::CreateSchema { .. } | Ddl::CreateTable { .. } | Ddl::CreateIndex { .. } => false,
        Ddl::Comment { .. } | Ddl::ChangeOwner { .. } => false,
        Ddl::Truncate { .. } => objects.iter().any(|table| table.is_metrics()),
        Ddl::CreateFromQuery(object) if object.kind == ObjectKind::Table => !written(&object.query).is_empty(),
        // It also depends on the inputs of the materialized views that it names.
        Ddl::CreateFromQuery(object) => object.kind == ObjectKind::MaterializedView,
        Ddl::Alter { kind, actions, .. } => kind == ObjectKind::Table && objects.iter().any(|table| may_change(table, &actions)),
        Ddl::Drop { kind, .. } | Ddl::Rename { kind, .. } => {
            kind == ObjectKind::Schema || (kind == ObjectKind::Table && !objects.is_empty())
        }
    };
    Ok(if commits { PendingRows::Commit } else { PendingRows::Keep })
}

/// False for actions that are skipped, or that name a wrong column.
fn may_change(table: &Table, actions: &[Action]) -> bool {
    let mut spec = table.spec.clone();
    match alter_table(&mut spec, actions) {
        Ok(notices) => notices.len() < actions.len() || spec != table.spec,
        Err(e) => !matches!(e.reason, Some(Reason::UndefinedColumn | Reason::DuplicateColumn)),
    }
}
