//! The access rule of every route. A route without a rule is refused, even to admins.

use crate::timeseries;
use access_policy::Right;
use axum::http::Method;
use std::sync::LazyLock;

/// What a route requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    /// No credential: a health probe.
    Probe,
    /// No credential: the console's static files, which show the login form and hold no cluster state.
    ConsoleFile,
    /// No credential: a step of a login, which the gate relays to the OIDC provider.
    Relay,
    /// Any principal. A browser may send its token as the password of HTTP Basic authentication.
    ApiDocs,
    /// Any principal. The request is audited as a login.
    Login,
    /// As `Login`. The token may be the password of Basic authentication, and the response returns it as a bearer token.
    Handshake,
    /// Any principal.
    Authenticated,
    /// The handler authorizes the request, or filters its response.
    Handler,
    /// As `Handler`, and the request counts against the quota of the table in its path.
    HandlerRows,
    /// As `Handler`, and the request is audited.
    HandlerChange,
    /// As `Handler`. The token may also come as Prometheus and InfluxDB clients send it.
    Series,
    /// The metrics token, or the `monitor` right.
    Metrics,
    /// The `deploy` right on anything. The handler checks the tables of the project.
    Compile,
    /// As `Compile`, and the request is audited.
    Apply,
    /// A right on the table in the path.
    Table(Right),
    /// Unrestricted reading of the table in the path, and of its inputs.
    Inspect,
    /// The `admin` right.
    Admin,
}

/// Each route is its methods and its template. `GET` includes `HEAD`, and a time series route includes its form with a table prefix.
const RULES: &[(Rule, &[&str])] = &[
    (Rule::Probe, &["GET /healthz", "GET /readyz", "GET /ping", "GET /health"]),
    (Rule::ConsoleFile, &["GET /", "GET /console", "GET /console/", "GET /console/{*path}"]),
    (Rule::ApiDocs, &["GET /docs", "GET /docs/", "GET /docs/{*rest}", "GET /openapi.json"]),
    (Rule::Login, &["POST /v1/auth/login"]),
    (Rule::Relay, &["POST /v1/auth/oidc/{endpoint}"]),
    (Rule::Handshake, &["POST /arrow.flight.protocol.FlightService/Handshake"]),
    (Rule::Metrics, &["GET /metrics"]),
    (
        Rule::Authenticated,
        &[
            "GET /v1/auth/whoami",
            "GET /v1/admin/process",
            "POST /google.bigtable.v2.Bigtable/PingAndWarm",
            "POST /arrow.flight.protocol.FlightService/ListActions",
            // These only answer that a method is not implemented.
            "POST /google.bigtable.v2.Bigtable/{method}",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/{method}",
            "POST /google.longrunning.Operations/{method}",
            "POST /arrow.flight.protocol.FlightService/{method}",
            "POST /google.bigtable.admin.v2.BigtableInstanceAdmin/{method}",
        ],
    ),
    (
        Rule::Handler,
        &[
            "POST /v1/sql",
            "POST /v1/rows:batchGet",
            "GET /v1/tables",
            "GET /v1/tables/{table}",
            "GET /v1/tables/{table}/indexes",
            "GET /v1/derived",
            "GET /v1/derived/sql-versions",
            "GET /v1/derived/{table}/lineage",
            "GET /v1/connectors",
            "GET /v1/connectors/{kind}/{name}",
            "GET /v1/environments",
            "GET /v1/environments/{environment}/diff/{other}",
            "POST /google.bigtable.v2.Bigtable/ReadRows",
            "POST /google.bigtable.v2.Bigtable/MutateRow",
            "POST /google.bigtable.v2.Bigtable/MutateRows",
            "POST /google.bigtable.v2.Bigtable/CheckAndMutateRow",
            "POST /google.bigtable.v2.Bigtable/ReadModifyWriteRow",
            "POST /google.bigtable.v2.Bigtable/SampleRowKeys",
            "POST /google.bigtable.v2.Bigtable/GenerateInitialChangeStreamPartitions",
            "POST /google.bigtable.v2.Bigtable/ReadChangeStream",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/GetTable",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/ListTables",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/GenerateConsistencyToken",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/CheckConsistency",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/GetBackup",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/ListBackups",
            "POST /google.longrunning.Operations/GetOperation",
            "POST /arrow.flight.protocol.FlightService/GetFlightInfo",
            "POST /arrow.flight.protocol.FlightService/GetSchema",
            "POST /arrow.flight.protocol.FlightService/DoGet",
            "POST /arrow.flight.protocol.FlightService/DoPut",
            "POST /arrow.flight.protocol.FlightService/DoAction",
        ],
    ),
    (
        Rule::HandlerRows,
        &[
            "GET /v1/tables/{table}/row",
            "GET /v1/tables/{table}/rows",
            "GET,POST /v1/tables/{table}/feed",
            "GET /v1/tables/{table}/feed/consumers",
            "POST /v1/tables/{table}/row/check",
            "POST /v1/tables/{table}/row/modify",
        ],
    ),
    (
        Rule::Series,
        &[
            "POST /api/v1/write",
            "POST /api/v1/read",
            "POST /api/v1/otlp/v1/metrics",
            "POST,PUT /api/v1/admin/tsdb/delete_series",
            "GET /api/v1/status/active_series",
            "POST /write",
            "POST /api/v2/write",
            "POST /api/v3/write_lp",
            "GET,POST /query",
            "GET,POST /api/v1/query",
            "GET,POST /api/v1/query_range",
            "GET,POST /api/v1/series",
            "GET,POST /api/v1/labels",
            "GET,POST /api/v1/label/{name}/values",
            "GET,POST /api/v1/query_exemplars",
            "GET,POST /api/v1/format_query",
            "GET,POST /api/v1/metadata",
            "GET,POST /api/v1/rules",
            "GET,POST /api/v1/alerts",
            "GET,POST /api/v1/status/buildinfo",
            "GET,POST /api/v1/status/tsdb",
        ],
    ),
    (
        Rule::HandlerChange,
        &[
            "POST /v1/tables",
            "PUT /v1/tables/{table}",
            "DELETE /v1/tables/{table}/feed/consumers/{consumer}",
            "POST /v1/environments/{environment}/promote",
            "DELETE /v1/environments/{environment}",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/CreateTable",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/UpdateTable",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/DeleteTable",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/UndeleteTable",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/ModifyColumnFamilies",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/DropRowRange",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/CreateBackup",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/UpdateBackup",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/DeleteBackup",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/CopyBackup",
            "POST /google.bigtable.admin.v2.BigtableTableAdmin/RestoreTable",
        ],
    ),
    (
        Rule::Compile,
        &[
            "POST /v1/derived/validate",
            "POST /v1/derived/plan",
            "POST /v1/derived/preview",
            "POST /v1/derived/lint",
            "POST /v1/derived/bounds",
            "POST /v1/derived/test",
        ],
    ),
    (Rule::Apply, &["POST /v1/derived/apply"]),
    (
        Rule::Table(Right::Write),
        &[
            "POST,DELETE /v1/tables/{table}/rows",
            "POST /v1/tables/{table}/ingest",
            "GET,POST /v1/tables/{table}/ingest/packed",
            "PUT,DELETE /v1/tables/{table}/ingests/{ingest}",
            "PUT,DELETE /v1/tables/{table}/ingests/{ingest}/turn",
            "PUT /v1/tables/{table}/watermark",
        ],
    ),
    (
        Rule::Table(Right::Deploy),
        &[
            "DELETE /v1/tables/{table}",
            "POST /v1/tables/{table}/indexes",
            "DELETE /v1/tables/{table}/indexes/{index}",
            "POST /v1/tables/{table}/indexes/{index}/rebuild",
            "POST /v1/derived/{table}/backfill",
            "POST /v1/derived/{table}/release",
            "POST /v1/derived/{table}/invalidate",
            "POST /v1/derived/{table}/cancel",
            "POST /v1/derived/{table}/pause",
            "POST /v1/derived/{table}/resume",
        ],
    ),
    (
        Rule::Inspect,
        &[
            "GET /v1/derived/{table}",
            "GET /v1/derived/{table}/explain",
            "GET /v1/derived/{table}/render",
            "GET /v1/derived/{table}/runs",
            "POST /v1/derived/{table}/verify",
            "POST /v1/derived/{table}/audit",
        ],
    ),
    (
        Rule::Admin,
        &[
            "GET /v1/cluster",
            "GET /v1/changes",
            "DELETE /v1/connectors/{kind}/{name}",
            "POST /v1/connectors/{kind}/{name}/pause",
            "POST /v1/connectors/{kind}/{name}/resume",
            "POST /v1/connectors/{kind}/{name}/resnapshot",
            "GET,POST,DELETE /v1/connectors/{kind}/{name}/verify",
            "GET /v1/dag",
            "GET /v1/dag/status",
            "GET /v1/derived/{table}/details",
            "GET /v1/runs",
            "GET /v1/runs/{run}",
            "POST /v1/runs/{run}/cancel",
            "GET /v1/admin/overview",
            "GET /v1/admin/history",
            "GET /v1/admin/gateways",
            "GET /v1/admin/tables",
            "GET /v1/admin/tables/{table}",
            "PUT,DELETE /v1/admin/tables/{table}/schedule",
            "PUT,DELETE /v1/admin/tables/{table}/protection",
            "POST /v1/admin/tables/{table}/replace",
            "GET /v1/admin/dropped-tables",
            "DELETE /v1/admin/dropped-tables/{table}",
            "POST /v1/admin/dropped-tables/{table}/undrop",
            "GET /v1/admin/heatmap",
            "GET /v1/admin/hot-keys",
            "GET /v1/admin/queries",
            "GET /v1/admin/query-history",
            "DELETE /v1/admin/queries/{query}",
            "GET /v1/admin/masters",
            "DELETE /v1/admin/masters/{node}",
            "GET /v1/admin/servers",
            "PUT,DELETE /v1/admin/servers/{server}/drain",
            "POST /v1/admin/servers/{server}/abandon-wal",
            "GET /v1/admin/tablets",
            "GET,POST /v1/admin/procedures",
            "DELETE /v1/admin/procedures/{procedure}",
            "GET,POST /v1/privacy/erasures",
            "GET /v1/privacy/erasures/{id}",
            "GET,POST /v1/admin/backups",
            "DELETE /v1/admin/backups/{backup}",
            "POST /v1/admin/backups/forget",
            "PUT,DELETE /v1/admin/backups/schedule",
            "POST /v1/admin/backups/verify",
            "POST /v1/admin/resume",
            "GET,POST /v1/admin/snapshots",
            "DELETE /v1/admin/snapshots/{table}/{name}",
            "GET,POST /v1/auth/tokens",
            "DELETE /v1/auth/tokens/{id}",
            "POST /v1/auth/tokens/{id}/rotate",
            "GET /v1/auth/quotas",
            "PUT,DELETE /v1/auth/quotas/{scope}/{name}",
            "GET /v1/auth/audit",
            "GET /v1/auth/roles",
        ],
    ),
];

/// A method and a template, with their rule.
type Entry = ((&'static str, &'static str), Rule);

/// Searched in order. Data routes come early, and most other templates already differ in length.
static ENTRIES: LazyLock<Vec<Entry>> = LazyLock::new(|| entries().collect());

fn entries() -> impl Iterator<Item = Entry> {
    let routes = RULES.iter().flat_map(|(rule, routes)| routes.iter().filter_map(|route| Some((route.split_once(' ')?, *rule))));
    routes.flat_map(|((methods, template), rule)| methods.split(',').map(move |method| ((method, template), rule)))
}

impl Rule {
    pub(super) fn of(method: &Method, template: &str) -> Option<Self> {
        let method = if method == Method::HEAD { "GET" } else { method.as_str() };
        let template = timeseries::unprefixed(template);
        ENTRIES.iter().find(|(route, _)| route.1 == template && route.0 == method).map(|(_, rule)| *rule)
    }

    /// Whether requests other than `GET` are audited as admin actions.
    pub(super) fn is_audited(self) -> bool {
        matches!(self, Self::Admin | Self::Apply | Self::HandlerChange | Self::Table(Right::Deploy))
    }

    /// Whether the principal's quota applies. An admin can always remove a quota, and monitoring always works.
    pub(super) fn is_metered(self) -> bool {
        !matches!(self, Self::Admin | Self::Metrics | Self::ApiDocs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_route_has_two_rules() {
        assert_eq!(entries().collect::<std::collections::HashMap<_, _>>().len(), ENTRIES.len());
    }
}
