//! Prepared reads: each connection caches the codec and the access decision of the tables that it reads by key.
//!
//! Tokens, quotas, policies and schemas are all part of the catalog, so the cache is emptied when its version changes.

use super::authorized::TableReader;
use crate::app::App;
use crate::gate::{self, Gate, ReadPass};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, HeaderValue};
use cluster_client::rows::json::JsonRows;
use parking_lot::Mutex;
use std::sync::Arc;

/// The pairs of a table and a token that one connection keeps. The oldest is evicted.
const MAX_ENTRIES: usize = 8;

/// The cache of one connection. Its lock is held for one lookup or insertion.
#[derive(Default)]
pub(super) struct PreparedReads(Mutex<State>);

#[derive(Default)]
struct State {
    catalog_version: u64,
    entries: Vec<Entry>,
}

struct Entry {
    table: String,
    /// `None` without authentication.
    pass: Option<ReadPass>,
    /// `None` if the reads need a quota, a policy or an audit event.
    codec: Option<Arc<JsonRows>>,
}

impl PreparedReads {
    /// The codec of `table`, if a request with `headers` may read its rows without any further check. Otherwise the gate decides.
    pub(super) fn codec(&self, app: &App, gate: &Gate, headers: &HeaderMap, table: &str) -> Option<Arc<JsonRows>> {
        let header = if gate.is_enforced() { Some(headers.get(AUTHORIZATION)?) } else { None };
        let mut state = self.0.lock();
        let catalog_version = app.cluster.catalog_version();
        if state.catalog_version != catalog_version {
            state.entries.clear();
            state.catalog_version = catalog_version;
        }
        let at = match state.entries.iter().position(|entry| entry.matches(table, header)) {
            Some(at) => at,
            None => {
                // Versions only rise, so an unchanged one proves that the whole entry comes from one catalog.
                let entry = Entry::new(app, gate, table, header).filter(|_| app.cluster.catalog_version() == catalog_version)?;
                state.insert(entry)
            }
        };
        if state.entries[at].pass.as_ref().is_some_and(|pass| !gate.accepts(pass)) {
            state.entries.remove(at);
            return None;
        }
        state.entries[at].codec.clone()
    }
}

impl State {
    /// Returns the entry's position.
    fn insert(&mut self, entry: Entry) -> usize {
        if self.entries.len() == MAX_ENTRIES {
            self.entries.remove(0);
        }
        self.entries.push(entry);
        self.entries.len() - 1
    }
}

impl Entry {
    /// `None` for a request that fails, and for the first request of a token.
    fn new(app: &App, gate: &Gate, table: &str, header: Option<&HeaderValue>) -> Option<Self> {
        let pass = match header {
            Some(header) => Some(gate.issue_pass(header, table)?),
            None => None,
        };
        let principal = pass.as_ref().map(|pass| pass.principal().clone()).or_else(gate::principal);
        let codec = TableReader::unguarded_codec(app, &app.sql.caller_for(principal), table).ok()?;
        let is_metered = pass.as_ref().is_some_and(ReadPass::is_metered);
        Some(Self { table: table.to_owned(), pass, codec: codec.filter(|_| !is_metered) })
    }

    fn matches(&self, table: &str, header: Option<&HeaderValue>) -> bool {
        self.table == table
            && match (&self.pass, header) {
                (Some(pass), Some(header)) => pass.is_for(header),
                (None, None) => true,
                _ => false,
            }
    }
}
