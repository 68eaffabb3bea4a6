//! The restore of one table from a cluster backup.

use super::choice::Choice;
use super::repository::{Repository, content_name};
use crate::backup::table::Backup;
use crate::state::{ClusterState, Ledger};
use common::schema::Table;
use common::store::SharedStore;
use common::{Error, Result};
use protocol::catalog::erasure::{FOREIGN_KEYS, LEDGER_ENTRIES, LEDGER_KEY};
use protocol::catalog::{Record, RecordValue, RecordWrite};
use protocol::rpc::master::{BackupContents, RestoreTarget, TableSelection};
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
}

impl SelectedTable {
    /// Finds a table.
    ///
    /// # Errors
    /// `NotFound` if no backup has the target, or the table did not exist then; `Corrupt`, `Unavailable`.
    pub async fn read(repository: Repository, wanted: &TableSelection) -> Result<Self> {
        let choice = Choice::of(repository, &wanted.target).await?;
        let (id, time) = (&choice.summary.id, choice.at.to_rfc3339());
        let context = |e: Error| e.context(format!("backup {id} as of {time}"));
        let (table, definition) = choice.state.backed_up_table(&wanted.table).map_err(context)?;
        let lacks = || context(Error::not_found(format!("it lacks that version of table '{}'", wanted.table)));
        let chosen = choice.table(&table).await?.ok_or_else(lacks)?;
        let mut backup = Backup {
            backup: format!("{id} {} {time}", table.name),
            table: choice.ledger.with_newest_subject(&table).unwrap_or_else(|| Table::clone(&table)),
            watermark: choice.state.watermarks.get(&table.id).copied(),
            definition,
            ..chosen.backup.clone()
        };
        backup.parts.iter_mut().zip(&chosen.manifests).for_each(|(part, manifest)| part.seq = manifest.flushed);
        let rounded = choice.point.as_ref().filter(|_| chosen.is_rounded);
        let warning =
            rounded.map(|(at, _)| format!("the table has no `history` for that time, so it is restored as of {}", at.to_rfc3339()));
        let target = if choice.point.is_some() { RestoreTarget::Time(choice.at) } else { RestoreTarget::Backup(id.clone()) };
        let (selection, manifests) = (TableSelection { table: wanted.table.clone(), target }, chosen.manifests);
        Ok(Self { store: choice.repository.store.clone(), backup, manifests, selection, warning, ledger: choice.ledger.clone() })
    }

    /// What the state machine must know of it.
    #[must_use]
    pub fn contents(&self) -> BackupContents {
        BackupContents { selection: Some(self.selection.clone()), warning: self.warning.clone(), ..self.backup.contents() }
    }

    /// The writes that add the repository's erased subjects to the ledger of `state`, if the table can hold any.
    ///
    /// # Errors
    /// `FailedPrecondition` if they are another cluster's, and would also apply to tables of this one.
    pub fn missing_erasures(&self, state: &ClusterState) -> Result<Vec<RecordWrite>> {
        let own_key = state.records.get(LEDGER_KEY).map(|record| &record.value);
        let write = |record: &Record| {
            let is_foreign = record.key == LEDGER_KEY && own_key.is_some_and(|own| *own != record.value);
            let key = if is_foreign { format!("{FOREIGN_KEYS}{}", content_name(record.value.0.as_bytes())) } else { record.key.clone() };
            // Erasure 0 precedes all of this cluster's.
            let value = if key.starts_with(LEDGER_ENTRIES) { RecordValue("0".into()) } else { record.value.clone() };
            (!state.records.contains_key(&key)).then_some(RecordWrite { key, value: Some(value), expected: Some(0) })
        };
        let writes: Vec<_> = self.ledger.erasures().filter(|_| self.backup.table.spec.subject.is_some()).filter_map(write).collect();
        let is_own = self.ledger.erasures().any(|record| record.key == LEDGER_KEY && own_key == Some(&record.value));
        let imports_subjects = !is_own && writes.iter().any(|write| write.key.starts_with(LEDGER_ENTRIES));
        match state.tables.values().find(|table| imports_subjects && table.spec.subject.is_some()) {
            Some(table) => Err(Error::refused(format!(
                "the repository has erasures of another cluster, which would also apply to table '{}' of this one: \
                 restore into a cluster in which no table has a subject, and copy the rows from there",
                table.name
            ))),
            None => Ok(writes),
        }
    }
}
