//! The leases, expiries and pacing intervals that tests can change, as one value for the process.
//!
//! Processes of one cluster may have different values. That is safe, because each period can move in only one direction:
//!
//! - A timeout can only grow, and its holder still renews at the default pace. Others merely wait longer for a failed holder.
//! - An interval between rounds of idempotent work can only shrink.
//!
//! Periods that two processes must agree on are constants. One is the lease within which a tablet server reads without a proof.

use super::parse_duration;
use crate::{Error, Result};
use std::sync::OnceLock;
use std::time::Duration;

static INSTALLED: OnceLock<Timing> = OnceLock::new();

/// Raft heartbeats that a follower can miss within the shortest election timeout.
const HEARTBEATS_PER_ELECTION: u32 = 5;
/// The bounds of every period. They keep loops from spinning, and sums of periods from overflowing.
const MIN_PERIOD: Duration = Duration::from_millis(10);
const MAX_PERIOD: Duration = Duration::from_secs(3600);

/// The direction in which a period may differ from its default.
#[derive(Clone, Copy)]
enum Direction {
    Longer,
    Shorter,
}

macro_rules! periods {
    ($($(#[$doc:meta])* $name:ident: $millis:literal, $direction:ident;)*) => {
        /// The periods of this process. Read them from [`Timing::current`].
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub struct Timing {
            $($(#[$doc])* pub $name: Duration,)*
        }

        impl Timing {
            /// The periods in production.
            pub const DEFAULT: Self = Self { $($name: Duration::from_millis($millis),)* };

            /// The name, the value, the default and the direction of each period.
            fn periods(&mut self) -> Vec<(&'static str, &mut Duration, Duration, Direction)> {
                vec![$((stringify!($name), &mut self.$name, Self::DEFAULT.$name, Direction::$direction),)*]
            }
        }
    };
}

periods! {
    /// The shortest Raft election timeout, sized for small machines. A follower waits three to four times as long for its leader.
    election_timeout: 500, Longer;
    /// The leader declares a tablet server dead after this silence. A server that refuses connections has only its lease.
    server_timeout: 3_000, Longer;
    /// The time for which the run of a killed process blocks its windows.
    claim_ttl: 3_000, Longer;
    /// The time for which the worker of a connector keeps its claim without a renewal.
    connector_claim_ttl: 5_000, Longer;
    /// A tablet aborts a transaction that others wait for, if its gateway is silent for this long.
    transaction_lease: 5_000, Longer;
    /// An open bulk ingest that is not renewed for this long is closed.
    ingest_ttl: 10_000, Longer;
    /// Another gateway takes over an erasure or an alteration that is not renewed for this long.
    task_lease: 15_000, Longer;
    /// How long a tablet remembers a request id, to apply a retried write only once.
    request_ttl: 60_000, Longer;
    /// Younger WAL segments are not deleted, and an erasure waits for them. See [`Timing::with_remote_retries`].
    wal_retention: 60_000, Shorter;
    /// The time between checks whether obsolete SSTables are still pinned.
    gc_interval: 30_000, Shorter;
    /// The delay between a change of the masters' state and the checkpoint that includes it.
    checkpoint_interval: 10_000, Shorter;
    /// How long the size of a join's input counts as known, when automatic indexes are chosen.
    index_check_interval: 10_000, Shorter;
    /// The delay before a failed erasure is attempted again.
    erasure_retry_delay: 2_000, Shorter;
    /// The longest pause that the tables of one round of runs earn.
    round_pause: 1_000, Shorter;
}

const _: () = assert!(Timing::DEFAULT.wal_retention.as_millis() >= Timing::DEFAULT.request_ttl.as_millis());

impl Timing {
    /// The environment variable that changes periods, such as `claim_ttl=20s,gc_interval=500ms`.
    pub const VARIABLE: &str = "STELE_TEST_TIMING";

    /// The installed value, or else the default.
    #[must_use]
    pub fn current() -> &'static Self {
        INSTALLED.get().unwrap_or(&Self::DEFAULT)
    }

    /// The default, with the changes in [`Self::VARIABLE`].
    ///
    /// # Errors
    /// Those of [`Self::parse`].
    pub fn from_env() -> Result<Self> {
        let text = std::env::var_os(Self::VARIABLE).unwrap_or_default();
        Self::parse(&text.to_string_lossy()).map_err(|e| Error::invalid(format!("{}: {}", Self::VARIABLE, e.message)))
    }

    /// The default, with the changes in a list of `name=duration`. The last value of a name counts.
    ///
    /// # Errors
    /// `InvalidArgument` for an unknown name, or a value on the unsafe side of its default.
    pub fn parse(text: &str) -> Result<Self> {
        let mut timing = Self::DEFAULT;
        for setting in text.split(',').map(str::trim).filter(|setting| !setting.is_empty()) {
            let (name, value) = setting.split_once('=').unwrap_or((setting, ""));
            let mut periods = timing.periods();
            let names: Vec<_> = periods.iter().map(|(name, ..)| *name).collect();
            let Some((_, period, ..)) = periods.iter_mut().find(|(known, ..)| *known == name) else {
                return Err(Error::invalid(format!("unknown period '{name}': choose from {}", names.join(", "))));
            };
            **period = parse_duration(value).map_err(|why| Error::invalid(format!("{name}: {why}")))?;
        }
        timing.validate()?;
        Ok(timing)
    }

    /// The value for a process whose WAL may outlive it while other gateways retry their writes. Such a WAL must hold every request id.
    #[must_use]
    pub fn with_remote_retries(self) -> Self {
        Self { wal_retention: Self::DEFAULT.wal_retention, ..self }
    }

    /// Makes this the value of the process. Installing the same value again does nothing.
    ///
    /// # Errors
    /// `InvalidArgument` for a period on the unsafe side of its default, or if another value is installed.
    pub fn install(self) -> Result<()> {
        self.validate()?;
        if *INSTALLED.get_or_init(|| self) != self {
            return Err(Error::invalid("this process already runs with other periods"));
        }
        Ok(())
    }

    /// The interval of Raft heartbeats. openraft also uses it as the timeout of an append, and of a confirmation of leadership.
    #[must_use]
    pub fn raft_heartbeat(&self) -> Duration {
        self.election_timeout / HEARTBEATS_PER_ELECTION
    }

    fn validate(mut self) -> Result<()> {
        for (name, value, default, direction) in self.periods() {
            let (min, max) = match direction {
                Direction::Longer => (default, MAX_PERIOD),
                Direction::Shorter => (MIN_PERIOD, default),
            };
            if !(min..=max).contains(&*value) {
                return Err(Error::invalid(format!("{name} is {value:?}, but must be from {min:?} to {max:?}")));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_changes_only_the_named_periods() {
        assert_eq!(Timing::parse("").unwrap(), Timing::DEFAULT);
        let expected = Timing { claim_ttl: Duration::from_secs(20), gc_interval: Duration::from_millis(500), ..Timing::DEFAULT };
        assert_eq!(Timing::parse("claim_ttl=1m, gc_interval=500ms,claim_ttl=20s").unwrap(), expected);
    }

    #[test]
    fn bad_lists_are_refused_with_the_name() {
        for (text, message) in [
            ("lease=9s", "unknown period 'lease': choose from election_timeout, "),
            ("claim_ttl", "claim_ttl: '' is not a duration"),
            ("request_ttl=5s", "request_ttl is 5s, but must be from 60s to 3600s"),
            ("server_timeout=2999ms", "server_timeout is 2.999s, but must be from 3s"),
            ("gc_interval=31s", "gc_interval is 31s, but must be from 10ms to 30s"),
            ("gc_interval=0s", "gc_interval is 0ns"),
        ] {
            let error = Timing::parse(text).unwrap_err().to_string();
            assert!(error.contains(message), "{error}");
        }
        assert!(Timing { claim_ttl: Duration::from_secs(1), ..Timing::DEFAULT }.install().is_err());
    }

    #[test]
    fn a_wal_that_others_take_over_keeps_every_request_id() {
        let timing = Timing::parse("wal_retention=1s,gc_interval=1s").unwrap();
        assert_eq!(timing.with_remote_retries(), Timing::parse("gc_interval=1s").unwrap());
    }
}
