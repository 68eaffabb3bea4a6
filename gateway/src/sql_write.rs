//! DML and DDL of the protocols without sessions, REST and Flight SQL: their requests and results.

use crate::queries::Protocol;
use cluster_client::Durability;
use common::Error;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use futures::future::BoxFuture;
use sql_dml::syntax::{Cursor, is_dml, tokens};
use std::net::IpAddr;
use std::time::Duration;

/// Whether a statement is DDL, valid or not.
pub fn is_ddl(sql: &str) -> bool {
    Cursor::new(sql).sees(&["create", "alter", "drop", "comment", "refresh", "truncate"]) || is_analyze(sql) || is_select_into(sql)
}

/// Whether a statement is `ANALYZE` or `VACUUM`, which runs as DDL but changes nothing.
pub fn is_analyze(sql: &str) -> bool {
    Cursor::new(sql).sees(&["analyze", "analyse", "vacuum"])
}

fn is_select_into(sql: &str) -> bool {
    if !Cursor::new(sql).sees(&["select", "with"]) || !sql.as_bytes().windows(4).any(|word| word.eq_ignore_ascii_case(b"into")) {
        return false;
    }
    // Where a value or an alias can begin, `into` is the name of a column.
    let (mut depth, mut is_name) = (0_i32, false);
    for token in tokens(sql) {
        let is = |word: &str| token.text.eq_ignore_ascii_case(word);
        depth += i32::from(is("(")) - i32::from(is(")"));
        if depth == 0 && !is_name && (is("into") || is("from")) {
            return is("into");
        }
        is_name = ["as", ".", ",", "select", "distinct", "insert", "merge"].into_iter().any(is);
    }
    false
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
