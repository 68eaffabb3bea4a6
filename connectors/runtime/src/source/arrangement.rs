//! Arrangement: decides for each table whether it is followed, copied again or stopped. It runs before each stream.

use super::evolution::{Evolution, Schemas, changes_private, check_logged_rename, check_renames, has_same_shape};
use super::mapper::Mapper;
use super::session::Session;
use super::table::{CapturedTable, CopyState};
use crate::redeclare::redeclare;
use crate::worker::Context;
use connector_api::{Failure, FailureKind, Layout, Result};
use protocol::connectors::source::NewColumns;
use std::sync::Arc;
use std::time::Duration;

/// How long a table that cannot be described keeps its place in the log. After that it needs a copy.
const MAX_WAIT: Duration = Duration::from_secs(600);
/// Lookups turn to the published version within this time after a table has left the stream.
pub(super) const LOOKUP_GRACE: Duration = Duration::from_millis(300);
/// The tables that the error of a whole source names.
const MAX_NAMED_TABLES: usize = 5;

enum Verdict {
    Runs,
    /// It cannot be described just now, and continues at its position.
    Waits(Failure),
    /// It needs a copy once the cause is gone.
    Stops(Failure),
}

impl Verdict {
    fn failure(&self) -> Option<&Failure> {
        match self {
            Self::Runs => None,
            Self::Waits(failure) | Self::Stops(failure) => Some(failure),
        }
    }
}

/// Afterwards the stream can start. If no table can run, the source fails as a whole and keeps its position.
pub(super) async fn arrange(session: &mut Session<'_>) -> Result<()> {
    let (answers, mut verdicts) = (session.describe().await?, Vec::new());
    if answers.iter().any(Result::is_err) || session.ledger.tables.iter().any(|table| table.is_stopped) {
        session.check().await?;
    }
    for (index, described) in answers.into_iter().enumerate() {
        verdicts.push(examine(session, index, described).await?);
    }
    if let Some(failures) = verdicts.iter().map(Verdict::failure).collect::<Option<Vec<_>>>() {
        session.ledger.save().await?;
        let is_lasting = failures.iter().all(|failure| failure.kind == FailureKind::Incompatible);
        let message = failures.iter().take(MAX_NAMED_TABLES).map(|failure| failure.message.as_str()).collect::<Vec<_>>().join("; ");
        return Err(if is_lasting { Failure::incompatible(message) } else { Failure::transient(message) });
    }
    for (index, verdict) in verdicts.iter().enumerate() {
        carry_out(session, index, verdict);
    }
    session.ledger.save().await?;
    if session.source.is_log() {
        rewind_log(session).await?;
    }
    session.report_warnings();
    session.is_outdated = false;
    session.ledger.join_copies(session.source.as_ref()).await
}

/// Publishes erasures in the tables that are not followed, and frees the log that a table has waited in for too long.
pub(super) async fn maintain(session: &mut Session<'_>) -> Result<()> {
    let (deadline, mut has_changed) = (session.context.cluster.clock().now().before(MAX_WAIT), false);
    for table in session.ledger.tables.iter_mut().filter(|table| !table.is_followed()) {
        let is_overdue = table.behind.as_ref().and_then(|behind| behind.error.as_ref()).is_some_and(|(since, _)| *since < deadline);
        if table.is_stopped && table.state.pending.is_some() && is_overdue {
            table.discard();
            has_changed = true;
        }
        has_changed |= table.refresh().await?;
    }
    if has_changed { session.ledger.save().await } else { Ok(()) }
}

async fn examine(session: &mut Session<'_>, index: usize, described: Result<Layout>) -> Result<Verdict> {
    let finding = session.findings.get(&index).map(Failure::transient).or_else(|| session.halts.get(&index).cloned());
    match described {
        Ok(layout) => session.layouts[index] = layout,
        Err(failure) if failure.kind == FailureKind::HistoryLost => return Err(failure),
        Err(failure) if failure.kind == FailureKind::Incompatible => {
            session.layouts[index] = Layout::default();
            return Ok(Verdict::Stops(failure));
        }
        Err(failure) if session.layouts[index].columns.is_empty() => return Ok(finding.map_or(Verdict::Waits(failure), Verdict::Stops)),
        Err(_) => {}
    }
    if let Some(failure) = finding {
        return Ok(Verdict::Stops(failure));
    }
    let Context { cluster, connector, .. } = session.context;
    let name = &connector.tables[index].table;
    // Sources that start together all add columns. Each repetition follows the change of another.
    loop {
        let (base, table) = (cluster.catalog().definitions_version, cluster.table(name)?);
        session.ledger.tables[index].target.table = table.clone();
        let evolution = match compare(session, index) {
            Err(failure) if session.settings.new_columns == NewColumns::Pause => return Err(failure),
            Err(failure) => return Ok(Verdict::Stops(failure)),
            Ok(evolution) => evolution,
        };
        if evolution.spec != table.spec {
            tracing::info!(connector = %connector.id, table = name, "adding the source's new columns");
            if !redeclare(cluster, evolution.spec.clone(), base).await? {
                continue;
            }
            session.ledger.tables[index].target.table = cluster.table(name)?;
        }
        adopt(session, index, evolution);
        return Ok(Verdict::Runs);
    }
}

fn compare(session: &Session<'_>, index: usize) -> Result<Evolution> {
    let (Session { context, settings, source, .. }, CapturedTable { target, state, .. }) = (session, &session.ledger.tables[index]);
    let (link, layout, hash_key) = (&context.connector.tables[index], &session.layouts[index], session.hash_key.as_ref());
    let schemas = Schemas { table: &target.table, rules: &settings.tables[index], layout, new_columns: settings.new_columns, hash_key };
    let evolution = schemas.evolve_with(&state.columns, &|known, present| state.origin.is_none() && source.is_rewritten(known, present))?;
    if state.request == request(context, index) && state.remote == link.remote {
        check_renames(&state.columns, &evolution.columns).map_err(|failure| failure.context(&link.table))?;
        if let Some(column) = &state.renamed_private {
            check_logged_rename(column, &state.columns, &evolution.columns).map_err(|failure| failure.context(&link.table))?;
        }
    }
    Ok(evolution)
}

/// Remembers a table's present columns, and discards it if its rows differ from what a snapshot would give.
fn adopt(session: &mut Session<'_>, index: usize, evolution: Evolution) {
    let (remote, request) = (&session.context.connector.tables[index].remote, request(session.context, index));
    let captured = &mut session.ledger.tables[index];
    let (table, is_copying) = (captured.target.table.clone(), captured.versions.checkpoint.is_none());
    let state = &mut captured.state;
    state.renamed_private = None;
    state.may_keep_private = (state.may_keep_private && state.request == request)
        || (session.source.is_log() && changes_private(&state.columns, &evolution.columns));
    // The stream omits the changes before a snapshot's start, which may have filled a column that the snapshot did not read.
    let has_missed_column = (is_copying || state.copy.is_some()) && !has_same_shape(&state.columns, &evolution.columns);
    let has_skipped_values = std::mem::take(&mut state.skipped).iter().any(|name| evolution.columns.contains_key(name));
    let identity = session.source.identity(index);
    let is_other_table = std::mem::replace(&mut state.identity, identity).is_some_and(|known| Some(&known) != state.identity.as_ref());
    let is_redefined = (&state.remote, state.request, state.retypings) != (remote, request, table.retypings());
    (state.remote, state.request, state.retypings, state.columns) = (remote.clone(), request, table.retypings(), evolution.columns);
    if evolution.needs_copy || has_skipped_values || has_missed_column || is_redefined || is_other_table {
        captured.discard();
    }
    session.mappers[index] = Arc::new(Mapper::new(table, evolution.rules, session.layouts[index].clone(), session.hash_key.clone()));
}

fn carry_out(session: &mut Session<'_>, index: usize, verdict: &Verdict) {
    let (ledger, is_log) = (&mut session.ledger, session.source.is_log());
    let table = &mut ledger.tables[index];
    table.is_stopped = verdict.failure().is_some();
    match (verdict, &ledger.position) {
        (Verdict::Waits(_), Some(position)) if !is_log => table.suspend(position),
        (Verdict::Stops(_), _) if !is_log => table.discard(),
        _ => {}
    }
    let was_stopped = table.behind.as_ref().is_some_and(|behind| behind.is_stopped);
    match verdict.failure() {
        Some(failure) => ledger.report_error(index, failure),
        None if was_stopped => ledger.clear_error(index),
        None => {}
    }
}

/// The snapshot of a source that has only a log: the stream reads the tables from their beginning.
async fn rewind_log(session: &mut Session<'_>) -> Result<()> {
    let Session { context, ledger, source, .. } = session;
    let needs_copy = |index: &usize| !ledger.tables[*index].is_stopped && ledger.tables[*index].versions.checkpoint.is_none();
    let tables: Vec<usize> = (0..ledger.tables.len()).filter(needs_copy).collect();
    if tables.is_empty() {
        return Ok(());
    }
    tracing::info!(connector = %context.connector.id, tables = tables.len(), "taking a snapshot");
    let snapshot = source.snapshot(&tables, ledger.position.as_ref()).await?;
    let (start, end) = (snapshot.start(), snapshot.end().await?);
    context.claim.report(|report| report.snapshots += 1);
    tables.iter().for_each(|index| ledger.tables[*index].state.is_intact = false);
    ledger.save().await?;
    if tables.iter().any(|index| ledger.tables[*index].versions.published.is_some()) {
        tokio::time::sleep(LOOKUP_GRACE).await;
    }
    for index in tables {
        let table = &mut ledger.tables[index];
        if snapshot.replaces(index) {
            table.target.truncate().await?;
            table.state.may_keep_private = false;
        }
        (table.state.copy, table.state.origin) = (Some(CopyState::between(start.clone(), end.clone())), snapshot.origin(index).await?);
        table.mark().await?;
    }
    ledger.position = Some(start);
    ledger.save().await
}

/// The last request to copy a table again.
fn request(context: &Context, index: usize) -> u64 {
    context.control.resnapshots.get(&context.connector.tables[index].table).copied().unwrap_or(0)
}
