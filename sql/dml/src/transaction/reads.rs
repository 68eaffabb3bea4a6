//! Read-your-writes: stored rows go in, and the rows as a transaction sees them come out. Callers check the right to read.

use super::pending::Base;
use super::state::Transaction;
use crate::host::{Host, Inputs};
use crate::limits::CHUNK_ROWS;
use crate::rows::overlay_of;
use crate::syntax::{Token, tokens};
use bytes::Bytes;
use common::key::KeyRange;
use common::limits::MAX_ROW_BYTES;
use common::row::{ReadSpec, Row};
use common::schema::Table;
use common::version::VersionMap;
use common::{Error, Reason, Result};
use futures::TryStreamExt;
use query::client::{Input, Pins};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

/// A row before a statement writes it.
pub(crate) struct RowState {
    pub base: Base,
    /// The base with the transaction's writes.
    pub row: Option<Row>,
}

/// The stored rows with these keys, at a version or as they are now.
async fn read_stored(host: &dyn Host, table: &Arc<Table>, keys: &[Bytes], at: Option<&VersionMap>) -> Result<HashMap<Bytes, Row>> {
    let (mut rows, mut bytes) = (HashMap::new(), 0);
    for keys in keys.chunks(CHUNK_ROWS) {
        let spec = ReadSpec { ranges: keys.iter().map(|key| KeyRange::single(key)).collect(), ..ReadSpec::default() };
        let mut stream = host.cluster().read(table, spec, at.cloned());
        while let Some(read) = stream.try_next().await? {
            bytes += read.iter().map(Row::bytes).sum::<usize>();
            rows.extend(read.into_iter().map(|row| (row.key.clone(), row)));
            if bytes > MAX_ROW_BYTES {
                let (count, limit) = (rows.len(), MAX_ROW_BYTES >> 20);
                let message = format!("{count} rows of '{}' have more than {limit} MiB: change fewer rows at a time", table.name);
                return Err(Reason::ProgramLimitExceeded.error(message));
            }
        }
    }
    Ok(rows)
}

/// Whether a table's name is among the `names` in a statement.
fn is_named(table: &Table, names: &HashSet<String>) -> bool {
    table.name.split_once('.').is_some_and(|(_, name)| names.contains(name))
}

/// Pins the raw tables that a statement may read at one snapshot, if they are several.
async fn joint_pins(host: &dyn Host, sql: &str) -> Result<Pins> {
    let (catalog, names): (_, HashSet<_>) = (host.cluster().catalog(), tokens(sql).filter_map(Token::name).collect());
    let named: Vec<_> = catalog.tables.iter().filter(|table| is_named(table, &names)).cloned().collect();
    let reads: Vec<_> = query::stored_tables(&catalog, named)?.into_iter().map(|table| (table, vec![KeyRange::ALL])).collect();
    let snapshots = host.cluster().joint_snapshots(reads).await;
    snapshots.into_iter().map(|(table, found)| found.map(|snapshot| (table, snapshot.version))).collect()
}

impl Transaction {
    /// `stored` counts only if no earlier statement has read the row.
    pub(crate) fn state(&self, table: &Table, key: &Bytes, stored: &HashMap<Bytes, Row>) -> RowState {
        let base = self.pending.base(table.id, key).cloned().unwrap_or_else(|| Base::Read(stored.get(key).cloned()));
        RowState { row: self.pending.image(table.id, key, base.row().cloned()), base }
    }

    /// The rows below the buffer: those at a version, or else the newest ones with what the transaction has staged.
    pub(crate) async fn read(
        &self,
        host: &dyn Host,
        table: &Arc<Table>,
        keys: &[Bytes],
        at: Option<&VersionMap>,
    ) -> Result<HashMap<Bytes, Row>> {
        match &self.sent.coordinator {
            _ if keys.is_empty() || self.pending.is_emptied(table.id) => Ok(HashMap::new()),
            Some(coordinator) if at.is_none() && self.has_staged(table) => {
                Ok(coordinator.read(table, keys).await?.into_iter().map(|row| (row.key.clone(), row)).collect())
            }
            _ => read_stored(host, table, keys, at).await,
        }
    }

    /// Whether it has uncommitted writes to a table.
    #[must_use]
    pub fn has_written(&self, table: &Table) -> bool {
        self.written_tables().contains_key(&table.id)
    }

    /// Whether rows that the transaction sees in a table are neither stored nor buffered.
    pub(crate) fn has_staged(&self, table: &Table) -> bool {
        self.sent.tables.contains_key(&table.id) && !self.pending.is_emptied(table.id)
    }

    /// The `stored` rows of a key lookup, with the transaction's writes. `None` if that takes a query with an overlay.
    pub fn looked_up(&self, table: &Table, range: &KeyRange, stored: Vec<Row>) -> Option<Vec<Row>> {
        let key = &range.start;
        match self.pending.last(table.id, key) {
            _ if !self.written_tables().contains_key(&table.id) => Some(stored),
            _ if *range != KeyRange::single(key) || self.has_staged(table) || self.pending.is_emptied(table.id) || table.is_metrics() => {
                None
            }
            None => Some(stored),
            Some(_) => Some(Vec::from_iter(self.pending.image(table.id, key, self.pending.base(table.id, key)?.row().cloned()))),
        }
    }

    /// The written tables that a statement may read: those whose name it has, or all if it has that of a view.
    pub fn tables_in(&self, host: &dyn Host, sql: &str) -> Vec<Arc<Table>> {
        if !self.has_writes() || sql.is_empty() {
            return Vec::new();
        }
        let (catalog, names): (_, HashSet<_>) = (host.cluster().catalog(), tokens(sql).filter_map(Token::name).collect());
        let has_view = catalog.tables.iter().any(|table| table.spec.is_view() && is_named(table, &names));
        let tables = self.written_tables().into_keys().filter_map(|id| catalog.table_by_id(id));
        tables.filter(|table| has_view || is_named(table, &names)).cloned().collect()
    }

    /// Why a query cannot see the transaction's writes to a table.
    pub(crate) fn obstacle(&self, host: &dyn Host, table: &Table) -> Option<String> {
        let why = match table {
            _ if self.has_staged(table) => "its rows have outgrown the write buffer",
            _ if table.is_metrics() || !host.is_unrestricted(table) => "it is a metrics table or a policy restricts it",
            _ => return None,
        };
        Some(format!("a transaction cannot read '{}' after writing it, as {why}", table.name))
    }

    /// The inputs with which a statement sees the buffered writes. Written tables without one leave `pins`, so that a query reports them.
    ///
    /// `only` has the keys of a statement that reads no other rows.
    pub async fn overlays(&self, host: &dyn Host, sql: &str, pins: &mut Pins, only: Option<&BTreeSet<Bytes>>) -> Result<Inputs> {
        let (mut tables, written, mut inputs) = (self.tables_in(host, sql), self.written_tables(), Vec::new());
        tables.retain(|table| self.obstacle(host, table).is_none());
        for table in &tables {
            let keys = match only {
                Some(keys) => keys.iter().filter(|key| self.pending.last(table.id, key).is_some()).cloned().collect(),
                None => self.pending.keys(table.id),
            };
            let unread: Vec<_> = keys.iter().filter(|key| self.pending.base(table.id, key).is_none()).cloned().collect();
            // The images of blind writes must have the version that the statement reads. Its other tables must have the same commits.
            if !unread.is_empty() && pins.is_empty() && only.is_none() {
                *pins = joint_pins(host, sql).await?;
            }
            if !unread.is_empty() && !pins.iter().any(|(id, _)| *id == table.id) {
                pins.push((table.id, host.cluster().snapshot(table).await?));
            }
            let stored = self.read(host, table, &unread, pins.iter().find(|(id, _)| *id == table.id).map(|(_, at)| at)).await?;
            let images = keys.iter().map(|key| (key.clone(), self.state(table, key, &stored).row)).collect();
            let input = if self.pending.is_emptied(table.id) { Input::Replacement(table.id) } else { Input::Overlay(table.id) };
            inputs.push((input, overlay_of(table, images)?));
        }
        pins.retain(|(id, _)| tables.iter().any(|table| table.id == *id) || !written.contains_key(id));
        Ok(inputs)
    }

    /// Why a query that has `read` these tables, with these overlays, has missed some of the transaction's writes.
    pub fn missed_writes(&self, host: &dyn Host, read: &Pins, overlays: &Inputs) -> Option<String> {
        let is_overlaid = |table| overlays.iter().any(|(input, _)| [Input::Overlay(table), Input::Replacement(table)].contains(input));
        let written = self.written_tables();
        let table = read.iter().filter(|(id, _)| !is_overlaid(*id)).find_map(|(id, _)| written.get(id))?;
        Some(self.obstacle(host, table).unwrap_or_else(|| format!("this query cannot read '{}' after a write to it", table.name)))
    }
}

/// The error for [`Transaction::missed_writes`].
pub fn unreadable(why: &str) -> Error {
    Reason::FeatureNotSupported.error(format!("{why}: COMMIT first, or use autocommit"))
}
