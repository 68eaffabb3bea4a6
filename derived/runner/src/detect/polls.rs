//! This runner's polls, by the cuts that include them. They tell how far the raw tables are complete at a cut, and which writes it has.
//!
//! Their times are those of this process, so no clocks of two machines are compared.

use common::ids::TableId;
use common::version::VersionMap;
use derived::due::Loads;
use protocol::catalog::cuts::{CutId, Cuts, OPEN};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// One poll of all inputs.
#[derive(Clone, Debug, Default)]
pub struct Poll {
    /// The number of its tick.
    pub tick: u64,
    /// Monotonic: it has every write that was visible by then.
    pub as_of: Duration,
    /// What loaders had declared.
    pub loads: Arc<Loads>,
    /// How often they had changed that.
    pub declarations: u64,
}

/// The polls that are still needed.
#[derive(Debug, Default)]
pub struct Polls {
    /// The last poll that each cut includes, and the cut's [confirmed](Self::confirm) time.
    by_cut: BTreeMap<CutId, (Poll, Option<Duration>)>,
    /// The last poll, until a cut includes it.
    waiting: Option<Poll>,
    /// Its versions that no cut has.
    news: Vec<(TableId, VersionMap)>,
}

impl Polls {
    /// Adds a poll that has found these versions.
    pub fn add(&mut self, poll: Poll, mut versions: Vec<(TableId, VersionMap)>, cuts: &Cuts) {
        cuts.remove_included(&mut versions);
        (self.waiting, self.news) = (Some(poll), versions);
        self.follow(cuts);
    }

    /// Takes in new cuts, and forgets the pruned ones.
    pub fn follow(&mut self, cuts: &Cuts) {
        self.news.retain(|(table, version)| !cuts.includes(*table, version));
        let Some(poll) = self.waiting.take_if(|_| self.news.is_empty()).or_else(|| self.at(OPEN).cloned()) else { return };
        let entry = (poll, self.confirmed(OPEN));
        // The masters drop all cuts after a restore.
        self.by_cut.retain(|cut, _| *cut <= cuts.newest());
        if self.by_cut.insert(cuts.newest(), entry).is_none() {
            let pairs = self.by_cut.keys().zip(self.by_cut.keys().skip(1));
            let pruned: Vec<CutId> =
                pairs.filter(|(cut, next)| cuts.list.range(**cut..**next).next().is_none()).map(|(cut, _)| *cut).collect();
            self.by_cut.retain(|cut, _| !pruned.contains(cut));
        }
    }

    /// The polled versions that need a cut.
    #[must_use]
    pub fn news(&self) -> &[(TableId, VersionMap)] {
        &self.news
    }

    /// The last poll that a cut includes.
    #[must_use]
    pub fn at(&self, cut: CutId) -> Option<&Poll> {
        self.by_cut.range(..=cut).next_back().map(|(_, (poll, _))| poll)
    }

    /// Notes that the newest cut also includes the other causes of runs up to its last poll, such as backfills and watermarks.
    pub fn confirm(&mut self) {
        if let Some((poll, confirmed)) = self.by_cut.values_mut().next_back() {
            *confirmed = Some(poll.as_of);
        }
    }

    /// Monotonic: a table that has reached this cut has every change up to then.
    #[must_use]
    pub fn confirmed(&self, cut: CutId) -> Option<Duration> {
        self.by_cut.range(..=cut).next_back()?.1.1
    }
}
