//! Ownership of a target: the fencing epoch of each attempt, and the rule that protects the data of others.

use crate::claim::next_epoch;
use crate::worker::{Context, within};
use common::value::ValueType;
use connector_api::export::{Occupant, Schema, Target};
use connector_api::{Failure, Result};
use protocol::connectors::export::ExportSettings;
use protocol::connectors::{Connector, ConnectorId};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The time limit of a call to a target, except the last batch of a pass.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(60);
const STATE: &str = "target";

/// What the catalog remembers of the target.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct State {
    epoch: u64,
    /// The last acquired target, and the number of operator requests at that time.
    acquired: Option<(String, u64)>,
    /// Its key columns. A removed export opens the target when its table may be gone.
    key: Vec<(String, ValueType)>,
}

/// One attempt to write a target.
pub(super) struct Ownership<'a> {
    context: &'a Context,
    state: State,
    /// The target's name in its database.
    pub remote: String,
}

impl<'a> Ownership<'a> {
    /// Takes a new epoch, which also fences the writes that this process still has in flight.
    pub async fn next(context: &'a Context) -> Result<Self> {
        let mut state: State = context.claim.state(STATE)?.unwrap_or_default();
        state.epoch = next_epoch(&context.cluster, state.epoch);
        context.claim.commit(vec![context.claim.put(STATE, &state)?]).await?;
        Ok(Self { context, state, remote: context.connector.tables.first().map(|link| link.remote.clone()).unwrap_or_default() })
    }

    pub fn epoch(&self) -> u64 {
        self.state.epoch
    }

    pub fn owner(&self) -> String {
        self.owner_named(&self.context.connector.id.name)
    }

    fn owner_named(&self, export: &str) -> String {
        format!("{export}@{}", self.context.cluster.catalog().cluster.as_ref().map(ToString::to_string).unwrap_or_default())
    }

    /// The key of the last acquired target, as a schema.
    pub fn last_schema(&self) -> Option<Schema> {
        self.state.acquired.as_ref().map(|_| Schema { columns: self.state.key.clone(), key_len: self.state.key.len() })
    }

    /// Acquires the target, unless it has data that the export may not replace.
    pub async fn acquire(self, target: &mut dyn Target, settings: &ExportSettings, schema: &Schema) -> Result<()> {
        let Context { connector, control, claim, .. } = self.context;
        let place = format!("'{}' in {}", self.remote, connector.connection.address().unwrap_or_default());
        let acquired = Some((place.clone(), control.requests));
        let advice = "give the export another `to`, or set `overwrite: true` to replace that data";
        let obstacle = match within(CALL_TIMEOUT, target.inspect()).await? {
            Occupant::Export(owner) if owner == self.owner() || self.succeeds(&owner, settings)? => None,
            Occupant::Export(owner) if !settings.overwrite => Some(format!("belongs to the export {owner}: {advice}")),
            // Otherwise two exports with `overwrite` would take turns for ever.
            Occupant::Export(owner) if self.state.acquired == acquired && !self.is_removed(&owner) => {
                Some(format!("was taken over by the export {owner}: give one another `to`, or resume this one to take it back"))
            }
            Occupant::Unknown if !settings.overwrite => Some(format!("has data that this export has not written: {advice}")),
            _ => None,
        };
        if let Some(obstacle) = obstacle {
            return Err(Failure::incompatible(format!("{place} {obstacle}")));
        }
        within(CALL_TIMEOUT, target.acquire()).await?;
        Ok(claim.commit(vec![claim.put(STATE, &State { acquired, key: schema.key().to_vec(), ..self.state })?]).await?)
    }

    /// Whether `owner` is a removed export of this cluster. Its clean-up acquires the target, possibly just after its successor.
    fn is_removed(&self, owner: &str) -> bool {
        let Some(name) = owner.strip_suffix(&self.owner_named("")) else { return false };
        let id = ConnectorId { name: name.to_owned(), ..self.context.connector.id };
        let catalog = self.context.cluster.catalog();
        catalog.record(&id.definition_key()).is_none_or(|record| record.parse().is_ok_and(|old: Connector| old.removed))
    }

    /// Whether `owner` is this export before its table was renamed. It fails until that one has released the target.
    fn succeeds(&self, owner: &str, settings: &ExportSettings) -> Result<bool> {
        let Some(name) = settings.renamed_from.clone().filter(|name| self.owner_named(name) == owner) else { return Ok(false) };
        match Connector::find(&self.context.cluster.catalog(), &ConnectorId { name, ..self.context.connector.id }) {
            Ok(old) => Err(Failure::transient(format!("the target is in use until {} is removed", old.id))),
            Err(_) => Ok(true),
        }
    }
}
