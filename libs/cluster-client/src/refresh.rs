//! Catalog refresh: makes a table that was just created through another gateway visible on this one.
//!
//! The catalog arrives by a stream, so it trails the leader by some milliseconds. A load balancer can send a client's next request
//! here within that time. A lookup that fails therefore asks the leader before it reports that the table does not exist.

use super::Cluster;
use common::Result;
use common::schema::Table;
use protocol::rpc::master::Command;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// After this long, a request goes on with the catalog that it has.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause after a refresh, as a multiple of its duration. It bounds the load that requests for a missing table put on the leader.
const PAUSE_FACTOR: u32 = 4;

/// The start of the last completed refresh, and the earliest start of the next. The lock is held during a refresh, so that
/// concurrent callers share the following one.
#[derive(Debug, Default)]
pub(super) struct LastRefresh(Mutex<Option<(Instant, Instant)>>);

impl Cluster {
    /// Waits until the catalog has every change that was committed before this call. Without a leader it gives up silently, because
    /// reads and writes do not depend on the masters.
    pub async fn refresh_catalog(&self) {
        if self.master.is_none() || self.contact.borrow().check().is_err() {
            return;
        }
        let asked = Instant::now();
        let refresh = async {
            let mut last = self.last_refresh.0.lock().await;
            match *last {
                Some((started, _)) if started > asked => return,
                Some((_, next)) => tokio::time::sleep_until(next).await,
                None => {}
            }
            let started = Instant::now();
            let _ = self.submit(Command::GetCatalog { version_only: true }).await;
            *last = Some((started, Instant::now() + started.elapsed() * PAUSE_FACTOR));
        };
        let _ = tokio::time::timeout(REFRESH_TIMEOUT, Box::pin(refresh)).await;
    }

    /// As [`Self::table`], but also finds a table that this process has not heard of yet.
    ///
    /// # Errors
    /// As there.
    pub async fn find_table(&self, name: &str) -> Result<Arc<Table>> {
        if let Ok(table) = self.table(name) {
            return Ok(table);
        }
        self.refresh_catalog().await;
        self.table(name)
    }

    /// As [`Self::writable`], but also finds a table that this process has not heard of yet.
    ///
    /// # Errors
    /// As there.
    pub async fn find_writable(&self, name: &str) -> Result<Arc<Table>> {
        self.find_table(name).await?;
        self.writable(name)
    }
}
