//! The executor of DDL statements, for every SQL endpoint.
//!
//! The gateway resolves a statement against its catalog. A query worker compiles, authorizes and submits the resulting changes as one
//! Raft entry. Steps that read or write rows, and waits for builds, run in the gateway.
//!
//! - `session` is the state of one statement, and `worker` has its calls. `scope` resolves names, and `options` reads `WITH (…)`.
//! - `tables`, `views`, `drops`, `renames` and `metadata` execute the statements. `captures` finds the views that a new column affects.
//! - `copies` loads new tables, and `existing_rows` makes rows fit new constraints.
//! - `constraints` checks new `CHECK` and `UNIQUE` constraints, and `retyping` converts columns. `unique_indexes` has those statements.
//! - `temporary` ends temporary tables.
//! - `pending_rows` tells a transaction whether it has to commit before a statement. `swaps` lets renames wait for it.

mod captures;
mod constraints;
mod copies;
mod drops;
mod existing_rows;
mod metadata;
mod options;
mod pending_rows;
mod renames;
mod retyping;
mod scope;
mod session;
mod swaps;
mod tables;
mod temporary;
mod unique_indexes;
mod views;
mod worker;

pub(super) use constraints::check_copy;
pub use pending_rows::{PendingRows, pending_rows};
pub use session::DdlOutcome;
pub use swaps::can_defer;
pub use temporary::{TemporarySchema, drop_abandoned_tables};
pub(super) use worker::routes as worker_routes;

use super::statements::Statement;
use crate::admission::{offload, truncate_middle};
use crate::app::App;
use crate::gate;
use crate::queries::SqlPrefix;
use common::ids::TableId;
use common::{Error, Reason, Result};
use futures::FutureExt;
use futures::future::BoxFuture;
use protocol::catalog::Author;
use session::Session;
use sql_dialect::ddl::{Ddl, ObjectKind, QueryObject, parse_in};
use sql_dialect::lexer::{statements, tokens};
use sql_dml::metrics::StatementMeter;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The time limit of a statement that has none. It mostly waits for a build, which goes on afterwards.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(3600);
/// The bytes of object names in the audit trail.
const MAX_OBJECT_BYTES: usize = 256;

/// Executes one DDL statement, or the batched comments of a session, with the rights of the current request.
/// `peer` is the client's address, for the audit log.
///
/// # Errors
/// Those of the statement, with PostgreSQL's reason where it has one.
pub async fn execute(app: &Arc<App>, statement: &Statement<'_>, peer: Option<IpAddr>) -> Result<DdlOutcome> {
    execute_as(app, statement, peer, None).await
}

/// Executes the renames that [`can_defer`] has accepted, if they still name its `tables`.
///
/// # Errors
/// As [`execute`].
pub async fn execute_deferred(app: &Arc<App>, statement: &Statement<'_>, peer: Option<IpAddr>, tables: &[TableId]) -> Result<DdlOutcome> {
    execute_as(app, statement, peer, Some(tables)).await
}

async fn execute_as(app: &Arc<App>, statement: &Statement<'_>, peer: Option<IpAddr>, swapped: Option<&[TableId]>) -> Result<DdlOutcome> {
    let is_comment = |sql: &str| tokens(sql).next().is_some_and(|token| token.is("comment"));
    let is_batch = swapped.is_some() || (statement.options.postgres.is_some() && is_comment(statement.sql));
    let texts: Vec<String> = if is_batch { statements(statement.sql).map(str::to_owned).collect() } else { vec![statement.sql.to_owned()] };
    let database = statement.options.postgres.as_ref().map(|session| session.database.clone()).unwrap_or_default();
    let mut all: Vec<Ddl> = offload(statement.sql.len(), move || texts.iter().map(|text| parse_in(text, &database)).collect()).await?;
    let mut objects = Vec::from_iter(all.iter().map(Ddl::objects));
    objects.dedup();
    let objects = objects.join(", ");
    let ddl = all.pop().ok_or_else(|| Error::internal("a swap has no statement"))?;
    let on_commit = match &ddl {
        Ddl::CreateTable { on_commit, .. } | Ddl::CreateFromQuery(QueryObject { on_commit, .. }) => Some(*on_commit),
        _ => None,
    };
    let meter = StatementMeter::start(ddl.verb());
    let (tag, objects) = (ddl.tag(), truncate_middle(&objects, MAX_OBJECT_BYTES));
    let who = gate::principal().map_or_else(|| statement.user.to_owned(), |principal| principal.name.clone());
    let id_suffix = statement.protocol.id_suffix(statement.session, statement.tag);
    let mut registration = app.queries.register_with(&id_suffix, &who, app.cluster.clock().now());
    registration.set_sql(SqlPrefix::of(statement.sql));
    let (author, outcome) = (Author { who, ..Author::default() }, DdlOutcome { tag: tag.clone(), on_commit, ..DdlOutcome::default() });
    let mut session = Session { app, statement: *statement, author: author.clone(), summary: format!("{tag} {objects}"), outcome };
    let work = async {
        app.cluster.refresh_catalog().await;
        let run = if let Some(tables) = swapped {
            session.apply(move |scope| swaps::add(scope, statement, tables))
        } else if all.is_empty() {
            run(&mut session, ddl)
        } else {
            session.apply(move |scope| all.iter().chain([&ddl]).try_for_each(|ddl| metadata::comment(scope, ddl)))
        };
        let limited = tokio::time::timeout(statement.timeout.unwrap_or(DEFAULT_TIMEOUT), run);
        let timed_out = |_| Error::deadline("canceling statement due to statement timeout").with_reason(Reason::QueryCanceled);
        registration.run(limited).await?.map_err(timed_out)?
    };
    let result = gate::admin_action(&tag, &objects, peer, cluster_client::with_author(author, work)).await;
    registration.answered(result.is_ok());
    match meter.finish(result) {
        Err(e) if session.outcome.has_changed => Err(Error { message: format!("{e} (the change of the catalog stays in effect)"), ..e }),
        result => result.map(|()| session.outcome),
    }
}

fn run<'a>(session: &'a mut Session<'_>, ddl: Ddl) -> BoxFuture<'a, Result<()>> {
    match ddl {
        Ddl::CreateSchema { name, if_not_exists } => session.apply(move |scope| metadata::create_schema(scope, &name, if_not_exists)),
        Ddl::CreateTable { name, if_not_exists, actions, .. } => tables::create(session, name, if_not_exists, actions).boxed(),
        Ddl::CreateFromQuery(object) if object.kind == ObjectKind::Table => copies::create_table_as(session, object).boxed(),
        Ddl::CreateFromQuery(object) => views::create(session, object).boxed(),
        Ddl::CreateIndex { name, if_not_exists, table, columns, is_unique: true } => {
            unique_indexes::create(session, name, if_not_exists, table, columns).boxed()
        }
        Ddl::CreateIndex { name, if_not_exists, table, columns, .. } => {
            session.apply(move |scope| metadata::create_index(scope, name.as_deref(), if_not_exists, &table, &columns))
        }
        Ddl::Alter { kind: ObjectKind::Table, name, if_exists, actions } => tables::alter(session, name, if_exists, actions).boxed(),
        Ddl::Alter { kind, name, if_exists, actions } => session.apply(move |scope| views::alter(scope, kind, &name, if_exists, &actions)),
        Ddl::Rename { kind: ObjectKind::Index, name, if_exists, to, .. } => {
            session.apply(move |scope| metadata::change_index(scope, &name, if_exists, to.as_deref()))
        }
        Ddl::Rename { kind, name, if_exists, schema, to } => session.apply(move |scope| match scope.altered(kind, &name, if_exists)? {
            Some(table) => renames::rename(scope, &table, schema.as_deref(), to.as_deref()),
            None => Ok(()),
        }),
        Ddl::ChangeOwner { kind, name, if_exists } => session.apply(move |scope| metadata::change_owner(scope, kind, &name, if_exists)),
        Ddl::Drop { kind: ObjectKind::Index, names, if_exists, .. } => {
            session.apply(move |scope| names.iter().try_for_each(|name| metadata::change_index(scope, name, if_exists, None)))
        }
        Ddl::Drop { kind, names, if_exists, cascade, purge } => drops::run(session, kind, names, (if_exists, cascade), purge).boxed(),
        comment @ Ddl::Comment { .. } => session.apply(move |scope| metadata::comment(scope, &comment)),
        Ddl::Truncate { names, restart_identity } => tables::truncate(session, names, restart_identity).boxed(),
        Ddl::Refresh(name) => views::refresh(session, name).boxed(),
        Ddl::Analyze(names) | Ddl::Vacuum(names) => std::future::ready(tables::analyze(&session.scope(), &names)).boxed(),
    }
}
