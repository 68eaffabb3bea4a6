//! The durable state of a source: its position, its watermark and its tables.
//!
//! Invariant: a table's checkpoint version holds exactly the events before the stored position, unless its [`CopyState`] says that it is
//! ahead. Both change in one commit.

use super::table::{CapturedTable, CopyState, TableState};
use super::target::Target;
use crate::claim::next_epoch;
use crate::worker::Context;
use common::time::Micros;
use connector_api::{Failure, Position, Result, Source};
use futures::future::try_join_all;
use protocol::catalog::RecordWrite;
use protocol::connectors::captured::{Behind, Owner, Versions, WATERMARK};

const POSITION: &str = "position";
/// Only read. Where [`POSITION`] lacks its proof, this record may have the same position with it.
const PROVEN_POSITION: &str = "proven_position";
const TABLES: &str = "tables/";
/// Tables that are rolled back at once.
const CONCURRENT_ROLLBACKS: usize = 8;
/// The length of a table's error in the status.
const MAX_ERROR_CHARS: usize = 1000;

/// The state of one attempt. Changes take effect with [`Ledger::save`].
pub(super) struct Ledger<'a> {
    context: &'a Context,
    pub tables: Vec<CapturedTable>,
    pub position: Option<Position>,
    pub watermark: Option<Micros>,
}

impl<'a> Ledger<'a> {
    /// Fences all earlier attempts, and rolls the tables back to the last checkpoint.
    pub async fn recover(context: &'a Context) -> Result<Self> {
        let (Context { cluster, claim, connector, .. }, epoch) = (context, take_ownership(context).await?);
        let (position, proven): (Option<Position>, Option<Position>) = (claim.state(POSITION)?.flatten(), claim.state(PROVEN_POSITION)?);
        let position = proven.filter(|proven| Some(without_proof(proven)) == position.as_deref()).or(position);
        let mut tables = Vec::new();
        for name in connector.tables.iter().map(|link| &link.table) {
            let target = Target { cluster: cluster.clone(), table: cluster.table(name)?, epoch };
            tables.push(CapturedTable::load(target, claim.state(&part(name))?.unwrap_or_default()));
        }
        for some in tables.chunks_mut(CONCURRENT_ROLLBACKS) {
            try_join_all(some.iter_mut().map(|table| recover_table(table, position.is_some()))).await?;
        }
        let mut ledger = Self { context, tables, position, watermark: claim.state(WATERMARK)? };
        ledger.save().await?;
        Ok(ledger)
    }

    /// Whether a table has writes after its checkpoint, or an erasure has changed an intact one.
    pub async fn has_drifted(context: &Context) -> Result<bool> {
        let cluster = &context.cluster;
        for name in context.connector.tables.iter().map(|link| &link.table) {
            let Versions { published, checkpoint, .. } = Versions::of(&cluster.catalog(), name);
            let is_intact = checkpoint.is_none() && context.claim.state(&part(name))?.is_some_and(|state: TableState| state.is_intact);
            let (table, known) = (cluster.table(name)?, if is_intact { published } else { checkpoint });
            if known.is_some() && known != Some(cluster.latest_version(&table).await?) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the driver may have created anything at the source.
    pub fn has_started(context: &Context) -> bool {
        context.claim.report(|report| report.snapshots > 0)
    }

    /// Makes the next attempt copy all tables.
    pub async fn forget_position(context: &Context) -> Result<()> {
        let claim = &context.claim;
        claim.report(|report| report.position = None);
        Ok(claim.commit(vec![claim.put(POSITION, &None::<Position>)?]).await?)
    }

    /// Rejects the writes that a cancelled copy of a table has left in flight.
    pub async fn fence(&mut self, index: usize) -> Result<()> {
        let (Context { cluster, claim, connector, .. }, target) = (self.context, &mut self.tables[index].target);
        let (key, old) = (Owner::key(&target.table.name), Owner { source: connector.id.name.clone(), epoch: target.epoch });
        let record = cluster.catalog().record(&key).cloned().filter(|record| record.parse::<Owner>().is_ok_and(|owner| owner == old));
        let (version, epoch) = (record.ok_or_else(|| has_left(&target.table.name))?.version, next_epoch(cluster, old.epoch));
        claim.commit(vec![RecordWrite::put(key, &Owner { epoch, ..old })?.if_version(version)]).await?;
        target.epoch = epoch;
        Ok(cluster.fence(&target.table, epoch).await?)
    }

    /// The position from which the database must keep its log.
    pub fn retained(&self, source: &dyn Source) -> Option<Position> {
        let copies = self.tables.iter().filter_map(|table| table.state.pending.as_ref());
        Some(earliest(source, self.position.as_ref()?, copies.map(|copy| &copy.resume)).clone())
    }

    /// Adds the copied tables to the stream. It goes back to where their copies began, and the other tables are then ahead of it.
    pub async fn join_copies(&mut self, source: &dyn Source) -> Result<()> {
        let Some(now) = self.position.clone().filter(|_| self.tables.iter().any(CapturedTable::is_copied)) else { return Ok(()) };
        let copies = self.tables.iter().filter(|table| table.is_copied()).filter_map(|table| table.state.pending.as_ref());
        let from = earliest(source, &now, copies.filter(|copy| !source.has_reached(&copy.start, &now)).map(|copy| &copy.resume)).clone();
        for table in self.tables.iter_mut().filter(|table| from != now && table.versions.checkpoint.is_some()) {
            table.state.copy = Some(match table.state.copy.take() {
                Some(copy) if source.has_reached(&copy.start, &now) => copy,
                Some(copy) if copy.is_fuzzy() => CopyState { start: now.clone(), ..copy },
                _ => CopyState::between(now.clone(), now.clone()),
            });
        }
        for table in self.tables.iter_mut().filter(|table| table.is_copied()) {
            table.state.copy = table.state.pending.take().map(|copy| CopyState { start: copy.start, chunks: Vec::new(), end: copy.end });
            table.state.is_intact = false;
            table.mark().await?;
        }
        self.position = Some(from);
        self.save().await
    }

    /// Shows the checkpoint of the followed tables to readers, and returns whether it does.
    ///
    /// A table that is ahead of the stream delays all, so that transactions stay whole. In a log it only delays itself.
    pub fn publish(&mut self, time: Option<Micros>, is_log: bool) -> bool {
        if !is_log && self.tables.iter().any(|table| table.is_followed() && table.state.copy.is_some()) {
            return false;
        }
        for table in self.tables.iter_mut().filter(|table| table.is_followed() && table.state.copy.is_none()) {
            table.versions.published.clone_from(&table.versions.checkpoint);
            table.versions.columns = table.target.table.columns.len() as u32;
            (table.versions.retypings, table.behind) = (table.state.retypings, None);
        }
        self.watermark = self.watermark.max(time);
        true
    }

    /// Shows why a table makes no progress. An error that lasts keeps its first time.
    pub fn report_error(&mut self, index: usize, failure: &Failure) {
        let (context, is_stopped) = (self.context, self.tables[index].is_stopped);
        let redacted = context.connection().map_or_else(|_| failure.clone(), |connection| connection.redact(failure.clone()));
        let name = self.tables[index].name().to_owned();
        let message = redacted.message.strip_prefix(&format!("{name}: ")).unwrap_or(&redacted.message);
        let (message, behind) = (message.chars().take(MAX_ERROR_CHARS).collect::<String>(), self.fall_behind(index));
        let (since, previous) = behind.error.take().unwrap_or((context.cluster.clock().now(), String::new()));
        if previous != message {
            tracing::warn!(connector = %context.connector.id, table = name, error = message, is_stopped, "a captured table makes no progress");
        }
        (behind.error, behind.is_stopped) = (Some((since, message)), is_stopped);
    }

    pub fn clear_error(&mut self, index: usize) {
        if let Some(behind) = &mut self.tables[index].behind {
            (behind.error, behind.is_stopped) = (None, false);
        }
    }

    /// Keeps a table's watermark where it is.
    fn fall_behind(&mut self, index: usize) -> &mut Behind {
        let table = &mut self.tables[index];
        let complete_until = self.watermark.filter(|_| table.versions.published.is_some());
        table.behind.get_or_insert(Behind { complete_until, ..Behind::default() })
    }

    /// Commits all changes atomically.
    pub async fn save(&mut self) -> Result<()> {
        let Context { claim, connector, .. } = self.context;
        let plain = self.position.as_deref().map(|position| without_proof(position).to_owned());
        let mut writes = vec![claim.put(POSITION, &self.position)?];
        writes.extend(self.watermark.map(|time| claim.put(WATERMARK, &time)).transpose()?);
        for index in 0..self.tables.len() {
            if !self.tables[index].is_followed() {
                self.fall_behind(index);
            }
            self.tables[index].save(&connector.id.name, |name| connector.id.state_key(&part(name)), &mut writes)?;
        }
        claim.report(|report| (report.position, report.complete_until) = (plain, self.watermark));
        Ok(claim.commit(writes).await?)
    }
}

async fn recover_table(table: &mut CapturedTable, has_position: bool) -> Result<()> {
    table.target.cluster.fence(&table.target.table, table.target.epoch).await?;
    table.roll_back().await?;
    if !has_position {
        table.discard();
    }
    // Only a checkpoint can be ahead of the stream.
    table.state.copy.take_if(|_| table.versions.checkpoint.is_none());
    table.state.pending.take_if(|copy| !copy.is_resumable());
    Ok(())
}

fn earliest<'p>(source: &dyn Source, first: &'p Position, others: impl Iterator<Item = &'p Position>) -> &'p Position {
    others.fold(first, |least, other| if other == least || source.has_reached(other, least) { least } else { other })
}

fn without_proof(position: &str) -> &str {
    position.split_once(connector_api::PROOF_SEPARATOR).map_or(position, |(plain, _)| plain)
}

fn part(table: &str) -> String {
    format!("{TABLES}{table}")
}

fn has_left(table: &str) -> Failure {
    Failure::transient(format!("table '{table}' has left the source"))
}

/// Commits a new writer epoch for all tables, and forgets the tables that have left the source.
async fn take_ownership(context: &Context) -> Result<u64> {
    let Context { cluster, claim, connector, .. } = context;
    let (catalog, source, mut last, mut records) = (cluster.catalog(), connector.id.name.clone(), 0, Vec::new());
    for link in &connector.tables {
        let owner = Owner::of(&catalog, &link.table).filter(|owner| owner.source == source);
        last = last.max(owner.ok_or_else(|| has_left(&link.table))?.epoch);
        records.extend(catalog.record(&Owner::key(&link.table)));
    }
    let (owner, prefix, mut writes) = (Owner { source, epoch: next_epoch(cluster, last) }, connector.id.state_key(TABLES), Vec::new());
    for record in records {
        writes.push(RecordWrite::put(&record.key, &owner)?.if_version(record.version));
    }
    let is_own = |table: &str| connector.tables.iter().any(|link| link.table == table);
    let gone = catalog.records_under(&prefix).filter(|record| !is_own(&record.key[prefix.len()..]));
    writes.extend(gone.map(|record| RecordWrite::delete(&record.key)));
    claim.report(|report| report.null_values.retain(|table, _| is_own(table)));
    claim.commit(writes).await?;
    Ok(owner.epoch)
}
