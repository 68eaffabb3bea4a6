//! Versions at an earlier time, and the warnings of those that may not be exact.

use super::status_of;
use crate::Cluster;
use common::ids::Seq;
use common::key::KeyRange;
use common::schema::{Table, TableKind};
use common::time::Micros;
use common::version::VersionMap;
use common::{Error, Result};
use protocol::catalog::erasure;
use protocol::rpc::tablet::{StatusRequest, StatusResponse, required};

/// The version of a table at a time in its history.
#[derive(Clone, Debug)]
pub struct PastVersion {
    /// It has no write after that time.
    pub version: VersionMap,
    table: String,
    time: Micros,
    /// Set if it may lack the writes after this earlier time.
    complete_until: Option<Micros>,
    raw_tablets: usize,
    /// Whether a tablet may have applied a two-phase commit since.
    has_later_commits: bool,
}

impl PastVersion {
    /// What a client that reads all these versions must be told.
    #[must_use]
    pub fn warnings(all: &[Self]) -> Vec<String> {
        let tablets_at = |time: Micros| all.iter().filter(|past| past.time == time).map(|past| past.raw_tablets).sum::<usize>();
        let torn = all.iter().find(|past| past.has_later_commits && tablets_at(past.time) > 1).map(|Self { time, .. }| {
            format!("a SQL transaction that was committing at {time} may be included only in part: choose a time without one")
        });
        all.iter().filter_map(Self::gap).chain(torn).collect()
    }

    /// The only warning that concerns a single row.
    #[must_use]
    pub fn gap(&self) -> Option<String> {
        let (Self { table, time, .. }, until) = (self, self.complete_until?);
        Some(format!("'{table}' is complete only up to {until}, because its history has no finer sample at {time}"))
    }
}

impl Cluster {
    /// The version of a table at a time in its history. For a derived table, that is the version that was published by then.
    ///
    /// # Errors
    /// `FailedPrecondition` for a time outside the history, naming its range, and while an erasure is removing rows of the table.
    pub async fn version_at(&self, table: &Table, time: Micros) -> Result<PastVersion> {
        let (catalog, now) = (self.catalog(), self.clock().now());
        catalog.table_by_id(table.id).map_or(table, |current| &**current).check_in_history(time, now)?;
        if let Some(id) = erasure::unpurged(&catalog, table.id) {
            return Err(Error::refused(format!(
                "erasure {id} is ending the history of table '{}', so it cannot be read as of {time}: see `stele privacy list`",
                table.name
            )));
        }
        let tablets = status_of(self, table, &[KeyRange::ALL], StatusRequest { as_of: Some(time.0), ..StatusRequest::default() }).await?;
        if let Some(start) = tablets.iter().filter_map(|(_, status)| status.history_from).max() {
            return Err(table.outside_history(time, Micros(start), now));
        }
        let complete_until = tablets.iter().filter_map(|(_, status)| status.complete_until).min().map(Micros);
        // Some tablet has applied its part of a torn commit after `time`.
        let applied_later = |(_, status): &(_, StatusResponse)| {
            status.version.iter().any(|entry| entry.seq < status.visible_seq)
                && status
                    .commits
                    .as_ref()
                    .is_some_and(|commits| complete_until.unwrap_or(time) <= self.clock().now().before(commits.quiet()))
        };
        let (has_later_commits, mut entries) = (self.has_two_phase_commits() && tablets.iter().any(applied_later), Vec::new());
        let raw_tablets = if table.kind == TableKind::Raw { tablets.iter().map(|(_, status)| status.version.len()).sum() } else { 0 };
        for entry in tablets.into_iter().flat_map(|(_, status)| status.version) {
            entries.push((KeyRange::from(required(entry.range, "range")?), Seq(entry.seq)));
        }
        let version = VersionMap::from_ranges(entries);
        if !version.covers(&KeyRange::ALL) {
            return Err(Error::unavailable(format!("not all tablets of '{}' have reported their history: retry", table.name)));
        }
        // A tablet applies a version only after it is published, and some do so later than others.
        let newest = version.entries().iter().map(|(_, seq)| *seq).max().unwrap_or_default();
        let version = if table.kind == TableKind::Derived { VersionMap::whole(newest) } else { version };
        Ok(PastVersion { version, table: table.name.clone(), time, complete_until, raw_tablets, has_later_commits })
    }
}
