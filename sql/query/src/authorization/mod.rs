//! Authorization: a principal and the catalog go in, and a [`Caller`] that answers access checks comes out.
//!
//! The policy is a record of the catalog, so a table and its policy always have the same version. Decisions are cached by
//! principal, and the cache is dropped whenever the catalog changes.
//!
//! - `caller` has the checks that APIs call.
//! - `decisions` computes and caches one principal's access to each table.
//! - `inheritance` follows tags and row policies into derived tables, copies, clones and environments.
//! - `copies` extends the lineage of a table that a statement fills. `attributes` narrows a read of a map to some of its entries.
//! - `definitions` caches the decoded definitions and their column traces.
//! - `reads` reads rows under a policy, and logs the tables and tagged columns of a query.
//! - `survey` lists the protection of all tables, for plans.

mod attributes;
mod caller;
mod copies;
mod decisions;
mod definitions;
mod feed;
mod inheritance;
mod reads;
mod survey;

pub use attributes::read_by;
pub use caller::Caller;
pub(crate) use copies::MAX_CARRIERS;
pub use copies::{Copier, all_rows};
pub use feed::change_feed;
pub use inheritance::holds_earlier_rows;
pub(crate) use reads::ScanGuard;
pub use reads::{ReadLog, read_rows};
pub use survey::Survey;

use access_policy::{KEPT_RECORD, Kept, POLICY_RECORD, Policy, PolicyKey, Principal, Privileges, StoredPolicy};
use decisions::Decisions;
use definitions::{Definitions, NewSession};
use parking_lot::RwLock;
use protocol::catalog::Catalog;
use std::collections::HashMap;
use std::sync::Arc;

/// A cache with this many principals is emptied.
const MAX_CACHED_PRINCIPALS: usize = 1024;

/// Creates the [`Caller`]s of a process.
#[derive(Debug)]
pub(crate) struct Authorizer {
    definitions: Arc<Definitions>,
    /// Held for one lookup or insertion.
    cache: RwLock<Cache>,
}

#[derive(Debug)]
struct Cache {
    catalog: Arc<Catalog>,
    policy: Arc<StoredPolicy>,
    callers: HashMap<Arc<Principal>, Caller>,
}

impl Authorizer {
    pub(crate) fn new(new_session: NewSession) -> Self {
        let catalog = Arc::<Catalog>::default();
        let cache = Cache { policy: policy_of(&catalog), catalog, callers: HashMap::new() };
        Self { definitions: Arc::new(Definitions::new(new_session)), cache: RwLock::new(cache) }
    }

    pub(crate) fn caller(&self, principal: Arc<Principal>, catalog: Arc<Catalog>) -> Caller {
        let cache = self.cache.read();
        if let Some(caller) = cache.callers.get(&principal).filter(|_| Arc::ptr_eq(&cache.catalog, &catalog)) {
            return caller.clone();
        }
        drop(cache);
        let mut cache = self.cache.write();
        if [POLICY_RECORD, KEPT_RECORD].iter().any(|key| cache.catalog.record(key) != catalog.record(key)) {
            cache.policy = policy_of(&catalog);
        }
        if cache.catalog.definitions_version != catalog.definitions_version {
            self.definitions.evict(&catalog);
        }
        if !Arc::ptr_eq(&cache.catalog, &catalog) || cache.callers.len() >= MAX_CACHED_PRINCIPALS {
            cache.callers.clear();
            cache.catalog = catalog.clone();
        }
        let privileges = Privileges::of(&principal, cache.policy.clone());
        let caller = Caller::of(Decisions::new(principal.clone(), privileges, catalog, self.definitions.clone()));
        cache.callers.insert(principal, caller.clone());
        caller
    }
}

/// A policy that is missing or does not decode grants nothing.
fn policy_of(catalog: &Catalog) -> Arc<StoredPolicy> {
    let report = |error: &common::Error| tracing::error!(%error, "cannot read the access policy: only the role admin has rights");
    Arc::new(stored_policy(catalog).inspect_err(report).ok().flatten().unwrap_or_else(empty_policy))
}

/// The applied policy with the kept protection. `None` if no policy was ever applied.
///
/// # Errors
/// `Internal` if a record does not decode.
pub fn stored_policy(catalog: &Catalog) -> common::Result<Option<StoredPolicy>> {
    let Some(record) = catalog.record(POLICY_RECORD) else { return Ok(None) };
    let kept = catalog.record(KEPT_RECORD).map(|record| record.parse::<Kept>()).transpose()?.unwrap_or_default();
    Ok(Some(StoredPolicy { kept, ..record.parse()? }))
}

/// A policy that grants nothing, with a new key.
#[must_use]
pub fn empty_policy() -> StoredPolicy {
    StoredPolicy { policy: Policy::default(), key: PolicyKey::new(rand::random()), kept: Kept::default() }
}
