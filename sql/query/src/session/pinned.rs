//! Sessions that read given versions of tables.

use super::Sql;
use crate::versions::{StatementCut, Versions};
use cluster_client::{CutOptions, CutRead};
use common::Result;
use common::ids::TableId;
use common::time::Micros;
use common::version::VersionMap;
use datafusion::execution::session_state::SessionState;
use std::collections::HashMap;
use std::sync::Arc;

impl Sql {
    /// What [`Self::context`] is made of. A context copies it, with hundreds of functions, each time that it plans a query.
    ///
    /// # Errors
    /// `Internal` if it cannot be set up.
    pub fn session(&self, pins: HashMap<TableId, VersionMap>) -> Result<SessionState> {
        self.aged_session(pins, None)
    }

    /// As [`Self::session`], and judges the ages of all rows at `aged_at`.
    ///
    /// # Errors
    /// As there.
    pub fn aged_session(&self, pins: HashMap<TableId, VersionMap>, aged_at: Option<Micros>) -> Result<SessionState> {
        let mut versions = Versions::new(self.cluster.clone(), pins).at_cut(self.cut.clone());
        versions.aged_at = aged_at;
        self.session_on(Arc::new(versions), Vec::new())
    }

    /// The engine for one statement of a client, which reads its tables at one cut.
    #[must_use]
    pub fn at_cut(&self, options: CutOptions) -> Arc<Self> {
        let cut = Some(Arc::new(StatementCut::new(options, self.caller.clone())));
        Arc::new(Self { cut, ..self.for_request(self.cluster.clone(), self.distribution(), self.caller.clone()) })
    }

    /// The cut that the statement has taken, once it has begun to read tables.
    #[must_use]
    pub fn cut_read(&self) -> Option<CutRead> {
        Some(self.cut.as_ref()?.found())
    }
}
