//! Refetching: reads a row from the source if the log omits its unchanged values and no stored row has them, as after a dead letter.
//!
//! The row may be newer than the stream, so it counts as a fuzzy snapshot. Nothing is published until the stream has passed the read.

use super::buffer::{Buffer, Edit, MAX_LOOKUP_KEYS, SourceRow};
use super::ledger::CopyState;
use super::mapper::Mapper;
use super::session::{CALL_TIMEOUT, Session};
use super::target::Target;
use crate::dead_letters::is_erased;
use crate::worker::within;
use common::value::Value;
use connector_api::{Change, Failure, Result, Row};
use std::sync::Arc;

/// Stores the present versions of these rows. If the source lacks one, a later event deletes it or changes its key.
pub(super) async fn run(session: &mut Session<'_>, table: usize, buffer: &mut Buffer, rows: Vec<SourceRow>) -> Result<()> {
    let (target, mut keys) = (&session.ledger.tables[table].target, Vec::new());
    for (mapper, row) in rows.iter().filter(|(mapper, row)| may_store(target, mapper, row)) {
        keys.push(mapper.source_key(row).ok_or_else(|| Failure::history_lost("the log has an update without its key"))?);
    }
    keys.dedup();
    for keys in keys.chunks(MAX_LOOKUP_KEYS) {
        buffer.apply(fetch(session, table, keys).await?, false).await?;
    }
    Ok(())
}

async fn fetch(session: &mut Session<'_>, table: usize, keys: &[Vec<Value>]) -> Result<Vec<Edit>> {
    let Session { source, layouts, ledger, mappers, dead_letters, .. } = session;
    let (start, captured) = (ledger.position.clone().unwrap_or_default(), &mut ledger.tables[table]);
    let (rows, end) = within(CALL_TIMEOUT, source.fetch(table, &layouts[table], keys, &start)).await?;
    if captured.state.has_private_column() && within(CALL_TIMEOUT, source.describe()).await? != *layouts {
        return Err(Failure::transient("the source's columns have just changed"));
    }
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
    Ok(edits)
}

fn may_store(target: &Target, mapper: &Mapper, row: &Row) -> bool {
    !mapper.subject(row).is_some_and(|subject| is_erased(&target.cluster, &target.table, subject))
}
