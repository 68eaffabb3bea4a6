//! The tail of a fenced WAL: the entries that its replicas had and the object store did not. A takeover goes in this order:
//!
//! 1. Fence the WAL at *f*. Object *f* − 1 then names the final replica set.
//! 2. Seal all but one of these replicas. The writer has no quorum from then on.
//! 3. Create the tail as object *f* + 1, from a replica that has all acknowledged entries. The first put wins.
//! 4. Commit *f* + 2 as the end of the WAL. Recovery reads only the store.
//!
//! The writer has one put in flight, so it never writes *f* + 1 itself. If a fencer has left a barrier there, the tail takes
//! the next free number. Every step can be repeated.

use super::messages::Entry;
use super::quorum;
use crate::format::{LogName, names};
use crate::wal::index::Index;
use crate::wal::object::{Objects, Put};
use crate::wal::object_format::{Membership, ObjectHeader, ObjectKind, finish_object};
use bytes::Bytes;
use common::ids::ServerId;
use common::store::{HedgedRetry, SharedStore, delete_objects};
use common::{Error, ErrorKind, Result};
use std::time::Duration;

/// An unanswered request is sent again after this delay, and a put after as long again for each [`HEDGE_BYTES`].
pub(super) const HEDGE_DELAY: Duration = Duration::from_secs(1);
const HEDGE_BYTES: usize = 8 << 20;
const RETRY: HedgedRetry = HedgedRetry { hedge_delay: HEDGE_DELAY, pause: Duration::from_millis(20), attempts: 5 };

/// The state of a fenced WAL.
#[derive(Debug)]
pub enum WalEnd {
    /// All acknowledged records are in the objects below this number.
    At(u64),
    /// Replicas may have further records.
    Unsealed(Box<MissingTail>),
}

/// A fenced WAL whose tail is not in the object store yet.
#[derive(Debug)]
pub struct MissingTail {
    objects: Objects,
    fence: u64,
    /// The first free number after the fence.
    number: u64,
    pub(super) membership: Membership,
}

/// Finds the end of a WAL that is [fenced](crate::fence_log) at `fence`.
///
/// # Errors
/// `Unavailable`, `Corrupt`.
pub async fn wal_end(store: &SharedStore, log: LogName, fence: u64) -> Result<WalEnd> {
    let objects = objects_of(store, log);
    let membership = match kind_of(&objects, fence.saturating_sub(1)).await? {
        Some(ObjectKind::Replicated(membership)) if membership.members().next().is_some() => membership,
        _ => return Ok(WalEnd::At(fence)),
    };
    let mut number = fence + 1;
    loop {
        match kind_of(&objects, number).await? {
            None => return Ok(WalEnd::Unsealed(Box::new(MissingTail { objects, fence, number, membership }))),
            Some(ObjectKind::Tail) => return Ok(WalEnd::At(number + 1)),
            Some(ObjectKind::Fence) => number += 1,
            Some(_) => {
                return Err(Error::corrupt(format!("object '{}' follows the fence, but is no tail", names::log_object(log, number))));
            }
        }
    }
}

/// Checks that the writer has no object at `end`. It has one if the WAL was fenced in a copy of the store.
///
/// # Errors
/// `Corrupt` if it has, `Unavailable`.
pub(crate) async fn check_end(store: &SharedStore, log: LogName, end: u64) -> Result<()> {
    match kind_of(&objects_of(store, log), end).await {
        Ok(Some(kind)) if kind.is_from_writer() => Err(Error::corrupt(format!(
            "object '{}' has writes, but the masters have ended its WAL before it: they have run on a copy of the object store; stop \
             them, and run `stele master restore` with the store of the tablet servers",
            names::log_object(log, end)
        ))),
        Err(e) if e.kind != ErrorKind::Corrupt => Err(e),
        _ => Ok(()),
    }
}

impl MissingTail {
    /// The servers of the final replica set.
    #[must_use]
    pub fn replicas(&self) -> Vec<ServerId> {
        self.membership.members().map(|member| member.server).collect()
    }

    /// How many of them must be sealed.
    #[must_use]
    pub fn quorum(&self) -> usize {
        quorum::seal_quorum(self.membership.members().count())
    }

    /// The entries that the tail needs at least, given those of each sealed replica. `None` if too few are sealed.
    #[must_use]
    pub fn needed_entries(&self, sealed: Vec<u64>) -> Option<u64> {
        quorum::safe_end(self.membership.members().count(), sealed)
    }

    /// Stores a tail without entries, unless another one was first.
    ///
    /// # Errors
    /// `Unavailable`, `Corrupt`.
    pub async fn store_empty(&self) -> Result<()> {
        self.store(Vec::new()).await
    }

    pub(super) async fn store(&self, entries: Vec<Entry>) -> Result<()> {
        let (log, number, nonce) = (self.objects.name, self.number, common::store::nonce());
        let (bytes, _) = encode_object(ObjectHeader { log, number, nonce, kind: ObjectKind::Tail }, entries)?;
        let (path, retry) = (names::log_object(log, number), HedgedRetry { hedge_delay: hedge_delay(bytes.len()), ..RETRY });
        let put = retry.run(|| format!("create object '{path}'"), || self.objects.put_once(number, nonce, bytes.clone())).await?;
        match put {
            Put::Lost(by) if by.kind == ObjectKind::Tail => Ok(()),
            Put::Lost(_) => Err(Error::unavailable(format!("a fence has taken the name '{path}'"))),
            Put::Won if kind_of(&self.objects, self.fence - 1).await?.is_some() => Ok(()),
            // The WAL was recovered and deleted meanwhile.
            Put::Won => delete_objects(&self.objects.store, &[path]).await,
        }
    }
}

pub(super) fn objects_of(store: &SharedStore, name: LogName) -> Objects {
    Objects { store: store.clone(), name, attempt: HEDGE_DELAY }
}

pub(super) fn hedge_delay(bytes: usize) -> Duration {
    HEDGE_DELAY * (1 + bytes / HEDGE_BYTES) as u32
}

pub(super) async fn kind_of(objects: &Objects, number: u64) -> Result<Option<ObjectKind>> {
    let what = || format!("read object '{}'", names::log_object(objects.name, number));
    Ok(RETRY.run(what, || objects.header(number)).await?.map(|header| header.kind))
}

/// A WAL object with these entries.
pub(super) fn encode_object(header: ObjectHeader, mut entries: Vec<Entry>) -> Result<(Bytes, Index)> {
    let (mut out, mut index) = (header.encode()?, Index::default());
    out.reserve(entries.iter().map(Entry::weight).sum());
    // Stable: the order within a part is the order of appending.
    entries.sort_by_key(|entry| entry.part);
    for entry in entries.into_iter().filter(|entry| !entry.records.is_empty()) {
        index.add(entry.part, out.len() as u64..(out.len() + entry.records.len()) as u64);
        out.extend_from_slice(&entry.records);
    }
    finish_object(header.log, header.number, out, index)
}
