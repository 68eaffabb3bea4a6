//! The temporary tables of a session, and what the end of a transaction does to them.

use super::state::Session;
use crate::error::Result;
use crate::transaction::{Temporary, TemporaryTable};
use common::key::KeyRange;
use common::schema::temporary::ALIAS;
use gateway::frontend::ddl::TemporarySchema;
use sql_dialect::ddl::OnCommit;
use sql_dml::syntax::tokens;

impl Session<'_> {
    /// Gives the session its schema before the first statement that may create a temporary table.
    pub(super) fn prepare_temporary(&mut self, sql: &str) -> Result<()> {
        if self.temporary.is_some()
            || !tokens(sql).filter_map(|token| token.name()).any(|word| ["temp", "temporary", ALIAS].contains(&word.as_str()))
        {
            return Ok(());
        }
        let principal = self.backend.client.principal().map_or("", |principal| &principal.name);
        let schema = TemporarySchema::new(self.backend.frontend.app().cluster.clone(), principal);
        let saved = self.transaction.savepoints.iter_mut().map(|savepoint| &mut savepoint.settings);
        saved.chain([&mut self.settings]).try_for_each(|settings| settings.set_temporary_schema(schema.name()))?;
        self.temporary = Some(Temporary { schema, tables: Default::default() });
        Ok(())
    }

    /// Follows a DDL statement. Returns whether a rollback leaves nothing of it: it has created a temporary table, or dropped a new one.
    pub(super) fn note_temporary(&mut self, sql: &str, created: Option<OnCommit>) -> bool {
        let Some(Temporary { schema, tables }) = &mut self.temporary else { return false };
        let (mut known, savepoints) = (std::mem::take(tables), Some(self.transaction.savepoints.len()));
        let (kept, new): (Vec<_>, Vec<_>) = schema.tables().iter().map(|table| table.id).partition(|id| known.contains_key(id));
        tables.extend(kept.iter().filter_map(|id| known.remove_entry(id)));
        known.keys().for_each(|gone| self.transaction.writes.forget(*gone));
        let drops_one = tokens(sql).next().is_some_and(|verb| verb.is("drop")) && !tokens(sql).any(|token| token.text == ",");
        let drops_new = drops_one && known.len() == 1 && known.values().all(|table| table.savepoints == savepoints);
        // A rewrite replaces a table.
        let state = created.map(|on_commit| TemporaryTable { on_commit, savepoints, due: None }).or(known.into_values().next());
        tables.extend(new.iter().map(|id| (*id, state.unwrap_or_default())));
        drops_new || (created.is_some() && !new.is_empty())
    }

    /// Drops or empties the tables for which that is due. It precedes the next statement.
    pub(super) async fn settle_temporary(&mut self) -> Result<()> {
        let Some(Temporary { schema, tables }) = self.temporary.as_mut().filter(|all| all.tables.values().any(|table| table.due.is_some()))
        else {
            return Ok(());
        };
        for table in schema.tables() {
            match tables.get(&table.id).and_then(|state| state.due) {
                Some(OnCommit::Drop) => Box::pin(schema.drop_table(&table)).await?,
                Some(_) => drop(Box::pin(self.backend.frontend.cluster().delete(&table, vec![KeyRange::ALL])).await?),
                None => {}
            }
        }
        tables.retain(|_, table| table.due.take() != Some(OnCommit::Drop));
        Ok(())
    }
}
