//! Refetching: reads a row from the source if the log omits its unchanged values and no stored row has them, as after a dead letter.
//!
//! The row may be newer than the stream, so it counts as a fuzzy snapshot. Nothing is published until the stream has passed the read.

use super::buffer::{Buffer, Edit, MAX_LOOKUP_KEYS, SourceRow};
use super::mapper::Mapper;
use super::session::Session;
use super::table::CopyState;
use super::target::Target;
use crate::dead_letters::is_erased;
use common::value::Value;
use connector_api::{Change, Failure, Result, Row};
use std::sync::Arc;
use std::time::Duration;

/// The stream waits for a read, so a locked table is copied instead.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);
/// A source that has only a log cannot be asked for a row.
const NO_STORED_ROW: &str = "the message omits an unchanged large value, and no stored row has it: set REPLICA IDENTITY FULL on the \
    table, and update the row or snapshot it again with Debezium";

/// Stores the present versions of these rows. If the source lacks one, a later event deletes it or changes its key.
///
/// Returns false if the table must be copied instead.
pub(super) async fn run(session: &mut Session<'_>, table: usize, buffer: &mut Buffer, rows: Vec<SourceRow>) -> Result<bool> {
    if session.source.is_log() {
        let letters = rows.iter().map(|(mapper, row)| mapper.dead_letter(row, NO_STORED_ROW.to_owned())).collect();
        return session.dead_letters.write(letters).await.map(|()| true);
    }
    let (target, mut keys) = (&session.ledger.tables[table].target, Vec::new());
    for (mapper, row) in rows.iter().filter(|(mapper, row)| may_store(target, mapper, row)) {
        let Some(key) = mapper.source_key(row) else { return Ok(false) };
        keys.push(key);
    }
    keys.dedup();
    for keys in keys.chunks(MAX_LOOKUP_KEYS) {
        let Some(edits) = fetch(session, table, keys).await? else { return Ok(false) };
        buffer.apply(edits, false).await?;
    }
    Ok(true)
}

async fn fetch(session: &mut Session<'_>, table: usize, keys: &[Vec<Value>]) -> Result<Option<Vec<Edit>>> {
    let (start, layout) = (session.ledger.position.clone().unwrap_or_default(), &session.layouts[table]);
    let fetched = tokio::time::timeout(FETCH_TIMEOUT, session.source.fetch(table, layout, keys, &start)).await;
    let (rows, end) = match fetched.unwrap_or_else(|_| Err(Failure::transient("the read has timed out"))) {
        Ok(found) => found,
        Err(failure) => {
            // An outage ends the attempt here, and costs no copy.
            session.describe().await?;
            tracing::warn!(table = session.ledger.tables[table].name(), kind = ?failure.kind, "cannot read rows; the table is copied again");
            return Ok(None);
        }
    };
    if session.ledger.tables[table].state.has_private_column() {
        let described = session.describe().await?;
        if session.differs(&described) {
            return Err(Failure::transient("the source's columns have just changed"));
        }
        if described[table].is_err() {
            return Ok(None);
        }
    }
    let Session { layouts, ledger, mappers, dead_letters, .. } = session;
    let captured = &mut ledger.tables[table];
    let (mapper, mut edits, mut letters) = (Arc::new(mappers[table].with_columns(layouts[table].clone())), Vec::new(), Vec::new());
    for new in rows.into_iter().filter(|row| may_store(&captured.target, &mapper, row)) {
        match Edit::of(&mapper, Change::Update { old: None, new }) {
            (_, Some(letter)) => letters.push(letter),
            (edit, None) => edits.push(edit),
        }
    }
    if !edits.is_empty() {
        captured.state.copy.get_or_insert(CopyState { start, chunks: Vec::new(), end: None }).end = Some(end);
    }
    dead_letters.write(letters).await?;
    Ok(Some(edits))
}

fn may_store(target: &Target, mapper: &Mapper, row: &Row) -> bool {
    !mapper.subject(row).is_some_and(|subject| is_erased(&target.cluster, &target.table, subject))
}
