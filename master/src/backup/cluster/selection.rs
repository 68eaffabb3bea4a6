//! The restore of one table from a cluster backup.

use super::choice::{Choice, Needed};
use super::repository::Repository;
use crate::backup::table::Backup;
use crate::state::{ClusterState, Ledger, TableRestore};
use common::schema::Table;
use common::store::SharedStore;
use common::{Error, Result};
use protocol::catalog::backups::BackupSummary;
use protocol::rpc::master::{BackupContents, Command, RestoreTarget, TableSelection};
use storage::format::Manifest;

/// A table of a cluster backup, as a table backup.
pub struct SelectedTable {
    /// The repository's objects.
    pub store: SharedStore,
    /// Its name tells it from the other tables and times of the repository.
    pub backup: Backup,
    /// One for each of its parts.
    pub manifests: Vec<Manifest>,
    /// It finds the same table again after later backups.
    selection: TableSelection,
    warning: Option<String>,
    ledger: Ledger,
    /// The backed-up state.
    origin: ClusterState,
}

impl SelectedTable {
    /// Finds a table.
    ///
    /// # Errors
    /// `NotFound` if no backup has the target, or the table did not exist then; `Corrupt`, `Unavailable`.
    pub async fn read(repository: Repository, wanted: &TableSelection) -> Result<Self> {
        let choice = Choice::of(repository, &wanted.target, Needed::Table(&wanted.table)).await?;
        let (id, time) = (&choice.summary.id, choice.at.to_rfc3339());
        let context = |e: Error| e.context(format!("backup {id} as of {time}"));
        let (table, definition) = choice.state.backed_up_table(&wanted.table).map_err(context)?;
        let lacks = || context(Error::not_found(format!("it lacks that version of table '{}'", wanted.table)));
        let chosen = choice.table(&table).await?.ok_or_else(lacks)?;
        let mut backup = Backup {
            backup: format!("{} {} {time}", chosen.backup.backup, table.name),
            table: choice.ledger.with_newest_subject(&table).unwrap_or_else(|| Table::clone(&table)),
            watermark: choice.state.watermarks.get(&table.id).copied(),
            definition,
            ..chosen.backup.clone()
        };
        backup.parts.iter_mut().zip(&chosen.manifests).for_each(|(part, manifest)| part.seq = manifest.flushed);
        let rounded = choice.point.as_ref().filter(|_| chosen.is_rounded);
        let warning =
            rounded.map(|(at, _)| format!("the table has no `history` for that time, so it is restored as of {}", at.to_rfc3339()));
        let older = |newest: &BackupSummary| format!("backup {} lacks the table, so it is restored as of {time}", newest.id);
        let warning = warning.or_else(|| choice.passed_over.as_ref().map(older));
        let is_between_backups = choice.point.is_some() || choice.is_archived;
        let target = if is_between_backups { RestoreTarget::Time(choice.at) } else { RestoreTarget::Backup(id.clone()) };
        let warning =
            warning.or_else(|| (is_between_backups && target != wanted.target).then(|| format!("the table is restored as of {time}")));
        let (selection, manifests) = (TableSelection { table: wanted.table.clone(), target }, chosen.manifests);
        let Choice { repository, ledger, state: origin, .. } = choice;
        Ok(Self { store: repository.store.clone(), backup, manifests, selection, warning, ledger, origin })
    }

    /// The command that restores it, with the repository's erasures and its row policy.
    ///
    /// # Errors
    /// As [`TableRestore::command`].
    pub fn restore(&self, location: String, request: TableRestore<'_>) -> Result<Command> {
        let mut contents =
            BackupContents { selection: Some(self.selection.clone()), warning: self.warning.clone(), ..self.backup.contents() };
        request.of_repository(&mut contents.table, &self.ledger, &self.origin, self.backup.begun_at)?.command(location, contents)
    }
}
