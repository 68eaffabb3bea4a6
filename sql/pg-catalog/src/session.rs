//! Session state that catalog queries read and change.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// The setting that names the temporary schema of a session, once it has one.
pub const TEMPORARY_SCHEMA: &str = "temporary_schema";

/// The PostgreSQL release whose catalog layout is served.
pub const SERVER_VERSION: &str = "15.0";
/// [`SERVER_VERSION`] in the form of the setting `server_version_num`.
pub const SERVER_VERSION_NUM: &str = "150000";

/// The value of `version()`. Clients parse the first two words.
#[must_use]
pub fn version() -> String {
    format!("PostgreSQL {SERVER_VERSION} (Stele {}) on {}, {}-bit", env!("CARGO_PKG_VERSION"), std::env::consts::ARCH, usize::BITS)
}

/// The state of a connection when a statement starts.
#[derive(Clone, Default)]
pub struct Session {
    /// The value of `pg_backend_pid()`.
    pub backend_pid: i32,
    /// The value of `now()`, in µs since the Unix epoch.
    pub now_micros: i64,
    /// The name and value of each setting, including `search_path`.
    pub settings: Vec<(String, String)>,
    /// Stops the statement when it becomes true.
    pub cancelled: Arc<AtomicBool>,
    /// The sessions of the server, including this one.
    pub sessions: Option<Arc<dyn Sessions>>,
}

impl Session {
    pub(crate) fn setting(&self, name: &str) -> Option<&str> {
        self.settings.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_str())
    }
}

/// A call of `set_config`, which the connection must apply like `SET`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingChange {
    /// The setting.
    pub name: String,
    /// Its new value.
    pub value: String,
    /// Whether the change ends with the transaction.
    pub is_local: bool,
}

/// The sessions of a server, with the rights of one caller.
pub trait Sessions: Send + Sync {
    /// Those that the caller may see.
    fn list(&self) -> &[Activity];
    /// Signals the session with this process id. It may block for a few seconds.
    fn signal(&self, pid: i32, signal: Signal) -> Delivery;
}

/// A row of `pg_stat_activity`. An unknown value is `None`.
#[derive(Clone, Debug, Default)]
pub struct Activity {
    /// The session's `pg_backend_pid()`.
    pub pid: i32,
    /// Its `current_user`.
    pub user: String,
    /// Its `current_database()`.
    pub database: Option<String>,
    /// Its setting of this name.
    pub application_name: Option<String>,
    /// Whether it is running a statement.
    pub is_active: bool,
    /// The SQL of its running query.
    pub query: Option<String>,
    /// The start of that query, in µs since the Unix epoch.
    pub query_start: Option<i64>,
}

/// A request to a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signal {
    /// Stop the running statement.
    Cancel,
    /// Roll back, and close the connection.
    Terminate,
}

/// The outcome of a [`Signal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The session has received it.
    Delivered,
    /// The session is on another gateway. Its query stops, and its connection stays open.
    CancelledRemotely,
    /// The session belongs to another principal.
    Denied,
    /// No session has the process id.
    UnknownSession,
}
