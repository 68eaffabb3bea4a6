//! Negotiation of the form of rows: asks the gateway for the table's encoding, so that rows are parsed only once, here.

use crate::client::{Client, ErrorResponse};
use cluster_client::rows::json::{JsonRows, LoadEncoder, WriteMode};
use common::load::may_load;
use common::row::packed::PACKED_FORMAT;
use common::schema::Table;
use gateway::api::PackedLayout;
use reqwest::StatusCode;
use std::sync::Arc;

/// An encoder for `table`, and the size of the loads that the gateway wants. `None` if the rows have to be sent as NDJSON.
pub async fn encoder(client: &Client, table: &str, mode: WriteMode) -> Option<(LoadEncoder, usize)> {
    let layout = client.get::<PackedLayout>(&["tables", table, "ingest", "packed"]).await;
    let layout = layout.inspect_err(|e| tracing::debug!("rows are sent as NDJSON: {e:#}")).ok()?;
    if layout.format != PACKED_FORMAT || !survives_json(&layout.table) {
        return None;
    }
    let is_columnar = layout.load_bytes > 0 && may_load(&layout.table);
    let mut encoder = LoadEncoder::new(Arc::new(JsonRows::new(layout.table).with_mode(mode).ok()?));
    if is_columnar {
        encoder.enable_columns();
    }
    Some((encoder, layout.load_bytes))
}

/// Whether a packed row reads back the same from its JSON form, in which a refused batch is sent again.
///
/// It does not if the table has raw keys, or fills a column from the name of another one.
fn survives_json(table: &Table) -> bool {
    let is_declared = |name: &str| table.column(name).is_some() || table.key_part(name).is_some();
    !table.key.is_empty() && table.spec.from.iter().all(|(name, path)| name == path || !is_declared(path))
}

/// Whether a packed batch or a load may have failed because the table has changed.
///
/// The gateway may then close the connection before the client has read its response.
pub fn needs_json(error: &anyhow::Error) -> bool {
    let status = error.downcast_ref::<ErrorResponse>().map(|response| response.status);
    matches!(status, None | Some(StatusCode::CONFLICT))
}
