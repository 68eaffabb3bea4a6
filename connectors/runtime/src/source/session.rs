//! One attempt of a source: its checked connection, and its tables with their present schemas.

use super::evolution::{Schemas, changes_private, check_renames};
use super::ledger::Ledger;
use super::mapper::Mapper;
use crate::dead_letters::DeadLetters;
use crate::worker::{Context, within};
use common::schema::TableSpec;
use connector_api::{Failure, Finding, Layout, Result, Source};
use protocol::connectors::source::SourceSettings;
use protocol::rpc::master::Command;
use ring::hmac;
use std::sync::Arc;
use std::time::Duration;

/// The time limit of a call that reads no rows, and the longest silence of a stream.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The warnings in the status.
const MAX_WARNINGS: usize = 20;
const KEEPS_PRIVATE: &str = "rows whose messages have expired may keep values that are now private: capture the topic under a new \
    name and drop this table, or run `stele source resnapshot` to keep the rows and clear this warning";

pub(super) struct Session<'a> {
    pub context: &'a Context,
    pub settings: SourceSettings,
    pub ledger: Ledger<'a>,
    pub source: Arc<dyn Source>,
    /// The layouts at the start of the attempt, which ends when they change.
    pub layouts: Vec<Layout>,
    pub mappers: Vec<Arc<Mapper>>,
    pub dead_letters: Arc<DeadLetters>,
}

impl<'a> Session<'a> {
    /// Checks the source, adds new columns, and discards the tables that must be copied again.
    pub async fn start(context: &'a Context, ledger: Ledger<'a>, source: Arc<dyn Source>) -> Result<Self> {
        report(context, within(CALL_TIMEOUT, source.check()).await?)?;
        let (settings, layouts) = (context.connector.settings()?, within(CALL_TIMEOUT, source.describe()).await?);
        let dead_letters = Arc::new(DeadLetters::open(context).await?);
        let mut session = Self { context, settings, ledger, source, layouts, mappers: Vec::new(), dead_letters };
        let secret = session.settings.hash_key.as_ref().map(|key| context.secrets.read(key)).transpose()?;
        let hash_key = secret.map(|key| hmac::Key::new(hmac::HMAC_SHA256, key.expose().as_bytes()));
        for index in 0..session.ledger.tables.len() {
            session.evolve(index, hash_key.as_ref()).await?;
        }
        session.ledger.save().await?;
        Ok(session)
    }

    async fn evolve(&mut self, index: usize, hash_key: Option<&hmac::Key>) -> Result<()> {
        let Context { cluster, connector, control, .. } = self.context;
        let (link, layout, captured) = (&connector.tables[index], &self.layouts[index], &mut self.ledger.tables[index]);
        let (base, table) = (cluster.catalog().definitions_version, cluster.table(&link.table)?);
        let schemas =
            Schemas { table: &table, rules: &self.settings.tables[index], layout, new_columns: self.settings.new_columns, hash_key };
        let evolution = schemas.evolve(&captured.state.columns)?;
        let (state, request) = (&mut captured.state, control.resnapshots.get(&link.table).copied().unwrap_or(0));
        if state.request == request && state.remote == link.remote {
            check_renames(&state.columns, &evolution.columns).map_err(|failure| failure.context(&link.table))?;
        }
        if evolution.spec != table.spec {
            tracing::info!(connector = %connector.id, table = link.table, "adding the source's new columns");
            cluster.submit(change_table(evolution.spec, base)).await?;
        }
        state.may_keep_private = (state.may_keep_private && state.request == request)
            || (self.source.is_log() && changes_private(&state.columns, &evolution.columns));
        if state.may_keep_private {
            self.context.claim.report(|report| {
                report.warnings.truncate(MAX_WARNINGS - 1);
                report.warnings.push(format!("{}: {KEEPS_PRIVATE}", link.table));
            });
        }
        // The stream omits the changes before a snapshot's start, which may have filled a column that the snapshot did not read.
        let has_missed_column = state.copy.is_some() && state.columns != evolution.columns;
        let has_skipped_values = std::mem::take(&mut state.skipped).iter().any(|name| evolution.columns.contains_key(name));
        let is_stale =
            evolution.needs_copy || has_skipped_values || has_missed_column || state.remote != link.remote || state.request != request;
        (state.remote, state.request, state.columns) = (link.remote.clone(), request, evolution.columns);
        if is_stale || self.ledger.position.is_none() {
            captured.discard();
        }
        captured.target.table = cluster.table(&link.table)?;
        self.mappers.push(Arc::new(Mapper::new(captured.target.table.clone(), evolution.rules, layout.clone(), hash_key.cloned())));
        Ok(())
    }
}

/// Unlike `ChangeTable`, it cannot undo a concurrent apply.
fn change_table(spec: TableSpec, base: u64) -> Command {
    Command::ApplyDefinitions { sources: vec![spec], put: Vec::new(), remove: Vec::new(), base: Some(base), seeds: String::new() }
}

fn report(context: &Context, findings: Vec<Finding>) -> Result<()> {
    let (mut errors, mut warnings) = (Vec::new(), Vec::new());
    for finding in findings {
        match finding {
            Finding::Error(text) | Finding::Table(_, text) => errors.push(text),
            Finding::Warning(text) => warnings.push(text),
        }
    }
    report_warnings(context, warnings);
    if errors.is_empty() { Ok(()) } else { Err(Failure::transient(errors.join("; "))) }
}

pub(super) fn report_warnings(context: &Context, mut warnings: Vec<String>) {
    warnings.truncate(MAX_WARNINGS);
    context.claim.report(|report| report.warnings = warnings);
}
