//! The heat map and hot key routes: traffic by key range and by key, with decoded keys.

use super::keys::DecodedKey;
use super::response::json_off_thread;
use super::{leader, params};
use crate::rest::App;
use crate::rest::extract::Params;
use crate::rest::problem::{ApiError, Problem};
use axum::extract::State;
use axum::response::Response;
use common::Error;
use protocol::catalog::Catalog;
use protocol::rpc::master::telemetry::{self, HeatQuery, HotKeyQuery, HotKeyView, Metric};
use serde::Serialize;
use std::sync::Arc;
use utoipa::ToSchema;

const DEFAULT_HEAT_WINDOW_SECONDS: u64 = 15 * 60;
const DEFAULT_HEAT_ROWS: u32 = 128;
const MAX_HEAT_ROWS: u32 = 512;
const DEFAULT_HOT_KEY_WINDOW_SECONDS: u64 = 60;
const DEFAULT_HOT_KEYS: u32 = 20;
const MAX_HOT_KEYS: u32 = 100;

/// Traffic by key range and time.
#[derive(Debug, Serialize, ToSchema)]
pub struct HeatMap {
    /// The metric that the values measure.
    #[schema(value_type = String)]
    metric: Metric,
    /// The start of the first column.
    from: String,
    /// The time that one column covers.
    step_seconds: u64,
    /// For each column, whether the masters have data for its time.
    recorded: Vec<bool>,
    /// The key ranges, ordered by table name and key.
    rows: Vec<HeatRow>,
}

/// One key range of a heat map.
#[derive(Debug, Serialize, ToSchema)]
pub struct HeatRow {
    /// The table name.
    table: String,
    /// The first key. Null at the start of the table.
    start: Option<DecodedKey>,
    /// The exclusive end. Null at the end of the table.
    end: Option<DecodedKey>,
    /// The rate per second in each column, rounded to three significant digits.
    values: Vec<f64>,
}

/// A row key or key prefix with much traffic. Its rates are estimated from a sample, and averaged over the window.
#[derive(Debug, Serialize, ToSchema)]
pub struct HotKey {
    /// The table name.
    table: String,
    /// The key or prefix.
    key: DecodedKey,
    /// The id of the tablet in which the key starts.
    tablet: Option<u64>,
    /// Whether that tablet starts at the key. A split at the key is then impossible.
    starts_tablet: bool,
    /// Rows read per second.
    reads: f64,
    /// Rows written per second.
    writes: f64,
    /// Bytes read per second.
    read_bytes: f64,
    /// Bytes written per second.
    written_bytes: f64,
    /// The key's share of its table's traffic by the requested metric, from 0 to 1.
    share: f64,
}

/// A list of hot keys.
#[derive(Debug, Serialize, ToSchema)]
pub struct HotKeys {
    /// The keys, hottest first.
    keys: Vec<HotKey>,
}

impl HeatRow {
    /// `None` if the table has been dropped.
    fn new(catalog: &Catalog, row: telemetry::HeatRow) -> Option<Self> {
        let table = catalog.table_by_id(row.table)?;
        Some(Self {
            table: table.name.clone(),
            start: (!row.start.0.is_empty()).then(|| DecodedKey::new(table, &row.start.0)),
            end: row.end.map(|end| DecodedKey::new(table, &end.0)),
            values: row.values.into_iter().map(|rate| three_digits(f64::from(rate))).collect(),
        })
    }
}

impl HotKey {
    /// `None` if the table has been dropped.
    fn new(catalog: &Catalog, hot: &HotKeyView) -> Option<Self> {
        let table = catalog.table_by_id(hot.table)?;
        let tablets = catalog.tablets_of(hot.table);
        let tablet = tablets[..tablets.partition_point(|tablet| tablet.range.start <= hot.key.0)].last();
        Some(Self {
            table: table.name.clone(),
            key: DecodedKey::new(table, &hot.key.0),
            tablet: tablet.map(|tablet| tablet.id.0),
            starts_tablet: tablet.is_some_and(|tablet| tablet.range.start == hot.key.0),
            reads: hot.reads,
            writes: hot.writes,
            read_bytes: hot.read_bytes,
            written_bytes: hot.written_bytes,
            share: hot.share,
        })
    }
}

/// Rounds a rate to three significant digits, which keeps its JSON short.
fn three_digits(rate: f64) -> f64 {
    if !rate.is_finite() || rate <= 0.0 {
        return 0.0;
    }
    let decimals = 2 - rate.log10().floor() as i32;
    // Positive powers of ten are exact, and negative ones are not.
    let scale = 10f64.powi(decimals.abs());
    if decimals >= 0 { (rate * scale).round() / scale } else { (rate / scale).round() * scale }
}

/// Get a heat map: traffic by key range and time.
///
/// Cold neighbouring ranges are merged to fit `rows`. Dropped tables are left out.
#[utoipa::path(get, path = "/v1/admin/heatmap", tag = "admin", params(
        ("table" = Option<String>, Query, description = "filter by table"),
        ("metric" = Option<String>, Query, description = "`rows` (default), `reads`, `writes`, `bytes`, `read_bytes` or `written_bytes`"),
        ("window" = Option<String>, Query, description = "how far back from now, from 1m to 7d; default 15m"),
        ("rows" = Option<u32>, Query, description = "maximum number of key ranges; default 128, up to 512"),
        ("start" = Option<String>, Query, description = "with `table`, the first key to show, in hexadecimal"),
        ("end" = Option<String>, Query, description = "with `table`, the exclusive end of the keys to show, in hexadecimal")),
    responses((status = 200, body = HeatMap), (status = 400, body = Problem), (status = 404, body = Problem),
        (status = 503, body = Problem)))]
pub async fn heat_map(State(app): State<Arc<App>>, query: Params) -> Result<Response, ApiError> {
    let metric = params::metric(&query)?;
    let wanted = HeatQuery {
        table: params::table_id(&query, &app.cluster)?,
        start: params::hex_key(&query, "start")?,
        end: params::hex_key(&query, "end")?,
        metric,
        window_seconds: params::window_seconds(&query, DEFAULT_HEAT_WINDOW_SECONDS)?,
        rows: params::number(&query, "rows", DEFAULT_HEAT_ROWS, 1..=MAX_HEAT_ROWS)?,
    };
    if wanted.table.is_none() && (wanted.start.is_some() || wanted.end.is_some()) {
        return Err(Error::invalid("'start' and 'end' are keys of one table: give 'table' too").into());
    }
    if wanted.end.is_some() && wanted.start >= wanted.end {
        return Err(Error::invalid("'start' must be a smaller key than 'end'").into());
    }
    let map = leader::heat_map(&app.cluster, wanted).await?;
    let catalog = app.cluster.catalog();
    json_off_thread(move || HeatMap {
        metric,
        from: map.from.to_rfc3339(),
        step_seconds: map.step_seconds,
        recorded: map.recorded,
        rows: map.rows.into_iter().filter_map(|row| HeatRow::new(&catalog, row)).collect(),
    })
    .await
}

/// List the row keys and key prefixes with the most traffic.
///
/// To split a tablet at a hot key, send the key's `tablet` and `key.values` to `POST /v1/admin/procedures` as `tablet` and `at`.
#[utoipa::path(get, path = "/v1/admin/hot-keys", tag = "admin", params(
        ("table" = Option<String>, Query, description = "filter by table"),
        ("metric" = Option<String>, Query, description = "`rows` (default), `reads`, `writes`, `bytes`, `read_bytes` or `written_bytes`"),
        ("window" = Option<String>, Query, description = "how far back from now, from 1m to 7d; default 1m"),
        ("limit" = Option<u32>, Query, description = "maximum number of keys; default 20, up to 100")),
    responses((status = 200, body = HotKeys), (status = 400, body = Problem), (status = 404, body = Problem),
        (status = 503, body = Problem)))]
pub async fn hot_keys(State(app): State<Arc<App>>, query: Params) -> Result<axum::Json<HotKeys>, ApiError> {
    let wanted = HotKeyQuery {
        table: params::table_id(&query, &app.cluster)?,
        metric: params::metric(&query)?,
        window_seconds: params::window_seconds(&query, DEFAULT_HOT_KEY_WINDOW_SECONDS)?,
        limit: params::number(&query, "limit", DEFAULT_HOT_KEYS, 1..=MAX_HOT_KEYS)?,
    };
    let found = leader::hot_keys(&app.cluster, wanted).await?;
    let catalog = app.cluster.catalog();
    Ok(axum::Json(HotKeys { keys: found.iter().filter_map(|hot| HotKey::new(&catalog, hot)).collect() }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rates_keep_three_significant_digits() {
        let rounded = [0.0, 0.001_234_5, 0.2, 12.345, 999.6, 1_234_567.0, f32::NAN].map(|rate: f32| three_digits(f64::from(rate)));
        assert_eq!(serde_json::to_string(&rounded).unwrap(), "[0.0,0.00123,0.2,12.3,1000.0,1230000.0,0.0]");
    }
}
