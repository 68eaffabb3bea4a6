//! Positions in the oplog, written as `SECONDS.INCREMENT LAST_EVENT REPLICA_SET`.
//!
//! They hold cluster times. Resume tokens contain document keys, which may be private, and can point into a transaction.

use connector_api::{Failure, Result};
use mongodb::bson::Timestamp;
use std::fmt;

pub(crate) struct OplogPosition {
    /// All events up to and including this time have been sent.
    pub time: Timestamp,
    /// The time of the last of them. A server that was restored to an earlier state lacks this event.
    pub last_event: Option<Timestamp>,
    pub replica_set: String,
}

impl OplogPosition {
    pub fn parse(text: &str) -> Result<Self> {
        let mut parts = text.splitn(3, ' ');
        let mut read = || Some(Self { time: time(parts.next()?)?, last_event: time(parts.next()?), replica_set: parts.next()?.into() });
        read().ok_or_else(|| Failure::history_lost("the stored position is not one of MongoDB"))
    }
}

impl fmt::Display for OplogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{} ", self.time.time, self.time.increment)?;
        match self.last_event {
            Some(Timestamp { time, increment }) => write!(f, "{time}.{increment} {}", self.replica_set),
            None => write!(f, "- {}", self.replica_set),
        }
    }
}

fn time(text: &str) -> Option<Timestamp> {
    let (seconds, increment) = text.split_once('.')?;
    Some(Timestamp { time: seconds.parse().ok()?, increment: increment.parse().ok()? })
}

/// The latest time before this one.
pub(crate) fn before(Timestamp { time, increment }: Timestamp) -> Timestamp {
    Timestamp { time: time.saturating_sub(u32::from(increment == 0)), increment: increment.wrapping_sub(1) }
}

/// The cluster time of a resume token, whose hexadecimal data begins with a type byte and the time.
pub(crate) fn token_time(data: &str) -> Option<Timestamp> {
    let digits = data.strip_prefix("82")?;
    let word = |at: usize| u32::from_str_radix(digits.get(at..at + 8)?, 16).ok();
    Some(Timestamp { time: word(0)?, increment: word(8)? })
}
