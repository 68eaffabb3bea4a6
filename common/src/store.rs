//! Object store access. All durable data lives in one store, which is opened from a URL and probed before use.
//!
//! - `cloud`, `s3`, `aws_profile`, `gcs`, `azure`, `credentials`: configure the S3, GCS and Azure clients.
//! - `encryption`: server-side encryption with the customer's key.
//! - `durable_local`: a local folder as a durable store.
//! - `free_space`: the limits that keep a local disk from filling up.
//! - `timeouts`, `http_errors`, `diagnosis`: HTTP timeouts, and the classification and explanation of failures.
//! - `create`, `delete`, `suffix`: create-if-absent, batched deletes, and reads of an object's tail.
//! - `abort_on_drop`: the cleanup of cancelled multipart uploads.
//! - `hedged_retry`: hedging and backoff for idempotent requests.
//! - `capability_probe`: the startup check of create-if-absent.
//! - `observed`, `redaction`: metrics and spans of all requests, and the removal of credentials from their errors.
//! - `faulty`: fault injection for tests.

mod abort_on_drop;
mod aws_profile;
mod azure;
mod capability_probe;
mod cloud;
mod create;
mod credentials;
mod delete;
mod diagnosis;
mod durable_local;
mod encryption;
mod faulty;
pub mod free_space;
mod gcs;
mod hedged_retry;
mod http_errors;
mod io_runtime;
mod observed;
pub mod private_folder;
mod redaction;
mod s3;
mod suffix;
mod timeouts;

pub use abort_on_drop::AbortOnDrop;
pub use capability_probe::{keeps_deleted_objects, prove_create_if_absent};
pub use create::{Creation, create_if_absent, try_create};
pub use delete::delete_objects;
pub use durable_local::DurableLocal;
pub use faulty::{Faults, FaultyStore};
pub use hedged_retry::HedgedRetry;

use crate::{Error, Result};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use std::sync::Arc;

/// A store that everyone holds.
pub type SharedStore = Arc<dyn ObjectStore>;

/// Opens `url`: `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix` (credentials and endpoint from the usual
/// environment variables: `AWS_…`, `GOOGLE_…`, `AZURE_…`), or a local folder as `file:///path` or a plain path, made if absent.
/// An S3 URL may end in `?region=NAME`.
///
/// # Errors
/// `InvalidArgument` for a URL of another kind, `Unavailable` if the folder cannot be made.
pub fn open(url: &str) -> Result<SharedStore> {
    Ok(Arc::new(observed::Observed::new(open_backend(url)?)))
}

/// As [`open`], for the cluster's own store. A local folder is closed to other users.
///
/// # Errors
/// As [`open`].
pub fn open_private(url: &str) -> Result<SharedStore> {
    check_url(url)?;
    if let Some(folder) = url.strip_prefix("file://").or((!url.contains("://")).then_some(url)) {
        private_folder::secure(std::path::Path::new(folder))
            .map_err(|e| Error::unavailable(format!("cannot open the folder '{folder}' as an object store: {e}")))?;
    }
    open(url)
}

/// Rejects a cloud URL that lacks its `//`, which would otherwise name a new local folder.
///
/// # Errors
/// `InvalidArgument`, unless such a folder exists.
pub fn check_url(url: &str) -> Result<()> {
    match url.split_once(':') {
        Some((scheme @ ("s3" | "s3a" | "gs" | "az"), rest)) if !rest.starts_with("//") && !std::path::Path::new(url).exists() => {
            Err(Error::invalid(format!("object store '{url}' is not a URL: write {scheme}://{}", rest.trim_start_matches('/'))))
        }
        _ => Ok(()),
    }
}

fn open_backend(url: &str) -> Result<SharedStore> {
    check_url(url)?;
    match url.split_once("://") {
        None => open_folder(std::path::Path::new(url)),
        Some(("file", path)) => open_folder(std::path::Path::new(path)),
        Some(("s3" | "s3a" | "gs" | "az", _)) => cloud::open(url),
        Some((scheme, _)) => {
            Err(Error::invalid(format!("object store '{url}': unknown scheme '{scheme}': use s3://, gs://, az:// or a folder")))
        }
    }
}

fn open_folder(path: &std::path::Path) -> Result<SharedStore> {
    Ok(Arc::new(DurableLocal::open(path)?))
}

/// Reads a whole object; `None` if it does not exist.
///
/// # Errors
/// `Unavailable`, naming the object.
pub async fn get_opt(store: &dyn ObjectStore, path: &Path) -> Result<Option<bytes::Bytes>> {
    let got = match store.get(path).await {
        Ok(got) => got,
        Err(object_store::Error::NotFound { .. }) => return Ok(None),
        Err(e) => return Err(failed("read", path, &e)),
    };
    got.bytes().await.map(Some).map_err(|e| failed("read", path, &e))
}

/// A number that nobody else draws. A put that carries it is known again when it is read back.
#[must_use]
pub fn nonce() -> u128 {
    rand::random()
}

/// The error of a store request that failed.
#[must_use]
pub fn failed(verb: &str, path: &Path, e: &object_store::Error) -> Error {
    match e {
        // Only a bucket can be missing where something is made.
        object_store::Error::NotFound { .. } if verb != "create" => {
            Error::not_found(format!("cannot {verb} object '{path}': it does not exist"))
        }
        e => Error::unavailable(format!("cannot {verb} object '{path}': {}", diagnosis::describe(e))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_stores_open_and_the_error_names_the_others() {
        let e = open("ftp://host/x").unwrap_err();
        assert!(e.message.contains("ftp"), "{e}");
        assert!(open("gs://").is_err());
        assert!(open("s3:/bucket/x").unwrap_err().message.contains("write s3://bucket/x"));
    }
}
