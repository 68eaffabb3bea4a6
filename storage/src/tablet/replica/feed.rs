//! The owner's side of a read replica: cuts updates from the read view, and holds the SSTables that the replica may read.

use super::messages::{Change, ReplicaCursor, ReplicaUpdate};
use crate::tablet::Tablet;
use crate::tablet::state::read_view::{SstHandle, State};
use common::ids::Seq;
use common::{Error, Result, limits};
use parking_lot::Mutex;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// An update ends with the change that takes it beyond this size.
const UPDATE_BYTES: usize = 2 << 20;
/// A larger change reaches replicas through a flush.
const MAX_CHANGE_BYTES: usize = limits::MAX_RPC_MESSAGE_BYTES / 4;

/// Feeds one replica. Like any reader, it keeps SSTables from garbage collection until it is dropped.
#[derive(Debug, Default)]
pub struct ReplicaFeed {
    /// Locked while the list is replaced.
    pub(super) held: Mutex<Vec<SstHandle>>,
}

impl ReplicaFeed {
    /// The next update for a replica of `owner`.
    ///
    /// # Errors
    /// `NotMine` if the replica follows another owner, or the tablet has ended. `Unavailable` if it must wait for a flush.
    pub fn update(&self, owner: &Tablet, cursor: &ReplicaCursor) -> Result<ReplicaUpdate> {
        let inner = &owner.inner;
        inner.check_not_metrics("read replicas")?;
        let (visible, state) = {
            let _no_commit = inner.queue.lock();
            (inner.visible(), inner.state())
        };
        inner.check_serving()?;
        if cursor.epoch != inner.epoch || cursor.seq > visible || owner.is_replica {
            return Err(Error::not_mine(format!("tablet {} is not open here at epoch {}", inner.id, cursor.epoch)));
        }
        let mut update = without_rows(&state, visible, cursor);
        let is_oversized = add_rows(&mut update, &state, cursor);
        let is_unreadable = update.seq < update.floor;
        if is_oversized || is_unreadable || (cursor.wants_flush && frees_nothing(&state, &update)) {
            inner.maintain();
        }
        if is_unreadable {
            return Err(Error::unavailable(format!("tablet {} has to be flushed first", inner.id)));
        }
        self.hold(&state, cursor, update.sstables.is_none());
        Ok(update)
    }

    /// A replica with an older list may still read anything that it was sent.
    fn hold(&self, state: &State, cursor: &ReplicaCursor, has_current_list: bool) {
        let mut held = self.held.lock();
        held.retain(|sstable| !has_current_list || cursor.still_read.contains(&sstable.0.entry.name));
        held.extend(state.sstables.iter().cloned());
        held.sort_unstable_by_key(|sstable| (sstable.0.entry.name, Arc::as_ptr(&sstable.0)));
        held.dedup_by_key(|sstable| Arc::as_ptr(&sstable.0));
    }
}

/// Whether no flush is running, and none has ended since the cursor.
fn frees_nothing(state: &State, update: &ReplicaUpdate) -> bool {
    state.frozen.is_empty() && update.sstables.is_none()
}

fn without_rows(state: &State, visible: Seq, cursor: &ReplicaCursor) -> ReplicaUpdate {
    let mut hasher = DefaultHasher::new();
    state.names().for_each(|name| name.hash(&mut hasher));
    let digest = hasher.finish();
    let list = || state.sstables.iter().map(|sstable| (sstable.0.entry.clone(), sstable.0.entry.caps.clone())).collect();
    ReplicaUpdate {
        seq: visible,
        is_complete: true,
        floor: state.readable.floor(),
        points: state.readable.kept().to_vec(),
        digest,
        sstables: (cursor.digest != Some(digest)).then(list),
        memtables: Vec::new(),
    }
}

/// Adds the changes that fit, and lowers the update's seq if some do not. Returns whether the next one fits no update.
fn add_rows(update: &mut ReplicaUpdate, state: &State, cursor: &ReplicaCursor) -> bool {
    let mut bytes = 0;
    for memtable in state.memtables() {
        let Some((first, _)) = memtable.seqs() else { continue };
        let mut changes = Vec::new();
        for entry in memtable.journal(cursor.seq, update.seq) {
            let is_oversized = entry.bytes() > MAX_CHANGE_BYTES;
            if is_oversized || bytes >= UPDATE_BYTES || !cursor.has_room {
                (update.seq, update.is_complete) = (Seq(entry.first().0 - 1), false);
                update.memtables.push((first, changes));
                return is_oversized;
            }
            bytes += entry.bytes();
            changes.push(Change::from(entry));
        }
        update.memtables.push((first, changes));
    }
    false
}
