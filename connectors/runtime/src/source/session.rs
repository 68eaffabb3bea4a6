//! One attempt of a source: its checked connection, and its tables with their present schemas.

use super::ledger::Ledger;
use super::mapper::Mapper;
use crate::dead_letters::DeadLetters;
use crate::worker::{Context, within};
use connector_api::{Failure, FailureKind, Finding, Layout, Result, Source};
use protocol::connectors::ConnectorState;
use protocol::connectors::source::{SourceSettings, TableRules};
use ring::hmac;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The time limit of a call that reads no rows, and the longest silence of a stream.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The warnings in the status.
const MAX_WARNINGS: usize = 20;
const KEEPS_PRIVATE: &str = "rows whose messages have expired may keep values that are now private: capture the topic under a new \
    name and drop this table, or run `stele source resnapshot` to keep the rows and clear this warning";
const EXPOSES_PRIVATE: &str = "the row key repeats an excluded, hashed or tagged value of the message in the clear: capture the topic \
    under a new name with that key part hashed or tagged, and drop this table";

pub(super) struct Session<'a> {
    pub context: &'a Context,
    pub settings: SourceSettings,
    pub ledger: Ledger<'a>,
    pub source: Arc<dyn Source>,
    pub dead_letters: Arc<DeadLetters>,
    pub hash_key: Option<hmac::Key>,
    /// The layouts at the start of the stream, which ends when they change. That of a missing table is empty.
    pub layouts: Vec<Layout>,
    /// Only those of tables that are not stopped are valid.
    pub mappers: Vec<Arc<Mapper>>,
    /// The setup problems of single tables.
    pub findings: BTreeMap<usize, String>,
    /// The tables that stay stopped until the next attempt.
    pub halts: BTreeMap<usize, Failure>,
    /// The driver's warnings.
    pub warnings: Vec<String>,
    /// Whether the stream must end, so that the tables are arranged anew.
    pub is_outdated: bool,
}

impl<'a> Session<'a> {
    /// Checks the source.
    pub async fn start(context: &'a Context, mut ledger: Ledger<'a>, source: Arc<dyn Source>) -> Result<Self> {
        let (settings, dead_letters): (SourceSettings, _) = (context.connector.settings()?, Arc::new(DeadLetters::open(context).await?));
        let secret = settings.hash_key.as_ref().map(|key| context.secrets.read(key)).transpose()?;
        let hash_key = secret.map(|key| hmac::Key::new(hmac::HMAC_SHA256, key.expose().as_bytes()));
        let (layouts, mut mappers) = (vec![Layout::default(); ledger.tables.len()], Vec::new());
        for table in &mut ledger.tables {
            mappers.push(Arc::new(Mapper::new(table.target.table.clone(), TableRules::default(), Layout::default(), None)));
            table.behind.iter_mut().filter(|behind| !behind.is_stopped).for_each(|behind| behind.error = None);
        }
        let (findings, halts, warnings) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        let mut session = Self {
            context,
            settings,
            ledger,
            source,
            dead_letters,
            hash_key,
            layouts,
            mappers,
            findings,
            halts,
            warnings,
            is_outdated: false,
        };
        let errors = session.check().await?;
        if errors.is_empty() {
            return Ok(session);
        }
        Err(Failure::transient(errors.into_iter().chain(session.findings.into_values()).collect::<Vec<_>>().join("; ")))
    }

    /// Runs the setup checks, and returns the errors that concern all tables.
    pub async fn check(&mut self) -> Result<Vec<String>> {
        let (findings, mut errors) = (within(CALL_TIMEOUT, self.source.check()).await?, Vec::new());
        (self.findings, self.warnings) = (table_findings(&findings), Vec::new());
        for finding in findings {
            match finding {
                Finding::Error(text) => errors.push(text),
                Finding::Warning(text) => self.warnings.push(text),
                Finding::Table(..) => {}
            }
        }
        self.report_warnings();
        Ok(errors)
    }

    pub fn report_warnings(&self) {
        let private = self.ledger.tables.iter().filter(|table| table.state.may_keep_private);
        let exposed = self.ledger.tables.iter().zip(&self.mappers).filter(|(_, mapper)| mapper.has_exposed());
        let exposed = exposed.map(|(table, _)| format!("{}: {EXPOSES_PRIVATE}", table.name()));
        let warnings =
            private.map(|table| format!("{}: {KEEPS_PRIVATE}", table.name())).chain(exposed).chain(self.warnings.iter().cloned());
        self.context.claim.report(|report| report.warnings = warnings.take(MAX_WARNINGS).collect());
    }

    /// Records progress, which ends an error of the whole source.
    pub fn report_progress(&self, state: ConnectorState) {
        self.context.claim.report(|report| (report.state, report.error) = (state, None));
    }

    pub fn count_rows(&self, table: usize, rows: u64, null_values: u64) {
        if self.mappers[table].has_exposed() {
            self.report_warnings();
        }
        self.context.claim.report(|report| {
            report.rows += rows;
            if null_values > 0 {
                *report.null_values.entry(self.ledger.tables[table].name().to_owned()).or_default() += null_values;
            }
        });
    }

    /// Whether a description differs from the known layouts.
    pub fn differs(&self, described: &[Result<Layout>]) -> bool {
        described.iter().zip(&self.layouts).zip(&self.ledger.tables).any(|((answer, known), table)| match answer {
            Ok(layout) if table.state.origin.is_some() => layout != known && without_revisions(layout) != without_revisions(known),
            Ok(layout) => layout != known,
            Err(failure) if failure.kind == FailureKind::Transient => false,
            Err(_) => !known.columns.is_empty() || table.state.pending.is_some(),
        })
    }

    pub async fn describe(&self) -> Result<Vec<Result<Layout>>> {
        within(CALL_TIMEOUT, self.source.describe_each()).await
    }

    /// Stops a table until the next attempt. It must have no writes after its checkpoint.
    pub fn halt(&mut self, table: usize, reason: &str) {
        let resume = format!("`stele source resume {}`", self.context.connector.id.name);
        let retry = if self.source.is_log() { "tries again" } else { "copies the table again" };
        self.halts.insert(table, Failure::incompatible(format!("{reason} ({resume} {retry})")));
        self.is_outdated = true;
        if !self.source.is_log() {
            self.ledger.tables[table].discard();
        }
    }
}

pub(super) fn table_findings(findings: &[Finding]) -> BTreeMap<usize, String> {
    let mut tables: BTreeMap<usize, String> = BTreeMap::new();
    for finding in findings {
        if let Finding::Table(table, text) = finding {
            tables.entry(*table).and_modify(|all| *all = format!("{all}; {text}")).or_insert_with(|| text.clone());
        }
    }
    tables
}

fn without_revisions(layout: &Layout) -> Layout {
    let mut layout = layout.clone();
    layout.columns.iter_mut().for_each(|column| column.revision.clear());
    layout
}
