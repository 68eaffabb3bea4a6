//! Run history: the record of one run of a derived table, as `system.runs` shows it.

use super::cost::{Cost, RunStage};
use super::delta_state::{DeltaState, is_zero};
use common::ids::{RunId, Seq};
use common::time::Micros;
use common::version::RangeSet;
use serde::{Deserialize, Serialize};

/// How a run has brought its table up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RunMethod {
    /// It applied a delta.
    Delta,
    /// It recomputed the rows of some keys.
    Keys,
    /// It recomputed the rows of some values of the first key part.
    Prefixes,
    /// It appended the rows that new input rows give.
    NewRows,
    /// It computed only added columns.
    AddedColumns,
    /// It recomputed all rows, because the stored ones contradicted the inputs.
    Repair,
    /// It recomputed all rows of the table or of its windows.
    #[serde(other)]
    Whole,
}

/// One run, as `system.runs` shows it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RunRecord {
    /// The run.
    pub run: RunId,
    /// `dataset.name` of the derived table.
    pub table: String,
    /// `published`, `unchanged`, `failed`, `abandoned` or `cancelled`.
    pub status: String,
    /// Why it ran: `first build`, `new data`, `late data`, `backfill`, `changed definition`, `added column`.
    pub reason: String,
    /// The refresh method, such as `delta: 3`, `by key: 1` or `whole: first build`. Empty for a run of whole windows.
    #[serde(default)]
    pub path: String,
    /// What `path` says to people. A stored record may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub method: Option<RunMethod>,
    /// `distributed: ` and its number of tasks, or `one process: ` and the reason. A stored record may lack it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub execution: String,
    /// Output times computed; empty for a table without windows.
    pub windows: RangeSet,
    /// Version it published; 0 if none.
    pub version: Seq,
    /// When it began.
    pub started_at: Micros,
    /// When it ended.
    pub ended_at: Micros,
    /// Rows its SQL gave.
    pub rows_out: u64,
    /// Rows read from inputs, their changes and indexes, and from the table's state.
    pub rows_in: u64,
    /// Rows of the published difference.
    pub rows_changed: u64,
    /// Inputs with the versions read, as `name@version`.
    pub inputs: Vec<String>,
    /// The cut for which it computed. A stored record may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut: Option<super::cuts::Cut>,
    /// Ancestors that had due windows which this run did not wait for.
    pub mixed_with: Vec<String>,
    /// What its windows had waited for, for people.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waited_for: Vec<String>,
    /// Of the definition.
    pub fingerprint: String,
    /// Who ran it.
    pub runner: String,
    /// Why it failed.
    pub error: Option<String>,
    /// With an error: the data test that failed, or empty for another cause. A stored record may lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed_test: Option<String>,
    /// Its parts, as far as it came, with what each has cost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stages: Vec<RunStage>,
    /// The rows that a delta was expected to read, if one was considered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub estimated_rows: Option<u64>,
    /// The rows that a rebuild was expected to read, if the cost decided the method.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuild_rows: Option<u64>,
    /// Hidden state rows that it wrote or deleted.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub state_rows_changed: u64,
    /// Its version differs from the previous one only in hidden rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_state_only: bool,
    /// The table's delta state after the run. Its windows are those that this run vouches for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub delta: Option<DeltaState>,
}

/// Starts the [`RunRecord::execution`] of a run that has used stage workers.
const DISTRIBUTED: &str = "distributed: ";
/// The most characters of the reason why a run stays in one process.
const MAX_REASON_CHARS: usize = 200;

impl RunRecord {
    /// Whether any of its queries has run on stage workers.
    #[must_use]
    pub fn is_distributed(&self) -> bool {
        self.execution.starts_with(DISTRIBUTED)
    }

    /// Records the tasks of a query, or the reason why it runs in one process. One distributed query makes the run distributed.
    pub fn note_execution(&mut self, tasks: Result<usize, &str>) {
        match tasks {
            Ok(1) => self.execution = format!("{DISTRIBUTED}1 task"),
            Ok(tasks) => self.execution = format!("{DISTRIBUTED}{tasks} tasks"),
            Err(_) if self.is_distributed() => {}
            Err(reason) => self.execution = format!("one process: {}", reason.chars().take(MAX_REASON_CHARS).collect::<String>()),
        }
    }

    /// What all of it has cost.
    #[must_use]
    pub fn cost(&self) -> Cost {
        self.stages.iter().fold(Cost::default(), |all, stage| all + stage.cost)
    }
}
