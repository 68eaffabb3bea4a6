//! The limits of one connection. `docs/guides/postgres-clients.md` lists them.

pub(crate) use sql_dml::limits::{MAX_NAME_BYTES, MAX_VALUES};
use std::time::Duration;

/// One message, and one row of `COPY`.
pub(crate) const MAX_MESSAGE_BYTES: usize = 16 << 20;
/// One message before authentication. An OIDC token must fit.
pub(crate) const MAX_STARTUP_BYTES: usize = 64 << 10;
/// The time for TLS and authentication together.
pub(crate) const STARTUP_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a client may read nothing of its result, or send nothing during `COPY`.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(600);
pub(crate) const MAX_STATEMENTS: usize = 4096;
/// The estimated memory of all named statements. The arguments of all portals have the same limit.
pub(crate) const MAX_RETAINED_BYTES: usize = 64 << 20;
/// Portals and cursors.
pub(crate) const MAX_PORTALS: usize = 1024;
/// Portals and cursors with unread rows. Each can occupy a query worker.
pub(crate) const MAX_OPEN_RESULTS: usize = 16;
pub(crate) const MAX_SAVEPOINTS: usize = 1024;
/// The names and values of all changed settings.
pub(crate) const MAX_SETTINGS_BYTES: usize = 16 << 10;
/// The columns of a result or of a `COPY` row, which the protocol counts in 16 bits.
pub(crate) const MAX_COLUMNS: usize = i16::MAX as usize;
/// The `REFRESH` statements that wait for the commit of one transaction.
pub(crate) const MAX_DEFERRED_REFRESHES: usize = 1000;
