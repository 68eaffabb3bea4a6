//! The versioned register: all mutable state in the object store goes through it.
//!
//! Version *n* is the object `{prefix}/{n:020}`, put with create-if-absent; the highest number is the
//! current one. Who creates *n* has replaced *n* − 1, everybody else has lost. Create-if-absent is
//! the only condition used, the one that all sound stores share.
//!
//! A put whose outcome is unknown (it timed out but may have taken effect) is resolved by the nonce
//! in each version: it is repeated under the same name and nonce, and "exists already" is then settled
//! by reading who is there.
//!
//! Old versions are deleted strictly upward and never the newest [`RETAINED_VERSIONS`]. After creating *n* a writer
//! reads *n* − 1: if that is missing, *n* was a deleted number and the put counts as lost.

use crate::store::{Creation, HedgedRetry, SharedStore, delete_objects, failed, get_opt, try_create};
use crate::{Error, Result, envelope};
use bytes::Bytes;
use futures::TryStreamExt;
use object_store::ObjectStoreExt;
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The number of newest versions that are never deleted.
pub const RETAINED_VERSIONS: u64 = 16;
/// Attempts of a put before the caller gets an unknown outcome. Unanswered attempts take about half a minute in total.
const MAX_ATTEMPTS: u32 = 5;
/// An unanswered put is hedged after this delay. It is shorter than a lease, so a hung put is repeated while its result still
/// matters. Correctness does not depend on leases: the first writer of a version number wins.
const HEDGE_DELAY: Duration = Duration::from_secs(1);
/// The backoff after the first failed put. It doubles after each further failure.
const BASE_RETRY_DELAY: Duration = Duration::from_millis(100);
/// The assumed throughput of a slow link. The hedge delay grows by the transfer time at this rate.
const MIN_BYTES_PER_SECOND: u64 = 8 << 20;
const MAGIC: envelope::Magic = *b"STRG";
const FORMAT: u16 = 1;

/// One version as read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// Its number, from 1.
    pub number: u64,
    /// The owner number its writer had; never falls from one version to the next.
    pub epoch: u64,
    /// Its content.
    pub content: Bytes,
}

/// How a put ended.
enum Outcome {
    Won,
    Lost,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    epoch: u64,
    nonce: u128,
    content: Bytes,
}

/// A register under one prefix of the store. Cheap to clone; holds no state of its own.
#[derive(Clone, Debug)]
pub struct Register {
    store: SharedStore,
    prefix: Path,
    /// See [`HEDGE_DELAY`].
    attempt: Duration,
}

impl Register {
    /// The register under `prefix`.
    #[must_use]
    pub fn new(store: SharedStore, prefix: Path) -> Self {
        Self { store, prefix, attempt: HEDGE_DELAY }
    }

    /// The object of version `number`.
    #[must_use]
    pub fn path(&self, number: u64) -> Path {
        self.prefix.clone().join(format!("{number:020}"))
    }

    /// The newest version; `None` if there was never one. Lists, so it is for opening only.
    ///
    /// # Errors
    /// `Unavailable`, or `Corrupt` naming the object.
    pub async fn newest(&self) -> Result<Option<Version>> {
        // Between listing and reading, an owner may have moved on and deleted; then list again.
        for _ in 0..MAX_ATTEMPTS {
            let mut number = self.numbers().await?.into_iter().max().unwrap_or(0);
            // The listing may be stale. If `number` can still be read after this, its successor was not deleted but never written.
            while self.exists(number + 1).await? {
                number += 1;
            }
            if number == 0 {
                return Ok(None);
            }
            if let Some(version) = self.read(number).await? {
                return Ok(Some(version));
            }
        }
        Err(Error::unavailable(format!("register '{}' changes faster than it can be read", self.prefix)))
    }

    /// The owner number and the content of a version's stored bytes.
    ///
    /// # Errors
    /// `Corrupt`, naming what does not fit.
    pub fn decode(bytes: &[u8]) -> Result<(u64, Bytes)> {
        let stored: Stored = envelope::decode(MAGIC, FORMAT, bytes)?;
        Ok((stored.epoch, stored.content))
    }

    /// Version `number`, `None` if it does not exist (any more).
    ///
    /// # Errors
    /// `Unavailable`, or `Corrupt` naming the object.
    pub async fn read(&self, number: u64) -> Result<Option<Version>> {
        Ok(self.read_stored(number).await?.map(|s| Version { number, epoch: s.epoch, content: s.content }))
    }

    /// Puts version `number`, which must be one more than the version the caller replaces. `Ok(false)`: lost,
    /// someone else has created it, or it is a number already deleted.
    ///
    /// # Errors
    /// `Unavailable` if the outcome stays unknown: the caller must open the register anew.
    pub async fn put(&self, number: u64, epoch: u64, content: &[u8]) -> Result<bool> {
        let nonce = rand::random::<u128>();
        let bytes = Bytes::from(envelope::encode(MAGIC, FORMAT, &Stored { epoch, nonce, content: Bytes::copy_from_slice(content) })?);
        let hedge_delay = self.attempt + Duration::from_millis(bytes.len() as u64 * 1000 / MIN_BYTES_PER_SECOND);
        let what = || format!("create object '{}'", self.path(number));
        let put = HedgedRetry { hedge_delay, pause: BASE_RETRY_DELAY, attempts: MAX_ATTEMPTS }
            .run(what, || self.put_once(number, nonce, bytes.clone()))
            .await?;
        match put {
            Outcome::Won => self.follows_its_predecessor(number).await,
            Outcome::Lost => Ok(false),
        }
    }

    /// # Errors
    /// `Unavailable`: the outcome is unknown; `Corrupt` if what is there instead does not decode.
    async fn put_once(&self, number: u64, nonce: u128, bytes: Bytes) -> Result<Outcome> {
        let path = self.path(number);
        let Creation::Exists(found) = try_create(&self.store, &path, bytes).await? else { return Ok(Outcome::Won) };
        // Decoded, so that a damaged copy of the caller's own version does not pass for another writer's.
        let there: Stored = envelope::decode(MAGIC, FORMAT, &found).map_err(|e| e.context(format!("object '{path}'")))?;
        Ok(if there.nonce == nonce { Outcome::Won } else { Outcome::Lost })
    }

    /// Deletes versions below `newest` − [`RETAINED_VERSIONS`], upward, each confirmed before the next.
    ///
    /// # Errors
    /// `Unavailable`; what is left is deleted by a later call.
    pub async fn trim(&self, newest: u64) -> Result<()> {
        let mut old: Vec<_> = self.numbers().await?.into_iter().filter(|n| n + RETAINED_VERSIONS < newest).collect();
        old.sort_unstable();
        for number in old {
            delete_objects(&self.store, &[self.path(number)]).await?;
        }
        Ok(())
    }

    async fn follows_its_predecessor(&self, number: u64) -> Result<bool> {
        Ok(number <= 1 || self.exists(number - 1).await?)
    }

    async fn exists(&self, number: u64) -> Result<bool> {
        let path = self.path(number);
        match self.store.head(&path).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            Err(e) => Err(failed("look up", &path, &e)),
        }
    }

    async fn read_stored(&self, number: u64) -> Result<Option<Stored>> {
        let path = self.path(number);
        let Some(bytes) = get_opt(&self.store, &path).await? else { return Ok(None) };
        envelope::decode(MAGIC, FORMAT, &bytes).map(Some).map_err(|e| e.context(format!("object '{path}'")))
    }

    async fn numbers(&self) -> Result<Vec<u64>> {
        let listed: Vec<_> = self.store.list(Some(&self.prefix)).try_collect().await.map_err(|e| failed("list", &self.prefix, &e))?;
        Ok(listed.iter().filter_map(|o| o.location.filename()?.parse().ok()).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind;
    use crate::store::{DurableLocal, Faults, FaultyStore};
    use object_store::memory::InMemory;
    use std::sync::Arc;

    fn register(dir: &tempfile::TempDir) -> Register {
        Register::new(Arc::new(DurableLocal::open(dir.path()).unwrap()), Path::from("r"))
    }

    #[tokio::test]
    async fn one_of_two_writers_wins_each_version() {
        let dir = tempfile::tempdir().unwrap();
        let (a, b) = (register(&dir), register(&dir));
        assert_eq!(a.newest().await.unwrap(), None);
        assert!(a.put(1, 1, b"a").await.unwrap());
        assert!(!b.put(1, 2, b"b").await.unwrap());
        assert!(b.put(2, 2, b"b").await.unwrap());
        let newest = a.newest().await.unwrap().unwrap();
        assert_eq!((newest.number, newest.epoch, newest.content.as_ref()), (2, 2, b"b".as_slice()));
    }

    #[tokio::test]
    async fn a_stale_listing_hides_no_newer_version() {
        for listed in [0, 1] {
            let store = FaultyStore::new(Arc::new(InMemory::new()), Faults { stale_list: 1.0, ..Faults::default() }, 1);
            let r = Register::new(store, Path::from("r"));
            for n in 1..=3 {
                if n > listed {
                    assert_eq!(r.numbers().await.unwrap().len() as u64, listed);
                }
                assert!(r.put(n, 1, b"x").await.unwrap());
            }
            assert_eq!(r.newest().await.unwrap().map(|version| version.number), Some(3));
        }
    }

    #[tokio::test]
    async fn what_a_store_does_on_a_bad_day_is_neither_won_nor_lost() {
        let faults = Faults { conflict: 0.2, ..Faults::unreliable(0.1, Duration::ZERO) };
        for seed in 0..20 {
            let store = FaultyStore::new(Arc::new(InMemory::new()), faults, seed);
            let r = Register::new(store.clone(), Path::from("r"));
            let mine = r.put(1, 1, b"mine").await;
            store.enable(false);
            let there = r.newest().await.unwrap();
            match mine {
                Ok(won) => assert!(won && there.is_some(), "seed {seed}: nobody else has put it"),
                Err(e) => assert_eq!(e.kind, ErrorKind::Unavailable, "seed {seed}: {e}"),
            }
        }
    }

    #[tokio::test]
    async fn a_store_that_takes_longer_than_an_attempt_each_time_is_written() {
        let attempt = Duration::from_millis(5);
        let slow = Faults { slow: 1.0, delay: 10 * attempt, ..Faults::default() };
        let store = FaultyStore::new(Arc::new(InMemory::new()), slow, 1);
        let r = Register { attempt, ..Register::new(store, Path::from("r")) };
        assert!(r.put(1, 1, b"first").await.unwrap());
        assert!(r.put(2, 1, b"second").await.unwrap());
        assert!(!r.put(2, 1, b"late").await.unwrap());
        assert_eq!(r.newest().await.unwrap().unwrap().content.as_ref(), b"second");
    }

    #[tokio::test]
    async fn concurrent_trims_accept_versions_that_are_already_gone() {
        let dir = tempfile::tempdir().unwrap();
        let slow = Faults { slow: 1.0, delay: Duration::from_millis(1), ..Faults::default() };
        let r = Register::new(FaultyStore::new(Arc::new(DurableLocal::open(dir.path()).unwrap()), slow, 1), Path::from("r"));
        for n in 1..=24 {
            assert!(r.put(n, 1, b"x").await.unwrap());
        }
        assert_eq!(tokio::join!(r.trim(24), r.trim(24)), (Ok(()), Ok(())));
    }

    #[tokio::test]
    async fn a_deleted_number_cannot_be_won_again() {
        let dir = tempfile::tempdir().unwrap();
        let r = register(&dir);
        for n in 1..=40 {
            assert!(r.put(n, 1, b"x").await.unwrap());
        }
        r.trim(40).await.unwrap();
        assert_eq!(r.read(23).await.unwrap(), None);
        assert!(r.read(24).await.unwrap().is_some());
        assert!(!r.put(20, 1, b"late").await.unwrap(), "20 was trimmed: its predecessor is gone");
    }
}
