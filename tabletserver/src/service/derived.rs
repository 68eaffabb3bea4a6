//! Staging and publishing runs of derived tables.

use crate::heat::Access;
use crate::host::Host;
use common::edit::RowEdit;
use common::ids::{RunId, Seq};
use common::schema::Table;
use common::{Error, Result};
use protocol::environment;
use protocol::rpc::tablet::{ApplyRequest, Done, StageRequest};
use storage::Requests;

/// Keeps rows of a run, all or none.
pub async fn stage(host: &Host, request: StageRequest) -> Result<Done> {
    let usage = Requests::default();
    usage.time(stage_edits(host, request)).await?;
    Ok(Done { cpu_us: Some(usage.take_cpu_us()) })
}

async fn stage_edits(host: &Host, request: StageRequest) -> Result<()> {
    let tablet = host.writable_tablet(request.target)?;
    check_owner(&tablet.table(), &request.environment)?;
    tablet.stage_edits(RunId(request.run), request.part, request.edits.clone()).await.map_err(|e| host.refuse(&tablet, e))?;
    let edits = RowEdit::unpack(&request.edits).flatten();
    let rows: Vec<_> = edits.map(|edit| (edit.key, edit.key.len() + edit.deletes.len() + edit.sets.len())).collect();
    host.heat.record(&tablet, &host.registry.meter(tablet.id()).traffic, Access::Write, rows.into_iter());
    Ok(())
}

/// Whatever a runner believes, a run of one environment changes no table of another.
fn check_owner(table: &Table, writer: &str) -> Result<()> {
    let (name, owner) = (&table.name, environment::of(&table.name));
    match writer {
        _ if writer == owner => Ok(()),
        // It may have been promoted a moment ago, and this server is about to hear of it.
        "" => Err(Error::not_mine(format!("table '{name}' does not belong to production, as far as this server knows"))),
        _ => Err(Error::refused(format!("table '{name}' does not belong to environment '{writer}': its runs cannot write there"))),
    }
}

/// Publishes staged runs.
pub async fn apply(host: &Host, request: ApplyRequest) -> Result<Done> {
    let tablet = host.tablet(request.target)?;
    let runs: Vec<_> = request.runs.iter().map(|r| (RunId(r.run), Seq(r.version))).collect();
    host.show(&tablet, &runs).await?;
    Ok(Done::default())
}
