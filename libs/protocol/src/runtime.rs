//! The runtime environment of a role: clock, network, object store and threads. It is injected at startup, so that a simulation can
//! replace each part.

use crate::rpc::net::{SharedNet, Tcp};
use common::Result;
use common::store::{self, SharedStore};
use common::threads::Threads;
use common::time::SharedClock;

/// Time, network, object store and threads of a role.
#[derive(Clone, Debug)]
pub struct RuntimeEnv {
    /// Time.
    pub clock: SharedClock,
    /// The way to other roles.
    pub net: SharedNet,
    /// Whose threads it uses.
    pub threads: Threads,
    /// The object store, instead of the one that the role's settings name.
    pub store: Option<SharedStore>,
    /// Whether the store is inside the folder that this process has locked. A copy of that folder then shares nothing with it.
    pub owns_store: bool,
}

impl RuntimeEnv {
    /// A process on its machine, by this clock.
    #[must_use]
    pub fn machine(clock: SharedClock) -> Self {
        Self { clock, net: Tcp::shared(), threads: Threads::Own, store: None, owns_store: false }
    }

    /// Whether the object store of [`Self::open_store`] lies behind a network link.
    #[must_use]
    pub fn has_remote_store(&self, url: &str) -> bool {
        self.store.is_some() || crate::config::is_remote_store(url)
    }

    /// The object store: the one at `url`, unless there is another one.
    ///
    /// # Errors
    /// As [`store::open`].
    pub fn open_store(&self, url: &str) -> Result<SharedStore> {
        self.store.as_ref().map_or_else(|| store::open_private(url), |store| Ok(store.clone()))
    }
}
