//! Writes that depend on what the row holds.

use super::write::{check_families, check_writer, hidden_families, payload_bytes, request_id};
use crate::heat::Access;
use crate::host::Host;
use common::Result;
use common::conditional::{CheckAndMutate, ReadModifyWrite};
use common::row::{Mutation, RowMutation};
use common::schema::Table;
use common::{Error, ids::FamilyId};
use futures::future::join_all;
use protocol::catalog::COMMITS_TABLE;
use protocol::rpc::tablet::{Conditional, ConditionalRequest, ConditionalResponse, RowResult};

/// Decides and writes each row of a request. They are in flight together, so they share their WAL writes.
pub async fn conditional(host: &Host, mut request: ConditionalRequest) -> Result<ConditionalResponse> {
    let (others, target) = (std::mem::take(&mut request.others), request.target);
    if others.is_empty() {
        return write_row(host, request).await;
    }
    let writes: Vec<_> =
        std::iter::once(request).chain(others).map(|row| Box::pin(write_row(host, ConditionalRequest { target, ..row }))).collect();
    let results = join_all(writes).await;
    let refused = |error: Error| ConditionalResponse { refusal: Some(RowResult::refused(&error)), ..Default::default() };
    let mut responses = results.into_iter().map(|result| result.unwrap_or_else(refused));
    let first = responses.next().unwrap_or_default();
    Ok(ConditionalResponse { others: responses.collect(), ..first })
}

async fn write_row(host: &Host, request: ConditionalRequest) -> Result<ConditionalResponse> {
    let table = host.tablet(request.target)?.table();
    // Transactions must end on a full volume too, or nobody could truncate a table.
    let is_outcome = table.name == COMMITS_TABLE;
    let tablet = if is_outcome { host.tablet(request.target)? } else { host.writable_tablet(request.target)? };
    check_writer(&table, is_outcome)?;
    if request.checked_version > 0 {
        tablet.check_ledger(request.checked_version)?;
    }
    let id = request_id(&request.request_id)?;
    let wanted = Conditional::decode(&request.record)?;
    let meter = host.registry.meter(tablet.id());
    meter.written(1, || Some(wanted.key().clone()));
    host.heat.record(&tablet, &meter.traffic, Access::Write, std::iter::once((&wanted.key()[..], written_bytes(&wanted))));
    let hidden = hidden_families(&table);
    let done = match wanted {
        Conditional::Check(mut check) => {
            check_lists(&check, &table, &hidden)?;
            tablet.supersede_branches(&mut check).await.map_err(|e| host.refuse(&tablet, e))?;
            let done = tablet.check_and_mutate(check, id).await.map_err(|e| host.refuse(&tablet, e))?;
            let (seq, timestamp) = done.committed.map_or((None, 0), |c| (Some(c.seq.0), c.timestamp.0));
            ConditionalResponse { matched: done.matched, seq, timestamp, ..Default::default() }
        }
        Conditional::Modify(modify) => {
            check_rules(&modify, &table, &hidden)?;
            let done = tablet.read_modify_write(modify, id).await.map_err(|e| host.refuse(&tablet, e))?;
            let (seq, timestamp) = (Some(done.committed.seq.0), done.committed.timestamp.0);
            ConditionalResponse { matched: true, seq, timestamp, row: Some(done.row.into()), ..Default::default() }
        }
    };
    // An answer that nothing was written says how the row is: it is a read.
    if done.seq.is_none() {
        host.confirm_owner(&tablet).await?;
    }
    Ok(done)
}

/// An estimate of the bytes that a request writes, made before its outcome is known.
fn written_bytes(request: &Conditional) -> usize {
    let payload = match request {
        Conditional::Check(check) => payload_bytes(&check.then).max(payload_bytes(&check.otherwise)),
        Conditional::Modify(modify) => modify.rules.iter().map(|rule| rule.qualifier.len() + size_of::<i64>()).sum(),
    };
    request.key().len() + payload
}

fn check_lists(check: &CheckAndMutate, table: &Table, hidden: &[FamilyId]) -> Result<()> {
    let of = |mutations: &[Mutation]| RowMutation { key: check.key.clone(), mutations: mutations.to_vec() };
    check_families(of(&check.then), table, hidden)?;
    check_families(of(&check.otherwise), table, hidden).map(|_| ())
}

fn check_rules(modify: &ReadModifyWrite, table: &Table, hidden: &[FamilyId]) -> Result<()> {
    match modify.rules.iter().find(|rule| hidden.contains(&rule.family)) {
        Some(rule) => Err(Error::invalid(format!("table '{}': family {} is written by Stele alone", table.name, rule.family))),
        None => Ok(()),
    }
}
