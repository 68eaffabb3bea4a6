//! Table history: how long earlier states of a table stay readable, for `FOR SYSTEM_TIME AS OF` and point-in-time restore.

use super::{Table, TableSpec};
use crate::time::{Micros, parse_duration};
use crate::{Error, Result};
use std::ops::RangeInclusive;
use std::time::Duration;

const HISTORY: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(90 * 86_400);

impl TableSpec {
    pub(super) fn parse_history(&self) -> Result<Option<Duration>, String> {
        let Some(text) = &self.history else { return Ok(None) };
        let history = parse_duration(text)?;
        if HISTORY.contains(&history) { Ok(Some(history)) } else { Err(format!("'{text}' is out of range: use 1s to 90d")) }
    }

    /// How long earlier states stay readable.
    #[must_use]
    pub fn history_length(&self) -> Option<Duration> {
        self.parse_history().ok().flatten()
    }
}

impl Table {
    /// How long earlier states stay readable.
    #[must_use]
    pub fn history(&self) -> Option<Duration> {
        self.spec.history_length()
    }

    /// How long storage keeps earlier states at `now`. During a grace period, that is longer than [`Self::history`].
    #[must_use]
    pub fn stored_history(&self, now: Micros) -> Option<Duration> {
        self.history().max(self.grace_at(now).and_then(|grace| grace.history))
    }

    /// The earliest time that can be read at `now`. `None` without a history.
    #[must_use]
    pub fn history_start(&self, now: Micros) -> Option<Micros> {
        Some(now.before(self.history()?).max(self.history_from.unwrap_or(Micros::MIN)))
    }

    /// Checks that `time` is within the history at `now`.
    ///
    /// # Errors
    /// `FailedPrecondition`, naming the range.
    pub fn check_in_history(&self, time: Micros, now: Micros) -> Result<()> {
        match self.history_start(now) {
            None => Err(Error::refused(format!(
                "table '{}' keeps no history, so it cannot be read as of {time}: give it a `history` setting, such as `history: 1d`",
                self.name
            ))),
            Some(start) if time < start || now < time => Err(self.outside_history(time, start, now)),
            Some(_) => Ok(()),
        }
    }

    /// The error for a `time` outside the history from `start` to `end`.
    #[must_use]
    pub fn outside_history(&self, time: Micros, start: Micros, end: Micros) -> Error {
        Error::refused(format!("{time} is outside the history of table '{}': choose a time from {start} to {end}", self.name))
    }
}
