//! Cluster identity: the id that ties an object store, data folders and processes to one cluster.

pub mod tenure;

use crate::store::{SharedStore, get_opt};
use crate::{Error, Result};
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The object that names a store's cluster.
pub const IDENTITY_OBJECT: &str = "cluster/identity";
/// The prefix of the register in which the master leader stores its metadata checkpoints.
pub const CHECKPOINT_PREFIX: &str = "cluster/raft";

/// The random id that a cluster gets when it is initialized: 32 hexadecimal digits.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ClusterId(Arc<str>);

/// The content of [`IDENTITY_OBJECT`].
#[derive(Deserialize)]
struct Document {
    cluster: ClusterId,
}

impl ClusterId {
    /// The id as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The content of [`IDENTITY_OBJECT`] for this cluster.
    #[must_use]
    pub fn to_document(&self) -> String {
        serde_json::json!({ "cluster": self }).to_string()
    }

    /// Parses the content of [`IDENTITY_OBJECT`].
    ///
    /// # Errors
    /// `Corrupt` if it is not such a document.
    pub fn from_document(document: &[u8]) -> Result<Self> {
        let damaged = |e| Error::corrupt(format!("the cluster identity ('{IDENTITY_OBJECT}') does not decode: {e}"));
        serde_json::from_slice(document).map(|Document { cluster }| cluster).map_err(damaged)
    }

    /// The cluster that owns a store; `None` if no cluster was initialized there.
    ///
    /// # Errors
    /// `Unavailable`, `Corrupt`.
    pub async fn of_store(store: &SharedStore) -> Result<Option<Self>> {
        get_opt(store, &Path::from(IDENTITY_OBJECT)).await?.map(|document| Self::from_document(&document)).transpose()
    }
}

impl From<&str> for ClusterId {
    fn from(id: &str) -> Self {
        Self(id.into())
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Whether a store URL names a local folder without an identity. Opening such a store would create or modify the folder.
#[must_use]
pub fn is_uninitialized_folder(url: &str) -> bool {
    let folder = match url.split_once("://") {
        None => url,
        Some(("file", path)) => path,
        Some(_) => return false,
    };
    matches!(std::path::Path::new(folder).join(IDENTITY_OBJECT).try_exists(), Ok(false))
}
