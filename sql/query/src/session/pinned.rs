//! Sessions that read given versions of tables.

use super::Sql;
use crate::versions::Versions;
use common::Result;
use common::ids::TableId;
use common::time::Micros;
use common::version::VersionMap;
use datafusion::execution::session_state::SessionState;
use sql_dialect::SqlVersion;
use std::collections::HashMap;
use std::sync::Arc;

impl Sql {
    /// What [`Self::context`] is made of. A context copies it, with hundreds of functions, each time that it plans a query.
    ///
    /// # Errors
    /// `Internal` if it cannot be set up.
    pub fn session(&self, version: SqlVersion, pins: HashMap<TableId, VersionMap>) -> Result<SessionState> {
        self.aged_session(version, pins, None)
    }

    /// As [`Self::session`], and judges the ages of all rows at `aged_at`.
    ///
    /// # Errors
    /// As there.
    pub fn aged_session(&self, version: SqlVersion, pins: HashMap<TableId, VersionMap>, aged_at: Option<Micros>) -> Result<SessionState> {
        let mut versions = Versions::new(self.cluster.clone(), pins);
        versions.aged_at = aged_at;
        self.session_on(version, Arc::new(versions), Vec::new())
    }
}
