//! Tenure: keeps two copies of a data folder from using the identity of one master or tablet server.
//!
//! Each identity has a register in the object store. A process writes the next version when it starts, and again while its folder
//! changes. It stores the same [`Claim`] in its folder first. A folder that lacks the newest claim is therefore an old copy, and of two
//! copies that start together only one can write the next version.

use crate::ids::ServerId;
use crate::register::{RETAINED_VERSIONS, Register};
use crate::store::SharedStore;
use crate::{Error, Result};
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The prefix of all registers. A restore into another store does not copy them.
pub const TENURE_PREFIX: &str = "cluster/tenure";
/// The delay between a change of a folder and its next claim. A copy that lacks older changes is refused.
pub const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

/// One version of a register, as JSON in both the store and the folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Claim {
    number: u64,
    /// Tells apart the claims that two copies have made for one number.
    token: u64,
    /// The RPC address of the process.
    pub address: String,
}

impl Claim {
    /// The stored form.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        serde_json::json!(self).to_string().into_bytes()
    }

    /// The inverse of [`Self::encode`].
    ///
    /// # Errors
    /// `Corrupt`.
    pub fn decode(bytes: &[u8]) -> Result<Self> {
        serde_json::from_slice(bytes).map_err(|e| Error::corrupt(format!("the claim of a data folder does not decode: {e}")))
    }

    /// Whether this claim on `name` was committed to `store`, and not to a copy of it.
    ///
    /// # Errors
    /// `Unavailable`, `Corrupt`.
    pub async fn is_in(&self, store: SharedStore, name: &str) -> Result<bool> {
        let register = register_of(store, name);
        match register.read(self.number).await? {
            Some(version) => Ok(Self::decode(&version.content)?.token == self.token),
            // Old claims are deleted.
            None => Ok(register.newest().await?.is_some_and(|newest| newest.number > self.number)),
        }
    }
}

/// The name of a tablet server's identity.
#[must_use]
pub fn server_identity(server: ServerId) -> String {
    format!("server-{server}")
}

fn register_of(store: SharedStore, name: &str) -> Register {
    Register::new(store, format!("{TENURE_PREFIX}/{name}").into())
}

/// The register of one identity, and the claim of one folder.
#[derive(Debug)]
pub struct Tenure {
    name: String,
    register: Register,
    /// The newest claim in the store, as far as this process knows.
    stored: Option<Claim>,
    /// The newest claim in the folder.
    local: Option<Claim>,
}

impl Tenure {
    /// Reads the register of `name`, such as `server-3`. `local` is the folder's claim.
    ///
    /// # Errors
    /// `Unavailable`, `Corrupt`.
    pub async fn open(store: SharedStore, name: String, local: Option<Claim>) -> Result<Self> {
        let register = register_of(store, &name);
        let stored = register.newest().await?.map(|version| Claim::decode(&version.content)).transpose()?;
        Ok(Self { name, register, stored, local })
    }

    /// The address of the last process that has held the identity.
    #[must_use]
    pub fn last_address(&self) -> Option<&str> {
        self.stored.as_ref().map(|claim| claim.address.as_str())
    }

    /// Whether the identity was used on another copy of the folder since the two diverged.
    #[must_use]
    pub fn is_superseded(&self) -> bool {
        let Some(stored) = &self.stored else { return false };
        self.local
            .as_ref()
            .is_none_or(|local| local.number < stored.number || (local.number == stored.number && local.token != stored.token))
    }

    /// The next claim. The caller makes it durable in the folder, and then calls [`Self::commit`].
    pub fn prepare(&mut self, address: &str) -> Claim {
        let number = self.next_number();
        // An earlier put of this number may still arrive.
        let token = self.local.as_ref().filter(|local| local.number == number).map_or_else(rand::random, |local| local.token);
        self.local.insert(Claim { number, token, address: address.to_owned() }).clone()
    }

    /// Writes a prepared claim to the store.
    ///
    /// # Errors
    /// `Fenced` if a process on another copy of the folder was first. After `Unavailable`, prepare again.
    pub async fn commit(&mut self, claim: Claim) -> Result<()> {
        if !self.register.put(claim.number, 0, &claim.encode()).await? {
            let newest = self.register.newest().await?.map(|version| Claim::decode(&version.content)).transpose()?;
            if newest.as_ref().is_some_and(|newest| (newest.number, newest.token) != (claim.number, claim.token)) {
                return Err(self.taken_over(newest.as_ref()));
            }
        }
        let number = self.stored.insert(claim).number;
        if number.is_multiple_of(RETAINED_VERSIONS)
            && let Err(e) = self.register.trim(number).await
        {
            tracing::warn!(error = %e, "cannot delete old claims of the data folder; will retry after later ones");
        }
        Ok(())
    }

    /// Checks with one request that no other process has made the next claim.
    ///
    /// # Errors
    /// `Fenced` if one has, `Unavailable`.
    pub async fn check(&self) -> Result<()> {
        let next = self.register.read(self.next_number()).await?.map(|version| Claim::decode(&version.content)).transpose()?;
        match next {
            Some(next) if self.local.as_ref().is_none_or(|local| local.token != next.token) => Err(self.taken_over(Some(&next))),
            _ => Ok(()),
        }
    }

    fn next_number(&self) -> u64 {
        self.stored.as_ref().map_or(1, |claim| claim.number + 1)
    }

    fn taken_over(&self, by: Option<&Claim>) -> Error {
        let address = by.map_or("another address", |claim| claim.address.as_str());
        Error::fenced(format!(
            "a process at {address} has taken the identity '{}' with a copy of this data folder: run only one of the two",
            self.name
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind;
    use object_store::memory::InMemory;
    use std::sync::Arc;

    async fn open(store: &SharedStore, local: Option<&Claim>) -> Tenure {
        Tenure::open(store.clone(), "server-1".into(), local.cloned()).await.unwrap()
    }

    async fn claim(tenure: &mut Tenure) -> Result<Claim> {
        let claim = tenure.prepare("host:1");
        tenure.commit(claim.clone()).await.map(|()| claim)
    }

    #[tokio::test]
    async fn of_two_copies_one_continues() {
        let store: SharedStore = Arc::new(InMemory::new());
        let copied = claim(&mut open(&store, None).await).await.unwrap();
        let (mut first, mut second) = (open(&store, Some(&copied)).await, open(&store, Some(&copied)).await);
        assert!(!first.is_superseded() && !second.is_superseded());
        let won = claim(&mut first).await.unwrap();
        assert_eq!(second.check().await.unwrap_err().kind, ErrorKind::Fenced);
        let lost = second.prepare("host:2");
        assert_eq!(second.commit(lost.clone()).await.unwrap_err().kind, ErrorKind::Fenced);
        for (folder, is_superseded) in [(None, true), (Some(&copied), true), (Some(&lost), true), (Some(&won), false)] {
            assert_eq!(open(&store, folder).await.is_superseded(), is_superseded, "{folder:?}");
        }
        for _ in 0..3 * RETAINED_VERSIONS {
            claim(&mut first).await.unwrap();
        }
        assert_eq!(claim(&mut second).await.unwrap_err().kind, ErrorKind::Fenced, "its number is deleted by now");
    }

    #[tokio::test]
    async fn a_crash_between_folder_and_store_locks_no_folder_out() {
        let store: SharedStore = Arc::new(InMemory::new());
        let mut crashed = open(&store, None).await;
        claim(&mut crashed).await.unwrap();
        let pending = crashed.prepare("host:1");
        let mut restarted = open(&store, Some(&pending)).await;
        assert!(!restarted.is_superseded());
        crashed.commit(pending).await.unwrap();
        restarted.check().await.unwrap();
        let next = claim(&mut restarted).await.unwrap();
        assert!(!open(&store, Some(&next)).await.is_superseded());
    }
}
