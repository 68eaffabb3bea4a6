//! Replica routing: a read goes to one copy of a tablet after another, until one answers. The owner comes last.

use super::Relaxed;
use crate::Cluster;
use crate::call::{Client, RETRY_TIMEOUT, Route, is_transient};
use common::backoff::Backoff;
use common::ids::{ServerId, TableId, TabletId};
use common::{Error, Result};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use protocol::catalog::{Catalog, erasure, read_replicas};
use protocol::rpc::tablet::{ReplicaRead, STALENESS_KEY, StatusRequest, Target};
use std::time::Duration;
use tonic::{Response, Status};

/// After this long without an answer, the next copy is asked too.
const HEDGE_DELAY: Duration = Duration::from_millis(20);

/// What a read needs of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// Its newest state, within the level's bounds.
    Recent,
    /// A version that the request names, which is the same on every copy.
    Version,
}

impl Need {
    pub(crate) fn of(has_version: bool) -> Self {
        if has_version { Self::Version } else { Self::Recent }
    }
}

impl Relaxed {
    /// `None` if only the owner may answer.
    fn conditions(&self, cluster: &Cluster, catalog: &Catalog, target: Target, need: Need) -> Option<ReplicaRead> {
        let schema_version = catalog.tables.stored(target.table_id())?.schema_version.0;
        if need == Need::Version {
            return Some(ReplicaRead { max_staleness_ms: u32::MAX, min_seq: 0, schema_version });
        }
        let mut max_staleness_ms = u32::try_from(self.level.max_staleness.as_millis()).ok()?;
        if erasure::unpurged(catalog, target.table_id()).is_some() {
            // No level brings back rows that an erasure has reported as deleted.
            let last_step = catalog.records_under(erasure::OPEN).map(|record| record.written_at).max()?;
            let since_ms = (cluster.clock().now().0.saturating_sub(last_step.0) / 1000).max(0);
            max_staleness_ms = max_staleness_ms.min(u32::try_from(since_ms).unwrap_or(u32::MAX));
        }
        Some(ReplicaRead { max_staleness_ms, min_seq: self.level.token.min_seq(catalog, target.tablet_id())?.0, schema_version })
    }
}

impl Cluster {
    /// The first answer of a copy of `target`. The error is the owner's. A `resumed` read begins with the owner.
    pub(crate) async fn read_any<T, F>(
        &self,
        target: Target,
        need: Need,
        resumed: bool,
        send: impl Fn(Client, Route, Target) -> F,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>>,
    {
        let (copies, mut error) = self.copies(target, need, resumed);
        let (mut copies, mut running) = (copies.into_iter(), FuturesUnordered::new());
        loop {
            if let Some((client, route, target)) = copies.next() {
                running.push(send(client, route, target).map(move |answer| (answer, target.replica.is_some())));
            }
            let answer = if copies.len() == 0 { Ok(running.next().await) } else { tokio::time::timeout(HEDGE_DELAY, running.next()).await };
            match answer {
                Err(_) | Ok(Some((Err(_), true))) => {}
                Ok(Some((Err(e), false))) if is_transient(&e) => error = Some(e),
                Ok(Some((answer, _))) => return answer,
                Ok(None) => return Err(error.unwrap_or_else(|| Error::internal("a read has reached no copy of its tablet"))),
            }
        }
    }

    /// As [`Self::call_routed`], for a call that a replica can answer.
    pub(crate) async fn call_any<T, F>(&self, target: Target, need: Need, send: impl Fn(Client, Target) -> F) -> Result<(T, Route)>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let (mut backoff, send) = (Backoff::with_timeout(RETRY_TIMEOUT), &send);
        let attempt =
            move |client, route, target| async move { Ok((self.answered(route, send(client, target)).await?.into_inner(), route)) };
        loop {
            let error = match self.read_any(target, need, false, attempt).await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let is_gone = self.view().tablet(target.table_id(), target.tablet_id()).is_none();
            if is_gone || !is_transient(&error) || !self.wait(&mut backoff, &error).await {
                return Err(error);
            }
        }
    }

    /// The copies in the order in which they are asked, and the reason if the owner is not among them.
    fn copies(&self, target: Target, need: Need, resumed: bool) -> (Vec<(Client, Route, Target)>, Option<Error>) {
        let mut copies = self.replicas(target, need).unwrap_or_default();
        let position = if resumed { 0 } else { copies.len() };
        let owner = self.client(target.table_id(), target.tablet_id());
        let error = owner.map(|(client, route)| copies.insert(position, (client, route, target))).err();
        (copies, error)
    }

    fn replicas(&self, target: Target, need: Need) -> Option<Vec<(Client, Route, Target)>> {
        let (relaxed, catalog) = (self.relaxed.as_ref()?, self.catalog());
        self.check_catalog_age().ok()?;
        let mut servers = read_replicas::servers(&catalog, target.tablet_id());
        let first = usize::from(relaxed.rotation).checked_rem(servers.len())?;
        servers.rotate_left(first);
        let target = Target { replica: Some(relaxed.conditions(self, &catalog, target, need)?), ..target };
        let copy = |server: ServerId| {
            let client = self.channels.tablets(&catalog.servers.get(&server)?.address, false).ok()?;
            Some((client, Route::to_replica(target, server), target))
        };
        Some(servers.into_iter().filter_map(copy).collect())
    }

    /// The body of a `Read` response. Notes the staleness in its metadata.
    pub(crate) fn read_body<T>(&self, response: Response<T>) -> T {
        if self.relaxed.is_some() {
            self.note_staleness(response.metadata().get(STALENESS_KEY).and_then(|value| value.to_str().ok()?.parse().ok()));
        }
        response.into_inner()
    }

    /// Asks a read replica for its staleness in milliseconds. `None` if it does not serve. The caller sets the timeout.
    pub async fn replica_staleness_ms(&self, table: TableId, tablet: TabletId, server: ServerId) -> Option<u32> {
        let mut client = self.channels.tablets(&self.catalog().servers.get(&server)?.address, false).ok()?;
        let replica = Some(ReplicaRead { max_staleness_ms: u32::MAX, ..ReplicaRead::default() });
        let request = StatusRequest { target: Some(Target { replica, ..Target::new(table, tablet) }), ..StatusRequest::default() };
        client.status(request).await.ok()?.into_inner().staleness_ms
    }
}
