//! `system.connectors`: the state and the lag of sources and exports, with one row for each of their tables.

use super::{numbers, record_batch, texts, times};
use crate::authorization::Caller;
use common::Result;
use common::time::Micros;
use datafusion::arrow::array::RecordBatch;
use protocol::catalog::Catalog;
use protocol::connectors::{ConnectorStatus, Link, TableStatus};

pub(super) fn rows(catalog: &Catalog, caller: &Caller, now: Micros) -> Vec<ConnectorStatus> {
    ConnectorStatus::all(catalog, now).filter_map(|status| caller.connector(status)).collect()
}

pub(super) fn batch(connectors: &[ConnectorStatus]) -> Result<RecordBatch> {
    let rows: &Vec<_> = &connectors.iter().flat_map(|status| status.tables.iter().map(move |link| (status, link))).collect();
    record_batch([
        ("table_name", texts(rows, |(_, link)| Some(link.table.clone()))),
        ("kind", texts(rows, |(status, _)| Some(status.id.kind.name().into()))),
        ("connector", texts(rows, |(status, _)| Some(status.id.name.clone()))),
        ("url", texts(rows, |(status, _)| status.url.clone())),
        ("remote_name", texts(rows, |(_, link)| Some(link.remote.clone()))),
        ("state", texts(rows, |(status, _)| Some(status.state.name().into()))),
        ("lag_ms", numbers(rows, |(status, _)| status.lag_ms)),
        ("complete_until", times(rows, |(status, _)| Micros::parse(status.complete_until.as_ref()?).ok())),
        ("log_position", texts(rows, |(status, _)| status.position.clone())),
        ("rows_delivered", numbers(rows, |(status, _)| Some(status.rows))),
        ("dead_letters", numbers(rows, |(status, _)| Some(status.dead_letters))),
        ("worker", texts(rows, |(status, _)| status.worker.clone())),
        ("error", texts(rows, |(status, _)| status.error.clone())),
        ("table_state", texts(rows, |(status, link)| Some(table(status, link)?.state.name().into()))),
        ("table_lag_ms", numbers(rows, |(status, link)| table(status, link)?.lag_ms)),
        ("table_error", texts(rows, |(status, link)| table(status, link)?.error.clone())),
        ("null_values", numbers(rows, |(status, link)| Some(table(status, link)?.null_values))),
        ("retained_log_bytes", numbers(rows, |(status, _)| Some(status.retained_log?.bytes))),
    ])
}

fn table<'a>(status: &'a ConnectorStatus, link: &Link) -> Option<&'a TableStatus> {
    status.table_states.iter().find(|table| table.table == link.table)
}
