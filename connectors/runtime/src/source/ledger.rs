//! The durable state of a source: its position, and the versions, columns and snapshot progress of its tables.
//!
//! Invariant: a table's checkpoint version holds exactly the events before the stored position. Both change in one commit.

use super::evolution::KnownColumns;
use super::target::Target;
use crate::claim::next_epoch;
use crate::worker::Context;
use common::ErrorKind;
use common::time::Micros;
use connector_api::{Failure, Position, Result};
use futures::future::try_join_all;
use protocol::catalog::RecordWrite;
use protocol::connectors::captured::{Owner, Versions, WATERMARK};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const POSITION: &str = "position";
const TABLES: &str = "tables/";
/// Tables that are rolled back at once.
const CONCURRENT_ROLLBACKS: usize = 8;

/// What a source remembers of one table.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct TableState {
    /// The source table that was copied.
    pub remote: String,
    /// The last resnapshot request that was accepted.
    pub request: u64,
    pub columns: KnownColumns,
    /// Columns whose values the stream has skipped, because the source did not describe them then.
    pub skipped: BTreeSet<String>,
    /// Whether the rules of a private column have changed since the last resnapshot request, in a source that has only a log.
    #[serde(default)]
    pub may_keep_private: bool,
    /// The snapshot, until the stream has passed its end.
    pub copy: Option<CopyState>,
}

impl TableState {
    pub fn has_private_column(&self) -> bool {
        self.columns.values().any(|column| column.is_private)
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct CopyState {
    pub start: Position,
    /// The chunks that are not durable yet.
    pub chunks: Vec<String>,
    /// Set once all chunks are durable.
    pub end: Option<Position>,
}

impl CopyState {
    /// Whether the copied rows may be newer than the events that follow.
    pub fn is_fuzzy(&self) -> bool {
        self.end.as_ref() != Some(&self.start)
    }
}

pub(super) struct CapturedTable {
    pub target: Target,
    pub versions: Versions,
    pub state: TableState,
    /// Both as of the last commit.
    saved: (Versions, TableState),
}

impl CapturedTable {
    /// Makes the next snapshot copy the table. Readers keep its published version.
    pub fn discard(&mut self) {
        (self.versions.checkpoint, self.state.copy) = (None, None);
    }

    pub fn is_discarded(&self) -> bool {
        self.versions.checkpoint.is_none() && self.state.copy.is_none()
    }

    /// Takes the table's present version as its checkpoint.
    pub async fn mark(&mut self) -> Result<()> {
        self.versions.checkpoint = Some(self.target.version().await?);
        Ok(())
    }

    async fn recover(&mut self) -> Result<()> {
        let Target { cluster, table, epoch } = &self.target;
        cluster.fence(table, *epoch).await?;
        let Some(checkpoint) = &self.versions.checkpoint else { return Ok(()) };
        match self.target.roll_back(checkpoint).await {
            Err(error) if error.kind == ErrorKind::ChangesLost => {
                tracing::warn!(table = table.name, %error, "cannot roll a captured table back; it will be copied again");
                self.discard();
                return Ok(());
            }
            outcome => outcome?,
        }
        let was_published = self.versions.published == self.versions.checkpoint;
        self.mark().await?;
        if was_published {
            self.versions.published.clone_from(&self.versions.checkpoint);
        }
        Ok(())
    }
}

/// The state of one attempt. Changes take effect with [`Ledger::save`].
pub(super) struct Ledger<'a> {
    context: &'a Context,
    owner: Owner,
    pub tables: Vec<CapturedTable>,
    pub position: Option<Position>,
    watermark: Option<Micros>,
}

impl<'a> Ledger<'a> {
    /// Fences all earlier attempts, and rolls the tables back to the last checkpoint.
    pub async fn recover(context: &'a Context) -> Result<Self> {
        let (Context { cluster, claim, connector, .. }, owner) = (context, take_ownership(context).await?);
        let (catalog, mut tables) = (cluster.catalog(), Vec::new());
        for name in connector.tables.iter().map(|link| &link.table) {
            let target = Target { cluster: cluster.clone(), table: cluster.table(name)?, epoch: owner.epoch };
            let (versions, state): (_, TableState) = (Versions::of(&catalog, name), claim.state(&part(name))?.unwrap_or_default());
            let mut table = CapturedTable { target, saved: (versions.clone(), state.clone()), versions, state };
            // An apply deletes the versions of a table that leaves the source.
            if catalog.record(&Versions::key(name)).is_none() {
                table.state = TableState::default();
            }
            tables.push(table);
        }
        for some in tables.chunks_mut(CONCURRENT_ROLLBACKS) {
            try_join_all(some.iter_mut().map(CapturedTable::recover)).await?;
        }
        let mut ledger = Self { context, owner, tables, position: claim.state(POSITION)?.flatten(), watermark: claim.state(WATERMARK)? };
        ledger.save().await?;
        Ok(ledger)
    }

    /// Whether a table has writes after its checkpoint.
    pub async fn has_drifted(context: &Context) -> Result<bool> {
        let cluster = &context.cluster;
        for link in &context.connector.tables {
            let (table, checkpoint) = (cluster.table(&link.table)?, Versions::of(&cluster.catalog(), &link.table).checkpoint);
            if checkpoint.is_some() && checkpoint != Some(cluster.latest_version(&table).await?) {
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
    pub async fn forget_position(&self) -> Result<()> {
        let claim = &self.context.claim;
        Ok(claim.commit(vec![claim.put(POSITION, &None::<Position>)?]).await?)
    }

    /// Shows the checkpoint to readers, unless a table has yet to catch up with its snapshot. Returns whether it does.
    pub fn publish(&mut self, time: Option<Micros>) -> bool {
        let is_consistent = self.tables.iter().all(|table| table.state.copy.is_none() && table.versions.checkpoint.is_some());
        if is_consistent {
            self.tables.iter_mut().for_each(|table| table.versions.published.clone_from(&table.versions.checkpoint));
            self.watermark = self.watermark.max(time);
        }
        is_consistent
    }

    /// Commits all changes atomically.
    pub async fn save(&mut self) -> Result<()> {
        let claim = &self.context.claim;
        let mut writes = vec![claim.put(POSITION, &self.position)?];
        writes.extend(self.watermark.map(|time| claim.put(WATERMARK, &time)).transpose()?);
        for CapturedTable { target, versions, state, saved } in &mut self.tables {
            let (name, has_new_state) = (&target.table.name, saved.1 != *state);
            if has_new_state || saved.0 != *versions {
                // No record has this version, so the write passes only if the owner is unchanged.
                writes.push(RecordWrite::put(Owner::key(name), &self.owner)?.if_version(u64::MAX));
                writes.push(RecordWrite::put(Versions::key(name), versions)?);
                saved.0.clone_from(versions);
            }
            if has_new_state {
                writes.push(claim.put(&part(name), state)?);
                saved.1.clone_from(state);
            }
        }
        claim.report(|report| (report.position, report.complete_until) = (self.position.clone(), self.watermark));
        Ok(claim.commit(writes).await?)
    }
}

fn part(table: &str) -> String {
    format!("{TABLES}{table}")
}

/// Commits a new writer epoch for all tables, and forgets the tables that have left the source.
async fn take_ownership(context: &Context) -> Result<Owner> {
    let Context { cluster, claim, connector, .. } = context;
    let (catalog, source, mut last, mut records) = (cluster.catalog(), connector.id.name.clone(), 0, Vec::new());
    for link in &connector.tables {
        let owner = Owner::of(&catalog, &link.table).filter(|owner| owner.source == source);
        last = last.max(owner.ok_or_else(|| Failure::transient(format!("table '{}' has left the source", link.table)))?.epoch);
        records.extend(catalog.record(&Owner::key(&link.table)));
    }
    let (owner, prefix, mut writes) = (Owner { source, epoch: next_epoch(cluster, last) }, connector.id.state_key(TABLES), Vec::new());
    for record in records {
        writes.push(RecordWrite::put(&record.key, &owner)?.if_version(record.version));
    }
    let has_left = |key: &str| connector.tables.iter().all(|link| link.table != key[prefix.len()..]);
    writes.extend(catalog.records_under(&prefix).filter(|record| has_left(&record.key)).map(|record| RecordWrite::delete(&record.key)));
    claim.commit(writes).await?;
    Ok(owner)
}
