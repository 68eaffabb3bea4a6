use super::messages::{MutateRowRequest, MutateRowResponse, MutateRowsRequest, MutateRowsResponse, RowEntry, RowOutcome, RpcStatus};
use super::mutations::Rows;
use super::server::bigtable_server::Bigtable;
use super::{counts, names, status};
use crate::admission::write_each;
use crate::gate;
use cluster_client::Cluster;
use common::row::Committed;
use common::{Error, Result};
use futures::stream::{self, BoxStream, StreamExt};
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;
use tonic::{Request, Response, Status};

/// Row results per response message. Clients accept at most 4 MiB, and an error message can be long.
const MAX_OUTCOMES_PER_MESSAGE: usize = 1_000;

/// The parse slot of a call. It is acquired before the call is dispatched, because messages are decoded before the method starts.
/// Decoding many at once would delay the gateway's other work, such as reading further requests.
pub type ParseSlot = Arc<Option<OwnedSemaphorePermit>>;

/// The methods that there are.
pub struct Service {
    pub cluster: Arc<Cluster>,
}

#[tonic::async_trait]
impl Bigtable for Service {
    type MutateRowsStream = BoxStream<'static, Result<MutateRowsResponse, Status>>;

    async fn mutate_row(&self, mut request: Request<MutateRowRequest>) -> Result<Response<MutateRowResponse>, Status> {
        let parse_slot = request.extensions_mut().remove::<ParseSlot>();
        let MutateRowRequest { table_name, row_key, mutations, authorized_view_name } = request.into_inner();
        let entries = vec![RowEntry { row_key, mutations }];
        let outcome = self.write(&table_name, &authorized_view_name, entries, parse_slot).await.map(|mut all| all.pop());
        match outcome {
            Ok(Some(Ok(_))) => Ok(Response::new(MutateRowResponse {})),
            Ok(Some(Err(e))) | Err(e) => Err(status::of_call(&e)),
            Ok(None) => Err(Status::internal("a row without a result")),
        }
    }

    async fn mutate_rows(&self, mut request: Request<MutateRowsRequest>) -> Result<Response<Self::MutateRowsStream>, Status> {
        let parse_slot = request.extensions_mut().remove::<ParseSlot>();
        let MutateRowsRequest { table_name, entries, authorized_view_name } = request.into_inner();
        let outcomes = self.write(&table_name, &authorized_view_name, entries, parse_slot).await.map_err(|e| status::of_call(&e))?;
        Ok(Response::new(stream::iter(responses(&outcomes).into_iter().map(Ok)).boxed()))
    }
}

impl Service {
    /// Writes rows, which are made in this turn; one result a row, in order. An error concerns all of them.
    async fn write(
        &self,
        table: &str,
        view: &str,
        entries: Vec<RowEntry>,
        parse_slot: Option<ParseSlot>,
    ) -> Result<Vec<Result<Committed>>> {
        names::no_view(view)?;
        let table = gate::writable_table(&self.cluster, names::table(table)?).await?;
        check(&entries)?;
        let rows = Rows::of(&table);
        let rows: Vec<_> = entries.into_iter().map(|entry| rows.row(entry.row_key, entry.mutations)).collect();
        drop(parse_slot);
        write_each(&self.cluster, &table, rows).await
    }
}

fn check(entries: &[RowEntry]) -> Result<()> {
    if entries.is_empty() {
        return Err(Error::invalid("no entries: name at least one row"));
    }
    counts::check_count(entries.len(), "entries")?;
    counts::check_count(entries.iter().map(|e| e.mutations.len()).sum(), "mutations")
}

/// The results of all rows, in messages of bounded size.
fn responses(outcomes: &[Result<Committed>]) -> Vec<MutateRowsResponse> {
    let row_status = |outcome: &Result<Committed>| outcome.as_ref().err().map_or_else(RpcStatus::default, status::of_row);
    let outcome = |(at, outcome)| RowOutcome { index: at as i64, status: Some(row_status(outcome)) };
    let all: Vec<_> = outcomes.iter().enumerate().map(outcome).collect();
    all.chunks(MAX_OUTCOMES_PER_MESSAGE).map(|some| MutateRowsResponse { entries: some.to_vec() }).collect()
}
