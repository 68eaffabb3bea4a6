//! Combined writes: the pieces of a batch that go to one server share one RPC.
//!
//! Under a key such as `(user_id, at)`, a batch has a few rows for each of hundreds of tablets. Only the first attempt of a tablet's
//! first piece is combined. It keeps its own request id and outcome, and is retried alone.

use super::{Batch, MAX_PIECE_BYTES, Piece, PieceOutcome, deliver_in_order, local_writer, note_write};
use crate::Cluster;
use common::ids::ServerId;
use common::schema::Table;
use common::{Error, Result, limits};
use futures::{StreamExt, stream};
use prost::Message;
use protocol::rpc::tablet::{WriteResponse, WriteTabletsRequest};
use std::collections::BTreeMap;

/// The maximum number of groups that are sent concurrently, and of a group's tablets that are retried concurrently.
const MAX_CONCURRENT_CALLS: usize = 4096;

/// The tablets of one combined write. Together their first pieces have the limits of one piece.
#[derive(Default)]
struct Group {
    /// The pieces of each tablet, in order.
    tablets: Vec<Vec<Piece>>,
    bytes: usize,
    rows: usize,
}

/// Sends the pieces of several tablets concurrently.
pub(super) async fn deliver(cluster: &Cluster, table: &Table, rows: Batch<'_>, by_tablet: Vec<Vec<Piece>>) -> Vec<PieceOutcome> {
    let calls: Vec<_> = groups(cluster, table, by_tablet).into_iter().map(|group| group.deliver(cluster, table, rows)).collect();
    stream::iter(calls).buffer_unordered(MAX_CONCURRENT_CALLS).concat().await
}

/// A tablet in this process, or without a server, is a group of its own.
fn groups(cluster: &Cluster, table: &Table, by_tablet: Vec<Vec<Piece>>) -> Vec<Group> {
    let (view, mut by_server, mut groups) = (cluster.view(), BTreeMap::<ServerId, Group>::new(), Vec::new());
    for pieces in by_tablet {
        let Some(first) = pieces.first() else { continue };
        let remote = view.tablet(table.id, first.tablet).filter(|_| local_writer(cluster, table, first.tablet, &first.request).is_none());
        let Some(server) = remote.and_then(|tablet| tablet.server) else {
            groups.push(Group { tablets: vec![pieces], ..Group::default() });
            continue;
        };
        let (group, bytes) = (by_server.entry(server).or_default(), first.request.encoded_len());
        if group.bytes + bytes > MAX_PIECE_BYTES || group.rows + first.count > limits::MAX_MUTATIONS_PER_REQUEST {
            groups.push(std::mem::take(group));
        }
        group.bytes += bytes;
        group.rows += first.count;
        group.tablets.push(pieces);
    }
    groups.extend(by_server.into_values());
    groups
}

impl Group {
    async fn deliver(self, cluster: &Cluster, table: &Table, rows: Batch<'_>) -> Vec<PieceOutcome> {
        let mut attempts = self.send(cluster, table).await.into_iter();
        let (mut outcomes, mut unfinished) = (Vec::with_capacity(self.tablets.len()), Vec::new());
        for mut pieces in self.tablets {
            match attempts.next() {
                Some(Ok(response)) if pieces.len() == 1 => outcomes.push((pieces.swap_remove(0), Ok(response))),
                attempt => unfinished.push(deliver_in_order(cluster, table, rows, pieces, attempt)),
            }
        }
        outcomes.extend(stream::iter(unfinished).buffer_unordered(MAX_CONCURRENT_CALLS).concat().await);
        outcomes
    }

    /// The result of each tablet's first attempt. Empty if nothing was written, and each must be sent alone.
    async fn send(&self, cluster: &Cluster, table: &Table) -> Vec<Result<WriteResponse>> {
        let [first, _, ..] = &self.tablets[..] else { return Vec::new() };
        let Ok((mut client, route)) = cluster.client(table.id, first[0].tablet) else { return Vec::new() };
        let request = WriteTabletsRequest { writes: self.tablets.iter().map(|pieces| pieces[0].request.clone()).collect() };
        let outcomes = match cluster.answered(route.to_its_server(), client.write_tablets(request)).await {
            Ok(response) if response.get_ref().outcomes.len() == self.tablets.len() => response.into_inner().outcomes,
            Ok(_) => return vec![Err(Error::unavailable("a combined write lacks a tablet's outcome")); self.tablets.len()],
            Err(error) => return vec![Err(error); self.tablets.len()],
        };
        let outcomes = outcomes.iter().zip(&self.tablets);
        outcomes.map(|(outcome, pieces)| outcome.to_result().inspect(|response| note_write(cluster, &pieces[0], response))).collect()
    }
}
