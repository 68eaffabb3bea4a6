//! Delta replication of table status to the master leader, whose copy serves processes without a runner.
//!
//! One update is in flight at a time. It is resent until the leader replies with the version of its copy. Any version other than
//! the update's, such as that of a new leader, starts a new copy.

use super::status::StatusView;
use protocol::rpc::master::telemetry::{DerivedEntry, DerivedUpdate};
use std::collections::{HashMap, VecDeque};

/// An update ends with the entry that reaches this size.
const MAX_UPDATE_BYTES: usize = 1 << 20;
/// The approximate size of an entry without its name and its status.
const ENTRY_OVERHEAD_BYTES: usize = 64;

/// How much of a table's status the leader lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Lag,
    Status,
}

/// The sender's side of the leader's copy. Its memory is proportional to the number of derived tables.
#[derive(Debug, Default)]
pub struct StatusFeed {
    /// The version that the leader has acknowledged. 0 before the first update of a copy.
    base: u64,
    unacknowledged: Option<DerivedUpdate>,
    /// Every change up to this view is sent or queued.
    view: StatusView,
    /// The keys of `changes` in FIFO order, so that busy tables do not starve others.
    queue: VecDeque<String>,
    changes: HashMap<String, Change>,
}

impl StatusFeed {
    /// The update that brings the leader's copy closer to `view`. It is empty and complete if nothing has changed.
    pub fn next_update(&mut self, view: StatusView) -> DerivedUpdate {
        if let Some(update) = &self.unacknowledged {
            return update.clone();
        }
        for name in view.changed_since(&self.view) {
            self.enqueue(name, Change::Status);
        }
        for name in view.lag_changed_since(&self.view) {
            self.enqueue(name, Change::Lag);
        }
        self.view = view;
        let put = self.take_entries();
        // A random first version keeps the copies of different gateways apart.
        let previous = if self.base == 0 { u64::from(rand::random::<u32>()) } else { self.base };
        let update = DerivedUpdate { base: self.base, version: previous + 1, put, complete: self.queue.is_empty() };
        self.unacknowledged = Some(update.clone());
        update
    }

    /// Records the version of the leader's copy, as of its reply to the last update.
    pub fn acknowledge(&mut self, version: u64) {
        match self.unacknowledged.take() {
            Some(update) if update.version == version => self.base = version,
            _ => *self = Self::default(),
        }
    }

    fn enqueue(&mut self, name: String, change: Change) {
        if let Some(queued) = self.changes.get_mut(&name) {
            *queued = change.max(*queued);
        } else {
            self.queue.push_back(name.clone());
            self.changes.insert(name, change);
        }
    }

    fn take_entries(&mut self) -> Vec<DerivedEntry> {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        while bytes < MAX_UPDATE_BYTES
            && let Some(name) = self.queue.pop_front()
        {
            let change = self.changes.remove(&name);
            // The leader drops a table without a definition by itself.
            let Some(mut entry) = self.view.state(&name) else { continue };
            if change == Some(Change::Status) {
                entry.status = self.view.table(&name).and_then(|status| serde_json::to_string(&status).ok());
            }
            bytes += ENTRY_OVERHEAD_BYTES + name.len() + entry.status.as_ref().map_or(0, String::len);
            entries.push(entry);
        }
        entries
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::string_enums::TableState;

    fn fresh(tables: usize) -> StatusView {
        let mut view = StatusView::default();
        let names: Vec<String> = (0..tables).map(|n| format!("app.t{n}")).collect();
        names.iter().for_each(|name| view.define(name, "a"));
        names.iter().for_each(|name| view.set_state(name, TableState::Fresh));
        view
    }

    /// One update that the leader accepts.
    fn deliver(feed: &mut StatusFeed, view: &StatusView) -> DerivedUpdate {
        let update = feed.next_update(view.clone());
        feed.acknowledge(update.version);
        update
    }

    /// The table, the state, the lag, and whether the whole status is included.
    fn summary(update: &DerivedUpdate) -> Vec<(&str, &str, Option<u64>, bool)> {
        update.put.iter().map(|entry| (entry.table.as_str(), entry.state.as_str(), entry.lag_ms, entry.status.is_some())).collect()
    }

    #[test]
    fn only_changes_are_sent_and_a_new_lag_has_no_status() {
        let (mut feed, mut view) = (StatusFeed::default(), fresh(3));
        let first = deliver(&mut feed, &view);
        assert_eq!((first.base, first.put.len(), first.complete), (0, 3, true));
        view.set_state("app.t0", TableState::Fresh);
        let idle = deliver(&mut feed, &view);
        assert_eq!((idle.base, idle.put.len(), idle.complete), (first.version, 0, true));

        view.set_state("app.t1", TableState::Running);
        view.set_lag("app.t1", 5);
        assert_eq!(summary(&deliver(&mut feed, &view)), [("app.t1", "running", Some(5), true)]);
        view.set_lag("app.t1", 9);
        assert_eq!(summary(&deliver(&mut feed, &view)), [("app.t1", "running", Some(9), false)]);
        view.set_lag("app.dropped", 9);
        assert_eq!(summary(&deliver(&mut feed, &view)), [("app.t1", "running", None, false)]);
        view.define("app.t2", "b");
        assert_eq!(summary(&deliver(&mut feed, &view)), [("app.t2", "waiting", None, true)]);
    }

    #[test]
    fn an_update_is_resent_until_it_is_acknowledged_and_a_new_leader_gets_a_new_copy() {
        let (mut feed, mut view) = (StatusFeed::default(), fresh(3));
        let lost = feed.next_update(view.clone());
        view.set_state("app.t1", TableState::Failed);
        assert_eq!(deliver(&mut feed, &view), lost);
        assert_eq!(summary(&feed.next_update(view.clone())), [("app.t1", "failed", None, true)]);
        feed.acknowledge(0);
        let copy = deliver(&mut feed, &view);
        assert_eq!((copy.base, copy.put.len()), (0, 3));
    }

    #[test]
    fn a_large_copy_takes_several_bounded_updates() {
        let (mut feed, view) = (StatusFeed::default(), fresh(4000));
        let (first, second) = (deliver(&mut feed, &view), deliver(&mut feed, &view));
        assert_eq!((first.complete, second.complete, first.put.len() + second.put.len()), (false, true, 4000));
        assert!(serde_json::to_vec(&first).unwrap().len() < MAX_UPDATE_BYTES * 5 / 4);
    }
}
