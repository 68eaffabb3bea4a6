//! `SampleRowKeys`: returns the tablet boundaries of a table, each with an estimate of the bytes before it.

use super::fields::{embedded, tag};
use super::{ranges, tables};
use crate::v2::{RowRange, SampleRowKeysRequest, SampleRowKeysResponse};
use crate::{grpc, names};
use axum::extract::Request;
use axum::response::Response;
use common::Result;
use common::row::Columns;
use gateway::frontend::{Frontend, audit_read};

pub async fn sample_row_keys(frontend: Frontend, request: Request) -> Result<Response> {
    let message = grpc::receive(request.into_body()).await?;
    let request: SampleRowKeysRequest = grpc::decode(&message)?;
    names::no_view(&request.authorized_view_name)?;
    names::no_view(&request.materialized_view_name)?;
    let wanted: RowRange = grpc::decode(&embedded(&message, tag::SAMPLE_ROW_RANGE)?.unwrap_or_default())?;
    let (range, last) = (ranges::of_rows(&wanted)?, ranges::end_key(&wanted));
    let readable = tables::readable(&frontend, &request.table_name).await?;
    if let Some(access) = &readable.access {
        audit_read(&readable.table.name, access.tagged_in(&Columns::Some(Vec::new())));
    }
    // Boundaries and sizes would reveal hidden rows.
    let tablets = if readable.restriction().is_some() { Vec::new() } else { frontend.cluster().status(&readable.table).await? };
    let data = readable.table.key_schema().data_range();
    let (mut samples, mut offset_bytes) = (Vec::new(), 0);
    for (tablet, status) in tablets.into_iter().filter(|(tablet, _)| tablet.range.intersect(&range).is_some()) {
        offset_bytes += (status.stored_bytes + status.memtable_bytes) as i64;
        let boundary = tablet.range.end.filter(|end| data.contains(end) && (last.is_empty() || *end < last));
        samples.extend(boundary.map(|row_key| SampleRowKeysResponse { row_key, offset_bytes }));
    }
    samples.push(SampleRowKeysResponse { row_key: last, offset_bytes });
    Ok(grpc::finished(samples.into_iter().map(|sample| grpc::frame(&sample))))
}
