//! The marker: a row with the owner, the epoch and the checkpoint, which changes only by compare-and-set.

use crate::keyspace::{Keyspace, rows};
use connector_api::Result;
use connector_api::export::{TargetConfig, fenced};
use scylla::statement::prepared::PreparedStatement;
use scylla::value::{CqlValue, Row};
use std::time::{Duration, Instant};

/// The table of all markers in a keyspace.
pub const TABLE: &str = "stele_exports";
/// How long a writer sends rows without reading the marker again.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Default, PartialEq)]
struct State {
    owner: Option<String>,
    epoch: Option<i64>,
    checkpoint: Option<String>,
}

/// An acquired marker.
pub struct Marker {
    name: String,
    state: State,
    update: PreparedStatement,
    confirmed: Instant,
}

impl Marker {
    pub async fn acquire(keyspace: &Keyspace, config: &TargetConfig) -> Result<Self> {
        let table = keyspace.qualify(TABLE);
        // `IF NOT EXISTS` alone would need the permission to create tables.
        if keyspace.columns(TABLE).await?.is_empty() {
            let columns = "name text PRIMARY KEY, owner text, epoch bigint, checkpoint text";
            keyspace.query(&format!("CREATE TABLE IF NOT EXISTS {table} ({columns})"), &[]).await?;
        }
        let cql =
            format!("UPDATE {table} SET owner = ?, epoch = ?, checkpoint = ? WHERE name = ? IF owner = ? AND epoch = ? AND checkpoint = ?");
        let (update, state) = (keyspace.prepare(cql).await?, read(keyspace, &config.name).await?);
        let (owner, epoch) = (Some(config.owner.clone()), Some(config.epoch.cast_signed()));
        if state.owner == owner && state.epoch > epoch {
            return Err(fenced());
        }
        let checkpoint = state.checkpoint.clone().filter(|_| state.owner == owner);
        let mut marker = Self { name: config.name.clone(), state, update, confirmed: Instant::now() };
        marker.replace(keyspace, State { owner, epoch, checkpoint }).await?;
        Ok(marker)
    }

    pub fn checkpoint(&self) -> Option<String> {
        self.state.checkpoint.clone()
    }

    pub async fn store(&mut self, keyspace: &Keyspace, checkpoint: Option<&str>) -> Result<()> {
        self.replace(keyspace, State { checkpoint: checkpoint.map(str::to_owned), ..self.state.clone() }).await
    }

    /// Fails if the marker was taken, or restored to an earlier checkpoint.
    pub async fn confirm(&mut self, keyspace: &Keyspace) -> Result<()> {
        let began = Instant::now();
        if began - self.confirmed > CONFIRM_INTERVAL {
            if read(keyspace, &self.name).await? != self.state {
                return Err(fenced());
            }
            self.confirmed = began;
        }
        Ok(())
    }

    async fn replace(&mut self, keyspace: &Keyspace, new: State) -> Result<()> {
        let (began, old) = (Instant::now(), self.state.clone());
        let values = (new.owner.clone(), new.epoch, new.checkpoint.clone(), self.name.clone(), old.owner, old.epoch, old.checkpoint);
        // The first column is `[applied]`. The others differ between ScyllaDB and Cassandra.
        let outcome: Vec<Row> = rows(keyspace.execute(&self.update, values).await?)?;
        if outcome.first().and_then(|row| row.columns.first()) != Some(&Some(CqlValue::Boolean(true))) {
            return Err(fenced());
        }
        (self.state, self.confirmed) = (new, began);
        Ok(())
    }
}

pub async fn owner(keyspace: &Keyspace, name: &str) -> Result<Option<String>> {
    Ok(if keyspace.columns(TABLE).await?.is_empty() { None } else { read(keyspace, name).await?.owner })
}

async fn read(keyspace: &Keyspace, name: &str) -> Result<State> {
    let cql = format!("SELECT owner, epoch, checkpoint FROM {} WHERE name = ?", keyspace.qualify(TABLE));
    let mut found: Vec<(Option<String>, Option<i64>, Option<String>)> = rows(keyspace.query(&cql, &[name]).await?)?;
    let (owner, epoch, checkpoint) = found.pop().unwrap_or_default();
    Ok(State { owner, epoch, checkpoint })
}
