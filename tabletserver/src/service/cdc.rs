//! Change data capture: serves pages of the change log, and of the rows that differ between two versions.

use super::read::version;
use crate::host::Host;
use common::Result;
use common::ids::Seq;
use common::row::{Row, RowChange};
use common::version::{ChangePosition, LoggedChange};
use futures::TryStreamExt;
use protocol::rpc::tablet::cdc::{ChangeLogRequest, ChangeLogResponse, RowDiffRequest, RowDiffResponse, WireChange, WireRowDiff};
use protocol::rpc::tablet::required;
use std::time::Duration;
use storage::ChangeBatches;

/// The rows and bytes that one page of a diff examines.
const PAGE_ROWS: usize = 1_000;
const PAGE_BYTES: usize = 4 << 20;

pub async fn change_log(host: &Host, request: ChangeLogRequest) -> Result<ChangeLogResponse> {
    let tablet = host.tablet(request.target)?;
    let from = ChangePosition::decode(&request.from);
    if let Some(from) = &from {
        // After a timeout, the page is empty and advances the watermark.
        let _ = tokio::time::timeout(Duration::from_micros(request.wait_micros.into()), tablet.wait_for_change(from)).await;
    }
    let page = tablet.read_change_log(from).await.map_err(|e| host.refuse(&tablet, e))?;
    host.confirm_owner(&tablet).await?;
    let wire = |change: LoggedChange| WireChange {
        position: change.position.encode(),
        mutations: change.mutations.into_iter().map(Into::into).collect(),
    };
    let changes = page.changes.into_iter().map(wire).collect();
    Ok(ChangeLogResponse {
        changes,
        next: page.next.encode(),
        watermark: page.watermark.0,
        complete_from: page.complete_from.encode(),
        schema_version: tablet.table().schema_version.0,
    })
}

pub async fn row_diff(host: &Host, request: RowDiffRequest) -> Result<RowDiffResponse> {
    let tablet = host.tablet(request.target)?;
    let to = version(host, &tablet, request.to).await?;
    let batches = tablet.changes(Seq(request.from), to, required(request.range, "range")?.into()).map_err(|e| host.refuse(&tablet, e))?;
    let page = diff_page(batches, request.old_cells).await.map_err(|e| host.refuse(&tablet, e))?;
    host.confirm_owner(&tablet).await?;
    Ok(page)
}

async fn diff_page(mut batches: ChangeBatches, old_cells: bool) -> Result<RowDiffResponse> {
    let (mut rows, mut examined, mut bytes) = (Vec::new(), 0, 0);
    while let Some(batch) = batches.try_next().await? {
        for RowChange { key, old, new } in batch {
            let (old, new) = (old.map(newest_cells), new.map(newest_cells));
            bytes += old.iter().chain(&new).map(Row::bytes).sum::<usize>();
            if examined == PAGE_ROWS || (examined > 0 && bytes > PAGE_BYTES) {
                return Ok(RowDiffResponse { rows, next: Some(key) });
            }
            examined += 1;
            if !old.as_ref().zip(new.as_ref()).is_some_and(|(old, new)| old.has_same_values(new)) {
                let old = old.map(|row| if old_cells { row } else { Row { key, cells: Vec::new() } });
                rows.push(WireRowDiff { old: old.map(Into::into), new: new.map(Into::into) });
            }
        }
    }
    Ok(RowDiffResponse { rows, next: None })
}

fn newest_cells(mut row: Row) -> Row {
    row.cells.dedup_by(|older, newer| older.family == newer.family && older.qualifier == newer.qualifier);
    row
}
