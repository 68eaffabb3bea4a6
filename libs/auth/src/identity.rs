//! The result of authentication: a principal, and the credential that proved it.

use access_policy::{ADMIN_ROLE, Principal};
use common::time::Micros;
use common::{Error, Result};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// The name of the first admin, which is also that of its role.
pub(crate) const ADMIN: &str = ADMIN_ROLE;
const MAX_NAME_BYTES: usize = 256;

/// An authenticated client. All requests with one credential share it.
#[derive(Debug)]
pub struct Identity {
    /// The subject of authorization.
    pub principal: Arc<Principal>,
    /// `token:ID`, `oidc`, or `file` for the admin token file. It is not a secret.
    pub credential: String,
    /// When the credential expires, if ever.
    pub expires_at: Option<Micros>,
    /// What the credential lacks, such as a configured claim.
    pub warnings: Vec<String>,
    is_used: AtomicBool,
}

impl Identity {
    pub(crate) fn with_roles(name: String, roles: Vec<String>, credential: String, expires_at: Option<Micros>) -> Self {
        let principal = Arc::new(Principal { name, roles, groups: Vec::new() });
        Self { principal, credential, expires_at, warnings: Vec::new(), is_used: false.into() }
    }

    /// A provider's groups are never taken for roles. The access policy maps them.
    pub(crate) fn with_groups(name: String, groups: Vec<String>, is_admin: bool, expires_at: Micros, warnings: Vec<String>) -> Self {
        let principal = Arc::new(Principal { name, roles: Vec::from_iter(is_admin.then(|| ADMIN_ROLE.to_owned())), groups });
        Self { principal, credential: "oidc".into(), expires_at: Some(expires_at), warnings, is_used: false.into() }
    }

    pub(crate) fn is_used(&self) -> bool {
        self.is_used.load(Ordering::Relaxed)
    }

    /// Marks the identity as used, and returns whether this is its first use.
    pub fn mark_used(&self) -> bool {
        !self.is_used() && !self.is_used.swap(true, Ordering::Relaxed)
    }
}

/// A principal must not pass for a group in the member list of a role.
pub(crate) fn check_principal_name(name: &str) -> Result<()> {
    if name.is_empty()
        || name.len() > MAX_NAME_BYTES
        || name.trim() != name
        || name.contains(char::is_control)
        || name.starts_with("group:")
    {
        return Err(Error::invalid(format!(
            "{name:?} is not a principal's name: write 1 to {MAX_NAME_BYTES} bytes without control characters, outer spaces or the \
             prefix 'group:'"
        )));
    }
    Ok(())
}
