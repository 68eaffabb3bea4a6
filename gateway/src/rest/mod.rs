//! The REST API: its router, and the OpenAPI document that is served at `/openapi.json` and browsable at `/docs`.
//!
//! Every error is a problem document. The modules are:
//!
//! - `routes` has the handlers. `isolated` forwards user SQL to query workers.
//! - `hot_routes` passes row reads, row writes and short SQL requests to their handlers without the router.
//! - `prepared_reads` caches a connection's access decisions for reads by key.
//! - `origin`, `deadline`, `author` and `parameters` are middleware for origin checks, timeouts, attribution and query
//!   parameters.
//! - `durability` makes a write wait for the object store, if it asks for that. `consistency` lets a read use read replicas.
//! - `gated` passes every request through the access gate, if authentication is on. `authorized` has the handlers' checks.
//! - `extract`, `json`, `json_limits` and `lines` read requests.
//! - `row_query` parses the parameters of row reads, and `page` encodes page tokens.
//! - `encode` formats Arrow results as JSON and CSV. `late_error` reports a failure after the first rows.
//! - `builds` waits for derived tables.
//! - `subscription` follows a change feed for a client that stays connected.
//! - `system_rows` reads system tables without SQL.
//! - `problem` builds error responses, and `openapi` documents them.

mod author;
pub mod authorized;
pub(crate) mod builds;
pub(crate) mod consistency;
mod deadline;
mod durability;
mod encode;
mod extract;
mod gated;
mod hot_routes;
pub(crate) mod isolated;
mod json;
mod json_limits;
pub(crate) mod late_error;
mod lines;
mod openapi;
mod origin;
mod page;
mod parameters;
mod prepared_reads;
mod problem;
pub(crate) mod routes;
mod row_query;
pub(crate) mod subscription;
mod system_rows;

pub use crate::app::{App, Role};
use axum::Router;
use axum::http::StatusCode;
use axum::middleware::{from_fn, from_fn_with_state, map_response};
use axum::routing::{delete, get, post, put};
pub(crate) use hot_routes::{Routes, Session};
pub use origin::check_allowed_host;
pub(crate) use origin::{guard, guard_unobserved};
pub(crate) use problem::reject;
pub use problem::{ApiError, Problem};
use routes::auth::{audit, quotas, session, tokens};
use routes::{
    admin, batch, changes, conditional, connectors, dag, definitions, delete, derived, environments, feed, health, ingest, metrics, mutate,
    operations, privacy, queries, roles, rows, runs, snapshots, sql, tables, tablets,
};
use std::sync::Arc;
use utoipa::OpenApi;
use utoipa_swagger_ui::SwaggerUi;

/// The description of all routes.
#[derive(OpenApi)]
#[openapi(
    info(title = "Stele", description = "A wide-column store on object storage that keeps derived tables up to date.\n\n\
        Every error is a problem document (RFC 9457). Responses with status 429 or 503 carry `Retry-After`. The header \
        `stele-timeout: 2.5` sets a deadline in seconds, after which the request fails with 504. With `stele-durability: store`, \
        a row write or a DML statement is answered only once it is in the object store. With `stele-max-staleness: 10s`, a read replica \
        may answer a row read or a query. A write with `stele-version-token: new` returns a token in that header, and a read with \
        the token sees the write. With `stele-cut: fresh`, a read of derived tables waits until they have all earlier writes. \
        Warnings about incomplete or stopped tables come in `stele-notice`.\n\n\
        The headers `stele-user`, `stele-message` and `stele-commit` give the author, reason and source version of a change to tables \
        or definitions. `system.changes` records them.\n\n\
        If authentication is on, every route except the health probes and the login relay needs `Authorization: Bearer TOKEN`. The \
        author is then the token's principal."),
    paths(
        tables::create, tables::change, tables::list, tables::get, tables::delete, tables::set_watermark,
        tables::indexes::list_indexes, tables::indexes::add_index, tables::indexes::drop_index, tables::indexes::rebuild_index,
        tables::recovery::list_dropped, tables::recovery::undrop, tables::recovery::purge_dropped, tables::recovery::replace,
        feed::get_feed, feed::post_feed, feed::list_consumers, feed::release_consumer,
        rows::one, rows::range, mutate::mutate, delete::range, conditional::check, conditional::modify, ingest::ingest, ingest::open, ingest::close,
        ingest::turn::take_turn, ingest::turn::end_turn,
        batch::get, sql::run,
        derived::list, derived::get, derived::validate, derived::plan, derived::preview, derived::apply, derived::verify, derived::audit,
        definitions::sql_versions,
        definitions::explain, definitions::render, definitions::lineage, definitions::lint, definitions::unit_tests, definitions::bounds,
        runs::list, runs::get, runs::cancel, runs::of_table, runs::backfill, runs::release, runs::invalidate, runs::cancel_all, runs::pause, runs::resume,
        connectors::list_connectors, connectors::get_connector, connectors::pause_connector, connectors::resume_connector,
        connectors::resnapshot_connector, connectors::remove_connector,
        connectors::verification::start_verification, connectors::verification::get_verification, connectors::verification::cancel_verification,
        environments::list, environments::promote, environments::diff, environments::discard,
        admin::masters, admin::remove_master, admin::servers, admin::drain, admin::undrain, admin::lost_wal::abandon_wal, tablets::list, admin::procedures, admin::begin, admin::cancel,
        admin::backups::list_backups, admin::backups::back_up_cluster, admin::backups::verify_backups, admin::backups::delete_backup,
        admin::backups::schedule_backups, admin::backups::unschedule_backups, admin::backups::forget_repository, admin::backups::resume_cluster,
        snapshots::list, snapshots::take, snapshots::discard, snapshots::schedule, snapshots::unschedule, snapshots::protect,
        snapshots::unprotect, privacy::erase, privacy::erasures, privacy::receipt,
        operations::process, operations::overview, operations::history, operations::gateways, operations::tables, operations::table,
        operations::heat_map, operations::hot_keys, operations::query_history, queries::list, queries::cancel, changes::list, dag::graph, dag::status, dag::details,
        session::whoami, session::login, session::relay,
        tokens::list_tokens, tokens::issue_token, tokens::rotate_token, tokens::revoke_token,
        quotas::list_quotas, quotas::set_quota, quotas::remove_quota, audit::list_audit_events, roles::list,
        health::health, health::ready, health::cluster, metrics::scrape,
    ),
    tags(
        (name = "tables", description = "Tables and their watermarks"),
        (name = "rows", description = "Reading and writing rows, typed by their table's schema"),
        (name = "sql", description = "Queries over all tables"),
        (name = "derived", description = "Derived tables: incremental materialized views defined by SQL"),
        (name = "admin", description = "Administration of servers, tablets, snapshots and backups"),
        (name = "auth", description = "Logins, API tokens, roles, quotas and the audit log"),
        (name = "cluster", description = "Health probes, metrics and cluster layout"),
    )
)]
struct Api;

/// The OpenAPI document of a gateway.
pub(crate) fn document() -> serde_json::Value {
    openapi::with_security(openapi::with_errors(serde_json::json!(Api::openapi())))
}

/// All routes of a gateway.
pub fn router(app: Arc<App>) -> Router {
    let api = document();
    site(api_routes(app, &api), api)
}

/// Adds the admin console, the OpenAPI document `api` and the common middleware to `routes`.
pub(crate) fn site(routes: Router, api: serde_json::Value) -> Router {
    routes
        .merge(admin_console::router())
        .merge(SwaggerUi::new("/docs").external_url_unchecked("/openapi.json", api))
        .fallback(async || StatusCode::NOT_FOUND)
        .layer(from_fn(author::with_author))
        .layer(from_fn(deadline::within))
        .layer(map_response(problem::normalise))
}

/// The routes of the API. Their query parameters are validated against the OpenAPI document `api`.
pub(crate) fn api_routes(app: Arc<App>, api: &serde_json::Value) -> Router {
    Router::new()
        .route("/v1/tables", post(tables::create).get(tables::list))
        .route("/v1/tables/{table}", get(tables::get).put(tables::change).delete(tables::delete))
        .route("/v1/tables/{table}/indexes", get(tables::indexes::list_indexes).post(tables::indexes::add_index))
        .route("/v1/tables/{table}/indexes/{index}", delete(tables::indexes::drop_index))
        .route("/v1/tables/{table}/indexes/{index}/rebuild", post(tables::indexes::rebuild_index))
        .route("/v1/tables/{table}/watermark", put(tables::set_watermark))
        .route("/v1/tables/{table}/row", get(rows::one))
        .route("/v1/tables/{table}/row/check", post(conditional::check))
        .route("/v1/tables/{table}/row/modify", post(conditional::modify))
        .route("/v1/tables/{table}/rows", get(rows::range).post(mutate::mutate).delete(delete::range))
        .route("/v1/tables/{table}/ingest", post(ingest::ingest))
        .route("/v1/tables/{table}/ingest/packed", get(ingest::packed::layout).post(ingest::packed::write))
        .route("/v1/tables/{table}/ingests/{ingest}", put(ingest::open).delete(ingest::close))
        .route("/v1/tables/{table}/ingests/{ingest}/turn", put(ingest::turn::take_turn).delete(ingest::turn::end_turn))
        .route("/v1/tables/{table}/feed", get(feed::get_feed).post(feed::post_feed))
        .route("/v1/tables/{table}/feed/consumers", get(feed::list_consumers))
        .route("/v1/tables/{table}/feed/consumers/{consumer}", delete(feed::release_consumer))
        .route("/v1/rows:batchGet", post(batch::get))
        .merge(isolated::forwarding())
        .route("/v1/derived", get(derived::list))
        .route("/v1/privacy/erasures", post(privacy::erase).get(privacy::erasures))
        .route("/v1/privacy/erasures/{id}", get(privacy::receipt))
        .route("/v1/connectors", get(connectors::list_connectors))
        .route("/v1/connectors/{kind}/{name}", get(connectors::get_connector).delete(connectors::remove_connector))
        .route("/v1/connectors/{kind}/{name}/pause", post(connectors::pause_connector))
        .route("/v1/connectors/{kind}/{name}/resume", post(connectors::resume_connector))
        .route("/v1/connectors/{kind}/{name}/resnapshot", post(connectors::resnapshot_connector))
        .route(
            "/v1/connectors/{kind}/{name}/verify",
            get(connectors::verification::get_verification)
                .post(connectors::verification::start_verification)
                .delete(connectors::verification::cancel_verification),
        )
        .route("/v1/environments", get(environments::list))
        .route("/v1/environments/{environment}/promote", post(environments::promote))
        .route("/v1/environments/{environment}/diff/{other}", get(environments::diff))
        .route("/v1/environments/{environment}", delete(environments::discard))
        .route("/v1/derived/sql-versions", get(definitions::sql_versions))
        .route("/v1/derived/{table}", get(derived::get))
        .route("/v1/derived/{table}/explain", get(definitions::explain))
        .route("/v1/derived/{table}/render", get(definitions::render))
        .route("/v1/derived/{table}/lineage", get(definitions::lineage))
        .route("/v1/derived/{table}/verify", post(derived::verify))
        .route("/v1/derived/{table}/runs", get(runs::of_table))
        .route("/v1/derived/{table}/backfill", post(runs::backfill))
        .route("/v1/derived/{table}/release", post(runs::release))
        .route("/v1/derived/{table}/invalidate", post(runs::invalidate))
        .route("/v1/derived/{table}/cancel", post(runs::cancel_all))
        .route("/v1/derived/{table}/pause", post(runs::pause))
        .route("/v1/derived/{table}/resume", post(runs::resume))
        .route("/v1/derived/{table}/details", get(dag::details))
        .route("/v1/dag", get(dag::graph))
        .route("/v1/dag/status", get(dag::status))
        .route("/v1/changes", get(changes::list))
        .route("/v1/runs", get(runs::list))
        .route("/v1/runs/{run}", get(runs::get))
        .route("/v1/runs/{run}/cancel", post(runs::cancel))
        .route("/v1/admin/process", get(operations::process))
        .route("/v1/admin/overview", get(operations::overview))
        .route("/v1/admin/history", get(operations::history))
        .route("/v1/admin/gateways", get(operations::gateways))
        .route("/v1/admin/tables", get(operations::tables))
        .route("/v1/admin/tables/{table}", get(operations::table))
        .route("/v1/admin/heatmap", get(operations::heat_map))
        .route("/v1/admin/hot-keys", get(operations::hot_keys))
        .route("/v1/admin/query-history", get(operations::query_history))
        .route("/v1/admin/queries", get(queries::list))
        .route("/v1/admin/queries/{query}", delete(queries::cancel))
        .route("/v1/admin/masters", get(admin::masters))
        .route("/v1/admin/masters/{node}", delete(admin::remove_master))
        .route("/v1/admin/servers", get(admin::servers))
        .route("/v1/admin/servers/{server}/abandon-wal", post(admin::lost_wal::abandon_wal))
        .route("/v1/admin/servers/{server}/drain", put(admin::drain).delete(admin::undrain))
        .route("/v1/admin/tablets", get(tablets::list))
        .route("/v1/admin/procedures", get(admin::procedures).post(admin::begin))
        .route("/v1/admin/procedures/{procedure}", delete(admin::cancel))
        .route("/v1/admin/backups", get(admin::backups::list_backups).post(admin::backups::back_up_cluster))
        .route("/v1/admin/backups/{backup}", delete(admin::backups::delete_backup))
        .route("/v1/admin/backups/forget", post(admin::backups::forget_repository))
        .route("/v1/admin/backups/schedule", put(admin::backups::schedule_backups).delete(admin::backups::unschedule_backups))
        .route("/v1/admin/backups/verify", post(admin::backups::verify_backups))
        .route("/v1/admin/resume", post(admin::backups::resume_cluster))
        .route("/v1/admin/snapshots", get(snapshots::list).post(snapshots::take))
        .route("/v1/admin/snapshots/{table}/{name}", delete(snapshots::discard))
        .route("/v1/admin/dropped-tables", get(tables::recovery::list_dropped))
        .route("/v1/admin/dropped-tables/{table}", delete(tables::recovery::purge_dropped))
        .route("/v1/admin/dropped-tables/{table}/undrop", post(tables::recovery::undrop))
        .route("/v1/admin/tables/{table}/replace", post(tables::recovery::replace))
        .route("/v1/admin/tables/{table}/schedule", put(snapshots::schedule).delete(snapshots::unschedule))
        .route("/v1/admin/tables/{table}/protection", put(snapshots::protect).delete(snapshots::unprotect))
        .route("/v1/auth/whoami", get(session::whoami))
        .route("/v1/auth/login", post(session::login))
        .route("/v1/auth/oidc/{endpoint}", post(session::relay))
        .route("/v1/auth/tokens", get(tokens::list_tokens).post(tokens::issue_token))
        .route("/v1/auth/tokens/{id}", delete(tokens::revoke_token))
        .route("/v1/auth/tokens/{id}/rotate", post(tokens::rotate_token))
        .route("/v1/auth/quotas", get(quotas::list_quotas))
        .route("/v1/auth/quotas/{scope}/{name}", put(quotas::set_quota).delete(quotas::remove_quota))
        .route("/v1/auth/audit", get(audit::list_audit_events))
        .route("/v1/auth/roles", get(roles::list))
        .route("/v1/cluster", get(health::cluster))
        .route("/healthz", get(health::health))
        .route("/readyz", get(health::ready))
        .route("/metrics", get(metrics::scrape))
        .route_layer(from_fn_with_state(app.clone(), durability::enforce))
        .route_layer(from_fn_with_state(app.clone(), consistency::apply))
        .route_layer(from_fn_with_state(json::budget(), json::prepare))
        .route_layer(from_fn_with_state(Arc::new(api.clone()), parameters::validate))
        .with_state(app)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_is_described() {
        let api = document();
        let paths = api["paths"].as_object().unwrap();
        for path in ["/v1/tables/{table}/rows", "/v1/tables/{table}/ingest", "/v1/sql", "/v1/derived/{table}/backfill", "/readyz"] {
            assert!(paths.contains_key(path), "{path}");
        }
        assert!(api["components"]["schemas"]["Problem"]["properties"]["detail"].is_object());
    }
}
