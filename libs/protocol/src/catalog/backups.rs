//! The replicated records of cluster backups: the schedule, the repositories, the finished backups, and the last restore.
//!
//! Only the master leader writes them. The repository is the authority on its backups, and these records mirror it.

use super::{Catalog, Record};
use common::time::Micros;
use common::{Error, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The prefix of all records of this module.
pub const PREFIX: &str = "backup/";
/// The record of the [`BackupSchedule`].
pub const SCHEDULE: &str = "backup/schedule";
/// The prefix of the [`RepositoryStatus`] records.
pub const REPOSITORIES: &str = "backup/repository/";
/// The prefix of the [`BackupSummary`] records. The backup's id follows, so they sort by time.
pub const FINISHED: &str = "backup/done/";
/// The record of the [`BackupFailure`]. The next good backup deletes it.
pub const FAILURE: &str = "backup/failure";
/// The record that says what a cluster was [`Restored`] from.
pub const RESTORED: &str = "backup/restored";

/// The most backups that a cluster keeps in all its repositories.
pub const MAX_BACKUPS: usize = 10_000;
/// The most repositories of a cluster. Each receives every change of the ledger.
pub const MAX_REPOSITORIES: usize = 8;
/// The copy rate of a schedule that names none.
pub const DEFAULT_BYTES_PER_SECOND: u64 = 128 << 20;
/// The longest interval that has restore points. A tablet gives up a hold that has not advanced for 7 days.
pub const MAX_POINT_IN_TIME_INTERVAL: Duration = Duration::from_secs(6 * 86_400);
/// The longest time between two cuts of an archive that is no gap in its restorable times.
pub const MAX_ARCHIVE_GAP: Duration = Duration::from_secs(30);
const MAX_KEEP: Duration = Duration::from_secs(100 * 365 * 86_400);
const MIN_BYTES_PER_SECOND: u64 = 1 << 10;

/// Cluster backups that the leader takes by itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSchedule {
    /// The repository's URL.
    pub location: String,
    /// Seconds from the start of one backup to the start of the next.
    pub every: u64,
    /// Seconds after which a backup expires.
    pub keep: u64,
    /// The limit on the copy rate. 0 is no limit.
    pub bytes_per_second: u64,
    /// Whether tablets keep all versions since the last backup, so that the times between two backups can be restored.
    pub point_in_time: bool,
    /// Whether the leader also archives all writes between the backups.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub continuous: bool,
    /// Whether it comes from the masters' settings.
    pub from_settings: bool,
    /// Whether a restore has paused it.
    pub paused: bool,
}

impl BackupSchedule {
    /// Checks the numbers.
    ///
    /// # Errors
    /// `InvalidArgument`.
    pub fn check(&self) -> Result<()> {
        let Self { every, keep, .. } = *self;
        check_backup_options(Some(keep), Some(self.bytes_per_second))?;
        if every == 0 || keep < every || keep / every >= MAX_BACKUPS as u64 {
            return Err(Error::invalid(format!(
                "a backup every {every} s that is kept for {keep} s: use an interval of 1s or more, and keep backups for 1 to {} intervals",
                MAX_BACKUPS - 1
            )));
        }
        if self.continuous && (!self.point_in_time || keep / every < 2) {
            return Err(Error::invalid(
                "continuous backup builds on the last two backups: allow point-in-time restores, and keep backups for 2 intervals or more",
            ));
        }
        if self.point_in_time && every > MAX_POINT_IN_TIME_INTERVAL.as_secs() {
            return Err(Error::invalid("point-in-time restores need a backup at least every 6d: shorten the interval, or turn them off"));
        }
        Ok(())
    }
}

/// Checks the seconds for which a backup is kept, and its copy rate.
///
/// # Errors
/// `InvalidArgument`.
pub fn check_backup_options(keep: Option<u64>, bytes_per_second: Option<u64>) -> Result<()> {
    if let Some(keep) = keep.filter(|keep| !(1..=MAX_KEEP.as_secs()).contains(keep)) {
        return Err(Error::invalid(format!("a backup cannot be kept for {keep} s: use 1s to 36500d")));
    }
    match bytes_per_second.filter(|rate| (1..MIN_BYTES_PER_SECOND).contains(rate)) {
        Some(rate) => Err(Error::invalid(format!("{rate} bytes per second: use {MIN_BYTES_PER_SECOND} or more, or 0 for no limit"))),
        None => Ok(()),
    }
}

/// A repository that the cluster writes to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RepositoryStatus {
    /// Its URL.
    pub location: String,
    /// Its ledger has all erasures and token changes up to this catalog version.
    pub ledger_version: u64,
    /// Why its ledger lacks later ones.
    pub ledger_error: Option<String>,
    /// Whether it may hold objects that no backup names.
    pub has_garbage: bool,
    /// The last attempt to delete from it, if that failed.
    pub expiry_failure: Option<BackupFailure>,
    /// The newest times that continuous backup has archived without a gap.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archived: Option<RestorableTimes>,
    /// Why it lacks later ones.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive_error: Option<String>,
}

/// The times from `from` to `to`, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct RestorableTimes {
    /// The first one.
    pub from: Micros,
    /// The last one.
    pub to: Micros,
}

impl RestorableTimes {
    /// Sorts the ranges, and joins those that meet.
    #[must_use]
    pub fn merged(ranges: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut ranges: Vec<Self> = ranges.into_iter().collect();
        ranges.sort();
        ranges.dedup_by(|next, last| {
            let meets = next.from.0 <= last.to.0.saturating_add(1);
            if meets {
                last.to = last.to.max(next.to);
            }
            meets
        });
        ranges
    }

    /// Whether `time` is one of them.
    #[must_use]
    pub fn contains(&self, time: Micros) -> bool {
        (self.from..=self.to).contains(&time)
    }
}

impl std::fmt::Display for RestorableTimes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (from, to) = (self.from.to_rfc3339(), self.to.to_rfc3339());
        if from == to { f.write_str(&from) } else { write!(f, "{from} to {to}") }
    }
}

/// A finished cluster backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupSummary {
    /// The time of the request and its procedure, such as `20260131T120000Z-17`.
    pub id: String,
    /// The repository's URL.
    pub location: String,
    /// The cluster that it is of.
    pub cluster: String,
    /// It has every write that was acknowledged before.
    pub begun_at: Micros,
    /// It has no later write.
    pub taken_at: Micros,
    /// When it expires, unless it is the newest good backup of its repository.
    pub expires_at: Option<Micros>,
    /// Its tables.
    pub tables: u64,
    /// The SSTables that it names.
    pub sstables: u64,
    /// Their size.
    pub bytes: u64,
    /// The SSTables that no earlier backup had.
    pub copied_sstables: u64,
    /// Their size.
    pub copied_bytes: u64,
    /// The earlier times that its restore points cover, oldest first.
    pub points: Vec<RestorableTimes>,
    /// When all its objects were last read back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verified_at: Option<Micros>,
    /// What that found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub damage: Option<String>,
    /// The tables and snapshots that it lacks, because they were damaged in the cluster.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted: Vec<String>,
}

impl BackupSummary {
    /// The key of a backup's record.
    #[must_use]
    pub fn key(id: &str) -> String {
        format!("{FINISHED}{id}")
    }

    /// Whether it is complete, and has no known damage.
    #[must_use]
    pub fn is_good(&self) -> bool {
        self.damage.is_none() && self.omitted.is_empty()
    }

    /// All times to which it can restore the whole cluster.
    pub fn restorable(&self) -> impl Iterator<Item = RestorableTimes> {
        let own = self.omitted.is_empty().then_some(RestorableTimes { from: self.begun_at, to: self.begun_at });
        self.points.iter().copied().chain(own)
    }
}

/// A failed attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFailure {
    /// When it ended.
    pub at: Micros,
    /// Why.
    pub error: String,
}

/// The origin of a restored cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// The repository's URL.
    pub location: String,
    /// The backup's id.
    pub backup: String,
    /// The time that was restored.
    pub at: Micros,
    /// When the restore ran.
    pub restored_at: Micros,
    /// Whether webhooks and schedules wait for an operator.
    pub paused: bool,
}

impl Restored {
    /// Whether the cluster was restored, and has not been resumed.
    #[must_use]
    pub fn is_paused(record: Option<&Record>) -> bool {
        record.is_some_and(|record| record.parse::<Self>().map_or(true, |restored| restored.paused))
    }
}

/// All records of this module.
#[derive(Clone, Debug, Default)]
pub struct Backups {
    /// The schedule, and when it was last changed.
    pub schedule: Option<(BackupSchedule, Micros)>,
    /// The repositories.
    pub repositories: Vec<RepositoryStatus>,
    /// The finished backups, oldest first.
    pub finished: Vec<BackupSummary>,
    /// The last backup, if it failed.
    pub failure: Option<BackupFailure>,
    /// The origin of a restored cluster.
    pub restored: Option<Restored>,
}

impl Backups {
    /// Those of a catalog.
    #[must_use]
    pub fn of(catalog: &Catalog) -> Self {
        Self::from_records(catalog.records_under(PREFIX).map(|record| &**record))
    }

    /// Decodes the records under [`PREFIX`]. A record that does not decode is left out.
    pub fn from_records<'a>(records: impl Iterator<Item = &'a Record>) -> Self {
        fn parse<T: DeserializeOwned>(record: &Record) -> Option<T> {
            record.parse().ok()
        }
        let mut all = Self::default();
        for record in records {
            match record.key.as_str() {
                SCHEDULE => all.schedule = parse(record).map(|schedule| (schedule, record.written_at)),
                FAILURE => all.failure = parse(record),
                RESTORED => all.restored = parse(record),
                key if key.starts_with(REPOSITORIES) => all.repositories.extend(parse::<RepositoryStatus>(record)),
                key if key.starts_with(FINISHED) => all.finished.extend(parse::<BackupSummary>(record)),
                _ => {}
            }
        }
        all.finished.sort_by_key(|backup| backup.begun_at);
        all
    }

    /// The schedule, unless it is paused.
    #[must_use]
    pub fn active_schedule(&self) -> Option<&BackupSchedule> {
        self.schedule.as_ref().map(|(schedule, _)| schedule).filter(|schedule| !schedule.paused)
    }

    /// The backups of one repository, oldest first.
    pub fn at<'a>(&'a self, location: &'a str) -> impl DoubleEndedIterator<Item = &'a BackupSummary> {
        self.finished.iter().filter(move |backup| backup.location == location)
    }

    /// The newest good backup. With a schedule, only its repository counts.
    #[must_use]
    pub fn last_good(&self) -> Option<&BackupSummary> {
        let counts = |backup: &&BackupSummary| self.active_schedule().is_none_or(|schedule| schedule.location == backup.location);
        self.finished.iter().rev().filter(counts).find(|backup| backup.is_good())
    }

    /// Whether an active schedule asks for continuous backup.
    #[must_use]
    pub fn is_continuous(&self) -> bool {
        self.active_schedule().is_some_and(|schedule| schedule.continuous)
    }

    /// The archived times after the last good backup.
    #[must_use]
    pub fn archived(&self) -> Option<RestorableTimes> {
        let last = self.last_good()?;
        let times = self.repositories.iter().find(|repository| repository.location == last.location)?.archived?;
        // Later backups, which are damaged or incomplete, make the archive expire too.
        let kept_from = self.at(&last.location).nth_back(1).map_or(last.begun_at, |previous| previous.begun_at.max(last.begun_at));
        (times.to > kept_from).then_some(RestorableTimes { from: times.from.max(kept_from), to: times.to })
    }

    /// The newest time to which the whole cluster can be restored.
    #[must_use]
    pub fn restorable_until(&self) -> Option<Micros> {
        self.archived().map(|times| times.to).or_else(|| Some(self.last_good()?.begun_at))
    }

    /// The age of that time in seconds.
    #[must_use]
    pub fn restorable_age(&self, now: Micros) -> Option<u64> {
        self.restorable_until().map(|until| u64::try_from(now.0.saturating_sub(until.0) / 1_000_000).unwrap_or(0))
    }

    /// The time since the last good backup began, or since a schedule without one was set.
    #[must_use]
    pub fn age(&self, now: Micros) -> Option<Duration> {
        let since = self.last_good().map(|backup| backup.begun_at).or(self.schedule.as_ref().map(|(_, set_at)| *set_at))?;
        Some(Duration::from_micros(u64::try_from(now.0.saturating_sub(since.0)).unwrap_or(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_meet_are_joined_and_gaps_stay() {
        let times = |from, to| RestorableTimes { from: Micros(from), to: Micros(to) };
        let merged = RestorableTimes::merged([times(20, 30), times(1, 9), times(22, 22), times(10, 12)]);
        assert_eq!(merged, [times(1, 12), times(20, 30)]);
    }
}
