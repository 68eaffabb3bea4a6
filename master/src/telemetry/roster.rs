//! The last heartbeat and the last statistics of each tablet server. Followers copy them, so they outlast both server and leader.

use super::text::{MAX_LABEL_BYTES, truncated};
use common::ids::{Incarnation, ServerId};
use protocol::rpc::master::telemetry::ServerStats;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;

/// A server that died is listed for this long after its last heartbeat.
const CRASH_RETENTION_MS: u64 = 3_600_000;

/// The last contact with one incarnation of a server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LastContact {
    server: ServerId,
    incarnation: Incarnation,
    /// Whether it has announced a graceful stop.
    leaving: bool,
    /// Milliseconds since its last heartbeat.
    pub(crate) silent_ms: u64,
    /// Its last statistics.
    pub(crate) stats: Option<ServerStats>,
}

impl LastContact {
    /// For a server that is not live: whether it died recently, without a graceful stop.
    pub(crate) fn is_recent_crash(&self) -> bool {
        !self.leaving && self.silent_ms <= CRASH_RETENTION_MS
    }
}

/// One entry per server of the cluster state. All times are monotonic.
#[derive(Debug, Default)]
pub(super) struct Roster {
    /// Each contact with the time at which its `silent_ms` was correct.
    servers: BTreeMap<ServerId, (Duration, LastContact)>,
}

impl Roster {
    /// Records a heartbeat, unless a newer incarnation is known.
    pub(super) fn record(&mut self, server: ServerId, incarnation: Incarnation, leaving: bool, stats: Option<&ServerStats>, now: Duration) {
        let (at, contact) = self.servers.entry(server).or_default();
        if incarnation < contact.incarnation {
            return;
        }
        if incarnation > contact.incarnation {
            *contact = LastContact { incarnation, ..LastContact::default() };
        }
        (*at, contact.server, contact.silent_ms) = (now, server, 0);
        contact.leaving |= leaving;
        if let Some(stats) = stats {
            contact.stats = Some(ServerStats { version: truncated(&stats.version, MAX_LABEL_BYTES), ..*stats });
        }
    }

    pub(super) fn get(&self, server: ServerId, incarnation: Incarnation, now: Duration) -> Option<LastContact> {
        self.servers.get(&server).filter(|(_, contact)| contact.incarnation == incarnation).map(|entry| aged(entry, now))
    }

    pub(super) fn retain(&mut self, exists: impl Fn(ServerId) -> bool) {
        self.servers.retain(|server, _| exists(*server));
    }

    pub(super) fn export(&self, now: Duration) -> Vec<LastContact> {
        self.servers.values().map(|entry| aged(entry, now)).collect()
    }

    /// Replaces all entries by the leader's.
    pub(super) fn import(&mut self, contacts: Vec<LastContact>, now: Duration) {
        self.servers = contacts.into_iter().map(|contact| (contact.server, (now, contact))).collect();
    }
}

fn aged((at, contact): &(Duration, LastContact), now: Duration) -> LastContact {
    LastContact { silent_ms: contact.silent_ms.saturating_add(now.saturating_sub(*at).as_millis() as u64), ..contact.clone() }
}
