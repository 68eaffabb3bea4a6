//! Load routing: splits columnar batches by tablet, and has each tablet attach its part as SSTables.
//!
//! A tablet stores all rows of a request or none. A request id always stands for the same rows, also after a split or merge: the tablet
//! that now owns the first row either has inherited the result, or holds all rows and stores them, or declines.
//!
//! Declined rows and small parts are written in the ordinary way.
//!
//! A load lands seconds after its rows were checked against the erasure ledger. Each attempt therefore names a catalog version for which
//! that check still holds, and an erasure [fences](Cluster::fence_loads) the earlier versions before it scans a table.

use super::{MAX_CONCURRENT_WRITES, local_writer, unknown};
use crate::Cluster;
use crate::call::{BULK_TIMEOUT, Client, RETRY_TIMEOUT, is_transient};
use crate::erasure::{Carriers, ErasedRows};
use boxed::boxed;
use bytes::Bytes;
use common::backoff::Backoff;
use common::ids::{TableId, TabletId};
use common::load::may_load;
use common::row::columnar::{ColumnarRows, LoadSize, RowAt};
use common::schema::Table;
use common::{Error, ErrorKind, Result, limits};
use futures::future::try_join_all;
use futures::{FutureExt, StreamExt, stream};
use protocol::catalog::erasure::LEDGER;
use protocol::catalog::{Catalog, Tablet};
use protocol::rpc::local_write;
use protocol::rpc::tablet::{Target, WriteRequest};
use std::collections::BTreeMap;

/// A larger load does not fit one message with its framing, and is written in the ordinary way.
const MAX_ATTACHED_BYTES: usize = limits::MAX_RPC_MESSAGE_BYTES - (1 << 20);
/// The maximum number of tablets that build the SSTables of one load concurrently.
const MAX_CONCURRENT_LOADS: usize = 8;

/// The result of a load. All rows that it does not list are stored.
#[derive(Debug, Default)]
pub struct Loaded {
    /// The rows that were rejected, in their order.
    pub rejected: Vec<(RowAt, Error)>,
    /// The number of rows that skipped the WAL.
    pub attached: u64,
}

/// Whether a write error of this kind is the fault of its row, so that other rows can still be stored.
#[must_use]
pub fn is_row_rejection(kind: ErrorKind) -> bool {
    matches!(kind, ErrorKind::InvalidArgument | ErrorKind::FailedPrecondition | ErrorKind::AlreadyExists)
}

/// Some rows of one batch.
struct Part {
    rows: ColumnarRows,
    batch: u32,
    /// The position of each row in its batch.
    origins: Vec<u32>,
}

impl Part {
    fn origin(&self, row: usize) -> RowAt {
        RowAt { batch: self.batch, row: self.origins[row] }
    }

    /// The rows at `indices`, which ascend. There must be at least one.
    fn select(&self, indices: &[u32]) -> Result<Self> {
        let rows = if indices.len() == self.rows.rows() { self.rows.clone() } else { self.rows.select(indices)? };
        Ok(Self { rows, batch: self.batch, origins: indices.iter().map(|at| self.origins[*at as usize]).collect() })
    }

    /// Moves the rows of erased subjects to `rejected`. `None` if no row is left.
    fn without(&self, erased: &mut ErasedRows, table: &Table, rejected: &mut Vec<(RowAt, Error)>) -> Result<Option<Self>> {
        let (packed, mut kept) = (self.rows.to_packed(&table.key_schema()), Vec::new());
        for row in 0..packed.len() {
            match erased.check_packed(&packed, row) {
                Ok(()) => kept.push(row as u32),
                Err(e) => rejected.push((self.origin(row), e)),
            }
        }
        (!kept.is_empty()).then(|| self.select(&kept)).transpose()
    }
}

/// What became of the parts of one tablet.
enum Outcome {
    Done(Loaded),
    /// Nothing is stored, and the rows belong to other tablets now.
    Moved(Vec<Part>),
}

impl Cluster {
    /// Writes the rows of `batches`. Of two rows with one key, the later one wins. A large load skips the WAL and the memtable.
    ///
    /// # Errors
    /// As [`Self::write`], and the first error that is not a [rejection of a row](is_row_rejection). Any rows may be stored then.
    #[boxed]
    pub async fn load(&self, table: &Table, batches: &[ColumnarRows]) -> Result<Loaded> {
        if let Some(mut carriers) = Carriers::of(self, table.id) {
            for rows in batches {
                carriers.add_columnar(rows);
                tokio::task::yield_now().await;
            }
            Box::pin(carriers.record(self)).await?;
        }
        let (mut loaded, mut parts) = (Loaded::default(), Vec::new());
        let checked = self.catalog();
        let mut erased = ErasedRows::of(&checked, table.id);
        for (rows, batch) in batches.iter().zip(0_u32..) {
            let part = Part { rows: rows.clone(), batch, origins: (0..rows.rows() as u32).collect() };
            if let Some(erased) = &mut erased {
                parts.extend(part.without(erased, table, &mut loaded.rejected)?);
                tokio::task::yield_now().await;
            } else {
                parts.push(part);
            }
        }
        while !parts.is_empty() {
            let by_tablet = self.split_parts(table, std::mem::take(&mut parts)).await?;
            let sent = stream::iter(by_tablet).map(|(tablet, parts)| self.load_tablet(table, tablet, parts, &checked));
            for outcome in sent.buffer_unordered(MAX_CONCURRENT_LOADS).collect::<Vec<_>>().await {
                match outcome? {
                    Outcome::Done(done) => {
                        loaded.rejected.extend(done.rejected);
                        loaded.attached += done.attached;
                    }
                    Outcome::Moved(moved) => parts.extend(moved),
                }
            }
        }
        loaded.rejected.sort_by_key(|(at, _)| *at);
        Ok(loaded)
    }

    /// Returns once every load into `table` is visible, certain to be declined, or checked against the ledger of the current catalog.
    ///
    /// # Errors
    /// `Unavailable` and the like. The call can be repeated.
    pub async fn fence_loads(&self, table: &Table) -> Result<()> {
        let catalog = self.catalog();
        for tablets in catalog.tablets_of(table.id).chunks(MAX_CONCURRENT_WRITES) {
            let calls: Vec<_> = tablets.iter().map(|tablet| self.fence_tablet_loads(tablet, catalog.version)).collect();
            try_join_all(calls).await?;
        }
        Ok(())
    }

    async fn fence_tablet_loads(&self, tablet: &Tablet, load_fence: u64) -> Result<()> {
        // An internal write also passes while the server's disk is almost full.
        let send = |mut client: Client, target| async move {
            client.write(WriteRequest { target: Some(target), load_fence, internal: true, ..WriteRequest::default() }).await
        };
        match self.call(tablet.table, tablet.id, send).await {
            // Its successors are found only through a later version of the catalog.
            Err(_) if self.view().tablet(tablet.table, tablet.id).is_none() => Ok(()),
            outcome => outcome.map(drop),
        }
    }

    /// Groups rows by tablet. All are routed by one view, so that the rows of a key stay together and in order.
    async fn split_parts(&self, table: &Table, parts: Vec<Part>) -> Result<BTreeMap<TabletId, Vec<Part>>> {
        let view = self.view();
        if let [only] = view.tablets(table)? {
            return Ok(BTreeMap::from([(only.id, parts)]));
        }
        let mut by_tablet: BTreeMap<TabletId, Vec<Part>> = BTreeMap::new();
        for part in parts {
            let (mut indices, mut last) = (BTreeMap::<TabletId, Vec<u32>>::new(), None::<&Tablet>);
            for row in 0..part.rows.rows() {
                let key = part.rows.key(row);
                let tablet = match last {
                    Some(tablet) if tablet.range.contains(key) => tablet,
                    _ => view.tablet_at(table, key)?,
                };
                last = Some(tablet);
                indices.entry(tablet.id).or_default().push(row as u32);
            }
            for (tablet, indices) in indices {
                by_tablet.entry(tablet).or_default().push(part.select(&indices)?);
            }
            tokio::task::yield_now().await;
        }
        Ok(by_tablet)
    }

    /// `checked` has the ledger that the rows have passed. Ordinary writes check them again.
    async fn load_tablet(&self, table: &Table, tablet: TabletId, parts: Vec<Part>, checked: &Catalog) -> Result<Outcome> {
        let size = LoadSize::of(parts.iter().map(|part| &part.rows));
        if may_load(table) && size.fills_sstable() && size.bytes <= MAX_ATTACHED_BYTES {
            if self.attach(table, &parts, checked).await? {
                return Ok(Outcome::Done(Loaded { attached: size.rows as u64, ..Loaded::default() }));
            }
            if self.view().tablet(table.id, tablet).is_none() {
                return Ok(Outcome::Moved(parts));
            }
        }
        let mut loaded = Loaded::default();
        for (at, part) in parts.iter().enumerate() {
            // Once rows are stored, backpressure is waited out here. The sender would begin again with the first part.
            let mut backoff = Backoff::with_timeout(RETRY_TIMEOUT);
            loop {
                let error = match self.write_part(table, part).await {
                    Ok(rejected) => {
                        loaded.rejected.extend(rejected);
                        break;
                    }
                    Err(e) => e,
                };
                if at == 0 || error.kind != ErrorKind::ResourceExhausted || !self.wait(&mut backoff, &error).await {
                    return Err(error);
                }
            }
        }
        Ok(Outcome::Done(loaded))
    }

    /// Sends parts until their outcome is known. False if the tablet has declined them.
    async fn attach(&self, table: &Table, parts: &[Part], checked: &Catalog) -> Result<bool> {
        let columnar: Vec<Bytes> = parts.iter().map(|part| part.rows.encoded().clone()).collect();
        let request = WriteRequest { request_id: rand::random::<[u8; 16]>().to_vec().into(), columnar, ..WriteRequest::default() };
        let (mut backoff, mut is_uncertain) = (Backoff::with_timeout(RETRY_TIMEOUT), false);
        loop {
            let error = match self.attach_once(table, parts[0].rows.key(0), &request, checked).await {
                // The ordinary write reports such an error for each row.
                Err(e) if is_row_rejection(e.kind) && !is_uncertain => return Ok(false),
                Err(e) => e,
                known => return known,
            };
            is_uncertain |= matches!(error.kind, ErrorKind::Unavailable | ErrorKind::DeadlineExceeded);
            let is_repeated = is_transient(&error) || error.kind == ErrorKind::DeadlineExceeded;
            if !is_repeated || !self.wait(&mut backoff, &error).await {
                return Err(if is_uncertain && is_repeated { unknown(&error) } else { error });
            }
        }
    }

    async fn attach_once(&self, table: &Table, first_key: &[u8], request: &WriteRequest, checked: &Catalog) -> Result<bool> {
        let tablet = self.view().tablet_at(table, first_key)?.id;
        let request = WriteRequest { target: Some(Target::new(table.id, tablet)), ..request.clone() };
        // This is called after the owner is chosen, so the ledger is at least as new as the route.
        let stamp =
            |request: WriteRequest| WriteRequest { checked_version: checked_version(checked, &self.catalog(), table.id), ..request };
        let local = local_writer(self, table, tablet, &request);
        let response = match local {
            Some((writer, route)) => {
                self.answered_within(BULK_TIMEOUT, route, local_write::write(writer, stamp(request)).map(Ok)).await??
            }
            None => {
                // Row reads must not queue behind a large message on their connection.
                let (mut client, route) = self.spare_client(table.id, tablet)?;
                self.answered_within(BULK_TIMEOUT, route, client.write(stamp(request))).await?.into_inner()
            }
        };
        self.note_write(tablet, response.results.iter().map(|row| row.seq).max());
        Ok(!response.results.is_empty())
    }

    /// Writes a part through the WAL, and returns its rejected rows.
    async fn write_part(&self, table: &Table, part: &Part) -> Result<Vec<(RowAt, Error)>> {
        let (rows, keys) = (&part.rows, table.key_schema());
        let results = if rows.columns().iter().any(|column| column.clears()) {
            let mutations = (0..rows.rows()).map(|row| rows.mutation(row, &keys)).collect();
            self.write(table, mutations).await?
        } else {
            self.write_packed(table, &rows.to_packed(&keys)).await?
        };
        let failed = results.into_iter().enumerate().filter_map(|(row, result)| Some((part.origin(row), result.err()?)));
        failed.map(|(at, error)| if is_row_rejection(error.kind) { Ok((at, error)) } else { Err(error) }).collect()
    }
}

/// The version of `now` if its ledger allows all rows of `table` that the ledger of `checked` allows, or else 0.
fn checked_version(checked: &Catalog, now: &Catalog, table: TableId) -> u64 {
    let subject = |catalog: &Catalog| catalog.tables.stored(table).and_then(|table| table.spec.subject.clone());
    let may_reject_more = now.version != checked.version
        && subject(now).is_some()
        && (subject(now) != subject(checked) || now.records_under(LEDGER).any(|record| record.version > checked.version));
    if may_reject_more { 0 } else { now.version }
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::schema::{TableKind, TableSpec};
    use common::time::Micros;
    use protocol::catalog::erasure::LEDGER_ENTRIES;
    use protocol::catalog::{Record, RecordValue};
    use std::sync::Arc;

    /// A catalog whose ledger has an entry from the version `erased_at`.
    fn catalog(version: u64, subject: Option<&str>, erased_at: u64) -> Catalog {
        let spec = serde_json::json!({"name": "a.b", "key": [{"id": "string"}], "columns": {"user": "string"}});
        let mut table = Table::create(TableId(1), TableKind::Raw, serde_json::from_value::<TableSpec>(spec).unwrap()).unwrap();
        table.spec.subject = subject.map(|column| serde_json::from_value(serde_json::json!({"column": column})).unwrap());
        let key = format!("{LEDGER_ENTRIES}x");
        let entry = Record { key: key.clone(), value: RecordValue("1".into()), version: erased_at, written_at: Micros(0) };
        let mut catalog = Catalog { version, tables: vec![Arc::new(table)].into(), ..Catalog::default() };
        catalog.records.insert(key, Arc::new(entry));
        catalog
    }

    #[test]
    fn a_check_lasts_until_the_ledger_or_the_subject_changes() {
        let version = |before: Option<&str>, now: &Catalog| checked_version(&catalog(5, before, 5), now, TableId(1));
        assert_eq!(version(Some("user"), &catalog(8, Some("user"), 5)), 8);
        assert_eq!(version(None, &catalog(8, None, 6)), 8, "the table has no subject");
        assert_eq!(version(Some("user"), &catalog(8, Some("user"), 6)), 0, "a subject was erased");
        assert_eq!(version(None, &catalog(8, Some("user"), 5)), 0, "the subject was declared");
        assert_eq!(version(Some("id"), &catalog(8, Some("user"), 5)), 0, "another column is the subject");
    }
}
