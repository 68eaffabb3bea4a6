//! The fixed periods of the master, with their reasons and their relations. [`Timing`] has those that tests can change.

use common::time::Timing;
use std::time::Duration;

/// A tablet server reports at least this often.
pub const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// How long a server may serve after sending the report that the leader answered: four lost heartbeats.
pub const LEASE: Duration = Duration::from_millis(2500);
/// The time beyond a lease before the leader declares a server dead. It covers clock drift.
pub const LEASE_MARGIN: Duration = Duration::from_millis(500);
/// A server that has reported within this time is in contact with the leader. Servers that lose the leader together are all out of
/// contact before the first of their leases expires.
pub const CONTACT_TIMEOUT: Duration = Duration::from_millis(1500);
/// After this silence, the leader prepares a server's failover while its lease runs out.
pub const SUSPECT_AFTER: Duration = Duration::from_secs(1);
/// After a time without any server in contact, the others get this long to find the leader too.
pub const RECONNECT_GRACE: Duration = Duration::from_secs(5);
/// A wall clock that is further than this from the majority is wrong.
pub const MAX_CLOCK_SKEW: Duration = Duration::from_secs(10);
/// How often the leader loop runs if no report arrives.
pub const TICK_INTERVAL: Duration = Duration::from_millis(250);
/// A longer gap between ticks means that the leader itself was paused, so missed heartbeats prove nothing.
pub const MAX_TICK_GAP: Duration = Duration::from_secs(1);
/// The delay before a tablet that its server failed to open is assigned to it again, at a higher epoch.
pub const REOPEN_DELAY: Duration = Duration::from_secs(5);
/// An aborted run stays in the assignments at least this long, so that rows staged late are dropped too.
pub const ABORTED_RUN_RETENTION: Duration = Duration::from_secs(60);
/// How often the leader checks for tablets to split, merge or move.
pub const REBALANCE_INTERVAL: Duration = Duration::from_secs(1);
/// A procedure is cancelled if its tablets are not closed within this time.
pub const PROCEDURE_TIMEOUT: Duration = Duration::from_secs(60);
/// A snapshot fails if its tablets are not flushed within this time. A failover takes only seconds, and a flush less.
pub const SNAPSHOT_FLUSH_TIMEOUT: Duration = Duration::from_secs(300);

const _: () = assert!(HEARTBEAT_INTERVAL.as_millis() * 4 < LEASE.as_millis());
const _: () = assert!(CONTACT_TIMEOUT.as_millis() + HEARTBEAT_INTERVAL.as_millis() < LEASE.as_millis());
const _: () = assert!(LEASE_MARGIN.as_millis() < LEASE.as_millis());
const _: () = assert!(LEASE.as_millis() + LEASE_MARGIN.as_millis() == Timing::DEFAULT.server_timeout.as_millis());
const _: () = assert!(TICK_INTERVAL.as_millis() < HEARTBEAT_INTERVAL.as_millis());
const _: () = assert!(MAX_TICK_GAP.as_millis() < LEASE.as_millis());
const _: () = assert!(HEARTBEAT_INTERVAL.as_millis() * 2 <= SUSPECT_AFTER.as_millis());
