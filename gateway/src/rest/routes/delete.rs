//! Range deletes: a query string with key parts and bounds goes in, and the matching key ranges are deleted.

use crate::rest::extract::buffered;
use crate::rest::problem::{ApiError, Problem};
use crate::rest::row_query::{BOUNDS, RowParams, RowQuery};
use crate::rest::{App, authorized};
use axum::extract::{Path, RawQuery, Request, State};
use cluster_client::kept_rollups;
use cluster_client::rows::json::JsonRows;
use common::key::KeyRange;
use common::value::ValueType;
use common::{Error, Result};
use operations::deploy::totals;
use serde::Serialize;
use std::sync::Arc;
use utoipa::ToSchema;

/// Options of a read that do not select a key range, and that a delete rejects.
const READ_ONLY_OPTIONS: [&str; 7] = ["columns", "limit", "page_token", "order", "cells", "cells_from", "cells_to"];

/// The result of a range delete.
#[derive(Debug, Serialize, ToSchema)]
pub struct Deleted {
    /// The number of per-tablet parts of the range. Each part was deleted atomically.
    parts: usize,
    /// Set if roll-ups or lifetime totals may keep results of expired rows of the range.
    #[serde(skip_serializing_if = "Option::is_none")]
    warning: Option<String>,
}

/// Delete all rows in a key range.
///
/// Give the leading key parts by name. `prefix`, or `from` and `to`, bound the next key part. The cost does not depend on the
/// number of rows.
///
/// The delete is atomic within a tablet, but not across tablets. After an error, some rows may already be deleted. Repeating the
/// request deletes the rest, and also any rows written to the range in the meantime.
///
/// Keys have the same form as in a read. The request is rejected if it has no key part or bound, if a bound is empty, or if
/// `from` is after `to`.
#[utoipa::path(delete, path = "/v1/tables/{table}/rows", tag = "rows",
    params(("table", Path, description = "the table name, as `dataset.name`"),
        ("from" = Option<String>, Query, description = "inclusive lower bound of the next key part; must not be empty"),
        ("to" = Option<String>, Query, description = "exclusive upper bound of the next key part; must not be empty"),
        ("prefix" = Option<String>, Query, description = "prefix of the next key part (a string) or of the raw key; must not be empty")),
    responses((status = 200, body = Deleted), (status = 400, body = Problem), (status = 404, body = Problem),
        (status = 409, body = Problem, description = "the table is derived or append-only"), (status = 429, body = Problem),
        (status = 503, body = Problem)))]
pub async fn range(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    RawQuery(query): RawQuery,
    request: Request,
) -> Result<axum::Json<Deleted>, ApiError> {
    let (head, body) = request.into_parts();
    if !matches!(buffered(&head, body).await?.trim_ascii(), b"" | b"{}" | b"null") {
        return Err(Error::invalid("a delete takes no body, and would ignore it: give key parts and bounds in the URL").into());
    }
    let rows = JsonRows::new(app.cluster.find_writable(&name).await?);
    let ranges = ranges(&rows, &query.unwrap_or_default())?;
    let totals = totals::deletion_notices(&app.cluster.catalog(), rows.table(), &authorized::caller(&app), app.cluster.clock().now());
    let warnings: Vec<_> = ranges.iter().find_map(|range| kept_rollups(rows.table(), range)).into_iter().chain(totals).collect();
    let warning = (!warnings.is_empty()).then(|| warnings.join("; "));
    let parts = app.cluster.delete(rows.table(), ranges).await?;
    Ok(axum::Json(Deleted { parts, warning }))
}

/// The key ranges that a query string names.
fn ranges(rows: &JsonRows, query: &str) -> Result<Vec<KeyRange>> {
    let params = RowParams::parse(rows.table(), query)?;
    check_selection(&params)?;
    check_bounds(rows, &params)?;
    let query = RowQuery::parse(rows, &params)?;
    if query.filters() {
        return Err(Error::invalid("'from' and 'to' bound the event time, which is not the next key part: give the key parts before it"));
    }
    let (from, to) = (params.option("from"), params.option("to"));
    if from.is_some() && to.is_some() && from != to && query.spec.ranges.iter().all(KeyRange::is_empty) {
        return Err(Error::invalid("'from' is not before 'to': give the lower value as 'from', also for a descending key part"));
    }
    Ok(query.spec.ranges)
}

/// Requires parameters that select rows, and no others.
fn check_selection(params: &RowParams) -> Result<()> {
    if let Some(option) = params.first_of(&READ_ONLY_OPTIONS) {
        return Err(Error::invalid(format!("'{option}' cannot be used with a delete: name rows by key parts, 'prefix', 'from' and 'to'")));
    }
    if !params.filters().is_empty() {
        return Err(Error::invalid("'where.' parameters cannot be used with a delete: name rows by key parts, 'prefix', 'from' and 'to'"));
    }
    if params.part_count() == 0 && params.first_of(&BOUNDS).is_none() {
        return Err(Error::invalid("this would delete all rows: name key parts, 'prefix', 'from' or 'to', or drop the table"));
    }
    match params.ambiguous_empty() {
        Some(name) => Err(Error::invalid(format!(
            "'{name}' is empty, which is ambiguous for a nullable key part: write 'key.{name}=' for the empty value or 'null.{name}' for null"
        ))),
        None => Ok(()),
    }
}

/// Refuses bounds that bound nothing. They usually come from an unset variable.
fn check_bounds(rows: &JsonRows, params: &RowParams) -> Result<()> {
    let next = rows.table().key.iter().filter(|part| !part.hidden).nth(params.part_count());
    let is_float = next.is_some_and(|part| part.codec.ty == ValueType::Float64);
    for name in BOUNDS {
        if params.option(name).is_some_and(<[u8]>::is_empty) {
            return Err(Error::invalid(format!("'{name}' is empty, so this could delete all rows: give it a value, or leave it out")));
        }
        if is_float && params.text(name)?.is_some_and(|text| text.parse().is_ok_and(f64::is_nan)) {
            return Err(Error::invalid(format!("'{name}' is NaN, so this could delete all rows: give it a number, or leave it out")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use common::ids::TableId;
    use common::schema::{Table, TableKind};
    use serde_json::{Value, json};

    fn parsed(spec: &Value, query: &str) -> Result<usize> {
        let table = Table::create(TableId(1), TableKind::Raw, serde_json::from_value(spec.clone()).unwrap()).unwrap();
        ranges(&JsonRows::new(Arc::new(table)), query).map(|ranges| ranges.len())
    }

    #[test]
    fn only_ranges_of_keys_are_deleted() {
        let spec = json!({ "name": "raw.e", "key": [{ "user": "string" }, { "at": "timestamp" }], "time_column": "at" });
        assert_eq!(parsed(&spec, "user=u1&from=2026-01-01&to=2026-02-01"), Ok(1));
        assert_eq!(parsed(&spec, "user=u1&from=2026-01-01&to=2026-01-01"), Ok(0));
        assert_eq!(parsed(&spec, "prefix=u&table=raw.e"), Ok(1));
        for (wrong, why) in [
            ("", "all rows"),
            ("&&", "all rows"),
            ("table=raw.e", "all rows"),
            ("user=u1&limit=3", "'limit' cannot be used"),
            ("from=2026-01-01", "the key parts before it"),
            ("usr=u1", "usr"),
            ("user=u1&user=u2", "more than once"),
            ("user=u1&from=2026-02-01&to=2026-01-01", "not before"),
        ] {
            let e = parsed(&spec, wrong).unwrap_err();
            assert!(e.message.contains(why), "{wrong:?}: {e}");
        }
    }

    #[test]
    fn bounds_that_bound_nothing_are_refused() {
        let keyed = |key: Value| json!({ "name": "raw.e", "key": key });
        let specs = [json!({ "name": "raw.e" }), keyed(json!([{ "k": "string" }])), keyed(json!([{ "k": "int64 nullable" }]))];
        for spec in &specs {
            for query in ["prefix=", "prefix", "from=", "to=", "from=&to=9", "from=1&to=", "option.from="] {
                assert!(parsed(spec, query).unwrap_err().message.contains("is empty"), "{spec} {query}");
            }
        }
        assert!(parsed(&specs[0], "base64.prefix=").unwrap_err().message.contains("is empty"));
        assert!(parsed(&specs[0], "from=b&to=a").unwrap_err().message.contains("not before"));
        assert!(parsed(&keyed(json!([{ "a": "string" }, { "b": "string" }])), "a=x&prefix=").is_err());
        assert!(parsed(&keyed(json!([{ "k": "float64" }])), "to=NaN").unwrap_err().message.contains("NaN"));
        assert!(parsed(&keyed(json!([{ "k": "string nullable" }])), "k=").unwrap_err().message.contains("ambiguous"));
    }
}
