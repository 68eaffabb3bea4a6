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
use common::{Reason, Result};
use futures::TryStreamExt;
use query::client::{Input, Pins};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// A row before a statement writes it.
pub(crate) struct RowState {
    pub base: Base,
    /// The base with the transaction's writes.
    pub row: Option<Row>,
}

/// The stored rows with these keys, at a version or as they are now.
pub(crate) async fn read_stored(
    host: &dyn Host,
    table: &Arc<Table>,
    keys: &[Bytes],
    at: Option<&VersionMap>,
) -> Result<HashMap<Bytes, Row>> {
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

impl Transaction {
    /// `stored` counts only if no earlier statement has read the row.
    pub(crate) fn state(&self, table: &Table, key: &Bytes, stored: &HashMap<Bytes, Row>) -> RowState {
        let base = self.pending.base(table.id, key).cloned().unwrap_or_else(|| Base::Read(stored.get(key).cloned()));
        RowState { row: self.pending.image(table.id, key, base.row().cloned()), base }
    }

    /// The written tables that a statement may read: those whose name it has, or all if it has that of a view.
    pub(crate) fn tables_in(&self, host: &dyn Host, sql: &str) -> Vec<Arc<Table>> {
        if !self.has_writes() || sql.is_empty() {
            return Vec::new();
        }
        let (catalog, names): (_, HashSet<_>) = (host.cluster().catalog(), tokens(sql).filter_map(Token::name).collect());
        let is_named = |table: &Table| table.name.split_once('.').is_some_and(|(_, name)| names.contains(name));
        let has_view = catalog.tables.iter().any(|table| table.spec.is_view() && is_named(table));
        self.pending
            .tables()
            .filter_map(|table| catalog.table_by_id(table.id))
            .filter(|table| has_view || is_named(table))
            .cloned()
            .collect()
    }

    /// The inputs with which a statement sees the buffered writes. Their tables are added to `pins`, and the other written ones removed.
    pub async fn overlays(&self, host: &dyn Host, sql: &str, pins: &mut Pins) -> Result<Inputs> {
        let (mut tables, mut inputs) = (self.tables_in(host, sql), Vec::new());
        tables.retain(|table| !table.is_metrics() && host.is_unrestricted(table));
        pins.retain(|(id, _)| tables.iter().any(|table| table.id == *id) || !self.pending.tables().any(|table| table.id == *id));
        for table in tables {
            if !pins.iter().any(|(id, _)| *id == table.id) {
                pins.push((table.id, host.cluster().snapshot(&table).await?));
            }
            let (keys, at) = (self.pending.keys(table.id), pins.iter().find(|(id, _)| *id == table.id).map(|(_, at)| at));
            let unread: Vec<_> = keys.iter().filter(|key| self.pending.base(table.id, key).is_none()).cloned().collect();
            let stored = read_stored(host, &table, &unread, at).await?;
            let images = keys.iter().map(|key| (key.clone(), self.state(&table, key, &stored).row)).collect();
            inputs.push((Input::Overlay(table.id), overlay_of(&table, images)?));
        }
        Ok(inputs)
    }

    /// Fails if a query has pinned a written table itself, and so has read it without an overlay.
    pub fn check_overlaid(&self, read: &Pins) -> Result<()> {
        let Some(table) = self.pending.tables().find(|table| read.iter().any(|(id, _)| *id == table.id)) else { return Ok(()) };
        Err(Reason::FeatureNotSupported.error(format!(
            "a transaction cannot read '{}' after writing it, as it is a metrics table or a policy restricts it: COMMIT first, or use autocommit",
            table.name
        )))
    }
}
