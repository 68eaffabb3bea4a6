//! Corruption detection: verifies a tablet's objects on request, and records the derived tables whose reads hit a lost or damaged
//! object.

use super::Cluster;
use super::call::Client;
use common::ids::TableId;
use common::schema::{Table, TableKind};
use common::{Error, ErrorKind, Result};
use protocol::catalog::Tablet;
use protocol::rpc::tablet::StatusRequest;
use std::collections::BTreeSet;

/// Whether a read may have failed because an object is lost or corrupt.
#[must_use]
pub fn is_corruption(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::Corrupt | ErrorKind::NotFound)
}

impl Cluster {
    /// Has the owner of a tablet read its objects from the store, past all caches, and verify them.
    ///
    /// # Errors
    /// `Corrupt` or `NotFound`, naming the first that is damaged or lost; `Unavailable` and the like.
    pub async fn survey(&self, tablet: &Tablet) -> Result<()> {
        let send = |mut client: Client, target| async move {
            client.survey(StatusRequest { target: Some(target), ..StatusRequest::default() }).await
        };
        let (mut objects, route) = self.call_routed(tablet.table, tablet.id, send).await?;
        while self.answered(route, objects.message()).await?.is_some() {}
        Ok(())
    }

    /// Notes that a read of a table has failed so. Only derived tables can be made anew.
    pub fn suspect(&self, table: &Table, error: &Error) {
        if table.kind == TableKind::Derived && is_corruption(error) {
            self.suspects.send_if_modified(|suspects| suspects.insert(table.id));
        }
    }

    /// Waits until some tables are [suspect](Self::suspect), and takes them.
    pub async fn take_suspects(&self) -> BTreeSet<TableId> {
        // The sender is its own: it cannot have gone.
        drop(self.suspects.subscribe().wait_for(|suspects| !suspects.is_empty()).await);
        self.suspects.send_replace(BTreeSet::new())
    }
}
