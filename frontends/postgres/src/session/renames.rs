//! In a block, renames wait for the commit, or for the next statement of another kind, so that no reader sees half of a swap.

use super::state::Session;
use crate::error::Result;
use crate::syntax::{Command, Control};
use crate::transaction::{Rename, Status, Transaction};
use common::ids::TableId;
use common::transaction::rolled_back;
use sql_dml::syntax::tokens;

/// Further renames, and longer statements, take effect at once.
const MAX_RENAMES: usize = 64;
const MAX_STATEMENT_BYTES: usize = 4096;
/// It also ends a comment.
const SEPARATOR: &str = "\n;";

/// The statements as one text.
fn script(renames: &[Rename]) -> String {
    Vec::from_iter(renames.iter().map(|rename| rename.sql.as_str())).join(SEPARATOR)
}

fn tables(renames: &[Rename]) -> Vec<TableId> {
    renames.iter().map(|rename| rename.table).collect()
}

impl Session<'_> {
    /// Returns whether a DDL statement waits. If not, the earlier renames have taken effect.
    pub(super) async fn defer_rename(&mut self, sql: &str) -> Result<bool> {
        let Transaction { status, renames, .. } = &mut self.transaction;
        let may_wait = *status == Status::Block
            && renames.len() < MAX_RENAMES
            && sql.len() <= MAX_STATEMENT_BYTES
            && tokens(sql).zip(["alter", "table"]).all(|(token, word)| token.is(word))
            && tokens(sql).any(|token| token.is("rename") || token.is("schema"));
        if may_wait
            && let Some(found) = self.backend.can_defer(&[script(renames).as_str(), sql].join(SEPARATOR), &self.settings.current).await?
            && let Some(&table) = found.last()
        {
            renames.push(Rename { sql: sql.to_owned(), table });
            return Ok(true);
        }
        self.rename_early().await.map(|()| false)
    }

    /// Applies the renames if a statement may need their names.
    pub(super) async fn rename_before(&mut self, command: &Command) -> Result<()> {
        let can_wait = matches!(command, Command::Empty | Command::Ddl(_) | Command::Control(Control::End { .. } | Control::RollbackTo(_)));
        if can_wait || self.transaction.renames.is_empty() || self.transaction.status == Status::Failed {
            return Ok(());
        }
        Box::pin(self.rename_early()).await
    }

    async fn rename_early(&mut self) -> Result<()> {
        for rename in self.transaction.renames.clone() {
            self.prepare_ddl(&rename.sql).await?;
        }
        self.apply_renames().await
    }

    /// Fails if another session has made a rename impossible, or has given its name to another table.
    pub(super) async fn check_renames(&mut self) -> Result<()> {
        let renames = &self.transaction.renames;
        if !renames.is_empty() && self.backend.can_defer(&script(renames), &self.settings.current).await? != Some(tables(renames)) {
            return Err(rolled_back("a renamed table has changed meanwhile").into());
        }
        Ok(())
    }

    /// The rows of the renamed tables must be committed.
    pub(super) async fn apply_renames(&mut self) -> Result<()> {
        let renames = std::mem::take(&mut self.transaction.renames);
        if !renames.is_empty() {
            Box::pin(self.backend.run_deferred(&script(&renames), &tables(&renames), &self.settings.current)).await?;
            self.transaction.writes.progress.definitions += renames.len();
        }
        Ok(())
    }
}
