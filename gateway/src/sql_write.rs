//! DML and DDL of the protocols without sessions, REST and Flight SQL: their requests and results.

use crate::queries::Protocol;
use cluster_client::Durability;
use common::Error;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use futures::future::BoxFuture;
use sql_dml::syntax::{Cursor, is_dml};
use std::net::IpAddr;
use std::time::Duration;

/// Whether a statement is DDL, valid or not.
pub fn is_ddl(sql: &str) -> bool {
    Cursor::new(sql).sees(&["create", "alter", "drop", "comment", "refresh", "truncate"])
}

/// Whether a statement is DML or DDL.
pub fn is_write(sql: &str) -> bool {
    is_ddl(sql) || is_dml(sql)
}

/// One statement, which commits by itself.
pub struct SqlWrite<'a> {
    /// The text.
    pub sql: &'a str,
    /// The statement runs once with each list of values.
    pub parameters: Vec<Vec<ScalarValue>>,
    /// How it has arrived.
    pub protocol: Protocol,
    /// The user, if authentication is off.
    pub user: &'a str,
    /// The client's address, for the audit log.
    pub peer: Option<IpAddr>,
    /// The client's time limit.
    pub timeout: Option<Duration>,
    /// When its rows count as written.
    pub durability: Durability,
    /// Stops the statement with this error.
    pub cancellation: BoxFuture<'a, Error>,
}

/// The result of a [`SqlWrite`].
pub struct SqlOutcome {
    /// PostgreSQL's command tag.
    pub command: String,
    /// The number of changed rows, if the statement counts them.
    pub rows_affected: Option<u64>,
    /// Remarks such as that a table already exists.
    pub notices: Vec<String>,
    /// The rows of `RETURNING`. Without that clause, it has no columns.
    pub returned: RecordBatch,
}
