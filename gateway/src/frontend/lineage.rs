//! Copy lineage: finds what a statement reads, and stores that with its target before the rows become visible.

use super::statements::Statement;
use super::wire::{TRACE_ROUTE, broken};
use crate::app::App;
use access_policy::Principal;
use common::ids::TableId;
use common::schema::temporary::is_temporary;
use common::schema::{CopySource, Lineage, Table};
use common::{Error, Reason, Result};
use protocol::environment::split;
use protocol::rpc::master::{Command, TableAdminCommand};
use query::authorization::Copier;
use std::sync::Arc;

/// How often the lineage is computed while other statements change it.
const MAX_ATTEMPTS: usize = 50;

/// A new lineage with its consequences.
struct Change {
    lineage: Box<Lineage>,
    /// Those that the table did not have before.
    warnings: Vec<String>,
    is_protected: bool,
}

/// The tables that a query reads, if its result goes into `columns`.
pub(super) async fn trace(app: &App, statement: &Statement<'_>, columns: &[String]) -> Result<Vec<CopySource>> {
    let mut reads: Vec<CopySource> = serde_json::from_slice(&Box::pin(app.plan(TRACE_ROUTE, statement, &[])).await?).map_err(broken)?;
    let name = |position: &str| columns.get(position.parse::<usize>().ok()?).cloned();
    for read in &mut reads {
        for (name, column) in std::mem::take(&mut read.columns).into_iter().filter_map(|(at, column)| Some((name(&at)?, column))) {
            read.columns.entry(name).or_default().merge(column);
        }
        read.carriers = std::mem::take(&mut read.carriers).into_iter().filter_map(|(from, at)| Some((from, name(&at)?))).collect();
    }
    Ok(reads)
}

/// Adds reads to the lineage of a table, and returns warnings. Only a change of the lineage needs the masters.
pub(super) async fn record(app: &App, author: Option<Arc<Principal>>, table: TableId, reads: Vec<CopySource>) -> Result<Vec<String>> {
    // Authentication can be turned on later.
    let author = author.unwrap_or_else(|| Arc::new(Principal::admin("")));
    for _ in 0..MAX_ATTEMPTS {
        let caller = app.sql.caller_for(Some(author.clone()));
        let target = caller.catalog().and_then(|catalog| catalog.tables.stored(table).cloned());
        let (target, copier) =
            target.zip(Copier::of(caller)).ok_or_else(|| Error::not_found("the table was dropped by another request"))?;
        let (expected, name, reads) = (target.lineage.clone(), split(&target.name).1, reads.clone());
        let planned = tokio::task::spawn_blocking(move || plan(&copier, &target, &reads)).await;
        let planned = planned.map_err(|e| Error::internal(format!("the lineage of '{name}' cannot be computed: {e}")))??;
        let Some(Change { lineage, warnings, is_protected }) = planned else { return Ok(Vec::new()) };
        match Box::pin(app.cluster.submit(Command::TableAdmin { action: TableAdminCommand::SetLineage { table, expected, lineage } })).await
        {
            Ok(_) => return Ok(if is_temporary(&name) { Vec::new() } else { warnings }),
            Err(e) if e.has_reason(Reason::SerializationFailure) => app.cluster.refresh_catalog().await,
            Err(e) if is_protected => return Err(e.context(format!("cannot protect the values that are copied into '{name}'"))),
            // Other copies go on without masters.
            Err(e) => return Ok(vec![format!("later tags and row policies of the copied tables will not reach {name}: {}", e.message)]),
        }
    }
    Err(Error::refused("other statements keep copying into the table: run the statement again").with_reason(Reason::SerializationFailure))
}

fn plan(copier: &Copier, target: &Table, reads: &[CopySource]) -> Result<Option<Change>> {
    let lineage = Box::new(copier.extend(target, reads)?);
    Ok((lineage != target.lineage).then(|| {
        let (before, after) = (copier.effects(target), copier.effects(&Table { lineage: lineage.clone(), ..target.clone() }));
        Change { lineage, warnings: after.difference(&before).cloned().collect(), is_protected: !after.is_empty() }
    }))
}
