//! Create-only puts (`If-None-Match: *`) whose outcome is settled by reading the object back.
//!
//! A put that fails in transit may have been applied, refused or lost. MinIO, for example, often resets the connection instead
//! of answering 412. The content of the object tells these cases apart.

use super::{diagnosis, failed, get_opt};
use crate::backoff::exponential_delay;
use crate::{Error, Result};
use bytes::Bytes;
use object_store::path::Path;
use object_store::{ObjectStore, PutMode};
use std::time::Duration;

/// Puts that [`create_if_absent`] makes at most.
const MAX_ATTEMPTS: u32 = 5;
/// The backoff after the first put that had no effect. It doubles after each further one.
const BASE_DELAY: Duration = Duration::from_millis(50);

/// The known outcome of a create-only put.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Creation {
    /// The object holds the caller's bytes.
    Created,
    /// The object exists with this other content.
    Exists(Bytes),
}

enum Attempt {
    Settled(Creation),
    /// The put failed with this error, and the object is absent.
    Absent(Error),
}

/// Creates an object unless it exists. A put that failed without effect is retried.
///
/// # Errors
/// `Unavailable`, naming the object. The outcome is unknown, and the call can be repeated with the same bytes.
pub async fn create_if_absent(store: &dyn ObjectStore, path: &Path, bytes: Bytes) -> Result<Creation> {
    for retries in 0..MAX_ATTEMPTS - 1 {
        match attempt(store, path, bytes.clone()).await? {
            Attempt::Settled(creation) => return Ok(creation),
            Attempt::Absent(_) => tokio::time::sleep(exponential_delay(BASE_DELAY, Duration::MAX, retries)).await,
        }
    }
    try_create(store, path, bytes).await
}

/// One attempt of [`create_if_absent`], for callers with a retry policy of their own.
///
/// # Errors
/// As [`create_if_absent`].
pub async fn try_create(store: &dyn ObjectStore, path: &Path, bytes: Bytes) -> Result<Creation> {
    match attempt(store, path, bytes).await? {
        Attempt::Settled(creation) => Ok(creation),
        Attempt::Absent(e) => Err(e),
    }
}

async fn attempt(store: &dyn ObjectStore, path: &Path, bytes: Bytes) -> Result<Attempt> {
    use object_store::Error::{NotFound, PermissionDenied, Unauthenticated};
    let cause = match store.put_opts(path, bytes.clone().into(), PutMode::Create.into()).await {
        Ok(_) => return Ok(Attempt::Settled(Creation::Created)),
        Err(cause) => cause,
    };
    let error = failed("create", path, &cause);
    let is_rejected = diagnosis::find(&cause).is_some_and(|diagnosis| diagnosis.rejected);
    if is_rejected || matches!(cause, NotFound { .. } | PermissionDenied { .. } | Unauthenticated { .. }) {
        return Err(error);
    }
    match get_opt(store, path).await {
        Ok(Some(found)) if found == bytes => Ok(Attempt::Settled(Creation::Created)),
        Ok(Some(found)) => Ok(Attempt::Settled(Creation::Exists(found))),
        // This includes S3's 409 to one of two concurrent puts, of which neither may have won.
        Ok(None) => Ok(Attempt::Absent(error)),
        Err(read) if diagnosis::find(&cause).is_some_and(|diagnosis| read.message.ends_with(&diagnosis.message)) => Err(error),
        Err(read) => Err(Error::unavailable(format!("{}; reading it back failed too: {}", error.message, read.message))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind;
    use crate::register::Register;
    use crate::store::{Faults, FaultyStore, SharedStore, prove_create_if_absent};
    use object_store::memory::InMemory;
    use std::sync::Arc;

    fn store(faults: Faults) -> SharedStore {
        FaultyStore::new(Arc::new(InMemory::new()), faults, 1)
    }

    fn resetting() -> SharedStore {
        store(Faults { reset_create: 1.0, ..Faults::default() })
    }

    #[tokio::test]
    async fn a_reset_connection_is_settled_by_the_content() {
        let (store, path) = (resetting(), Path::from("a"));
        assert_eq!(create_if_absent(&store, &path, "mine".into()).await, Ok(Creation::Created));
        assert_eq!(create_if_absent(&store, &path, "mine".into()).await, Ok(Creation::Created));
        assert_eq!(create_if_absent(&store, &path, "other".into()).await, Ok(Creation::Exists("mine".into())));
    }

    #[tokio::test]
    async fn the_proof_and_registers_work_when_every_create_is_reset() {
        let store = resetting();
        prove_create_if_absent(&store).await.unwrap();
        let register = Register::new(store, Path::from("r"));
        assert_eq!(register.put(1, 1, b"first").await, Ok(true));
        assert_eq!(register.put(1, 2, b"second").await, Ok(false));
    }

    #[tokio::test]
    async fn a_conflict_without_an_object_is_neither_outcome() {
        let store = store(Faults { conflict: 1.0, ..Faults::default() });
        let e = create_if_absent(&store, &Path::from("a"), "mine".into()).await.unwrap_err();
        assert_eq!(e.kind, ErrorKind::Unavailable);
    }
}
