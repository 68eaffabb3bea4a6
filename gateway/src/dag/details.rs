//! Table details: describes one derived table, as the response of `GET /v1/derived/{table}/details`.

use super::graph::Graph;
use super::states::state;
use super::timeline::{Timeline, timeline};
use common::Result;
use common::schema::Table;
use common::time::Micros;
use derived::Artifact;
use derived::artifact::data_tests::{AuditRecord, Verdict};
use derived::artifact::{RefreshStatus, Strategy};
use derived::definition::Scd2Spec;
use derived::definition::row_test::RowTest;
use derived::time::window::WindowSpec;
use operations::api::TableStatus;
use protocol::catalog::{Catalog, Definition, RefreshState};
use serde::Serialize;
use std::time::Duration;
use utoipa::ToSchema;

/// The number of readers that are listed.
const MAX_READERS: usize = 200;

/// The columns, tests, neighbours, settings and windows of a derived table.
#[derive(Debug, Serialize, ToSchema)]
pub struct DerivedDetails {
    /// A state of `GET /v1/derived`, or `unknown`.
    state: String,
    /// Whether it is a view, which stores no rows.
    view: bool,
    /// The SQL version of its definition. It is 2, unless the table waits for an apply.
    sql_version: u64,
    /// The status that a runner last reported. Null if none has.
    status: Option<TableStatus>,
    /// The age of `status` in milliseconds.
    status_age_ms: Option<u64>,
    /// When the newest version was published. Null if nothing is published.
    published_at: Option<String>,
    /// The visible key parts, then the other columns.
    columns: Vec<DerivedColumn>,
    /// The data tests.
    tests: Vec<DerivedTest>,
    /// The tables that it reads.
    inputs: Vec<DerivedInput>,
    /// The views that are inlined into its SQL. `inputs` has the tables behind them.
    views: Vec<String>,
    /// The first 200 tables of its environment that read it, by name. Those that reach it through a view are left out.
    readers: Vec<String>,
    /// The number of tables that read it.
    reader_count: usize,
    /// When and how it runs.
    settings: DerivedSettings,
    /// How it follows the changes of its inputs.
    refresh: DerivedRefresh,
    /// Its windows. Null for a table without windows.
    timeline: Option<Timeline>,
}

/// The refresh method of a derived table. The path of each run says why it took another one.
#[derive(Debug, Serialize, ToSchema)]
pub struct DerivedRefresh {
    /// `auto`, `incremental` or `full`.
    mode: String,
    /// Whether its next run can be a delta.
    has_deltas: bool,
    /// The estimated rows that a rebuild reads. Null if the cost decides nothing.
    rebuild_rows: Option<u64>,
    /// The size of its hidden state.
    state_bytes: u64,
    /// The size of the indexes that its deltas read. Other tables may share them.
    index_bytes: u64,
}

/// A column of a derived table.
#[derive(Debug, Serialize, ToSchema)]
pub struct DerivedColumn {
    /// The name.
    name: String,
    /// The type.
    #[serde(rename = "type")]
    ty: String,
    /// Whether it is part of the row key.
    key: bool,
    /// The description from the definition.
    description: Option<String>,
    /// Privacy tags.
    tags: Vec<String>,
    /// The input columns that it is computed from.
    from: Vec<SourceColumn>,
}

/// A column of an input.
#[derive(Debug, Serialize, ToSchema)]
pub struct SourceColumn {
    /// The table's name, including its environment.
    table: String,
    /// The column's name.
    column: String,
    /// Whether a definition makes the table.
    derived: bool,
}

/// A data test and its last known result.
#[derive(Debug, Serialize, ToSchema)]
pub struct DerivedTest {
    /// A description of the test.
    test: String,
    /// `failed` if it made a run fail whose windows are still due. Otherwise `passed` if a run has published since the definition
    /// was applied, and else `unknown`.
    result: String,
    /// The error of the failed run.
    error: Option<String>,
}

/// An input of a derived table.
#[derive(Debug, Serialize, ToSchema)]
pub struct DerivedInput {
    /// The table's name, including its environment.
    table: String,
    /// Whether a definition makes the table.
    derived: bool,
    /// Which of its rows a window reads.
    why: String,
}

/// The settings of a derived table. A field is null if the definition does not set it.
#[derive(Debug, Serialize, ToSchema)]
pub struct DerivedSettings {
    /// The window size and time zone, such as `day (UTC)`.
    window: Option<String>,
    /// The schedule and its time zone.
    schedule: Option<String>,
    /// The next scheduled time.
    next_scheduled_at: Option<String>,
    /// The lag at which the table counts as stale.
    freshness_ms: Option<u64>,
    /// The retention period.
    keep_ms: Option<u64>,
    /// The minimum time between runs.
    min_interval_ms: Option<u64>,
    /// How far the table may stay behind the raw tables.
    target_lag_ms: Option<u64>,
    /// The time limit of a run.
    timeout_ms: Option<u64>,
    /// How many times a failed run is retried.
    retries: u32,
    /// Whether windows run before their inputs are complete.
    eager: bool,
    /// The settings of the `scd2` strategy, with the keys of the definition.
    #[schema(value_type = Option<serde_json::Value>)]
    scd2: Option<Scd2Spec>,
}

/// Describes a table. `reported` is its status with the age in milliseconds, and `before` selects a page of the timeline.
///
/// # Errors
/// `Corrupt` or `FailedPrecondition` for a definition that this version cannot read.
pub fn describe(
    catalog: &Catalog,
    graph: &Graph,
    definition: &Definition,
    reported: Option<(TableStatus, u64)>,
    before: Option<Micros>,
    now: Micros,
) -> Result<DerivedDetails> {
    let resolve = |name: &str| catalog.resolve(definition.environment(), name).map_or_else(|| name.to_owned(), |table| table.name.clone());
    let artifact = Artifact::from_document(&definition.document)?.placed(&definition.name, resolve)?;
    let (status, status_age_ms) = reported.unzip();
    let unpublished = RefreshState::default();
    let refresh = catalog.published(definition.table).unwrap_or(&unpublished);
    let published_at = (refresh.version.0 > 0).then_some(refresh.published_at);
    let audit = AuditRecord::of(catalog, definition.table).filter(|_| published_at.is_some());
    let tested = |test: &RowTest| audit.as_ref().is_some_and(|audit| audit.verdict(test) == Some(Verdict::Holds));
    let readers = graph.find(&definition.name).map(|at| graph.tables(&graph.nodes[at].readers)).unwrap_or_default();
    let frozen = derived::due::frozen(&artifact, catalog, now).union(&artifact.kept(&refresh.windows));
    let RefreshStatus { has_deltas, rebuild_rows, state_bytes, index_bytes, .. } =
        refresh.delta.as_ref().map(|delta| RefreshStatus::of(catalog, delta)).unwrap_or_default();
    let input = |input: &derived::artifact::Input| DerivedInput {
        table: input.name.clone(),
        derived: catalog.definition(&input.name).is_some(),
        why: if has_deltas && artifact.window.is_none() {
            "its changed rows, and those that other changes join".into()
        } else {
            input.why.clone()
        },
    };
    Ok(DerivedDetails {
        state: state(catalog, definition, status.as_ref().map(|status| status.state.as_str())).to_owned(),
        view: artifact.spec.is_view(),
        sql_version: u64::from(artifact.sql_version),
        published_at: published_at.map(Micros::to_rfc3339),
        columns: catalog.table_by_id(definition.table).map(|table| columns(catalog, table, &artifact, resolve)).unwrap_or_default(),
        tests: artifact.tests.iter().map(|test| test_result(test.to_string(), status.as_ref(), tested(test))).collect(),
        inputs: artifact.inputs.iter().map(input).collect(),
        views: artifact.views.iter().map(|view| resolve(view.as_str())).collect(),
        readers: readers.iter().take(MAX_READERS).map(|reader| (*reader).to_owned()).collect(),
        reader_count: readers.len(),
        settings: settings(&artifact, now),
        refresh: DerivedRefresh { mode: artifact.refresh.name().into(), has_deltas, rebuild_rows, state_bytes, index_bytes },
        timeline: artifact.window.as_ref().map(|window| timeline(&window.windows, refresh, status.as_ref(), &frozen, before, now)),
        status,
        status_age_ms,
    })
}

fn columns(catalog: &Catalog, table: &Table, artifact: &Artifact, resolve: impl Fn(&str) -> String) -> Vec<DerivedColumn> {
    let key = table.key.iter().filter(|part| !part.hidden).map(|part| (&part.name, part.codec.ty, true));
    let mut columns = Vec::new();
    for (name, ty, key) in key.chain(table.columns.iter().map(|column| (&column.name, column.ty, false))) {
        let output = artifact.columns.iter().find(|column| column.name == *name);
        let mut from = Vec::new();
        for source in output.iter().flat_map(|column| column.from.iter()) {
            let table = resolve(&source.table);
            from.push(SourceColumn { derived: catalog.definition(&table).is_some(), table, column: source.column.clone() });
        }
        columns.push(DerivedColumn {
            name: name.clone(),
            ty: ty.to_string(),
            key,
            description: artifact.column_descriptions.iter().find(|(column, _)| column == name).map(|(_, text)| text.clone()),
            tags: output.map(|column| column.tags.clone()).unwrap_or_default(),
            from,
        });
    }
    columns
}

/// `tested`: the stored rows have passed the test. Later runs publish only rows that pass it.
fn test_result(test: String, status: Option<&TableStatus>, tested: bool) -> DerivedTest {
    let failure = status.and_then(|status| status.failures.iter().find(|failure| failure.test.as_ref() == Some(&test)));
    let result = match failure {
        Some(_) => "failed",
        None if tested => "passed",
        None => "unknown",
    };
    DerivedTest { test, result: result.to_owned(), error: failure.map(|failure| failure.error.clone()) }
}

fn settings(artifact: &Artifact, now: Micros) -> DerivedSettings {
    let millis = |duration: Option<Duration>| duration.map(|duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX));
    let (timing, window) = (&artifact.timing, artifact.window.as_ref());
    DerivedSettings {
        window: window.map(|window| WindowSpec::from(window.windows.clone())).map(|spec| format!("{} ({})", spec.every, spec.zone)),
        schedule: timing.schedule.as_ref().map(|schedule| format!("{} ({})", schedule.text, schedule.zone)),
        next_scheduled_at: timing.schedule.as_ref().and_then(|schedule| schedule.next(now)).map(Micros::to_rfc3339),
        freshness_ms: millis(timing.freshness),
        keep_ms: millis(window.and_then(|window| window.keep)),
        target_lag_ms: millis(timing.target_lag),
        min_interval_ms: millis(timing.min_interval),
        timeout_ms: millis(timing.timeout),
        retries: timing.retries,
        eager: timing.eager,
        scd2: if let Strategy::Scd2(spec) = &artifact.strategy { Some(spec.clone()) } else { None },
    }
}
