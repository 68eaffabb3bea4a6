//! Small reads of one tablet: one key range goes in, and all its rows come out with their version, after a single call.
//!
//! There are no retries here. A read that does not qualify, or that fails transiently, is left to [`Cluster::read`].

use crate::Cluster;
use crate::call::{Client, Route, is_transient};
use crate::consistency::Need;
use crate::version;
use common::ids::Seq;
use common::row::packed::PackedRows;
use common::row::{ReadSpec, Row};
use common::schema::{Table, TableKind};
use common::version::VersionMap;
use common::{Error, Result};
use futures::FutureExt;
use protocol::connectors::captured;
use protocol::rpc::local_read::{self, LocalReader, RowBatch, SmallRead, SmallRows};
use protocol::rpc::tablet::{ReadAt, ReadRequest, Target};
use std::pin::pin;

/// All rows of a read of one tablet.
#[derive(Debug)]
pub struct TabletRows<R = Row> {
    /// The rows or batches, in the order of the read.
    pub rows: Vec<R>,
    /// The version at which the rest of the read's range can be read. `None` if the server has not reported it.
    pub version: Option<VersionMap>,
}

impl Cluster {
    /// The newest rows of `spec`, if it has one range, a single tablet holds that range, and the rows have at most `max_bytes`.
    ///
    /// Otherwise, and after a transient failure, the result is `None` and the caller must use [`Self::read`].
    ///
    /// # Errors
    /// Those that a retry would not overcome, such as `Corrupt`.
    pub async fn read_small(&self, table: &Table, spec: ReadSpec, max_bytes: usize) -> Result<Option<TabletRows>> {
        let Some(found) = self.read_batches(table, spec, max_bytes, false).await? else { return Ok(None) };
        let mut rows = Vec::new();
        for batch in found.rows {
            match batch {
                RowBatch::Cells(first) if rows.is_empty() => rows = first,
                RowBatch::Cells(more) => rows.extend(more),
                RowBatch::Packed(_) => return Err(Error::internal("a tablet server has sent packed rows to a read of cells")),
            }
        }
        Ok(Some(TabletRows { rows, version: found.version }))
    }

    /// [`Self::read_small`] for a caller that needs no cell timestamps. The server may then pack the rows.
    ///
    /// # Errors
    /// As there.
    pub async fn read_small_values(&self, table: &Table, spec: ReadSpec, max_bytes: usize) -> Result<Option<TabletRows<RowBatch>>> {
        self.read_batches(table, spec, max_bytes, true).await
    }

    async fn read_batches(&self, table: &Table, spec: ReadSpec, max_bytes: usize, packed: bool) -> Result<Option<TabletRows<RowBatch>>> {
        match self.try_read_batches(table, spec, max_bytes, packed).await {
            Err(e) if is_transient(&e) => Ok(None),
            outcome => outcome.inspect_err(|e| self.suspect(table, e)),
        }
    }

    async fn try_read_batches(
        &self,
        table: &Table,
        spec: ReadSpec,
        max_bytes: usize,
        accepts_packed: bool,
    ) -> Result<Option<TabletRows<RowBatch>>> {
        let [range] = spec.ranges.as_slice() else { return Ok(None) };
        let view = self.view();
        let tablet = view.tablet_at(table, &range.start)?;
        if range.is_empty() || !tablet.range.covers(range) || captured::served(view.catalog(), &table.name).is_some() {
            return Ok(None);
        }
        let (mut published, mut at) = (None, ReadAt::newest());
        if table.kind == TableKind::Derived {
            published = Some(version::readable(self, table, &spec.ranges, version::published(self, table)?).await?);
            at = Box::pin(version::read_at(self, table, published.as_ref(), range)).await?;
        }
        let request = SmallRead { target: Target::new(table.id, tablet.id), spec, at, max_bytes, accepts_packed };
        let reader = self.channels.net().local_services().and_then(|services| services.reader(view.address(table.id, tablet.id).ok()?));
        // The rarer paths are boxed, because a large future costs every read that moves it.
        let found = match (reader.as_deref(), self.hedge.is_enabled()) {
            _ if self.relaxed.is_some() => Box::pin(self.read_relaxed(request, Need::of(published.is_some()))).await?,
            (Some(reader), false) => self.read_local(reader, Route::of(tablet), request).await?,
            (None, false) => Box::pin(self.read_remote(request, false)).await?,
            (_, true) => Box::pin(self.read_hedged(request)).await?,
        };
        self.traffic.add(found.bytes, found.object_requests);
        let version = published.or_else(|| found.seq.map(|seq| VersionMap::from_ranges(vec![(tablet.range.clone(), seq)])));
        Ok((found.bytes <= max_bytes).then_some(TabletRows { rows: found.batches, version }))
    }

    async fn read_local(&self, reader: &dyn LocalReader, route: Route, request: SmallRead) -> Result<SmallRows> {
        let mut reading = pin!(local_read::read(reader, request));
        // Rows in memory are ready at the first poll, and need neither a timer nor a watch of the catalog.
        if let Some(found) = reading.as_mut().now_or_never() {
            return found;
        }
        Box::pin(self.answered(route, reading.map(Ok))).await?
    }

    async fn read_hedged(&self, request: SmallRead) -> Result<SmallRows> {
        let again = request.clone();
        self.hedge.read(self.read_remote(request, false), || self.read_remote(again, true)).await
    }

    async fn read_relaxed(&self, request: SmallRead, need: Need) -> Result<SmallRows> {
        let send = |client, route, target| self.read_from(client, route, SmallRead { target, ..request.clone() });
        self.read_any(request.target, need, false, send).await
    }

    async fn read_remote(&self, request: SmallRead, spare: bool) -> Result<SmallRows> {
        let (table, tablet) = (request.target.table_id(), request.target.tablet_id());
        let (client, route) = if spare { self.spare_client(table, tablet)? } else { self.client(table, tablet)? };
        self.read_from(client, route, request).await
    }

    async fn read_from(&self, mut client: Client, route: Route, request: SmallRead) -> Result<SmallRows> {
        let SmallRead { target, spec, at, max_bytes, accepts_packed } = request;
        let limit = if spec.row_limit == 0 { u64::MAX } else { spec.row_limit };
        let request = ReadRequest { target: Some(target), spec: Some(spec.into()), at: Some(at), accepts_packed };
        let mut messages = self.read_body(self.answered(route, client.read(request)).await?);
        let (mut found, mut rows) = (SmallRows::default(), 0);
        while rows < limit && found.bytes <= max_bytes {
            let Some(message) = self.answered(route, messages.message()).await? else { break };
            let batch = if message.packed.is_empty() {
                RowBatch::Cells(message.rows.into_iter().map(Into::into).collect())
            } else {
                // A stored row can have more columns than a packed batch may. The caller's retry reads cells.
                RowBatch::Packed(PackedRows::decode(&message.packed).map_err(|e| Error::unavailable(e.message))?)
            };
            rows += batch.len() as u64;
            found.push(batch);
            found.seq = message.seq.map(Seq);
            found.object_requests += message.object_requests;
        }
        Ok(found)
    }
}
