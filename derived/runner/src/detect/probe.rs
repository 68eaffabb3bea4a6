//! Probes: the scheduler's questions that evaluate a definition's SQL, to find the windows that changed rows reach.
//!
//! They run in query workers, because a definition can exhaust memory or never finish. A probe only ever narrows the set of
//! dirty windows. If its worker dies or times out, the scheduler goes on without the answer, and the run reports the cause.

use super::change_filter::ChangeFilter;
use super::change_scan::{InputChanges, TrackedInput, filtered_changes};
use super::confirm_ranges::CandidateRanges;
use crate::queries::affected_windows::{LookupChange, reached_windows};
use axum::Router;
use axum::body::to_bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::Request;
use axum::routing::post;
use bytes::Bytes;
use common::ids::TableId;
use common::version::{RangeSet, VersionMap};
use common::{Error, Result};
use derived::Artifact;
use parking_lot::MutexGuard;
use query::Sql;
use query::isolation::{Limits, Workload};
use query::process::pipe::{decode, encode};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::Instant;

const PATH: &str = "/probe";
/// The scheduler waits for a probe, so a slow one delays every table. Longer than reads retry an unavailable tablet.
const TIMEOUT: Duration = Duration::from_secs(15);
/// A definition whose probe died or timed out is not probed again for this long.
const BACKOFF: Duration = Duration::from_secs(600);
/// The maximum number of definitions whose change filters a worker caches.
const MAX_CACHED: usize = 4096;
/// A worker needs this much whatever runs are allowed.
const MIN_MEMORY_BYTES: u64 = 256 << 20;

/// When a probe last died or timed out, by the fingerprint of its definition. Held only to read or add an entry.
static FAILED: parking_lot::Mutex<BTreeMap<String, Instant>> = parking_lot::Mutex::new(BTreeMap::new());

/// The limits of the pool that runs probes. The scheduler asks one at a time.
#[must_use]
pub fn limits(run_memory_bytes: u64) -> Limits {
    Limits { workers: 1, memory_bytes: run_memory_bytes.max(MIN_MEMORY_BYTES), timeout: Some(TIMEOUT) }
}

#[derive(Serialize, Deserialize)]
enum Question {
    #[serde(rename = "SievedInputs")]
    FilteredInputs,
    #[serde(rename = "Sift")]
    FilterChanges {
        input: String,
        table: TableId,
        columns: Vec<String>,
        #[serde(rename = "doubt")]
        candidates: Option<CandidateRanges>,
        from: VersionMap,
        to: VersionMap,
    },
    Windows {
        leads: Vec<LookupChange>,
        pins: Vec<(TableId, VersionMap)>,
    },
}

#[derive(Serialize, Deserialize)]
enum Answer {
    #[serde(rename = "SievedInputs")]
    FilteredInputs(Vec<String>),
    #[serde(rename = "Sift")]
    FilterChanges(InputChanges),
    Windows(RangeSet),
    /// The worker died or timed out.
    Unknown,
}

/// Names of the inputs that have a [`ChangeFilter`].
pub(crate) async fn filtered_inputs(sql: &Sql, artifact: &Artifact) -> Result<Vec<String>> {
    Ok(if let Answer::FilteredInputs(names) = ask(sql, artifact, Question::FilteredInputs).await? { names } else { Vec::new() })
}

/// The changes of an input that pass its change filter. `None` if the probe gave no answer.
pub(crate) async fn filter_changes(
    sql: &Sql,
    artifact: &Artifact,
    followed: &TrackedInput<'_>,
    candidates: Option<&CandidateRanges>,
    (from, to): (&VersionMap, &VersionMap),
) -> Result<Option<InputChanges>> {
    let (input, table, columns) = (followed.input.name.clone(), followed.table.id, followed.columns.to_vec());
    let question = Question::FilterChanges { input, table, columns, candidates: candidates.cloned(), from: from.clone(), to: to.clone() };
    Ok(if let Answer::FilterChanges(changed) = ask(sql, artifact, question).await? { Some(changed) } else { None })
}

/// See [`reached_windows`]; all windows if that is unknown.
pub(crate) async fn windows(
    sql: &Sql,
    artifact: &Artifact,
    leads: Vec<LookupChange>,
    pins: HashMap<TableId, VersionMap>,
) -> Result<RangeSet> {
    let question = Question::Windows { leads, pins: pins.into_iter().collect() };
    Ok(if let Answer::Windows(windows) = ask(sql, artifact, question).await? { windows } else { RangeSet::all() })
}

async fn ask(sql: &Sql, artifact: &Artifact, question: Question) -> Result<Answer> {
    let Some(workers) = sql.workers() else { return answer(sql, &mut FilterCache::default(), artifact, question).await };
    if recent_failures().contains_key(&artifact.fingerprint) {
        return Ok(Answer::Unknown);
    }
    let request = Request::post(PATH).body(encode(&(artifact, question))?).map_err(|e| Error::internal(e.to_string()))?;
    let body = async {
        let response = workers.call(request, Workload::Query, None).await?;
        to_bytes(response.into_body(), usize::MAX).await.map_err(|e| Error::unavailable(e.to_string()))
    };
    match body.await {
        Ok(body) => decode::<Result<Answer>>(&body)?,
        Err(e) => {
            tracing::warn!(table = %artifact.name, error = %e, "cannot narrow the windows that changed rows reach");
            recent_failures().insert(artifact.fingerprint.clone(), Instant::now());
            Ok(Answer::Unknown)
        }
    }
}

fn recent_failures() -> MutexGuard<'static, BTreeMap<String, Instant>> {
    let mut failed = FAILED.lock();
    failed.retain(|_, at| at.elapsed() < BACKOFF);
    failed
}

/// The route by which a query worker answers probes.
pub fn routes(sql: Arc<Sql>) -> Router {
    let handler = async |State(state): State<Arc<(Arc<Sql>, Mutex<FilterCache>)>>, body: Bytes| {
        let (sql, filters) = state.as_ref();
        let result = match decode::<(Artifact, Question)>(&body) {
            Ok((artifact, question)) => answer(sql, &mut *filters.lock().await, &artifact, question).await,
            Err(e) => Err(e),
        };
        axum::Json(result)
    };
    Router::new().route(PATH, post(handler)).layer(DefaultBodyLimit::disable()).with_state(Arc::new((sql, Mutex::default())))
}

async fn answer(sql: &Sql, filters: &mut FilterCache, artifact: &Artifact, question: Question) -> Result<Answer> {
    match question {
        Question::FilteredInputs => Ok(Answer::FilteredInputs(filters.of(sql, artifact).await?.keys().cloned().collect())),
        Question::FilterChanges { input, table, columns, candidates, from, to } => {
            let (catalog, change_filter) = (sql.cluster().catalog(), filters.of(sql, artifact).await?.get(&input));
            let (Some(table), Some(input)) = (catalog.table_by_id(table), artifact.inputs.iter().find(|i| i.name == input)) else {
                return Ok(Answer::Unknown);
            };
            filtered_changes(
                sql.cluster(),
                &TrackedInput { table, input, columns: &columns },
                change_filter,
                candidates.as_ref(),
                (&from, &to),
            )
            .await
            .map(Answer::FilterChanges)
        }
        Question::Windows { leads, pins } => reached_windows(sql, artifact, &leads, pins.into_iter().collect()).await.map(Answer::Windows),
    }
}

/// Change filters by definition fingerprint and SQL, then by input. Planning them takes as long as a small run.
#[derive(Default)]
struct FilterCache(HashMap<(String, String), HashMap<String, ChangeFilter>>);

impl FilterCache {
    async fn of(&mut self, sql: &Sql, artifact: &Artifact) -> Result<&HashMap<String, ChangeFilter>> {
        let key = (artifact.fingerprint.clone(), artifact.sql.clone());
        if !self.0.contains_key(&key) {
            if self.0.len() >= MAX_CACHED {
                self.0.clear();
            }
            self.0.insert(key.clone(), ChangeFilter::all(sql, artifact).await?);
        }
        Ok(&self.0[&key])
    }
}
