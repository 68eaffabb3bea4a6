//! Read passes: the gate's decision on a token and a table, which a connection keeps while the catalog is unchanged.
//!
//! A pass replaces the pipeline only where that would do nothing but authenticate: the token's login is audited, and no quota applies.

use super::credentials;
use super::state::Gate;
use access_policy::Principal;
use auth::KnownToken;
use axum::http::HeaderValue;
use std::sync::Arc;

/// An authenticated `Authorization` header. It is valid only at the catalog version at which it was issued.
pub struct ReadPass {
    /// A copy, because a header value would pin the connection's read buffer.
    header: Box<[u8]>,
    token: KnownToken,
    is_metered: bool,
}

impl ReadPass {
    /// Whether a request has the same header. The time does not depend on the content, because clients may share a proxy's connection.
    pub fn is_for(&self, header: &HeaderValue) -> bool {
        let differences = self.header.iter().zip(header.as_bytes()).fold(0_u8, |bits, (ours, theirs)| bits | (ours ^ theirs));
        std::hint::black_box(differences) == 0 && self.header.len() == header.len()
    }

    /// The principal of the token.
    pub fn principal(&self) -> &Arc<Principal> {
        &self.token.identity().principal
    }

    /// Whether a quota applies, so that each request must take the whole pipeline.
    pub fn is_metered(&self) -> bool {
        self.is_metered
    }
}

impl Gate {
    /// A pass for reads of `table`, if an earlier request has authenticated the token. It grants no right on the table.
    pub fn issue_pass(&self, header: &HeaderValue, table: &str) -> Option<ReadPass> {
        let directory = self.authenticator.directory(&self.cluster.catalog());
        let token = self.authenticator.recognize(&directory, &credentials::token(Some(header), false).ok()?)?;
        let has_quota = directory.principal_quota(&token.identity().principal.name).is_some();
        Some(ReadPass { header: header.as_bytes().into(), token, is_metered: has_quota || directory.table_quotas().contains_key(table) })
    }

    /// Checks what can end a token without a change of the catalog. Each request must call it.
    pub fn accepts(&self, pass: &ReadPass) -> bool {
        self.authenticator.is_still_valid(&pass.token)
    }
}
