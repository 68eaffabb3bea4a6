//! The state that all REST handlers share.

use crate::admission::Admission;
use crate::dag::DagCache;
use crate::gate::Gate;
use crate::queries::RunningQueries;
use crate::row_codecs::RowCodecs;
use crate::sql_write::{SqlOutcome, SqlWrite};
use cluster_client::Cluster;
use common::schema::Table;
use futures::future::BoxFuture;
use query::Sql;
use query::lookup::KeyLookups;
use runner::Runner;
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use utoipa::ToSchema;

/// The role of the process that serves a request. A master serves only the control-plane routes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// A master.
    Master,
    /// A gateway, or `stele up`.
    Gateway,
}

/// Runs DML or DDL.
pub type SqlWriter = for<'a> fn(&'a Arc<App>, SqlWrite<'a>) -> BoxFuture<'a, common::Result<SqlOutcome>>;

/// Checks the rows of a copy, the second table, against the constraints of the table that it is to replace.
pub type CopyChecker = for<'a> fn(&'a App, &'a Table, &'a Table) -> BoxFuture<'a, common::Result<()>>;

/// The state that all handlers share.
#[derive(Clone)]
pub struct App {
    /// The role of this process.
    pub role: Role,
    /// The cluster client.
    pub cluster: Arc<Cluster>,
    /// The SQL engine. The handlers of control-plane routes must not use it, because a master has no query workers.
    pub sql: Arc<Sql>,
    /// The runner of derived tables, if this process has one.
    pub runner: Option<Arc<Runner>>,
    /// Admission control for row writes.
    pub admission: Arc<Admission>,
    /// The queries that this process is running.
    pub queries: Arc<RunningQueries>,
    /// The cached graphs of derived tables.
    pub dag: Arc<DagCache>,
    /// The cached JSON codecs of tables.
    pub codecs: Arc<RowCodecs>,
    /// The direct path for SQL key lookups.
    pub lookups: Arc<KeyLookups>,
    /// The time limit of a key lookup whose request has none.
    pub query_timeout: Option<Duration>,
    /// The port of the PostgreSQL protocol, if this process serves it.
    pub pg_port: Option<u16>,
    /// The executor of the SQL route's writes, which lies above REST. Only a gateway has one.
    pub sql_writer: Option<SqlWriter>,
    /// It runs SQL in the query workers, so only a gateway has one.
    pub copy_checker: Option<CopyChecker>,
    /// The gate that checks each page of a subscription, and the signal that ends all of them.
    pub(crate) subscriptions: Option<(Arc<Gate>, CancellationToken)>,
}

impl App {
    /// The state of a process that has no runner and accepts no rows.
    #[must_use]
    pub fn new(role: Role, cluster: Arc<Cluster>, sql: Arc<Sql>) -> Self {
        Self {
            role,
            cluster,
            sql,
            runner: None,
            admission: Arc::new(Admission::of(0)),
            queries: Arc::default(),
            dag: Arc::default(),
            codecs: Arc::default(),
            lookups: Arc::default(),
            query_timeout: None,
            pg_port: None,
            sql_writer: None,
            copy_checker: None,
            subscriptions: None,
        }
    }
}
