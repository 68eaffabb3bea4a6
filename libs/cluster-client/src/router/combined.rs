//! Combined writes: the pieces of a batch that go to one server share one RPC.
//!
//! Under a key such as `(user_id, at)`, a batch has a few rows for each of hundreds of tablets. Only the first attempt of a piece is
//! combined. It keeps its own request id, timeout and outcome, and is retried alone.

use super::{MAX_PIECE_BYTES, Piece, local_writer};
use crate::Cluster;
use crate::call::Route;
use common::ids::ServerId;
use common::schema::Table;
use common::{Error, Result, limits};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use prost::Message;
use protocol::rpc::tablet::{WriteResponse, WriteTabletsRequest, WriteTabletsResponse};
use std::collections::BTreeMap;
use std::sync::Arc;
use tonic::{Code, Status};

/// It starts when one of its pieces waits for it. The result is `None` if the server is of a release without this RPC.
type Call = Shared<BoxFuture<'static, Result<Option<Arc<WriteTabletsResponse>>, Status>>>;

/// The place of a piece in a combined write.
pub(super) struct Part {
    call: Call,
    position: usize,
    route: Route,
}

impl Part {
    /// The tablet's response. `None` if nothing was written, and the piece must be sent alone.
    pub(super) async fn response(&self, cluster: &Cluster) -> Result<Option<WriteResponse>> {
        let Some(all) = cluster.answered(self.route, self.call.clone()).await? else { return Ok(None) };
        let outcome = all.outcomes.get(self.position).ok_or_else(|| Error::unavailable("a combined write lacks a tablet's outcome"))?;
        outcome.to_result().map(Some)
    }
}

/// The pieces of one combined write. Together they have the limits of one piece.
#[derive(Default)]
struct Group<'a> {
    pieces: Vec<(&'a mut Piece, Route)>,
    bytes: usize,
    rows: usize,
}

/// Gives a [`Part`] to each piece that shares its server with another. The pieces must be of different tablets.
pub(super) fn combine<'a>(cluster: &Cluster, table: &Table, pieces: impl Iterator<Item = &'a mut Piece>) {
    let (view, mut by_server) = (cluster.view(), BTreeMap::<ServerId, Group<'a>>::new());
    for piece in pieces {
        let Some(tablet) = view.tablet(table.id, piece.tablet) else { continue };
        let Some(server) = tablet.server.filter(|_| local_writer(cluster, table, piece.tablet, &piece.request).is_none()) else { continue };
        let (group, bytes) = (by_server.entry(server).or_default(), piece.request.encoded_len());
        if group.bytes + bytes > MAX_PIECE_BYTES || group.rows + piece.count > limits::MAX_MUTATIONS_PER_REQUEST {
            std::mem::take(group).share_call(cluster, table);
        }
        group.bytes += bytes;
        group.rows += piece.count;
        group.pieces.push((piece, Route::of(tablet)));
    }
    by_server.into_values().for_each(|group| group.share_call(cluster, table));
}

impl Group<'_> {
    /// If the server cannot be called, each piece finds that out alone.
    fn share_call(self, cluster: &Cluster, table: &Table) {
        let [(first, _), _, ..] = &self.pieces[..] else { return };
        let Ok((mut client, _)) = cluster.client(table.id, first.tablet) else { return };
        let request = WriteTabletsRequest { writes: self.pieces.iter().map(|(piece, _)| piece.request.clone()).collect() };
        let call = async move {
            match client.write_tablets(request).await {
                Ok(response) => Ok(Some(Arc::new(response.into_inner()))),
                Err(status) if status.code() == Code::Unimplemented => Ok(None),
                Err(status) => Err(status),
            }
        };
        let call: Call = call.boxed().shared();
        for (position, (piece, route)) in self.pieces.into_iter().enumerate() {
            piece.combined = Some(Box::new(Part { call: call.clone(), position, route }));
        }
    }
}
